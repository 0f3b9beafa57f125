/**
 * Tiered storage in a segment's metadata. The uploaded ranges are consecutive and start at the segment's base offset.
 * Once they cover the whole segment, its local replicas may be deleted. An object that no segment refers to any more is
 * "condemned": the metadata lists it until it has been deleted.
 */
import type { Offset } from '../base/ids.ts'
import {
  isDiskless,
  isUploaded,
  type Partition,
  type PartitionId,
  partitionKey,
  type Segment,
  type UploadedRange,
  uploadedEnd,
} from '../chain/segment.ts'
import { type Refused, refused } from './outcome.ts'

/**
 * Returns the segment with these uploaded ranges. The uploaded part may never shrink, because its local replicas may
 * already have been deleted. An open segment may be uploaded up to its high watermark, which only its writer knows.
 */
export function withUploadedRanges(segment: Segment, archive: readonly UploadedRange[]): Segment | Refused {
  const { base, end, state } = segment
  if (state !== 'sealed' && state !== 'open') return refused('STALE', `the segment is ${state}`)
  let reached = base
  for (const range of archive) {
    if (range.base !== reached || range.end <= reached) return refused('INVALID', 'ranges follow each other')
    reached = range.end
  }
  if (end !== null && reached > end) return refused('INVALID', 'a range lies within its segment')
  if (reached < uploadedEnd(segment)) return refused('INVALID', 'what is archived stays so')
  return { ...segment, archive }
}

/** Local retention: removes all replicas of a fully uploaded segment. From then on only the object store has it. */
export function withoutReplicas(segment: Segment): Segment | Refused {
  if (segment.state !== 'sealed') return refused('STALE', `the segment is ${segment.state}`)
  if (!isUploaded(segment)) return refused('INVALID', 'the archive does not have all of it')
  return segment.replicas.length === 0 ? segment : { ...segment, replicas: [], complete: [] }
}

/**
 * For a topic that leaves tiered storage: forgets the uploaded ranges. From then on only the local replicas have the
 * segment.
 */
export function withoutUploadedRanges(segment: Segment, completeCopies: number): Segment | Refused {
  if (segment.state !== 'sealed') return refused('STALE', `the segment is ${segment.state}`)
  if (isDiskless(segment)) return refused('INVALID', 'a stored segment has no replica but a cache copy')
  if (completeCopies < segment.ackQuorum) return refused('INVALID', 'fewer complete copies than the quorum')
  return segment.archive.length === 0 ? segment : { ...segment, archive: [] }
}

// ── object keys, and objects that are no longer referenced

/** The key prefix of all of a partition's objects in the object store. */
export const folderOfObjects = (id: PartitionId): string => `p/${partitionKey(id)}/`

/**
 * The key prefix of a diskless journal's shared objects, which hold records of many partitions. They are listed for
 * deletion together, once no segment has a range in any of them.
 */
export const folderOfShared = (journal: number): string => `b/${journal}/`

/** Whether the range is in a shared object, which also holds ranges of other partitions. */
export const isShared = ({ object }: Pick<UploadedRange, 'object'>): boolean => object.startsWith('b')

/**
 * The key of a range's object, relative to the cluster's prefix. In the metadata, `object` is one letter for the kind
 * of object, followed by its name.
 */
export function objectOf(
  id: PartitionId,
  { object, base }: { readonly object: string; readonly base: Offset },
): string {
  return `${folderOfObjects(id)}${String(base).padStart(20, '0')}.${object.slice(1)}`
}

/** The keys of the objects that `before` refers to and `after` does not. */
export function forgottenObjects(id: PartitionId, before: Partition, after: Partition): readonly string[] {
  const { old, now } = changedSegments(before.chain, after.chain)
  const lost = objectsOf(id, old)
  if (lost.size > 0) for (const kept of objectsOf(id, now)) lost.delete(kept)
  return [...lost]
}

/**
 * The segments in which two versions of a segment chain differ, without their common prefix and suffix. Most changes
 * affect one segment, so the others cost only an identity comparison.
 */
export function changedSegments(old: readonly Segment[], now: readonly Segment[]) {
  let first = 0
  let oldEnd = old.length
  let nowEnd = now.length
  while (first < oldEnd && old[first] === now[first]) first++
  while (oldEnd > first && nowEnd > first && old[oldEnd - 1] === now[nowEnd - 1]) {
    oldEnd--
    nowEnd--
  }
  return { old: old.slice(first, oldEnd), now: now.slice(first, nowEnd) }
}

function objectsOf(id: PartitionId, chain: readonly Segment[]): Set<string> {
  return new Set(chain.flatMap(({ archive }) => archive.flatMap(range => (isShared(range) ? [] : objectOf(id, range)))))
}

export const hasObjects = ({ chain }: Partition): boolean => chain.some(({ archive }) => archive.length > 0)

/** Also counts a diskless segment, whose newest records are in its writer's journal and unknown to the metadata. */
export const mayHaveObjects = (partition: Partition): boolean =>
  hasObjects(partition) || partition.chain.some(isDiskless)
