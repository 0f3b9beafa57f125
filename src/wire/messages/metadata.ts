/**
 * Metadata (3): returns brokers, topics, partitions and their leaders.
 *
 * - v0: an empty topic list requests all topics. v1: null requests all and an empty list none; racks, controller,
 *   internal topics.
 * - v2: cluster id. v3: throttle time. v4: the client says whether topics may be auto-created. v5: offline replicas.
 * - v6: throttling begins after the response is sent. v7: leader epochs. v8: authorized operations on request.
 * - v9: flexible. v10: topic ids in responses; requests have the field, but must not use it before v12.
 * - v11: the cluster's authorized operations move to DescribeCluster. v12: topics may be requested by id.
 * - v13: a top-level error code.
 */

import { noTopicId } from '../../base/ids.ts'
import {
  array,
  type Body,
  between,
  bool,
  type Draft,
  essential,
  int16,
  int32,
  message,
  nullableSince,
  nullableString,
  since,
  string,
  struct,
  uuid,
} from './schema.ts'

/** The value of a response's authorized operations if the client did not request them. */
export const operationsNotAsked = -0x8000_0000

export const metadataRequest = message({
  name: 'MetadataRequest',
  apiKey: 3,
  versions: [0, 13],
  flexibleSince: 9,
  body: {
    topics: nullableSince(1, array(struct({ topicId: since(10, uuid, noTopicId), name: nullableSince(10, string) }))),
    allowAutoTopicCreation: essential(since(4, bool, true)),
    includeClusterAuthorizedOperations: essential(between(8, 10, bool, false)),
    includeTopicAuthorizedOperations: essential(since(8, bool, false)),
  },
})

export const metadataResponse = message({
  name: 'MetadataResponse',
  apiKey: 3,
  versions: [0, 13],
  flexibleSince: 9,
  body: {
    throttleTimeMs: since(3, int32, 0),
    brokers: array(struct({ nodeId: int32, host: string, port: int32, rack: since(1, nullableString, null) })),
    clusterId: since(2, nullableString, null),
    controllerId: since(1, int32, -1),
    topics: array(
      struct({
        errorCode: int16,
        /** Null only for a topic that was requested by an unknown id. */
        name: nullableSince(12, string),
        topicId: since(10, uuid, noTopicId),
        isInternal: since(1, bool, false),
        partitions: array(
          struct({
            errorCode: int16,
            partitionIndex: int32,
            leaderId: int32,
            leaderEpoch: since(7, int32, -1),
            replicaNodes: array(int32),
            isrNodes: array(int32),
            offlineReplicas: since(5, array(int32), []),
          }),
        ),
        topicAuthorizedOperations: essential(since(8, int32, operationsNotAsked)),
      }),
    ),
    clusterAuthorizedOperations: essential(between(8, 10, int32, operationsNotAsked)),
    errorCode: since(13, int16, 0),
  },
})

export type MetadataRequest = Body<typeof metadataRequest>
export type MetadataResponse = Draft<typeof metadataResponse>
