/** DescribeUserScramCredentials (50): lists the users that have SCRAM credentials. All versions are flexible. */
import {
  array,
  type Body,
  type Draft,
  int8,
  int16,
  int32,
  message,
  nullableArray,
  nullableString,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const describeUserScramCredentialsRequest = message({
  name: 'DescribeUserScramCredentialsRequest',
  apiKey: 50,
  versions: [0, 0],
  flexibleSince: 0,
  body: {
    users: nullableArray(struct({ name: string })),
  },
})

export const describeUserScramCredentialsResponse = message({
  name: 'DescribeUserScramCredentialsResponse',
  apiKey: 50,
  versions: [0, 0],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: int16,
    errorMessage: nullableString,
    results: array(
      struct({
        user: string,
        errorCode: int16,
        errorMessage: nullableString,
        credentialInfos: array(struct({ mechanism: int8, iterations: int32 })),
      }),
    ),
  },
})

export type DescribeUserScramCredentialsRequest = Body<typeof describeUserScramCredentialsRequest>
export type DescribeUserScramCredentialsResponse = Draft<typeof describeUserScramCredentialsResponse>
