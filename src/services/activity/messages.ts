/**
 * The internal requests by which a node collects the other nodes' traffic rates, lag history and node events. Nodes of
 * release 0.2.0 support none of them.
 */
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import {
  array,
  bool,
  float64,
  int16,
  int32,
  int64,
  message,
  nullableArray,
  string,
  struct,
  type Table,
  uuid,
} from '../../wire/messages/schema.ts'

function api<const Request extends Table, const Response extends Table>(
  name: string,
  key: Parameters<typeof peerTable>[0],
  request: Request,
  response: Response,
) {
  return peerApi(
    name,
    message({ name: `${name}Request`, ...peerTable(key), body: request }),
    message({ name: `${name}Response`, ...peerTable(key), body: response }),
  )
}

/** Rates per second. */
const rates = { recordsIn: float64, bytesIn: float64, bytesOut: float64 }

/** Returns each topic's rates in request order. `lastWriteMs` is -1 if the node knows of no record. */
export const topicActivityApi = api(
  'TopicActivity',
  'topicActivity',
  { topicIds: array(uuid) },
  { errorCode: int16, topics: array(struct({ ...rates, lastWriteMs: float64 })) },
)

/**
 * Returns the node's history of the last hour. A null list in the request selects everything, and NaN in the response
 * means unknown. The response's `groupIds` lists all groups in the history, selected or not.
 */
export const historyApi = api(
  'History',
  'history',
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
export const partitionEndsApi = api(
  'PartitionEnds',
  'partitionEnds',
  { partitions: array(struct({ topicId: uuid, index: int32 })) },
  { errorCode: int16, ranges: array(struct({ start: int64, end: int64 })) },
)

export const nodeFactsApi = api(
  'NodeFacts',
  'nodeFacts',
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

export const nodeEventsApi = api(
  'NodeEvents',
  'nodeEvents',
  {},
  { errorCode: int16, events: array(struct({ kind: string, nodeId: int32, epoch: int64, atMs: float64 })) },
)

/**
 * Returns the node's counts of object store requests in the last `measuredMs`. A node of release 0.3.0 counts from
 * its start instead.
 */
export const storeUseApi = api(
  'StoreUse',
  'storeUse',
  {},
  {
    errorCode: int16,
    measuredMs: float64,
    requests: array(struct({ operation: string, count: float64 })),
    topicRequests: array(struct({ operation: string, topicId: uuid, count: float64 })),
  },
)
