/** The internal requests by which a node collects the other nodes' traffic rates, lag history and node events. */

import { nodeApi } from '../../wire/internal/peer-api.ts'
import {
  array,
  bool,
  float64,
  int16,
  int32,
  int64,
  nullableArray,
  string,
  struct,
  uuid,
} from '../../wire/messages/schema.ts'

/** Rates per second. */
const rates = { recordsIn: float64, bytesIn: float64, bytesOut: float64 }

/** Returns each topic's rates in request order. `lastWriteMs` is -1 if the node knows of no record. */
export const topicActivityApi = nodeApi(
  20_120,
  'TopicActivity',
  { topicIds: array(uuid) },
  { errorCode: int16, topics: array(struct({ ...rates, lastWriteMs: float64 })) },
)

/**
 * Returns the node's history of the last hour. A null list in the request selects everything, and NaN in the response
 * means unknown. The response's `groupIds` lists all groups in the history, selected or not.
 */
export const historyApi = nodeApi(
  20_121,
  'History',
  { firstSlot: int64, topicIds: nullableArray(uuid), groupIds: nullableArray(string) },
  {
    errorCode: int16,
    startedAtMs: float64,
    current: struct(rates),
    points: array(struct({ ...rates, lag: float64 })),
    groupIds: array(string),
  },
)

/** Log start offsets and high watermarks in the order of the request; -1 for a partition that the node does not lead. */
export const partitionEndsApi = nodeApi(
  20_122,
  'PartitionEnds',
  { partitions: array(struct({ topicId: uuid, index: int32 })) },
  { errorCode: int16, ranges: array(struct({ start: int64, end: int64 })) },
)

export const nodeFactsApi = nodeApi(
  20_123,
  'NodeFacts',
  {},
  {
    errorCode: int16,
    version: string,
    uptimeMs: float64,
    memoryBytes: float64,
    disk: struct({ totalBytes: float64, freeBytes: float64, storedBytes: float64, isFull: bool }),
    current: struct(rates),
  },
)

export const nodeEventsApi = nodeApi(
  20_124,
  'NodeEvents',
  {},
  { errorCode: int16, events: array(struct({ kind: string, nodeId: int32, epoch: int64, atMs: float64 })) },
)

/** Returns the node's counts of object store requests in the last `measuredMs`. */
export const storeUseApi = nodeApi(
  20_125,
  'StoreUse',
  {},
  {
    errorCode: int16,
    measuredMs: float64,
    requests: array(struct({ operation: string, count: float64 })),
    topicRequests: array(struct({ operation: string, topicId: uuid, count: float64 })),
  },
)
