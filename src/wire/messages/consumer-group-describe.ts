/**
 * ConsumerGroupDescribe (69): returns the epochs and members of consumer groups (KIP-848).
 *
 * - v1: the protocol of each member (KIP-1099).
 */
import { operationsNotAsked } from './metadata.ts'
import {
  array,
  type Body,
  bool,
  type Draft,
  int8,
  int16,
  int32,
  message,
  nullableString,
  since,
  string,
  struct,
  uuid,
  withDefault,
} from './schema.ts'

export const memberTypes = { unknown: -1, classic: 0, consumer: 1 } as const

const assignment = struct({
  topicPartitions: array(struct({ topicId: uuid, topicName: string, partitions: array(int32) })),
})

export const consumerGroupDescribeRequest = message({
  name: 'ConsumerGroupDescribeRequest',
  apiKey: 69,
  versions: [0, 1],
  flexibleSince: 0,
  body: { groupIds: array(string), includeAuthorizedOperations: withDefault(bool, false) },
})

export const consumerGroupDescribeResponse = message({
  name: 'ConsumerGroupDescribeResponse',
  apiKey: 69,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    groups: array(
      struct({
        errorCode: withDefault(int16, 0),
        errorMessage: withDefault(nullableString, null),
        groupId: string,
        groupState: string,
        groupEpoch: int32,
        assignmentEpoch: int32,
        assignorName: string,
        members: array(
          struct({
            memberId: string,
            instanceId: withDefault(nullableString, null),
            rackId: withDefault(nullableString, null),
            memberEpoch: int32,
            clientId: string,
            clientHost: string,
            subscribedTopicNames: array(string),
            subscribedTopicRegex: withDefault(nullableString, null),
            assignment,
            targetAssignment: assignment,
            memberType: since(1, int8, memberTypes.unknown),
          }),
        ),
        authorizedOperations: withDefault(int32, operationsNotAsked),
      }),
    ),
  },
})

export type ConsumerGroupDescribeRequest = Body<typeof consumerGroupDescribeRequest>
export type ConsumerGroupDescribeResponse = Draft<typeof consumerGroupDescribeResponse>
