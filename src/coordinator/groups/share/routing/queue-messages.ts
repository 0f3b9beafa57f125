/** The internal requests between partition leaders and the coordinator of a share group. Only nodes may send them. */

import { nodeApi } from '../../../../wire/internal/peer-api.ts'
import {
  array,
  bool,
  bytes,
  int8,
  int16,
  int32,
  int64,
  nullableBytes,
  nullableString,
  string,
  struct,
  tagged,
  uuid,
} from '../../../../wire/messages/schema.ts'

const queueId = { topicId: uuid, partition: int32 } as const

const notes = {
  handover: tagged(0, 0, nullableBytes, null),
  lastError: tagged(1, 0, nullableBytes, null),
  revived: tagged(2, 0, nullableBytes, null),
  retried: tagged(3, 0, nullableBytes, null),
  skipped: tagged(4, 0, nullableBytes, null),
  permits: tagged(5, 0, nullableBytes, null),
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
export const claimQueueApi = nodeApi(
  20_082,
  'ClaimQueue',
  { groupId: string, ...queueId, leaderEpoch: int32, start: int64, starter: int8 },
  portion,
)

export const readQueueApi = nodeApi(
  20_083,
  'ReadQueue',
  { groupId: string, ...queueId, ownerEpoch: int64, fromPage: int64 },
  portion,
)

export const writeQueuesApi = nodeApi(
  20_084,
  'WriteQueues',
  {
    groupId: string,
    round: int64,
    changes: array(struct({ ...queueId, ownerEpoch: int64, change: bytes, ...notes })),
  },
  { errorCode: int16, errorCodes: array(int16) },
)

export const summarizeQueuesApi = nodeApi(
  20_085,
  'SummarizeQueues',
  { groupId: string },
  {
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
    isKafka: tagged(1, 0, bool, false),
    hasFinishedRetried: tagged(2, 0, bool, false),
  },
)

/**
 * The coordinator notifies a partition leader that these queues were reset or deleted, so the leader no longer owns
 * them.
 */
export const fenceQueuesApi = nodeApi(
  20_086,
  'FenceQueues',
  { groupId: string, queues: array(struct({ ...queueId, ownerEpoch: int64 })) },
  { errorCode: int16 },
)
