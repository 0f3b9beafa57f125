/**
 * ShareGroupHeartbeat (76): a member joins a share group, stays in it or leaves, and receives its partitions (KIP-932).
 *
 * - v0 was a preview, which Kafka has removed.
 */
import {
  array,
  type Body,
  type Draft,
  int16,
  int32,
  message,
  nullableArray,
  nullableSince,
  nullableString,
  string,
  struct,
  uuid,
  withDefault,
} from './schema.ts'

export const shareGroupHeartbeatRequest = message({
  name: 'ShareGroupHeartbeatRequest',
  apiKey: 76,
  versions: [1, 1],
  flexibleSince: 0,
  body: {
    groupId: string,
    memberId: string,
    memberEpoch: int32,
    rackId: withDefault(nullableString, null),
    subscribedTopicNames: withDefault(nullableArray(string), null),
  },
})

export const shareGroupHeartbeatResponse = message({
  name: 'ShareGroupHeartbeatResponse',
  apiKey: 76,
  versions: [1, 1],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: int16,
    errorMessage: withDefault(nullableString, null),
    memberId: withDefault(nullableString, null),
    memberEpoch: withDefault(int32, 0),
    heartbeatIntervalMs: withDefault(int32, 0),
    assignment: withDefault(
      nullableSince(0, struct({ topicPartitions: array(struct({ topicId: uuid, partitions: array(int32) })) })),
      null,
    ),
  },
})

export type ShareGroupHeartbeatRequest = Body<typeof shareGroupHeartbeatRequest>
export type ShareGroupHeartbeatResponse = Draft<typeof shareGroupHeartbeatResponse>
