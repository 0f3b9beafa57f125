/**
 * ShareGroupDescribe (77): returns the state and members of share groups (KIP-932).
 *
 * - v0 was a preview, which Kafka has removed.
 */
import { operationsNotAsked } from './metadata.ts'
import {
  array,
  type Body,
  bool,
  type Draft,
  int16,
  int32,
  message,
  nullableString,
  string,
  struct,
  uuid,
  withDefault,
} from './schema.ts'

export const shareGroupDescribeRequest = message({
  name: 'ShareGroupDescribeRequest',
  apiKey: 77,
  versions: [1, 1],
  flexibleSince: 0,
  body: {
    groupIds: array(string),
    includeAuthorizedOperations: withDefault(bool, false),
  },
})

const member = struct({
  memberId: string,
  rackId: withDefault(nullableString, null),
  memberEpoch: int32,
  clientId: string,
  clientHost: string,
  subscribedTopicNames: array(string),
  assignment: struct({
    topicPartitions: array(struct({ topicId: uuid, topicName: string, partitions: array(int32) })),
  }),
})

export const shareGroupDescribeResponse = message({
  name: 'ShareGroupDescribeResponse',
  apiKey: 77,
  versions: [1, 1],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    groups: array(
      struct({
        errorCode: int16,
        errorMessage: withDefault(nullableString, null),
        groupId: string,
        groupState: withDefault(string, ''),
        groupEpoch: withDefault(int32, 0),
        assignmentEpoch: withDefault(int32, 0),
        assignorName: withDefault(string, ''),
        members: withDefault(array(member), []),
        authorizedOperations: withDefault(int32, operationsNotAsked),
      }),
    ),
  },
})

export type ShareGroupDescribeRequest = Body<typeof shareGroupDescribeRequest>
export type ShareGroupDescribeResponse = Draft<typeof shareGroupDescribeResponse>
