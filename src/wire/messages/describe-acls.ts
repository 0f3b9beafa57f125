/** DescribeAcls (29): returns the ACLs that match a filter. v1 is the lowest version, and v2 is flexible. */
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

export const describeAclsRequest = message({
  name: 'DescribeAclsRequest',
  apiKey: 29,
  versions: [1, 3],
  flexibleSince: 2,
  body: {
    resourceTypeFilter: int8,
    resourceNameFilter: nullableString,
    patternTypeFilter: withDefault(int8, 3),
    principalFilter: nullableString,
    hostFilter: nullableString,
    operation: int8,
    permissionType: int8,
  },
})

export const describeAclsResponse = message({
  name: 'DescribeAclsResponse',
  apiKey: 29,
  versions: [1, 3],
  flexibleSince: 2,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: int16,
    errorMessage: nullableString,
    resources: array(
      struct({
        resourceType: int8,
        resourceName: string,
        patternType: withDefault(int8, 3),
        acls: array(struct({ principal: string, host: string, operation: int8, permissionType: int8 })),
      }),
    ),
  },
})

export type DescribeAclsRequest = Body<typeof describeAclsRequest>
export type DescribeAclsResponse = Draft<typeof describeAclsResponse>
