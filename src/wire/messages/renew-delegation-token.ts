/** RenewDelegationToken (39). v1 is the lowest version, and v2 is flexible. */
import { type Body, bytes, type Draft, int16, int32, int64, message, withDefault } from './schema.ts'

export const renewDelegationTokenRequest = message({
  name: 'RenewDelegationTokenRequest',
  apiKey: 39,
  versions: [1, 2],
  flexibleSince: 2,
  body: {
    hmac: bytes,
    renewPeriodMs: int64,
  },
})

export const renewDelegationTokenResponse = message({
  name: 'RenewDelegationTokenResponse',
  apiKey: 39,
  versions: [1, 2],
  flexibleSince: 2,
  body: {
    errorCode: int16,
    expiryTimestampMs: int64,
    throttleTimeMs: withDefault(int32, 0),
  },
})

export type RenewDelegationTokenRequest = Body<typeof renewDelegationTokenRequest>
export type RenewDelegationTokenResponse = Draft<typeof renewDelegationTokenResponse>
