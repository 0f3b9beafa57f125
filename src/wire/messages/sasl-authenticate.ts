/**
 * SaslAuthenticate (36): carries the SASL mechanism's bytes in both directions.
 *
 * - v1: the response has the session lifetime. v2: flexible.
 */
import { type Body, bytes, type Draft, int16, int64, message, nullableString, since } from './schema.ts'

export const saslAuthenticateRequest = message({
  name: 'SaslAuthenticateRequest',
  apiKey: 36,
  versions: [0, 2],
  flexibleSince: 2,
  body: {
    authBytes: bytes,
  },
})

export const saslAuthenticateResponse = message({
  name: 'SaslAuthenticateResponse',
  apiKey: 36,
  versions: [0, 2],
  flexibleSince: 2,
  body: {
    errorCode: int16,
    errorMessage: nullableString,
    authBytes: bytes,
    sessionLifetimeMs: since(1, int64, 0),
  },
})

export type SaslAuthenticateRequest = Body<typeof saslAuthenticateRequest>
export type SaslAuthenticateResponse = Draft<typeof saslAuthenticateResponse>
