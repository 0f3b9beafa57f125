/**
 * CreateDelegationToken (38): creates a token that authenticates as its owner.
 *
 * - v1: the lowest version. v2: flexible. v3: the owner may differ from the requester.
 */
import {
  array,
  type Body,
  bytes,
  type Draft,
  essential,
  int16,
  int32,
  int64,
  message,
  nullableString,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const createDelegationTokenRequest = message({
  name: 'CreateDelegationTokenRequest',
  apiKey: 38,
  versions: [1, 3],
  flexibleSince: 2,
  body: {
    ownerPrincipalType: essential(since(3, nullableString)),
    ownerPrincipalName: essential(since(3, nullableString)),
    renewers: array(struct({ principalType: string, principalName: string })),
    maxLifetimeMs: int64,
  },
})

export const createDelegationTokenResponse = message({
  name: 'CreateDelegationTokenResponse',
  apiKey: 38,
  versions: [1, 3],
  flexibleSince: 2,
  body: {
    errorCode: int16,
    principalType: string,
    principalName: string,
    tokenRequesterPrincipalType: essential(since(3, string)),
    tokenRequesterPrincipalName: essential(since(3, string)),
    issueTimestampMs: int64,
    expiryTimestampMs: int64,
    maxTimestampMs: int64,
    tokenId: string,
    hmac: bytes,
    throttleTimeMs: withDefault(int32, 0),
  },
})

export type CreateDelegationTokenRequest = Body<typeof createDelegationTokenRequest>
export type CreateDelegationTokenResponse = Draft<typeof createDelegationTokenResponse>
