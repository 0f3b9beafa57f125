/**
 * The requests by which any node uses the queues at a partition leader, and the receipts that identify record locks.
 */

import type { Offset } from '../../../base/ids.ts'
import { flattenRope, ropeOf } from '../../../base/rope.ts'
import { outcome } from '../../../engine/api/refusals.ts'
import { nodeApi } from '../../../wire/internal/peer-api.ts'
import {
  array,
  type Body,
  bool,
  float64,
  int8,
  int16,
  int32,
  int64,
  nullableBytes,
  nullableSince,
  nullableString,
  string,
  struct,
  tagged,
  uuid,
} from '../../../wire/messages/schema.ts'
import { receiptActions } from '../../../wire/queue-operations.ts'
import { WireReader } from '../../../wire/reader.ts'
import type { RecordHeader } from '../../../wire/records.ts'
import { WireWriter } from '../../../wire/writer.ts'
import type { TakenRecord } from '../model/api.ts'

/** Maximum number of records or acknowledgements per request. A message is limited to 65,536 elements. */
export const itemsMax = 10_000

const queues = { groupId: string, topicId: uuid }

/** The job counts of one queue partition. An `oldestAgeMs` of -1 means unknown. */
export const countFields = {
  ready: int64,
  locked: int64,
  delayed: int64,
  blocked: int64,
  dead: int64,
  expired: int64,
  oldestAgeMs: int64,
  deadLettersWaiting: int64,
  deadLetterProblem: nullableString,
  badDelayHeaders: int64,
  lastError: tagged(
    0,
    0,
    nullableSince(0, struct({ partition: int32, offset: int64, atMs: int64, text: string })),
    null,
  ),
  isPaused: tagged(1, 0, bool, false),
  holdsLog: tagged(2, 0, bool, false),
  completed: tagged(3, 0, int64, -1),
  isMemoryFull: tagged(4, 0, bool, false),
}

/**
 * Locks records for several clients' `take` calls, without waiting for new records. The partitions are tried in the
 * given order.
 */
export const lockApi = nodeApi(
  20_074,
  'LockQueueRecords',
  {
    ...queues,
    partitions: array(int32),
    takes: array(struct({ recordsMax: int32, bytesMax: int32 })),
    /** The one offset to lock, in the one partition. `isDrained` then says that it is finished or has no record. */
    only: tagged(0, 0, int64, -1),
  },
  {
    /** The error of a partition that could not be used. The other partitions may still have supplied records. */
    ...outcome,
    /** True if no partition has a deliverable record left. */
    isDrained: bool,
    /**
     * The locked records for the first entries of the request's `takes`, in order. Each result has at least one
     * record.
     */
    takes: array(
      struct({
        records: array(
          struct({
            partition: int32,
            offset: int64,
            timestampMs: float64,
            deliveryCount: int32,
            lockMs: int32,
            receipt: string,
            key: nullableBytes,
            value: nullableBytes,
            /** All headers of the record, encoded by `packHeaders`. Null if it has none. */
            headers: nullableBytes,
            isSuspect: tagged(0, 0, bool, false),
            attempts: tagged(1, 0, int32, 0),
          }),
        ),
      }),
    ),
  },
)

/**
 * A long poll that locks nothing: the leader responds when one of the partitions has deliverable records, or after
 * `waitMs`.
 */
export const watchApi = nodeApi(20_075, 'WatchQueues', { ...queues, partitions: array(int32), waitMs: int32 }, outcome)

/**
 * Acknowledges records by receipt, and responds when all acknowledgements are durable. A `delayMs` of -1 means none.
 */
export const acknowledgeApi = nodeApi(
  20_076,
  'AcknowledgeReceipts',
  {
    ...queues,
    receipts: array(
      struct({
        partition: int32,
        offset: int64,
        ownerEpoch: int64,
        lockId: int64,
        action: int8,
        delayMs: int64,
        error: tagged(0, 0, nullableString, null),
      }),
    ),
    /** Whether the leader may hold them for a moment, so that they share a sync with later ones. */
    mayWait: tagged(0, 0, bool, false),
  },
  {
    ...outcome,
    lockMs: int32,
    errorCodes: array(int16),
    /** The positions of the receipts whose jobs were cancelled while locked, except those that accept. */
    cancelled: tagged(0, 0, array(int32), []),
  },
)

/**
 * Returns the job counts of queues. A queue without stored state is counted from where its first consumer would start,
 * and `creates` stores it.
 */
export const describeApi = nodeApi(
  20_077,
  'DescribeQueues',
  {
    ...queues,
    isScrape: bool,
    partitions: array(struct({ partition: int32, isStored: bool })),
    creates: tagged(0, 0, bool, false),
  },
  {
    ...outcome,
    partitions: array(
      struct({
        ...outcome,
        startOffset: int64,
        endOffset: int64,
        ...countFields,
      }),
    ),
  },
)

/** Durably requeues records that the queue had already finished, to retry dead letters. */
export const retryApi = nodeApi(
  20_078,
  'RetryQueueRecords',
  {
    ...queues,
    partition: int32,
    offsets: array(int64),
    /** The dead letters that have their record's content. `key` is its hash, or -1. */
    letters: tagged(
      0,
      0,
      array(struct({ offset: int64, key: int64, letterTopicId: uuid, letterPartition: int32, letterOffset: int64 })),
      [],
    ),
    /** For each of `offsets`, the owner epoch under which its letter was written, or -1. */
    letterEpochs: tagged(1, 0, array(int64), []),
    /** The records stay finished, and no longer count as dead. */
    discards: tagged(2, 0, bool, false),
  },
  { ...outcome, retried: int32 },
)

/** Counts all dead jobs as cancelled, provided that their number still equals `dead`. */
export const forgetDeadApi = nodeApi(
  20_149,
  'ForgetDeadJobs',
  { ...queues, partition: int32, dead: int64 },
  { ...outcome, forgotten: int64 },
)

export const excerpt = nullableSince(0, struct({ text: string, encoding: string, bytes: int32, truncated: bool }))

/** In a response, a state is encoded as its index in this list. */
export const jobStates = ['unread', 'waiting', 'locked', 'finished'] as const

/** Returns the state that each offset had, after it is durable. With `cancels`, it finishes the waiting ones. */
export const cancelApi = nodeApi(
  20_080,
  'CancelJobs',
  {
    ...queues,
    partition: int32,
    offsets: array(int64),
    cancels: bool,
    /** Those of `offsets` that get no further attempt if they are locked. */
    superseded: tagged(0, 0, array(int64), []),
    /** Also cancels the locked ones. */
    running: tagged(1, 0, bool, false),
  },
  { ...outcome, states: array(int8) },
)

/** Clears a waiting job's due time. `state` is an index in `jobStates`. */
export const promoteApi = nodeApi(
  20_145,
  'PromoteJob',
  { ...queues, partition: int32, offset: int64 },
  { ...outcome, state: int8 },
)

/** Lists a partition's jobs in one state. `next` is -1 at the end, and so is an unknown `timestampMs`. */
export const listApi = nodeApi(
  20_081,
  'ListJobs',
  {
    ...queues,
    partition: int32,
    isLocked: bool,
    from: int64,
    limit: int32,
    /** An index into `listedStates`, which replaces `isLocked`. */
    state: tagged(0, 0, int8, -1),
    /** Asks for `whole` instead of excerpts. */
    isWhole: tagged(1, 0, bool, false),
    /** If not empty, the response lists the finished jobs among these offsets instead of the jobs in `state`. */
    ended: tagged(2, 0, array(int64), []),
  },
  {
    ...outcome,
    next: int64,
    jobs: array(
      struct({
        offset: int64,
        deliveries: int32,
        untilMs: int64,
        timestampMs: float64,
        error: nullableString,
        key: excerpt,
        value: excerpt,
        whole: tagged(
          0,
          0,
          nullableSince(0, struct({ key: nullableBytes, value: nullableBytes, headers: nullableBytes })),
          null,
        ),
        name: tagged(1, 0, nullableString, null),
        id: tagged(2, 0, nullableString, null),
      }),
    ),
  },
)

/** Durably cancels the waiting jobs from `from` to `next`, on the way to `to`. A `to` of -1 asks for the present end. */
export const clearApi = nodeApi(
  20_151,
  'ClearQueue',
  { ...queues, partition: int32, from: int64, to: int64, keepsDelayed: bool },
  { ...outcome, next: int64, to: int64, cancelled: int64 },
)

type SentLock = Body<(typeof lockApi)['response']>

/** The decoded form of a `lockApi` response, used by both sender and receiver. */
export interface LockResult extends Omit<SentLock, 'takes'> {
  readonly takes: readonly (readonly TakenRecord[])[]
}

export function packLock({ takes, ...rest }: LockResult): SentLock {
  const pack = (record: TakenRecord) => ({ ...record, headers: packHeaders(record.headers) })
  return { ...rest, takes: takes.map(records => ({ records: records.map(pack) })) }
}

export function unpackLock({ takes, ...rest }: SentLock): LockResult {
  return {
    ...rest,
    takes: takes.map(({ records }) =>
      records.map(record => ({ ...record, offset: record.offset as Offset, headers: unpackHeaders(record.headers) })),
    ),
  }
}

/**
 * Packs headers into one buffer as length-prefixed keys and values, alternating. This is needed because a record may
 * have more headers, and longer keys, than a message's limits on elements and strings allow.
 */
export function packHeaders(headers: readonly RecordHeader[]): Buffer | null {
  if (headers.length === 0) return null
  const to = new WireWriter()
  for (const bytes of headers.flatMap(({ key, value }) => [Buffer.from(key), value])) {
    to.varint(bytes?.length ?? -1)
    if (bytes !== null) to.bytes(bytes)
  }
  return flattenRope(to.finish())
}

export function unpackHeaders(packed: Buffer | null): RecordHeader[] {
  const headers: RecordHeader[] = []
  if (packed === null) return headers
  const from = new WireReader(ropeOf(packed))
  while (from.remaining > 0) {
    const key = from.bytes(from.varint()).toString()
    const length = from.varint()
    headers.push({ key, value: length < 0 ? null : from.bytes(length) })
  }
  return headers
}

export interface Receipt {
  readonly partition: number
  readonly offset: number
  readonly ownerEpoch: number
  readonly lockId: number
}

export const formatReceipt = ({ partition, offset, ownerEpoch, lockId }: Receipt): string =>
  `${partition}-${offset}-${ownerEpoch}-${lockId}`

/** Returns null if `text` is not a valid receipt. */
export function parseReceipt(text: string): Receipt | null {
  const match = /^(\d{1,9})-(\d{1,16})-(\d{1,16})-(\d{1,16})$/.exec(text)
  if (match === null) return null
  const partition = +match[1]!
  const offset = +match[2]!
  const ownerEpoch = +match[3]!
  const lockId = +match[4]!
  return Math.max(offset, ownerEpoch, lockId) < Number.MAX_SAFE_INTEGER
    ? { partition, offset, ownerEpoch, lockId }
    : null
}

/** Builds an item of an `acknowledgeApi` request for a record that a leader has delivered. */
export function withAction({ receipt }: TakenRecord, action: (typeof receiptActions)[number]) {
  return { ...(parseReceipt(receipt) as Receipt), action: receiptActions.indexOf(action), delayMs: -1, error: null }
}
