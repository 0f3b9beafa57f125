/**
 * What the archive (the object store) means for a segment's record: ranges that follow each other from the segment's base on, and
 * copies on nodes that nobody needs any more. And what becomes of an object when no record names it: it is condemned, until it is
 * deleted.
 */
import type { Offset } from '../base/ids.ts'
import {
  type ArchivedRange,
  archivedEnd,
  isArchived,
  isStored,
  type Partition,
  type PartitionId,
  partitionKey,
  type Segment,
} from '../chain/segment.ts'
import { type Refused, refused } from './outcome.ts'

/**
 * The segment with these ranges. What was covered stays so: copies may have been given up for it. An open segment is archived up to
 * what is committed, which only its writer can know.
 */
export function withArchive(segment: Segment, archive: readonly ArchivedRange[]): Segment | Refused {
  const { base, end, state } = segment
  if (state !== 'sealed' && state !== 'open') return refused('STALE', `the segment is ${state}`)
  let reached = base
  for (const range of archive) {
    if (range.base !== reached || range.end <= reached) return refused('INVALID', 'ranges follow each other')
    reached = range.end
  }
  if (end !== null && reached > end) return refused('INVALID', 'a range lies within its segment')
  if (reached < archivedEnd(segment)) return refused('INVALID', 'what is archived stays so')
  return { ...segment, archive }
}

/** Local retention: from here on the archive has the segment, and no node has to. */
export function withoutCopies(segment: Segment): Segment | Refused {
  if (segment.state !== 'sealed') return refused('STALE', `the segment is ${segment.state}`)
  if (!isArchived(segment)) return refused('INVALID', 'the archive does not have all of it')
  return segment.replicas.length === 0 ? segment : { ...segment, replicas: [], complete: [] }
}

/** The topic leaves the archive: from here on copies on nodes are all that there is. */
export function withoutArchive(segment: Segment, completeCopies: number): Segment | Refused {
  if (segment.state !== 'sealed') return refused('STALE', `the segment is ${segment.state}`)
  if (isStored(segment)) return refused('INVALID', 'a stored segment has no replica but a cache copy')
  if (completeCopies < segment.ackQuorum) return refused('INVALID', 'fewer complete copies than the quorum')
  return segment.archive.length === 0 ? segment : { ...segment, archive: [] }
}

// ── objects that nobody names

/** All that the archive has of a partition. */
export const folderOfObjects = (id: PartitionId): string => `p/${partitionKey(id)}/`

/** The shared objects of a journal. They are condemned together, when no range is in any of them. */
export const folderOfShared = (journal: number): string => `b/${journal}/`

/** The range is in a shared object, beside those of other partitions. */
export const isShared = ({ object }: Pick<ArchivedRange, 'object'>): boolean => object.startsWith('b')

/** The object of a range: its key behind the cluster's id. The record has its kind's letter and its name. */
export function objectOf(
  id: PartitionId,
  { object, base }: { readonly object: string; readonly base: Offset },
): string {
  return `${folderOfObjects(id)}${String(base).padStart(20, '0')}.${object.slice(1)}`
}

/** What `before` names and `after` does not. */
export function forgottenObjects(id: PartitionId, before: Partition, after: Partition): readonly string[] {
  const { old, now } = changedSegments(before.chain, after.chain)
  const lost = objectsOf(id, old)
  if (lost.size > 0) for (const kept of objectsOf(id, now)) lost.delete(kept)
  return [...lost]
}

/** The stretches in which two chains differ. Most changes are of one segment, so the others are only compared. */
export function changedSegments(old: readonly Segment[], now: readonly Segment[]) {
  let [first, oldEnd, nowEnd] = [0, old.length, now.length]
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
