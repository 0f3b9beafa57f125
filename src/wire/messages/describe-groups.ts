/**
 * DescribeGroups (15): returns the state and members of groups.
 *
 * - v1: throttle time. v2: throttling begins after the response is sent. v3: authorized operations on request.
 * - v4: static members. v5: flexible. v6: GROUP_ID_NOT_FOUND, and error messages.
 */

import { operationsNotAsked } from './metadata.ts'
import {
  array,
  type Body,
  bool,
  bytes,
  type Draft,
  essential,
  int16,
  int32,
  message,
  nullableString,
  since,
  string,
  struct,
} from './schema.ts'

export const describeGroupsRequest = message({
  name: 'DescribeGroupsRequest',
  apiKey: 15,
  versions: [0, 6],
  flexibleSince: 5,
  body: {
    groups: array(string),
    includeAuthorizedOperations: essential(since(3, bool, false)),
  },
})

export const describeGroupsResponse = message({
  name: 'DescribeGroupsResponse',
  apiKey: 15,
  versions: [0, 6],
  flexibleSince: 5,
  body: {
    throttleTimeMs: since(1, int32, 0),
    groups: array(
      struct({
        errorCode: int16,
        errorMessage: essential(since(6, nullableString, null)),
        groupId: string,
        groupState: string,
        protocolType: string,
        protocolData: string,
        members: array(
          struct({
            memberId: string,
            groupInstanceId: since(4, nullableString, null),
            clientId: string,
            clientHost: string,
            memberMetadata: bytes,
            memberAssignment: bytes,
          }),
        ),
        authorizedOperations: essential(since(3, int32, operationsNotAsked)),
      }),
    ),
  },
})

export type DescribeGroupsRequest = Body<typeof describeGroupsRequest>
export type DescribeGroupsResponse = Draft<typeof describeGroupsResponse>
