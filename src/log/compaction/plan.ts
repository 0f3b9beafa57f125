/**
 * What a round of compaction would do to a partition, by arithmetic alone. Its sealed segments are clean up to somewhere (earlier rounds
 * made them) and dirty behind that; how much of all is dirty says how much a round is worth.
 *
 *     clean ............ dirty ............ too young, unstable, or the newest sealed one    open
 *     ^ everything up to here is written anew ^
 *
 * The newest sealed segment is left alone until `max.compaction.lag.ms` demands it. Even then it is not merged with others, and keeps its
 * markers and its last batch: the next writer learns from it what producers have sent, and no log may end in offsets without a record, at
 * which some clients would stand still.
 */
import type { LeaderEpoch, Offset, SegmentId } from '../../base/ids.ts'

/**
 * Where a segment is read, and where its successor is written. `stored` and `tiered` ones stay in the object store, apart from each other. A
 * `returning` one is only there, and its topic has left the store: it goes back to the disks, however clean it is.
 */
export type Place = 'disk' | 'stored' | 'tiered' | 'returning'

export interface SealedSegment {
  readonly id: SegmentId
  readonly base: Offset
  readonly end: Offset
  readonly bytes: number
  /** -1 where no record has one. */
  readonly maxTimestamp: number
  readonly leaderEpoch: LeaderEpoch
  readonly createdAtMs: number
  /** Below this an earlier round has cleaned it; its base where none has. */
  readonly cleanedTo: Offset
  readonly place: Place
}

export interface CompactionRules {
  readonly minDirtyRatio: number
  /** Records younger than this stay as they are. */
  readonly minLagMs: number
  /** Segments older than this are due, however few they are. */
  readonly maxLagMs: number
}

export interface Plan {
  /** The oldest first; all of them are gone through, from the start of the log. */
  readonly segments: readonly SealedSegment[]
  readonly dirtyFrom: Offset
  /** Of the bytes of `segments`. */
  readonly dirtyRatio: number
  readonly isDue: boolean
  /** The newest sealed segment, where it is the last of `segments`. */
  readonly newest: SealedSegment | null
}

/** Null where there is nothing to clean. `sealed`: all that there are, in order; `stableEnd`: where the oldest open transaction begins. */
export function planOf(
  sealed: readonly SealedSegment[],
  stableEnd: Offset,
  rules: CompactionRules,
  nowMs: number,
): Plan | null {
  const mayClean = ({ end, maxTimestamp, createdAtMs }: SealedSegment) =>
    end <= stableEnd &&
    (rules.minLagMs === 0 || (maxTimestamp < 0 ? createdAtMs : maxTimestamp) <= nowMs - rules.minLagMs)
  const isOverdue = ({ createdAtMs, place }: SealedSegment) =>
    place === 'returning' || nowMs - createdAtMs > rules.maxLagMs
  const last = sealed.at(-1)
  const old = last !== undefined && isOverdue(last) ? sealed : sealed.slice(0, -1)
  const count = old.findIndex(segment => !mayClean(segment))
  const segments = count < 0 ? old : old.slice(0, count)
  const cleanCount = countWhile(segments, ({ cleanedTo, end }) => cleanedTo >= end)
  const firstDirty = segments[cleanCount]
  if (firstDirty === undefined) return null
  const bytes = bytesOf(segments)
  const dirtyRatio = bytesOf(segments.slice(cleanCount)) / Math.max(bytes, 1)
  const isDue =
    dirtyRatio > rules.minDirtyRatio || isOverdue(firstDirty) || segments.some(({ place }) => place === 'returning')
  const newest = segments.length === sealed.length ? (last ?? null) : null
  return { segments, dirtyFrom: firstDirty.cleanedTo, dirtyRatio, isDue, newest }
}

/** A segment counts its offsets in 32 bits, as Kafka's do. */
const offsetsMax = 0x7fff_ffff

/** Neighbours that become one segment: of one leader epoch and one place, and together no larger than a segment should be. */
export function groupsOf(segments: readonly SealedSegment[], segmentBytes: number): SealedSegment[][] {
  const groups: SealedSegment[][] = []
  let bytes = 0
  for (const segment of segments) {
    const group = groups.at(-1)
    const first = group?.[0]
    const fits =
      first !== undefined &&
      group?.at(-1)?.end === segment.base &&
      first.leaderEpoch === segment.leaderEpoch &&
      first.place === segment.place &&
      bytes + segment.bytes <= segmentBytes &&
      segment.end - first.base <= offsetsMax
    if (fits) group?.push(segment)
    else groups.push([segment])
    bytes = fits ? bytes + segment.bytes : segment.bytes
  }
  return groups
}

function countWhile<T>(items: readonly T[], holds: (item: T) => boolean): number {
  const count = items.findIndex(item => !holds(item))
  return count < 0 ? items.length : count
}

const bytesOf = (segments: readonly SealedSegment[]) => segments.reduce((sum, { bytes }) => sum + bytes, 0)
