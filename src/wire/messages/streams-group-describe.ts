/**
 * StreamsGroupDescribe (89): the state, topology, members and tasks of streams groups.
 *
 * - v1: the assignor's name, and the description of the topology that a plug-in of the broker has stored.
 */
import { operationsNotAsked } from './metadata.ts'
import {
  array,
  type Body,
  bool,
  type Draft,
  essential,
  int8,
  int16,
  int32,
  message,
  nullableArray,
  nullableSince,
  nullableString,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'
import { endpoint, keyValue, taskIds, taskOffset, topicInfo } from './streams-group-heartbeat.ts'

export const streamsGroupDescribeRequest = message({
  name: 'StreamsGroupDescribeRequest',
  apiKey: 89,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    groupIds: array(string),
    includeAuthorizedOperations: withDefault(bool, false),
    includeTopologyDescription: essential(since(1, bool, false)),
  },
})

const subtopology = struct({
  subtopologyId: string,
  sourceTopics: array(string),
  repartitionSinkTopics: array(string),
  stateChangelogTopics: array(topicInfo),
  repartitionSourceTopics: array(topicInfo),
})

const topology = struct({ epoch: int32, subtopologies: withDefault(nullableArray(subtopology), null) })
const assignment = struct({ activeTasks: array(taskIds), standbyTasks: array(taskIds), warmupTasks: array(taskIds) })

const processorNode = struct({
  name: string,
  nodeType: int8,
  sourceTopics: array(string),
  sinkTopic: withDefault(nullableString, null),
  stores: array(string),
  successors: array(string),
})
const topologyDescription = struct({
  subtopologies: array(struct({ subtopologyId: string, nodes: array(processorNode) })),
  globalStores: array(struct({ source: processorNode, processor: processorNode })),
})

export const topologyDescriptionStatuses = { NOT_REQUESTED: 0, NOT_STORED: 1 } as const

export const streamsGroupDescribeResponse = message({
  name: 'StreamsGroupDescribeResponse',
  apiKey: 89,
  versions: [0, 1],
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
        topology: withDefault(nullableSince(0, topology), null),
        members: array(
          struct({
            memberId: string,
            memberEpoch: int32,
            instanceId: withDefault(nullableString, null),
            rackId: withDefault(nullableString, null),
            clientId: string,
            clientHost: string,
            topologyEpoch: int32,
            processId: string,
            userEndpoint: withDefault(nullableSince(0, endpoint), null),
            clientTags: array(keyValue),
            taskOffsets: withDefault(array(taskOffset), []),
            taskEndOffsets: withDefault(array(taskOffset), []),
            assignment,
            targetAssignment: assignment,
            isClassic: withDefault(bool, false),
          }),
        ),
        authorizedOperations: withDefault(int32, operationsNotAsked),
        topologyDescription: essential(since(1, nullableSince(1, topologyDescription), null)),
        topologyDescriptionStatus: essential(since(1, int8, 0)),
        assignorName: since(1, nullableString, null),
      }),
    ),
  },
})

export type StreamsGroupDescribeRequest = Body<typeof streamsGroupDescribeRequest>
export type StreamsGroupDescribeResponse = Draft<typeof streamsGroupDescribeResponse>
