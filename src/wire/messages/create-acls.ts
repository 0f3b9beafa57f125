/** CreateAcls (30): creates ACLs. v1 is the lowest version, and v2 is flexible. */
import {
  array,
  type Body,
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

export const createAclsRequest = message({
  name: 'CreateAclsRequest',
  apiKey: 30,
  versions: [1, 3],
  flexibleSince: 2,
  body: {
    creations: array(
      struct({
        resourceType: int8,
        resourceName: string,
        resourcePatternType: withDefault(int8, 3),
        principal: string,
        host: string,
        operation: int8,
        permissionType: int8,
      }),
    ),
  },
})

export const createAclsResponse = message({
  name: 'CreateAclsResponse',
  apiKey: 30,
  versions: [1, 3],
  flexibleSince: 2,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    results: array(struct({ errorCode: int16, errorMessage: nullableString })),
  },
})

export type CreateAclsRequest = Body<typeof createAclsRequest>
export type CreateAclsResponse = Draft<typeof createAclsResponse>
