/** AlterUserScramCredentials (51): sets or removes SCRAM credentials. All versions are flexible. */
import {
  array,
  type Body,
  bytes,
  type Draft,
  int8,
  int16,
  int32,
  message,
  nullableString,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const alterUserScramCredentialsRequest = message({
  name: 'AlterUserScramCredentialsRequest',
  apiKey: 51,
  versions: [0, 0],
  flexibleSince: 0,
  body: {
    deletions: array(struct({ name: string, mechanism: int8 })),
    upsertions: array(struct({ name: string, mechanism: int8, iterations: int32, salt: bytes, saltedPassword: bytes })),
  },
})

export const alterUserScramCredentialsResponse = message({
  name: 'AlterUserScramCredentialsResponse',
  apiKey: 51,
  versions: [0, 0],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    results: array(struct({ user: string, errorCode: int16, errorMessage: nullableString })),
  },
})

export type AlterUserScramCredentialsRequest = Body<typeof alterUserScramCredentialsRequest>
export type AlterUserScramCredentialsResponse = Draft<typeof alterUserScramCredentialsResponse>
