/** How many bytes of a partition are in the object store, and how many are waiting for upload. */
import {
  isGivenUp,
  isSurelyCompacted,
  isUploaded,
  type Partition,
  uploadedBytes,
  uploadedEnd,
} from '../../chain/segment.ts'
import { placeOf } from '../api/segment-place.ts'
import type { SegmentPlace } from '../api/storage.ts'

export interface TieredBytes {
  readonly uploadedBytes: number
  /** Bytes of sealed segments that are not uploaded yet. `Tiering.shareOf` adds the open segment. */
  readonly waitingBytes: number
  /** Creation time of the oldest segment with records that is not fully uploaded. Null if there is none. */
  readonly waitingSinceMs: number | null
}

/**
 * Caches the result for each partition's metadata object, which is immutable, because a partition may have thousands of
 * segments.
 */
const known = new WeakMap<Partition, TieredBytes>()

export function tieredBytesOf(record: Partition): TieredBytes {
  const before = known.get(record)
  if (before !== undefined) return before
  let storedBytes = 0
  let waitingBytes = 0
  let waitingSinceMs: number | null = null
  for (const segment of record.chain) {
    const { end, base, bytes, state, createdAtMs } = segment
    if (state === 'deleting' || (end !== null && end <= record.logStartOffset)) continue
    const stored = uploadedBytes(segment)
    storedBytes += stored
    if (end === null || end === base || isUploaded(segment) || isSurelyCompacted(record, segment)) continue
    if (isGivenUp(segment)) continue
    waitingBytes += Math.max(bytes - stored, uploadedEnd(segment) < end ? 1 : 0)
    waitingSinceMs ??= createdAtMs
  }
  const share = { uploadedBytes: storedBytes, waitingBytes, waitingSinceMs }
  known.set(record, share)
  return share
}

const knownPlaces = new WeakMap<Partition, Readonly<Record<SegmentPlace, number>>>()

/** Counts the partition's segments by location: on disk, in the store, or both. */
export function placesOf(record: Partition): Readonly<Record<SegmentPlace, number>> {
  const before = knownPlaces.get(record)
  if (before !== undefined) return before
  const places = { disk: 0, both: 0, store: 0 }
  for (const segment of record.chain) if (segment.state !== 'deleting') places[placeOf(segment)]++
  knownPlaces.set(record, places)
  return places
}
