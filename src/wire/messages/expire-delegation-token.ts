/** ExpireDelegationToken (40). v1 is the lowest version, and v2 is flexible. */
import { type Body, bytes, type Draft, int16, int32, int64, message, withDefault } from './schema.ts'

export const expireDelegationTokenRequest = message({
  name: 'ExpireDelegationTokenRequest',
  apiKey: 40,
  versions: [1, 2],
  flexibleSince: 2,
  body: {
    hmac: bytes,
    expiryTimePeriodMs: int64,
  },
})

export const expireDelegationTokenResponse = message({
  name: 'ExpireDelegationTokenResponse',
  apiKey: 40,
  versions: [1, 2],
  flexibleSince: 2,
  body: {
    errorCode: int16,
    expiryTimestampMs: int64,
    throttleTimeMs: withDefault(int32, 0),
  },
})

export type ExpireDelegationTokenRequest = Body<typeof expireDelegationTokenRequest>
export type ExpireDelegationTokenResponse = Draft<typeof expireDelegationTokenResponse>
