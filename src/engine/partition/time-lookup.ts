/**
 * Finds records by timestamp. The log finds the candidate batches, and this file walks their records, decompressing
 * them if necessary.
 *
 * A result never lies after a batch that could not be read, because a consumer that starts there would silently miss
 * that batch. A permanently unreadable batch is itself returned as the result. If the failure is transient (a worker
 * thread ended), the lookup fails.
 */
import type { LeaderEpoch, Offset } from '../../base/ids.ts'
import { type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import { type Compute, decompressedBytesMax, isUnreadableHere } from '../../io/compute.ts'
import type { PartitionLog } from '../../log/partition-log.ts'
import { batchesFrom, batchesSince } from '../../log/reading/batch-lookup.ts'
import { pointNearTime } from '../../log/reading/near-time.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  codecOfBatch,
  hasExactTime,
  logAppendTimeBit,
  noTimestamp,
} from '../../wire/record-batch.ts'
import { walkRecords } from '../../wire/records.ts'
import type { FoundRecord } from '../api/storage.ts'
import type { LegacySegmentTimestamps } from './legacy-timestamps.ts'
import { headerLagMsMax } from './record-validation.ts'

/** The context of a lookup in one partition. */
export interface TimeLookup {
  readonly log: PartitionLog
  readonly compute: Compute
  readonly times: LegacySegmentTimestamps
  /** In offset order. */
  readonly segments: readonly (SegmentReplica | RemoteSegment)[]
  /** Returns the segments that now hold the records of a deleted replica. */
  readonly inPlaceOf: (gone: SegmentReplica) => TimeLookup['segments']
}

/** The dependencies for inspecting batches, whether local or remote. */
type BatchReadDeps = Pick<TimeLookup, 'log' | 'compute'>

/** A segment that is searched on other nodes or in the object store. */
export interface RemoteSegment {
  readonly base: Offset
  readonly end: Offset | null
  readonly maxTimestamp: number
  /** No record of the segment was written later. Null while the segment is open. */
  readonly sealedAtMs: number | null
  /** Finds the first record at or after `timestampMs`. With null, finds the first record with the highest timestamp. */
  readonly find: (timestampMs: number | null) => Promise<FoundRecord | null>
}

/**
 * Merges local and remote segments in offset order. A remote segment replaces a partial local replica with the same
 * base offset.
 */
export function inOrder(
  here: readonly SegmentReplica[],
  elsewhere: readonly RemoteSegment[],
): (SegmentReplica | RemoteSegment)[] {
  const bases = new Set(elsewhere.map(({ base }) => base))
  return [...here.filter(({ base }) => !bases.has(base)), ...elsewhere].sort((a, b) => a.base - b.base)
}

/** Thrown if a replica was deleted before the lookup reached it. A new attempt finds where its records are now. */
export class ReplicaDeleted extends Error {}

/**
 * Yields the segments to search. A replica deleted since the lookup began is replaced by the segments that now hold its
 * records. Local retention may delete one replica after another, so a lookup that restarted each time would never end.
 */
function* segmentsNow({ log, segments, inPlaceOf }: TimeLookup, order: 'oldest first' | 'newest first') {
  const sorted = (some: TimeLookup['segments']) => (order === 'oldest first' ? some : some.toReversed())
  for (const segment of sorted(segments)) {
    if ('find' in segment || !segment.isDropped) yield segment
    else if (!isBelowStart(log, segment)) yield* sorted(inPlaceOf(segment))
  }
}

/** Runs `task` with the segment pinned, so that its files are not deleted. */
function holding<T>(segment: SegmentReplica, task: () => Promise<T>): Promise<T> {
  return segment.isDropped ? Promise.reject(new ReplicaDeleted()) : segment.holding(task)
}

interface Batch {
  readonly header: BatchHeader
  /** Null if the batch is corrupt. */
  readonly bytes: Rope | null
  /** Whether the timestamps in the header are reliable. */
  readonly isStated: boolean
}

/** The first record at or after the log start, below the high watermark, whose timestamp is at least `timestampMs`. */
export async function findByTime(lookup: TimeLookup, timestampMs: number): Promise<FoundRecord | null> {
  const { log } = lookup
  for (const segment of segmentsNow(lookup, 'oldest first')) {
    if (isBelowStart(log, segment)) continue
    const found =
      'find' in segment
        ? await findRemotely(segment, timestampMs, timestampMs)
        : await holding(segment, () => findInSegment(lookup, segment, timestampMs))
    if (found !== null) return found
  }
  return null
}

/**
 * Implements `PartitionApi.offsetNearTime`. A segment that is not on this disk, or whose index is unreliable, gets an
 * exact timestamp search instead.
 */
export async function findNearTime(
  lookup: TimeLookup,
  timestampMs: number,
): Promise<Pick<FoundRecord, 'offset'> | null> {
  const { log, times } = lookup
  const inIndex = async (segment: SegmentReplica) => {
    if (!(await mayHold(lookup, segment, timestampMs))) return null
    if (times.asked(segment) !== null) return findInSegment(lookup, segment, timestampMs)
    if (segment.maxTimestamp < timestampMs) return null
    const { offset } = await pointNearTime(log, segment, timestampMs)
    return { offset: Math.max(offset, log.logStartOffset) as Offset }
  }
  for (const segment of segmentsNow(lookup, 'oldest first')) {
    if (isBelowStart(log, segment)) continue
    const found =
      'find' in segment
        ? await findRemotely(segment, timestampMs, timestampMs)
        : await holding(segment, () => inIndex(segment))
    if (found !== null) return found
  }
  return null
}

/** Searches a remote segment, unless it certainly has no record at or after `atLeastMs`. */
async function findRemotely(
  segment: RemoteSegment,
  timestampMs: number | null,
  atLeastMs: number,
): Promise<FoundRecord | null> {
  const { maxTimestamp, sealedAtMs, find } = segment
  const isOlder = maxTimestamp + headerLagMsMax < atLeastMs && sealedAtMs !== null && sealedAtMs < atLeastMs
  return isOlder ? null : find(timestampMs)
}

/**
 * Searches batches from a remote source by timestamp; null searches for the highest one. `batches(sinceMs)` yields the
 * batches whose headers state a timestamp of at least `sinceMs`.
 */
export async function findAmong(
  lookup: BatchReadDeps,
  batches: (sinceMs: number) => AsyncIterable<Batch>,
  timestampMs: number | null,
): Promise<FoundRecord | null> {
  if (timestampMs === null) return maxAmong(lookup, batches(noTimestamp))
  for await (const batch of batches(timestampMs - headerLagMsMax)) {
    if (batch.isStated && latestIn(batch.header) < timestampMs) continue
    const found = await findInBatch(lookup, batch, recordMs => recordMs >= timestampMs)
    if (found !== null) return found
  }
  return null
}

async function findInSegment(
  lookup: TimeLookup,
  segment: SegmentReplica,
  timestampMs: number,
): Promise<FoundRecord | null> {
  if (!(await mayHold(lookup, segment, timestampMs))) return null
  for await (const batch of batchesThatMayHold(lookup, segment, timestampMs)) {
    const found = await findInBatch(lookup, batch, recordMs => recordMs >= timestampMs)
    if (found !== null) return found
  }
  return null
}

/** The first of the records with the highest timestamp. */
export async function findMaxTimestamp(lookup: TimeLookup): Promise<FoundRecord | null> {
  const { log } = lookup
  let best: FoundRecord | null = null
  // Search newest first: the maximum is most likely there, and older segments can then be skipped.
  for (const segment of segmentsNow(lookup, 'newest first')) {
    if (isBelowStart(log, segment)) continue
    const atLeastMs: number = best?.timestampMs ?? noTimestamp
    const found: FoundRecord | null =
      'find' in segment
        ? await findRemotely(segment, null, atLeastMs)
        : await holding(segment, () => maxOfSegment(lookup, segment, atLeastMs))
    if (found !== null && found.timestampMs >= atLeastMs) best = found
  }
  return best
}

function isBelowStart({ logStartOffset }: PartitionLog, { end }: Pick<SegmentReplica, 'end'>): boolean {
  return end !== null && end <= logStartOffset
}

/**
 * Whether a segment may hold a record at or after `timestampMs`. Scans the records if the stated timestamps are
 * unreliable.
 */
async function mayHold({ times }: TimeLookup, segment: SegmentReplica, timestampMs: number): Promise<boolean> {
  const isStated = () => times.maxTimestampOf(segment) + headerLagMsMax >= timestampMs
  if (!isStated() && times.sealedAtMs(segment) < timestampMs) return false
  await times.settle(segment)
  return isStated()
}

/** Yields the batches that may hold a record at or after `timestampMs`, in offset order. */
async function* batchesThatMayHold(
  { log, times }: TimeLookup,
  segment: SegmentReplica,
  timestampMs: number,
): AsyncGenerator<Batch> {
  const asked = times.asked(segment)
  if (asked !== null && asked.maxTimestamp >= timestampMs) {
    const place = asked.places.findLast(({ maxTimestampBefore }) => maxTimestampBefore < timestampMs)
    for await (const batch of batchesFrom(log, segment, place?.offset ?? segment.base)) {
      if (batch.header.baseOffset >= asked.end) break
      yield { ...batch, isStated: false }
    }
  }
  const from = asked?.end ?? segment.base
  const isWanted = (header: BatchHeader, base: Offset) => base >= from && latestIn(header) >= timestampMs
  const sinceMs = timestampMs - (segment.progress.hasExactTimes ? 0 : headerLagMsMax)
  for await (const batch of batchesSince(log, segment, sinceMs, isWanted)) {
    yield { ...batch, isStated: true }
  }
}

/**
 * Finds the segment's record with the highest timestamp. If the log start offset is inside the segment, the stated
 * maximum may belong to a deleted record, and all batches are then searched.
 */
async function maxOfSegment(
  lookup: TimeLookup,
  segment: SegmentReplica,
  atLeastMs: number,
): Promise<FoundRecord | null> {
  if (!(await mayHold(lookup, segment, atLeastMs))) return null
  const highest = lookup.times.maxTimestampOf(segment)
  const found = await maxSince(lookup, segment, highest)
  return found !== null && found.timestampMs >= highest ? found : maxSince(lookup, segment, noTimestamp)
}

function maxSince(lookup: TimeLookup, segment: SegmentReplica, timestampMs: number): Promise<FoundRecord | null> {
  return maxAmong(lookup, batchesThatMayHold(lookup, segment, timestampMs))
}

async function maxAmong(lookup: BatchReadDeps, batches: AsyncIterable<Batch>): Promise<FoundRecord | null> {
  let best: FoundRecord | null = null
  for await (const batch of batches) {
    if (batch.isStated && best !== null && latestIn(batch.header) <= best.timestampMs) continue
    const found = await maxInBatch(lookup, batch)
    if (found !== null && found.timestampMs > (best?.timestampMs ?? Number.NEGATIVE_INFINITY)) best = found
  }
  return best
}

/**
 * An upper bound on the batch's record timestamps. A compressed batch was not inspected if its header's maximum was
 * within `headerLagMsMax` of its arrival time, so that margin is added.
 */
function latestIn(header: BatchHeader): number {
  return hasExactTime(header) ? header.maxTimestamp : header.maxTimestamp + headerLagMsMax
}

/**
 * Finds the batch's first record at or above the log start offset whose timestamp passes `satisfies`. Returns the
 * batch's start if the batch cannot be read.
 */
async function findInBatch(
  lookup: BatchReadDeps,
  batch: Batch,
  satisfies: (timestampMs: number) => boolean,
): Promise<FoundRecord | null> {
  let found: FoundRecord | null = null
  const isRead = await walkBatch(lookup, batch, record => {
    if (satisfies(record.timestampMs)) found = record
    return found === null
  })
  return found ?? (isRead ? null : startOf(lookup, batch))
}

/** Finds the batch's first record with the highest timestamp, ignoring records below the log start offset. */
async function maxInBatch(lookup: BatchReadDeps, batch: Batch): Promise<FoundRecord | null> {
  const found: { best: FoundRecord | null } = { best: null }
  const isRead = await walkBatch(lookup, batch, record => {
    if (found.best === null || record.timestampMs > found.best.timestampMs) found.best = record
    return true
  })
  return isRead ? found.best : startOf(lookup, batch)
}

function startOf({ log: { logStartOffset } }: BatchReadDeps, { header }: Batch): FoundRecord {
  const { baseOffset, maxTimestamp: timestampMs, leaderEpoch } = header
  return { offset: Math.max(baseOffset, logStartOffset) as Offset, timestampMs, leaderEpoch }
}

/**
 * Visits the records at or above the log start offset until `visit` returns false. Returns false if the records cannot
 * be read.
 */
async function walkBatch(
  { log, compute }: BatchReadDeps,
  { header, bytes }: Batch,
  visit: (record: FoundRecord) => boolean,
): Promise<boolean> {
  const leaderEpoch = header.leaderEpoch as LeaderEpoch
  const start = log.logStartOffset
  if (header.baseOffset + header.lastOffsetDelta < start) return true
  // With LogAppendTime all records of a batch have the batch's time.
  if (header.attributes & logAppendTimeBit) {
    visit({ offset: Math.max(header.baseOffset, start) as Offset, timestampMs: header.maxTimestamp, leaderEpoch })
    return true
  }
  const records = await decompressRecords(compute, { header, bytes })
  if (records === null) return false
  try {
    walkRecords(header, records, (offset, timestampMs) => {
      return offset < start || visit({ offset, timestampMs, leaderEpoch })
    })
    return true
  } catch (error) {
    if (error instanceof ProtocolError) return false
    throw error
  }
}

/**
 * Returns the decompressed records, or null if they can never be decompressed because they are too large or corrupt.
 */
async function decompressRecords(compute: Compute, { header, bytes }: Omit<Batch, 'isStated'>): Promise<Rope | null> {
  if (bytes === null) return null
  const records = sliceRope(bytes, batchHeaderBytes, bytes.length)
  const codec = codecOfBatch(header)
  if (codec === null || codec === 'none') return codec === null ? null : records
  try {
    return ropeOf(await compute.decompress(codec, records, decompressedBytesMax))
  } catch (error) {
    if (isUnreadableHere(error)) return null
    throw error
  }
}
