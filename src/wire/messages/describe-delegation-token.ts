/**
 * DescribeDelegationToken (41): returns the tokens of some owners, or all tokens.
 *
 * - v1: the lowest version. v2: flexible. v3: the response has each token's requester.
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
  nullableArray,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const describeDelegationTokenRequest = message({
  name: 'DescribeDelegationTokenRequest',
  apiKey: 41,
  versions: [1, 3],
  flexibleSince: 2,
  body: {
    owners: nullableArray(struct({ principalType: string, principalName: string })),
  },
})

export const describeDelegationTokenResponse = message({
  name: 'DescribeDelegationTokenResponse',
  apiKey: 41,
  versions: [1, 3],
  flexibleSince: 2,
  body: {
    errorCode: int16,
    tokens: array(
      struct({
        principalType: string,
        principalName: string,
        tokenRequesterPrincipalType: essential(since(3, string)),
        tokenRequesterPrincipalName: essential(since(3, string)),
        issueTimestamp: int64,
        expiryTimestamp: int64,
        maxTimestamp: int64,
        tokenId: string,
        hmac: bytes,
        renewers: array(struct({ principalType: string, principalName: string })),
      }),
    ),
    throttleTimeMs: withDefault(int32, 0),
  },
})

export type DescribeDelegationTokenRequest = Body<typeof describeDelegationTokenRequest>
export type DescribeDelegationTokenResponse = Draft<typeof describeDelegationTokenResponse>
