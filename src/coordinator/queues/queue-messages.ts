/** The internal requests between partition leaders and the coordinator of a share group. Only nodes may send them. */
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import {
  array,
  bool,
  bytes,
  int8,
  int16,
  int32,
  int64,
  message,
  nullableBytes,
  nullableString,
  string,
  struct,
  tagged,
  uuid,
} from '../../wire/messages/schema.ts'

const queueId = { topicId: uuid, partition: int32 } as const

const notes = {
  handover: tagged(0, 0, nullableBytes, null),
  lastError: tagged(1, 0, nullableBytes, null),
  revived: tagged(2, 0, nullableBytes, null),
  retried: tagged(3, 0, nullableBytes, null),
} as const

/**
 * The response fields for one chunk of a queue's encoded state. `nextPage` is where the next chunk begins, or -1 in the
 * last chunk.
 */
const portion = {
  errorCode: int16,
  errorMessage: nullableString,
  ownerEpoch: int64,
  starter: int8,
  parts: array(bytes),
  nextPage: int64,
  ...notes,
} as const

/**
 * A partition leader takes ownership of a queue at the coordinator. If the queue has no state yet, it is created at
 * offset `start`, unless `start` is -1.
 */
export const claimQueueApi = peerApi(
  'ClaimQueue',
  message({
    name: 'ClaimQueueRequest',
    ...peerTable('claimQueue'),
    body: { groupId: string, ...queueId, leaderEpoch: int32, start: int64, starter: int8 },
  }),
  message({ name: 'ClaimQueueResponse', ...peerTable('claimQueue'), body: portion }),
)

export const readQueueApi = peerApi(
  'ReadQueue',
  message({
    name: 'ReadQueueRequest',
    ...peerTable('readQueue'),
    body: { groupId: string, ...queueId, ownerEpoch: int64, fromPage: int64 },
  }),
  message({ name: 'ReadQueueResponse', ...peerTable('readQueue'), body: portion }),
)

export const writeQueuesApi = peerApi(
  'WriteQueues',
  message({
    name: 'WriteQueuesRequest',
    ...peerTable('writeQueues'),
    body: {
      groupId: string,
      round: int64,
      changes: array(struct({ ...queueId, ownerEpoch: int64, change: bytes, ...notes })),
    },
  }),
  message({
    name: 'WriteQueuesResponse',
    ...peerTable('writeQueues'),
    body: { errorCode: int16, errorCodes: array(int16) },
  }),
)

export const summarizeQueuesApi = peerApi(
  'SummarizeQueues',
  message({ name: 'SummarizeQueuesRequest', ...peerTable('summarizeQueues'), body: { groupId: string } }),
  message({
    name: 'SummarizeQueuesResponse',
    ...peerTable('summarizeQueues'),
    body: {
      errorCode: int16,
      queues: array(
        struct({
          ...queueId,
          ownerEpoch: int64,
          leaderEpoch: int32,
          start: int64,
          frontier: int64,
          unfinished: int64,
          restarts: tagged(0, 0, array(struct({ ownerEpoch: int64, start: int64 })), []),
        }),
      ),
      isUnused: tagged(0, 0, bool, false),
    },
  }),
)

/**
 * The coordinator notifies a partition leader that these queues were reset or deleted, so the leader no longer owns
 * them.
 */
export const fenceQueuesApi = peerApi(
  'FenceQueues',
  message({
    name: 'FenceQueuesRequest',
    ...peerTable('fenceQueues'),
    body: { groupId: string, queues: array(struct({ ...queueId, ownerEpoch: int64 })) },
  }),
  message({ name: 'FenceQueuesResponse', ...peerTable('fenceQueues'), body: { errorCode: int16 } }),
)
