/**
 * A copier's view of one partition, and its decisions about what the source returns. The copy's log end is the only
 * record of progress. After any failure the copier drops its cursor, asks for that end again, and compares the last
 * copied batch with the source's before it goes on.
 */
import { backoffMs } from '../base/backoff.ts'
import type { TopicId } from '../base/ids.ts'
import { type Rope, sliceRope } from '../base/rope.ts'
import { endOf } from '../log/segments/scan.ts'
import { fillerOffsetsMax, isFiller, splitBatches } from '../services/links/copied-batches.ts'
import type { CopyRequest } from '../services/links/messages.ts'
import {
  type BatchHeader,
  codecMask,
  deleteHorizonBit,
  hasHugeTimestamp,
  readBatchHeader,
  type StoredBatch,
} from '../wire/record-batch.ts'
import { TombstoneWindow } from './tombstone-window.ts'

export interface CopiedTopic {
  readonly name: string
  readonly sourceId: TopicId
  readonly targetId: TopicId
  /** Whether compaction may have changed batches, in either cluster. */
  isCompacted: boolean
}

export interface Cursor {
  /** The copy's end once the batches that were fetched are stored. */
  end: number
  /** The offset to fetch next. */
  from: number
  /** The last copied batch, until it has been compared with the source's. */
  uncompared: BatchHeader | null
  /** True once the source has responded, and agrees with the copy. */
  isConfirmed: boolean
  /** False until the copy is known to have had a batch of the source. */
  hasRecords: boolean
}

export interface Fetched {
  readonly highWatermark: number
  readonly logStartOffset: number
  /** In format 2. */
  readonly records: Rope
  /** What is wrong with the message after `records`. */
  readonly problem: string | null
  readonly sentMs: number
  readonly receivedMs: number
}

/** What one fetch has for the copy. */
export interface Chunk {
  readonly partition: PartitionCopy
  readonly cursor: Cursor
  readonly request: CopyRequest
  readonly end: number
  /** True if the source deleted offsets at the chunk's start before they were copied. */
  readonly hasLoss: boolean
}

const retryMsFirst = 50
const retryMsMax = 5000
const missedTombstones =
  "the link was behind for longer than the source's delete.retention.ms, and may have missed tombstones, so the copy may have deleted keys; delete the copy, and the link copies the topic again"

export class PartitionCopy {
  readonly topic: CopiedTopic
  readonly index: number
  sourceLeader = -1
  sourceEpoch = -1
  targetLeader = -1
  cursor: Cursor | null = null
  /** The committed end of the copy, and the end of the source. -1 until they are known. */
  end = -1
  sourceEnd = -1
  /** Why the partition is not copied any more. */
  stopped: string | null = null
  /** The latest of the `failures` in a row. */
  trouble: string | null = null
  failures = 0
  retryAtMs = 0
  /** When the target last heard of this partition. */
  reportedMs = Number.NEGATIVE_INFINITY
  isProbing = false
  /** Whether the last fetch was empty although the source ends later. Some brokers compact their last batch away. */
  isUnserved = false
  /** Whether the newest batch has a timestamp that producers of the target must not send. */
  hasHugeTimestamp = false
  readonly tombstones = new TombstoneWindow()

  constructor(topic: CopiedTopic, index: number) {
    this.topic = topic
    this.index = index
  }

  get name(): string {
    return `${this.topic.name}-${this.index}`
  }

  get isConfirmed(): boolean {
    return this.stopped === null && this.cursor?.isConfirmed === true
  }

  /** A new leader of the source may have truncated its log. */
  follow(sourceLeader: number, sourceEpoch: number, targetLeader: number): void {
    if (sourceLeader === this.sourceLeader && sourceEpoch === this.sourceEpoch && targetLeader === this.targetLeader)
      return
    Object.assign(this, { sourceLeader, sourceEpoch, targetLeader, cursor: null, retryAtMs: 0 })
  }

  fail(trouble: string, nowMs: number): void {
    this.cursor = null
    this.trouble = trouble
    this.retryAtMs = nowMs + backoffMs(this.failures++, retryMsFirst, retryMsMax)
  }

  begin(end: number, lastHeader: Buffer | null): void {
    const uncompared = lastHeader === null ? null : readBatchHeader(lastHeader)
    const from = uncompared === null ? end : endOf(uncompared) - 1
    // Without a batch, retention has emptied the copy, unless it has only the first fillers of a high start offset.
    const hasRecords = uncompared !== null || end % fillerOffsetsMax !== 0
    this.end = end
    this.reportedMs = Number.NEGATIVE_INFINITY
    this.cursor = { end, from, uncompared, isConfirmed: false, hasRecords }
  }

  /**
   * Advances the cursor past the fetched batches. Returns null if the response shows nothing yet, and a string if the
   * partition must stop.
   */
  take(cursor: Cursor, fetched: Fetched): Chunk | string | null {
    const { highWatermark: sourceEnd, logStartOffset: sourceStart, records } = fetched
    this.sourceEnd = sourceEnd
    this.isUnserved = records.length === 0 && cursor.from < sourceEnd
    const { batches, ...split } = splitBatches(records)
    const problem = split.problem ?? fetched.problem
    if (batches.length === 0 && problem !== null) return problem
    const first = batches.find(({ header }) => endOf(header) > cursor.from)?.header
    if (first === undefined && batches.length > 0)
      return `the offsets go back: a fetch from offset ${cursor.from} returned only earlier batches`
    if (cursor.uncompared !== null) {
      if (first === undefined) return null
      if (!isSameBatch(cursor.uncompared, first, this.topic.isCompacted, sourceStart))
        return `diverged: the source has other records at offset ${cursor.uncompared.baseOffset} than the copy`
      cursor.uncompared = null
    }
    const expectedEnd = cursor.end
    // The first batches may be copied already. An empty one that reaches beyond the end is only a gap.
    const isOld = (header: BatchHeader) =>
      endOf(header) <= expectedEnd || (isFiller(header) && header.baseOffset < expectedEnd)
    const newFrom = batches.findIndex(({ header }) => !isOld(header))
    const fresh = newFrom < 0 ? [] : batches.slice(newFrom)
    const base = fresh[0]?.header.baseOffset ?? (sourceStart === sourceEnd ? sourceStart : expectedEnd)
    if (fresh.length > 0 && base < expectedEnd)
      return `diverged: the source's batch at offset ${base} reaches beyond the copy's end, offset ${expectedEnd}`
    const lastEnd = batches.length === 0 ? 0 : endOf((batches.at(-1) as (typeof batches)[number]).header)
    const end = fresh.length > 0 ? lastEnd : Math.max(base, expectedEnd)
    this.tombstones.noteFetch(cursor.hasRecords ? this.end : null, sourceEnd, fetched.sentMs)
    const missing = lastMissing(fresh, expectedEnd, end)
    if (missing !== null && this.tombstones.mayHaveMissed(missing, fetched.receivedMs)) return missedTombstones
    const newest = batches.at(-1)
    if (newest !== undefined) this.hasHugeTimestamp = hasHugeTimestamp(newest.header)
    const hasLoss = cursor.hasRecords && sourceStart > expectedEnd && base > expectedEnd
    const from = Math.max(cursor.from, lastEnd, end)
    Object.assign(cursor, { end, from, isConfirmed: true, hasRecords: cursor.hasRecords || end > expectedEnd })
    const wholeBytes = bytesOf(batches)
    const sent = sliceRope(records, wholeBytes - bytesOf(fresh), wholeBytes)
    const place = { topicId: this.topic.targetId, partition: this.index }
    const request = { ...place, expectedEnd, sourceStart, sourceEnd, problem: null, records: sent }
    return { partition: this, cursor, request, end, hasLoss }
  }

  /**
   * For a cursor outside the source's log: moves it to the source's start. Returns false if it is inside after all, and
   * a string if the partition must stop.
   */
  fit(cursor: Cursor, sourceStart: number, sourceEnd: number): boolean | string {
    if (sourceEnd < cursor.end)
      return `diverged: the source ends at offset ${sourceEnd} and the copy at ${cursor.end}, so the source has lost records`
    if (sourceStart <= cursor.from) return false
    cursor.uncompared = null
    cursor.from = Math.max(sourceStart, cursor.end)
    return true
  }
}

/** Where the last gap between `from` and `end` begins, or the last batch that has lost records. Null without either. */
function lastMissing(batches: readonly StoredBatch[], from: number, end: number): number | null {
  let missing = null
  let next = from
  for (const { header } of batches) {
    if (header.recordCount <= header.lastOffsetDelta) missing = header.baseOffset
    else if (header.baseOffset > next) missing = next
    next = endOf(header)
  }
  return end > next ? next : missing
}

const bytesOf = (batches: readonly { readonly header: BatchHeader }[]) =>
  batches.reduce((bytes, { header }) => bytes + header.bytes, 0)

/**
 * Whether the source's first batch at the last offset of `copied` fits that batch. Compaction may remove a batch, or
 * some of its records, or set its delete horizon. Erasure may remove its trimmed records, in the source below
 * `sourceStart`, or in the copy. Both keep the batch's offsets and producer, and erasure also its highest timestamp.
 */
function isSameBatch(copied: BatchHeader, ofSource: BatchHeader, isCompacted: boolean, sourceStart: number): boolean {
  const hasSame = (...fields: readonly (keyof BatchHeader)[]) => fields.every(one => copied[one] === ofSource[one])
  if (hasSame('baseOffset', 'lastOffsetDelta', 'crc')) return true
  // A batch without a leader epoch was an old message. Another copier's codec may have packed it differently, and
  // compaction moves its base offset.
  if (ofSource.leaderEpoch < 0 && (ofSource.attributes & codecMask) !== 0 && endOf(copied) === endOf(ofSource)) {
    if (hasSame('baseOffset') ? hasSame('recordCount', 'maxTimestamp') : isCompacted) return true
  }
  const hasSamePlace = hasSame('baseOffset', 'lastOffsetDelta', 'producerId', 'producerEpoch', 'baseSequence')
  if (hasSamePlace && hasSame('maxTimestamp') && copied.recordCount < ofSource.recordCount) return true
  if (!isCompacted && copied.baseOffset >= sourceStart) return false
  if (isCompacted && (ofSource.baseOffset >= endOf(copied) || isFiller(ofSource))) return true
  const isRewritten = !hasSame('recordCount') || ((copied.attributes | ofSource.attributes) & deleteHorizonBit) !== 0
  return isRewritten && hasSamePlace
}
