/**
 * Walks a segment file from an index point and finds further points. It passes only batches that match their
 * checksums, because a corrupt offset or timestamp in the index would mislead every later lookup.
 */

import type { LeaderEpoch, Offset, Position } from '../../base/ids.ts'
import { type BatchHeader, batchHeaderBytes, readBatchHeader } from '../../wire/record-batch.ts'
import { verifyBatches } from '../../wire/verify-batches.ts'
import type { BufferedFileReader } from '../disk/read-window.ts'
import type { Hole, Progress } from './checkpoint.ts'
import type { IndexPoint, SegmentIndex } from './segment-index.ts'

/** The distance between the points that a lookup adds to an index, and the longest gap that it does not count as sparse. */
export const gapBytesMax = 64 * 1024
/** A longer batch is read only if the next header confirms its length, which could otherwise take a gigabyte of memory. */
const trustedBytesMax = 1 << 20
/** Where the leader epoch and the magic byte are in a header. */
const markAt = 12

/** What a scan needs to know about the replica whose file it reads. */
export interface ScannedReplica {
  readonly logPath: string
  readonly leaderEpoch: LeaderEpoch
  readonly progress: Progress
  readonly holes: readonly Hole[]
  readonly isFlushed: boolean
  readonly maxTimestamp: number
  readonly index: SegmentIndex | null
  pointBehind(position: Position): Promise<IndexPoint | null>
}

export interface ScanOptions {
  /** Stops before a batch that ends above this offset. */
  readonly limit?: number
  /** Stops before a batch that reaches this timestamp, or may reach it because it is corrupt. */
  readonly untilMs?: number
  /** Stops at the first point at or after this file position. */
  readonly to?: number
  /** The least distance between the points found. */
  readonly stepBytes?: number
}

export interface Scan {
  /** Where the scan has stopped. After a corrupt batch, that may be above `limit`. */
  readonly end: IndexPoint
  /** The points after the start, up to `end`. */
  readonly points: readonly IndexPoint[]
  readonly isCorrupt: boolean
}

export async function scanFile(
  replica: ScannedReplica,
  window: BufferedFileReader,
  start: IndexPoint,
  { limit = Number.POSITIVE_INFINITY, untilMs = Number.POSITIVE_INFINITY, to, stepBytes = gapBytesMax }: ScanOptions,
): Promise<Scan> {
  const { leaderEpoch } = replica
  const points: IndexPoint[] = []
  let point = start
  let isCorrupt = false
  while (point.position < Math.min(to ?? window.end, window.end) && point.offset < limit) {
    const header = await headerAt(replica, window, point.position, point.offset)
    if (header !== null && (header.baseOffset >= limit || header.maxTimestamp >= untilMs)) break
    const isTrusted = header !== null && (header.bytes <= trustedBytesMax || (await isFollowed(header, point.position)))
    const bytes = (isTrusted && (await window.loadAtLeast(point.position, header.bytes))) || Buffer.alloc(0)
    const base = header?.baseOffset ?? point.offset
    const run = verifyBatches(bytes, { base, leaderEpoch, limit, untilMs, enoughBytes: stepBytes })
    if (run.bytes > 0) {
      const maxTimestampBefore = Math.max(point.maxTimestampBefore, run.maxTimestamp)
      point = { offset: run.end, position: (point.position + run.bytes) as Position, maxTimestampBefore }
    } else {
      // The batch seems to contain `limit`. Only its checksum tells that from a corrupt count of its records.
      if (verifyBatches(bytes, { base, leaderEpoch, enoughBytes: 1 }).bytes > 0) break
      isCorrupt = true
      if (untilMs !== Number.POSITIVE_INFINITY) break
      const known = await nextKnownPoint(replica, point.position)
      point =
        header !== null && (await isFollowed(header, point.position))
          ? { ...known, offset: endOf(header), position: (point.position + header.bytes) as Position }
          : await pointAfterCorruptHeader(replica, window, point)
    }
    points.push(point)
  }
  return { end: point, points, isCorrupt }

  async function isFollowed(header: BatchHeader, position: number): Promise<boolean> {
    const next = position + header.bytes
    return next === window.end || (await headerAt(replica, window, next, endOf(header))) !== null
  }
}

/**
 * Returns where the file can be read again after the corrupt header at `corrupt`. That is the next index point, because
 * a record may contain bytes that resemble a batch. Where the index is sparse, it is the first batch from which an
 * unbroken chain of headers leads exactly to that point, so that a thinned index hides no more records than a dense one.
 */
export async function pointAfterCorruptHeader(
  replica: ScannedReplica,
  window: BufferedFileReader,
  corrupt: Pick<IndexPoint, 'offset' | 'position'>,
): Promise<IndexPoint> {
  const known = await nextKnownPoint(replica, corrupt.position)
  const isSparse = corrupt.position < (replica.index?.sparseTo ?? 0)
  const own = isSparse ? await window.load(corrupt.position, batchHeaderBytes) : null
  if (own === null) return known
  // If its two counts agree, they are intact, and no batch inside its records can stand in for its own offsets.
  const { recordCount, lastOffsetDelta } = readBatchHeader(own)
  const baseMin = corrupt.offset + (recordCount === lastOffsetDelta + 1 ? Math.max(recordCount, 1) : 1)
  const mark = Buffer.of(0, 0, 0, 0, 2)
  mark.writeInt32BE(replica.leaderEpoch)
  for (let from = corrupt.position + batchHeaderBytes; from < known.position; ) {
    const bytes = await window.loadAtLeast(from, batchHeaderBytes)
    if (bytes === null) break
    const found = bytes.indexOf(mark, markAt)
    if (found < 0) {
      from += bytes.length - markAt - mark.length + 1
      continue
    }
    const position = (from + found - markAt) as Position
    const first = await headerAt(replica, window, position, null)
    from = position + 1
    let at = position as number
    let header = first !== null && first.baseOffset >= baseMin ? first : null
    for (; first !== null && header !== null && at < known.position; ) {
      // A chain that breaks is not searched again, so the search reads the gap only once.
      from = at + 1
      at += header.bytes
      if (at === known.position && continues(replica, endOf(header), known.offset))
        return { ...known, offset: first.baseOffset, position }
      header = await headerAt(replica, window, at, endOf(header))
    }
  }
  return known
}

/** The first index point after `position`, or the end of the file. Its timestamp is an upper bound for all before it. */
async function nextKnownPoint(replica: ScannedReplica, position: Position): Promise<IndexPoint> {
  const point = await replica.pointBehind(position)
  const { flushedEnd: offset, flushedBytes, maxTimestamp } = replica.progress
  if (point !== null && point.position <= flushedBytes) return point
  return { offset, position: flushedBytes, maxTimestampBefore: replica.isFlushed ? replica.maxTimestamp : maxTimestamp }
}

/**
 * Reads a header, and verifies the fields that its batch's checksum does not cover. Returns null unless the batch lies
 * within the file, has the segment's leader epoch, and continues the offset `expected`, if that is given.
 */
export async function headerAt(
  replica: ScannedReplica,
  window: BufferedFileReader,
  position: number,
  expected: Offset | null,
): Promise<BatchHeader | null> {
  const bytes = await window.load(position, batchHeaderBytes)
  if (bytes === null) return null
  const header = readBatchHeader(bytes)
  const isWhole = header.bytes >= batchHeaderBytes && position + header.bytes <= window.end
  const isOwn = header.magic === 2 && header.leaderEpoch === replica.leaderEpoch && header.lastOffsetDelta >= 0
  return isWhole && isOwn && (expected === null || continues(replica, expected, header.baseOffset)) ? header : null
}

/** Offsets are contiguous, except for recorded holes. */
const continues = ({ holes }: ScannedReplica, end: Offset, base: Offset): boolean =>
  base === end || holes.some(hole => hole.from === end && hole.to === base)

export function endOf(header: Pick<BatchHeader, 'baseOffset' | 'lastOffsetDelta'>): Offset {
  return (header.baseOffset + header.lastOffsetDelta + 1) as Offset
}
