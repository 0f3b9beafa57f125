/**
 * SaslHandshake (17): names the SASL mechanism with which a client will authenticate. No version is flexible.
 *
 * - v1: the mechanism's bytes that follow are wrapped in SaslAuthenticate requests.
 */
import { array, type Body, type Draft, int16, message, string } from './schema.ts'

export const saslHandshakeRequest = message({
  name: 'SaslHandshakeRequest',
  apiKey: 17,
  versions: [0, 1],
  flexibleSince: Number.POSITIVE_INFINITY,
  body: {
    mechanism: string,
  },
})

export const saslHandshakeResponse = message({
  name: 'SaslHandshakeResponse',
  apiKey: 17,
  versions: [0, 1],
  flexibleSince: Number.POSITIVE_INFINITY,
  body: {
    errorCode: int16,
    mechanisms: array(string),
  },
})

export type SaslHandshakeRequest = Body<typeof saslHandshakeRequest>
export type SaslHandshakeResponse = Draft<typeof saslHandshakeResponse>
