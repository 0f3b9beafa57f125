/** Reads what a fetch wants, partition by partition in the order in which it was asked for, within the bytes it allows. */
import { TidelogError } from '../../base/errors.ts'
import { advance, type LeaderEpoch, type NodeId, type Offset } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { emptyRope, peekRope, type Rope, sliceRope } from '../../base/rope.ts'
import { isWorthARetry } from '../../engine/api/faults.ts'
import type { AbortedTransaction, PartitionStore, ReadOutcome } from '../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { batchHeaderBytes, readBatchHeader } from '../../wire/record-batch.ts'
import { RecordsInFile } from '../../wire/records-in-file.ts'

export interface Wanted {
  /** Null where there is nothing to read; `error` says why. */
  readonly partition: PartitionStore | null
  readonly error: KafkaErrorName
  readonly from: Offset
  readonly bytesMax: number
  /** Only what is committed is read, up to the last stable offset. */
  readonly isCommitted: boolean
  /** As of a `ReadRequest`. */
  readonly isUnseen: boolean
  /** Who led the partition when it was found here; what is true under another leader is asked of that one. */
  readonly leader: NodeId
  readonly leaderEpoch: LeaderEpoch
  /** This node serves it as a follower. */
  readonly isFollowed: boolean
  /** The response, where the consumer is sent to another node. */
  readonly referral?: Found
}

/** Whether the partition is still led, and followed here, as it was when it was found. */
export function isLedAsFound({ partition, leader, leaderEpoch, isFollowed }: Wanted): boolean {
  if (partition === null) return true
  if (isFollowed && partition.isReadReplica !== true) return false
  return partition.leaderEpoch === leaderEpoch && partition.leader === leader
}

export function wantedFrom(
  partition: PartitionStore,
  from: Offset,
  bytesMax: number,
  { isCommitted = false, isUnseen = false, isFollowed = false } = {},
): Wanted {
  const { leader, leaderEpoch } = partition
  return { partition, error: 'NONE', from, bytesMax, isCommitted, isUnseen, leader, leaderEpoch, isFollowed }
}

export function notWanted(error: KafkaErrorName, from: Offset): Wanted {
  return {
    partition: null,
    error,
    from,
    bytesMax: 0,
    isCommitted: false,
    isUnseen: false,
    leader: -1 as NodeId,
    leaderEpoch: -1 as LeaderEpoch,
    isFollowed: false,
  }
}

/** Up to where the reader of a partition may see it. */
export function readableEnd(partition: PartitionStore, { isCommitted }: Wanted): Offset {
  return (isCommitted ? partition.lastStableOffset : null) ?? partition.highWatermark
}

const unbounded: AnswerMemory = {
  roomBytes: Number.POSITIVE_INFINITY,
  charge: () => undefined,
  release: () => undefined,
}

export interface Found {
  readonly error: KafkaErrorName
  readonly records: Rope
  /** Whose records in `records` are not to be shown. Of readers of what is committed. */
  readonly aborted?: readonly AbortedTransaction[]
  /** -1 where it is not known. */
  readonly highWatermark: number
  /** -1 where it is not known. */
  readonly lastStableOffset: number
  readonly logStartOffset: number
  /** The node that the consumer should fetch from instead. */
  readonly readReplica?: NodeId
  /** See `ReadOutcome`. */
  readonly isLate?: boolean
  /** Gives the records back, see `ReadOutcome`. */
  readonly release?: (() => void) | undefined
}

/**
 * Whole batches only. The first batch of all comes back however large it is, so that a consumer is never stuck behind it;
 * after that both bounds hold, and partitions for which nothing is left come back empty.
 *
 * While one is read from its file the next one is, too, so that the disk is at work while what came of the first is checked. It is only that
 * one, because producers need the same few threads.
 *
 * `changed` has the places of partitions that are read even though their high watermark says that there is nothing new. What is read counts in
 * `memory` until it is released, and is no more than that has room for.
 */
export async function readInOrder(
  wanted: readonly Wanted[],
  bytesMax: number,
  changed: ReadonlySet<number>,
  memory: AnswerMemory = unbounded,
): Promise<Found[]> {
  const found: Found[] = []
  let left = Math.min(bytesMax, memory.roomBytes)
  let first = true
  const patience = { spentMs: 0 }
  let ahead: Reading | null = null
  try {
    for (let place = 0; place < wanted.length; place++) {
      const want = wanted[place]!
      const known = ahead === null ? withoutReading(want, left, first, changed.has(place)) : null
      if (known !== null) {
        found.push(known)
        continue
      }
      const { partition, lastStableOffset, to, read } = ahead ?? begin(want, left, first, patience, memory)
      const next = wanted[place + 1]
      ahead = null
      // Only where what comes of this one makes no difference to what the next is asked for.
      const isNextSure =
        read instanceof Promise && !first && next !== undefined && left - want.bytesMax >= next.bytesMax
      if (isNextSure && withoutReading(next, left, first, changed.has(place + 1)) === null) {
        ahead = begin(next, left, first, patience, memory)
      }
      const told: ReadOutcome = read instanceof Promise ? await read : read
      const isAsRead = to === null || isAllCommitted(partition, want.from, to, told)
      const outcome = isAsRead ? told : await committedOnly(partition, want.from, to, told)
      found.push(foundOf(outcome, lastStableOffset ?? -1))
      if (outcome.records.length > 0) first = false
      left = Math.max(left - outcome.records.length, 0)
    }
  } catch (error) {
    if (ahead?.read instanceof Promise) ahead.read.then(read => read.release?.()).catch(() => undefined)
    else ahead?.read.release?.()
    for (const { release } of found) release?.()
    throw error
  }
  return found
}

interface Reading {
  readonly partition: PartitionStore
  readonly lastStableOffset: Offset | null
  /** Where what is committed ends, for those who read nothing else. */
  readonly to: Offset | null
  readonly read: ReadOutcome | Promise<ReadOutcome>
}

function begin(
  want: Wanted,
  left: number,
  minOne: boolean,
  patience: { spentMs: number },
  memory: AnswerMemory,
): Reading {
  const partition = want.partition!
  const { lastStableOffset } = partition
  const to = want.isCommitted ? lastStableOffset : null
  const { from, isUnseen } = want
  const bytesMax = Math.min(want.bytesMax, left, memory.roomBytes)
  const request =
    to === null ? { from, bytesMax, minOne, patience, isUnseen } : { from, bytesMax, minOne, patience, isUnseen, to }
  const read = charged(memory, bytesMax, () => partition.read(request))
  // Whoever waits for it hears of it, and that may be later.
  if (read instanceof Promise) read.catch(() => undefined)
  return { partition, lastStableOffset, to, read }
}

/** No file is read further at a time. */
const readBytesMax = 4 << 20

/** Counts what may be read before it is, because many read at a time; then what was read, until it is released. */
function charged(
  memory: AnswerMemory,
  bytesMax: number,
  read: () => ReadOutcome | Promise<ReadOutcome>,
): ReadOutcome | Promise<ReadOutcome> {
  if (memory === unbounded) return read()
  const expected = Math.min(bytesMax, readBytesMax)
  const held = (outcome: ReadOutcome): ReadOutcome => {
    const { records, release } = outcome
    const bytes = records instanceof RecordsInFile ? 0 : records.length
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

function foundOf(outcome: ReadOutcome & Pick<Found, 'aborted'>, lastStableOffset: number): Found {
  const { error, records, highWatermark, logStartOffset, release, aborted, isLate } = outcome
  if (aborted !== undefined || isLate !== undefined) return { ...outcome, lastStableOffset }
  // A spread costs many times as much.
  return { error, records, highWatermark, lastStableOffset, logStartOffset, release }
}

function isAllCommitted(partition: PartitionStore, from: Offset, to: Offset, outcome: ReadOutcome): boolean {
  if (outcome.records.length === 0) return true
  return to >= outcome.highWatermark && !partition.mayHaveAborted(from) && outcome.isReplaced?.() !== true
}

/** What lies behind `to` comes along where it is read elsewhere. */
async function committedOnly(
  partition: PartitionStore,
  from: Offset,
  to: Offset,
  outcome: ReadOutcome,
): Promise<ReadOutcome & Pick<Found, 'aborted'>> {
  const nothing = () => {
    outcome.release?.()
    const { error, highWatermark, logStartOffset } = outcome
    return { error, records: emptyRope, highWatermark, logStartOffset, aborted: [] }
  }
  const { bytes, end } = wholeBatches(outcome.records, to)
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

/** How much of it ends at or below `limit`, and where; null where nothing does. */
export function wholeBatches(records: Rope, limit = Number.POSITIVE_INFINITY): { bytes: number; end: Offset | null } {
  if (records instanceof RecordsInFile) {
    const { end } = records.place
    invariant(end <= limit, 'only reads of this disk leave records in files, and they end at their limit')
    return { bytes: records.length, end }
  }
  let end: Offset | null = null
  let at = 0
  while (at + batchHeaderBytes <= records.length) {
    const header = readBatchHeader(peekRope(records, at, at + batchHeaderBytes))
    invariant(header.bytes >= batchHeaderBytes, 'a partition gives whole batches')
    const next = advance(header.baseOffset, header.lastOffsetDelta + 1)
    if (next > limit) break
    end = next
    at += header.bytes
  }
  return { bytes: at, end }
}

/** For whom only what is committed is there: it ends where the log is stable. */
export function upToStable(found: Found): Found {
  return { ...found, highWatermark: found.lastStableOffset }
}

/** What was found without its records, which are given back. */
export function withoutRecords({ error, highWatermark, lastStableOffset, logStartOffset, release }: Found): Found {
  release?.()
  return { error, records: emptyRope, highWatermark, lastStableOffset, logStartOffset }
}

export function bytesOf(found: readonly Found[]): number {
  let bytes = 0
  for (const { records } of found) bytes += records.length
  return bytes
}

export function nothingFound(error: KafkaErrorName): Found {
  return { error, records: emptyRope, highWatermark: -1, lastStableOffset: -1, logStartOffset: -1 }
}

/** What a fetch finds in a partition that this node leads, if the consumer is at its end; else null. */
export function foundAtEnd(want: Wanted): Found | null {
  const found = want.partition === null || want.isFollowed ? null : withoutReading(want, 1, true, false)
  return found?.error === 'NONE' ? found : null
}

/** Most partitions of most fetches have nothing new, which costs no more than a comparison. */
function withoutReading(want: Wanted, left: number, first: boolean, changed: boolean): Found | null {
  const { partition } = want
  if (partition === null) return want.referral ?? nothingFound(want.error)
  const { highWatermark, lastStableOffset, logStartOffset } = partition
  // It leads, and others are yet to tell which transactions are open.
  if (want.isCommitted && lastStableOffset === null) return nothingFound('OFFSET_NOT_AVAILABLE')
  // A follower hears of a commit a moment after the leader's consumers do.
  const isAhead = want.isFollowed && want.from > highWatermark
  const upToDate = isAhead || (want.from === (want.isCommitted ? lastStableOffset : highWatermark) && !changed)
  return upToDate || (left === 0 && !first)
    ? { error: 'NONE', records: emptyRope, highWatermark, lastStableOffset: lastStableOffset ?? -1, logStartOffset }
    : null
}

/** Memory for records on their way to clients. */
export interface AnswerMemory {
  /** How much may be read for an answer now. One batch may be, whatever its size. */
  readonly roomBytes: number
  charge(bytes: number): void
  /** It holds so much less. */
  release(bytes: number): void
}
