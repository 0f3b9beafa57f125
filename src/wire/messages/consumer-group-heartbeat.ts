/**
 * ConsumerGroupHeartbeat (68): a member of a consumer group joins, keeps its session alive, confirms its assignment or
 * leaves (KIP-848). In its optional fields, null and -1 mean "unchanged".
 *
 * - v1: regex subscriptions; the member generates its own id (KIP-1082).
 */
import {
  array,
  type Body,
  type Draft,
  essential,
  int16,
  int32,
  message,
  nullableArray,
  nullableSince,
  nullableString,
  since,
  string,
  struct,
  uuid,
  withDefault,
} from './schema.ts'

const topicPartitions = struct({ topicId: uuid, partitions: array(int32) })

export const consumerGroupHeartbeatRequest = message({
  name: 'ConsumerGroupHeartbeatRequest',
  apiKey: 68,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    groupId: string,
    memberId: string,
    memberEpoch: int32,
    instanceId: withDefault(nullableString, null),
    rackId: withDefault(nullableString, null),
    rebalanceTimeoutMs: withDefault(int32, -1),
    subscribedTopicNames: withDefault(nullableArray(string), null),
    subscribedTopicRegex: essential(since(1, nullableString, null)),
    serverAssignor: withDefault(nullableString, null),
    topicPartitions: withDefault(nullableArray(topicPartitions), null),
  },
})

export const consumerGroupHeartbeatResponse = message({
  name: 'ConsumerGroupHeartbeatResponse',
  apiKey: 68,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: withDefault(int16, 0),
    errorMessage: withDefault(nullableString, null),
    memberId: withDefault(nullableString, null),
    memberEpoch: withDefault(int32, 0),
    heartbeatIntervalMs: withDefault(int32, 0),
    assignment: withDefault(nullableSince(0, struct({ topicPartitions: array(topicPartitions) })), null),
  },
})

export type ConsumerGroupHeartbeatRequest = Body<typeof consumerGroupHeartbeatRequest>
export type ConsumerGroupHeartbeatResponse = Draft<typeof consumerGroupHeartbeatResponse>
