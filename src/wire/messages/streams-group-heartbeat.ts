/**
 * StreamsGroupHeartbeat (88): a thread of a Kafka Streams application joins its group, stays in it or leaves, and receives its tasks.
 * A null field has not changed since the last heartbeat.
 *
 * - v1: a 64-bit recovery lag; the broker may ask for a description of the topology.
 */
import {
  array,
  type Body,
  bool,
  type Draft,
  essential,
  int8,
  int16,
  int32,
  int64,
  int64Saturating,
  message,
  nullableArray,
  nullableSince,
  nullableString,
  since,
  string,
  struct,
  uint16,
  until,
  withDefault,
} from './schema.ts'

export const keyValue = struct({ key: string, value: string })
export const endpoint = struct({ host: string, port: uint16 })
export const taskIds = struct({ subtopologyId: string, partitions: array(int32) })
export const taskOffset = struct({ subtopologyId: string, partition: int32, offset: int64Saturating })

/**
 * An internal topic. With 0 partitions, the coordinator derives the count. Replication factor 0 means the broker's
 * default.
 */
export const topicInfo = struct({
  name: string,
  partitions: int32,
  replicationFactor: int16,
  topicConfigs: array(keyValue),
})

/** The fields of a Streams topology. The group coordinator uses the same fields to store a topology. */
export const topologyFields = {
  epoch: int32,
  subtopologies: array(
    struct({
      subtopologyId: string,
      sourceTopics: array(string),
      sourceTopicRegex: array(string),
      stateChangelogTopics: array(topicInfo),
      repartitionSinkTopics: array(string),
      repartitionSourceTopics: array(topicInfo),
      // The numbers are indexes into the subtopology's arrays of the same names.
      copartitionGroups: array(
        struct({ sourceTopics: array(int16), sourceTopicRegex: array(int16), repartitionSourceTopics: array(int16) }),
      ),
    }),
  ),
} as const

const tasks = withDefault(nullableArray(taskIds), null)
const topicPartitions = array(struct({ topic: string, partitions: array(int32) }))

export const streamsGroupHeartbeatRequest = message({
  name: 'StreamsGroupHeartbeatRequest',
  apiKey: 88,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    groupId: string,
    memberId: string,
    memberEpoch: int32,
    endpointInformationEpoch: withDefault(int32, 0),
    instanceId: withDefault(nullableString, null),
    rackId: withDefault(nullableString, null),
    rebalanceTimeoutMs: withDefault(int32, -1),
    topology: withDefault(nullableSince(0, struct(topologyFields)), null),
    activeTasks: tasks,
    standbyTasks: tasks,
    warmupTasks: tasks,
    processId: withDefault(nullableString, null),
    userEndpoint: withDefault(nullableSince(0, endpoint), null),
    clientTags: withDefault(nullableArray(keyValue), null),
    taskOffsets: withDefault(nullableArray(taskOffset), null),
    taskEndOffsets: withDefault(nullableArray(taskOffset), null),
    shutdownApplication: withDefault(bool, false),
  },
})

export const streamsGroupHeartbeatResponse = message({
  name: 'StreamsGroupHeartbeatResponse',
  apiKey: 88,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    errorCode: int16,
    errorMessage: withDefault(nullableString, null),
    memberId: withDefault(string, ''),
    memberEpoch: withDefault(int32, 0),
    heartbeatIntervalMs: withDefault(int32, 0),
    acceptableRecoveryLagLegacy: essential(until(0, int32, 0)),
    taskOffsetIntervalMs: withDefault(int32, 0),
    acceptableRecoveryLag: since(1, int64, -1),
    status: withDefault(nullableArray(struct({ statusCode: int8, statusDetail: string })), []),
    activeTasks: tasks,
    standbyTasks: tasks,
    warmupTasks: tasks,
    topologyDescriptionRequired: essential(since(1, bool, false)),
    endpointInformationEpoch: withDefault(int32, 0),
    partitionsByUserEndpoint: withDefault(
      nullableArray(
        struct({ userEndpoint: endpoint, activePartitions: topicPartitions, standbyPartitions: topicPartitions }),
      ),
      null,
    ),
  },
})

export const streamsStatusCodes = {
  STALE_TOPOLOGY: 0,
  MISSING_SOURCE_TOPICS: 1,
  INCORRECTLY_PARTITIONED_TOPICS: 2,
  MISSING_INTERNAL_TOPICS: 3,
  SHUTDOWN_APPLICATION: 4,
  ASSIGNMENT_DELAYED: 5,
} as const

export type StreamsGroupHeartbeatRequest = Body<typeof streamsGroupHeartbeatRequest>
export type StreamsGroupHeartbeatResponse = Draft<typeof streamsGroupHeartbeatResponse>
