/** Reads the partitions of a fetch in request order, within its byte limits. */
import { TidelogError } from '../../base/errors.ts'
import { isWorthARetry } from '../../base/faults.ts'
import type { LeaderEpoch, NodeId, Offset } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { emptyRope, peekRope, type Rope, RopeCursor, sliceRope } from '../../base/rope.ts'
import type { AbortedTransaction, PartitionApi, ReadOutcome } from '../../engine/api/storage.ts'
import { FetchBudget } from '../../objects/fetch-budget.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { batchHeaderBytes, readBatchBytes, readBatchEnd } from '../../wire/record-batch.ts'

export interface PartitionRead {
  /** Null if the partition cannot be read; `error` says why. */
  readonly partition: PartitionApi | null
  readonly error: KafkaErrorName
  readonly from: Offset
  readonly bytesMax: number
  /** True for `read_committed`, which reads only up to the last stable offset. */
  readonly isCommitted: boolean
  /** See `ReadRequest.byThread`. */
  readonly byThread: boolean
  /** The partition's leader at the time of the lookup. If the leader changes, the partition must be looked up again. */
  readonly leader: NodeId
  readonly leaderEpoch: LeaderEpoch
  /** True if this node serves the read as a follower. */
  readonly isFollowed: boolean
  /** The result to return if the consumer is redirected to another node. */
  readonly referral?: ReadResult
}

/**
 * Whether the partition has the same leader and epoch as at the lookup, and, for a follower read, this node is still a
 * read replica.
 */
export function isLeaderUnchanged({ partition, leader, leaderEpoch, isFollowed }: PartitionRead): boolean {
  if (partition === null) return true
  if (isFollowed && !partition.isReadReplica) return false
  return partition.leaderEpoch === leaderEpoch && partition.leader === leader
}

export function wantedFrom(
  partition: PartitionApi,
  from: Offset,
  bytesMax: number,
  { isCommitted = false, byThread = false, isFollowed = false } = {},
): PartitionRead {
  const { leader, leaderEpoch } = partition
  return { partition, error: 'NONE', from, bytesMax, isCommitted, byThread, leader, leaderEpoch, isFollowed }
}

export function unreadablePartition(error: KafkaErrorName, from: Offset): PartitionRead {
  return {
    partition: null,
    error,
    from,
    bytesMax: 0,
    isCommitted: false,
    byThread: false,
    leader: -1 as NodeId,
    leaderEpoch: -1 as LeaderEpoch,
    isFollowed: false,
  }
}

/** Returns the end of the offsets that the consumer may see at its isolation level. */
export function readableEnd(partition: PartitionApi, { isCommitted }: PartitionRead): Offset {
  return (isCommitted ? partition.lastStableOffset : null) ?? partition.highWatermark
}

const unboundedMemory: ResponseMemory = {
  roomBytes: Number.POSITIVE_INFINITY,
  charge: () => undefined,
  release: () => undefined,
}

export interface ReadResult {
  readonly error: KafkaErrorName
  readonly records: Rope
  /** The aborted transactions in `records`, which the consumer must skip. Only for `read_committed`. */
  readonly aborted?: readonly AbortedTransaction[]
  /** -1 if unknown. */
  readonly highWatermark: number
  /** -1 if unknown. */
  readonly lastStableOffset: number
  readonly logStartOffset: number
  /** The node that the consumer should fetch from instead. */
  readonly readReplica?: NodeId
  /** True if the result is empty because its read is still pending in the object store, or was postponed. */
  readonly isLate?: boolean
  /** Releases the records' memory. See `ReadOutcome`. */
  readonly release?: (() => void) | undefined
}

/** The most reads of one fetch that are begun and not yet collected. */
const pendingReadsMax = 64
/**
 * The most pending reads of one fetch that wait for a file or another node. The limit is low, because producers need
 * the same few threads.
 */
const fileReadsMax = 2

/**
 * Reads whole batches from each partition in order, beginning at the index `start`. The very first batch is returned
 * however large it is, so that a consumer never gets stuck behind it. After that both the partition's and the total limit
 * apply, and partitions beyond the total come back empty.
 *
 * Reads overlap while the total limit has space for all of them. A read that waited for a batch which then did not fit
 * ends the fetch, because each further partition might be read for nothing too. A fetch from the object store may end
 * when it is half full. The partitions that are postponed in these ways are marked as late.
 *
 * `changed` holds the indexes of partitions to read even if their high watermark shows nothing new. The records read
 * are charged to `memory` until they are released, and are limited by its free space.
 */
export async function readInOrder(
  wanted: readonly PartitionRead[],
  bytesMax: number,
  changed: ReadonlySet<number>,
  memory: ResponseMemory = unboundedMemory,
  start = 0,
): Promise<ReadResult[]> {
  const found = new Array<ReadResult>(wanted.length)
  const total = Math.min(bytesMax, memory.roomBytes)
  let left = total
  let first = true
  let isCutShort = false
  const budget = new FetchBudget(total, wanted.length)
  const begun: PendingRead[] = []
  try {
    for (let step = 0; step < wanted.length || begun.length > 0; ) {
      if (step < wanted.length) {
        const position = (start + step) % wanted.length
        const want = wanted[position]!
        const known = resultWithoutRead(want, isCutShort ? 0 : left, first, changed.has(position))
        if (known !== null) {
          found[position] = (isCutShort || budget.reads > 0) && hasUnreadRecords(want, known) ? asLate(known) : known
          step++
          continue
        }
        const fits = begun.reduce((bytes, one) => bytes + one.want.bytesMax, want.bytesMax) <= left
        // End a fetch from the object store once it is half full. Filling the rest would take many round trips, with
        // ever fewer reads in each.
        isCutShort = !fits && !first && budget.reads > 0 && left <= total / 2
        if (isCutShort) continue
        if (begun.length === 0 || (fits && want.bytesMax <= memory.roomBytes && mayOverlap(begun, first))) {
          begun.push(beginRead(position, want, left, first && begun.length === 0, budget, memory))
          step++
          continue
        }
      }
      const { position, want, lastStableOffset, end, to, minOne, read } = begun.shift()!
      const partition = want.partition!
      const rawOutcome: ReadOutcome = read instanceof Promise ? await read : read
      const needsNoTrim = to === null || isAllCommitted(partition, to, rawOutcome)
      const outcome = needsNoTrim ? rawOutcome : await trimToCommitted(partition, want.from, to, rawOutcome)
      const result = toReadResult(outcome, lastStableOffset ?? -1)
      const bytes = result.records.length
      const isTooLarge = bytes === 0 && !minOne && want.from < end && result.error === 'NONE' && result.isLate !== true
      if (isTooLarge && first) {
        // The reads before this one returned nothing, so it has the first batch after all.
        result.release?.()
        begun.unshift(beginRead(position, want, left, true, budget, memory))
      } else if ((isTooLarge && read instanceof Promise) || (!first && bytes > left)) {
        // A read exceeds what is left only if it overlapped with a first batch that exceeded its own limit.
        found[position] = asLate(withoutRecords(result))
        isCutShort = true
      } else {
        found[position] = result
        first &&= bytes === 0
        left = Math.max(left - bytes, 0)
      }
    }
  } catch (error) {
    for (const { read } of begun) Promise.resolve(read).then(releaseRecords, () => undefined)
    found.forEach(releaseRecords)
    throw error
  }
  return found
}

const releaseRecords = ({ release }: Pick<ReadResult, 'release'>) => release?.()
const asLate = (result: ReadResult): ReadResult => ({ ...result, isLate: true })

/** Whether the partition has records for the consumer. */
function hasUnreadRecords({ partition, from, isCommitted }: PartitionRead, result: ReadResult): boolean {
  return partition !== null && from < (isCommitted ? result.lastStableOffset : result.highWatermark)
}

interface PendingRead {
  /** The index of `want` in the fetch. */
  readonly position: number
  readonly want: PartitionRead
  readonly lastStableOffset: Offset | null
  /** The end of the readable offsets when the read began. */
  readonly end: Offset
  /** The last stable offset for a `read_committed` read, otherwise null. */
  readonly to: Offset | null
  readonly minOne: boolean
  readonly isOfStore: boolean
  readonly read: ReadOutcome | Promise<ReadOutcome>
}

/** Whether another read may begin before the results of `begun` are known. */
function mayOverlap(begun: readonly PendingRead[], first: boolean): boolean {
  const oldest = begun[0]!
  // The first batch may fill the whole response, and waste the reads that overlap with it. Only the object store is
  // slow enough to be worth that risk.
  if (!(oldest.read instanceof Promise) || (first && !oldest.isOfStore) || begun.length >= pendingReadsMax) return false
  return begun.filter(({ read, isOfStore }) => read instanceof Promise && !isOfStore).length < fileReadsMax
}

function beginRead(
  position: number,
  want: PartitionRead,
  left: number,
  minOne: boolean,
  budget: FetchBudget,
  memory: ResponseMemory,
): PendingRead {
  const partition = want.partition!
  const { lastStableOffset } = partition
  const to = want.isCommitted ? lastStableOffset : null
  const end = to ?? partition.highWatermark
  const { from, byThread } = want
  const bytesMax = Math.min(want.bytesMax, left, memory.roomBytes)
  const request =
    to === null ? { from, bytesMax, minOne, budget, byThread } : { from, bytesMax, minOne, budget, byThread, to }
  const storeReads = budget.reads
  const read = readAndCharge(memory, bytesMax, () => partition.read(request))
  // Prevent an unhandled rejection; the caller awaits the read later and gets the error then.
  if (read instanceof Promise) read.catch(() => undefined)
  return { position, want, lastStableOffset, end, to, minOne, isOfStore: budget.reads > storeReads, read }
}

/** Maximum size of a single file read. */
const readBytesMax = 4 << 20

/**
 * Runs a read and charges it to `memory`. The expected size is charged in advance, because many reads run concurrently.
 * Afterwards the actual size stays charged until the records are released.
 */
function readAndCharge(
  memory: ResponseMemory,
  bytesMax: number,
  read: () => ReadOutcome | Promise<ReadOutcome>,
): ReadOutcome | Promise<ReadOutcome> {
  if (memory === unboundedMemory) return read()
  const expected = Math.min(bytesMax, readBytesMax)
  const held = (outcome: ReadOutcome): ReadOutcome => {
    const { records, release } = outcome
    const bytes = records.length
    memory.release(expected - bytes)
    if (bytes === 0) return outcome
    return {
      ...outcome,
      release: () => {
        memory.release(bytes)
        release?.()
      },
    }
  }
  memory.charge(expected)
  try {
    const reading = read()
    if (!(reading instanceof Promise)) return held(reading)
    return reading.then(held, error => {
      memory.release(expected)
      throw error
    })
  } catch (error) {
    memory.release(expected)
    throw error
  }
}

function toReadResult(outcome: ReadOutcome & Pick<ReadResult, 'aborted'>, lastStableOffset: number): ReadResult {
  const { error, records, highWatermark, logStartOffset, release, aborted, isLate } = outcome
  if (aborted !== undefined || isLate !== undefined) return { ...outcome, lastStableOffset }
  // The fields are listed explicitly because an object spread is many times slower.
  return { error, records, highWatermark, lastStableOffset, logStartOffset, release }
}

/**
 * Whether a `read_committed` read needs no trimming and has no aborted transactions. Its records are all from one
 * segment, which is found by their offset: a read skips emptied segments and gaps, so it may end up in a later one.
 */
function isAllCommitted(partition: PartitionApi, to: Offset, outcome: ReadOutcome): boolean {
  const { records } = outcome
  if (records.length === 0) return true
  if (to < outcome.highWatermark || outcome.isReplaced?.() === true) return false
  const end = readBatchEnd(peekRope(records, 0, batchHeaderBytes), 0)
  return !partition.mayHaveAborted((end - 1) as Offset)
}

/**
 * Trims a read to the last stable offset `to`, and adds its aborted transactions. A read from another node or the
 * object store can include batches beyond `to`.
 */
async function trimToCommitted(
  partition: PartitionApi,
  from: Offset,
  to: Offset,
  outcome: ReadOutcome,
): Promise<ReadOutcome & Pick<ReadResult, 'aborted'>> {
  const nothing = () => {
    outcome.release?.()
    const { error, highWatermark, logStartOffset } = outcome
    return { error, records: emptyRope, highWatermark, logStartOffset, aborted: [] }
  }
  const { bytes, end } = measureBatches(outcome.records, to)
  if (end === null) return nothing()
  const records = sliceRope(outcome.records, 0, bytes)
  try {
    const aborted = await partition.abortedIn(from, end)
    return outcome.isReplaced?.() === true ? { ...nothing(), isLate: true } : { ...outcome, records, aborted }
  } catch (error) {
    outcome.release?.()
    const isCorrupt = error instanceof TidelogError && error.code === 'CORRUPT'
    if (!isCorrupt && !isWorthARetry(error)) throw error
    const { highWatermark, logStartOffset } = outcome
    return {
      error: isCorrupt ? 'CORRUPT_MESSAGE' : 'KAFKA_STORAGE_ERROR',
      records: emptyRope,
      highWatermark,
      logStartOffset,
    }
  }
}

/**
 * Returns the size and end offset of the leading batches that end at or below `limit`. `end` is null if there are none.
 */
export function measureBatches(records: Rope, limit = Number.POSITIVE_INFINITY): { bytes: number; end: Offset | null } {
  let end: Offset | null = null
  const cursor = new RopeCursor(records)
  let at = 0
  while (at + batchHeaderBytes <= records.length) {
    const header = cursor.startingAt(at, batchHeaderBytes)
    const bytes = readBatchBytes(header, 0)
    invariant(bytes >= batchHeaderBytes, 'a partition gives whole batches')
    const next = readBatchEnd(header, 0)
    if (next > limit) break
    end = next
    at += bytes
  }
  return { bytes: at, end }
}

/** Reports the last stable offset as the high watermark, for `read_committed` callers. */
export function upToStable(found: ReadResult): ReadResult {
  return { ...found, highWatermark: found.lastStableOffset }
}

/** Releases a result's records, and returns the result without them. */
export function withoutRecords({
  error,
  highWatermark,
  lastStableOffset,
  logStartOffset,
  release,
}: ReadResult): ReadResult {
  release?.()
  return { error, records: emptyRope, highWatermark, lastStableOffset, logStartOffset }
}

export function bytesOf(found: readonly ReadResult[]): number {
  let bytes = 0
  for (const { records } of found) bytes += records.length
  return bytes
}

export function nothingFound(error: KafkaErrorName): ReadResult {
  return { error, records: emptyRope, highWatermark: -1, lastStableOffset: -1, logStartOffset: -1 }
}

/** Returns the empty result if this node leads the partition and the consumer is at its end, otherwise null. */
export function resultIfAtEnd(want: PartitionRead): ReadResult | null {
  const found = want.partition === null || want.isFollowed ? null : resultWithoutRead(want, 1, true, false)
  return found?.error === 'NONE' ? found : null
}

/**
 * Returns the result if no read is needed, otherwise null. Most partitions in most fetches have no new records, and
 * cost only a comparison.
 */
function resultWithoutRead(want: PartitionRead, left: number, first: boolean, changed: boolean): ReadResult | null {
  const { partition } = want
  if (partition === null) return want.referral ?? nothingFound(want.error)
  const { highWatermark, lastStableOffset, logStartOffset } = partition
  // This node leads, but has not yet learned from other nodes which transactions are open.
  if (want.isCommitted && lastStableOffset === null) return nothingFound('OFFSET_NOT_AVAILABLE')
  // A follower learns of a commit slightly later than the leader's consumers, so a consumer can be ahead of it.
  const isAhead = want.isFollowed && want.from > highWatermark
  const upToDate = isAhead || (want.from === (want.isCommitted ? lastStableOffset : highWatermark) && !changed)
  return upToDate || (left === 0 && !first)
    ? { error: 'NONE', records: emptyRope, highWatermark, lastStableOffset: lastStableOffset ?? -1, logStartOffset }
    : null
}

/** The memory budget for records in responses to clients. */
export interface ResponseMemory {
  /** How many bytes may be read for a response now. One batch is always allowed, whatever its size. */
  readonly roomBytes: number
  charge(bytes: number): void
  /** Returns `bytes` to the budget. */
  release(bytes: number): void
}
