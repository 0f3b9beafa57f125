/**
 * Maps leader epochs to a partition's offsets. The segment chain records this: a segment has one leader epoch, and a
 * new leader starts a new segment. The epochs of segments deleted by retention or a client are forgotten.
 */
import type { LeaderEpoch, Offset } from '../../base/ids.ts'
import type { Segment } from '../../chain/segment.ts'
import type { EpochEnd } from '../api/storage.ts'

interface Stretch {
  readonly base: Offset
  /** Null for the open segment. */
  readonly end: Offset | null
  readonly leaderEpoch: LeaderEpoch
}

/** A partition's segments in order, and its retained offset range. */
export interface EpochLog {
  readonly segments: readonly Stretch[]
  readonly logStartOffset: Offset
  readonly nextOffset: Offset
}

/**
 * Implements Kafka's OffsetForLeaderEpoch: the newest epoch at or below the requested one, and the offset at which the
 * next epoch begins. An epoch older than all retained ones ends where the oldest begins. A future epoch is unknown and
 * gives -1.
 */
export function endOfEpoch(log: EpochLog, epoch: number): EpochEnd {
  const left = leftOf(log)
  const next = left.find(({ leaderEpoch }) => leaderEpoch > epoch)
  const newest = left.findLast(({ leaderEpoch }) => leaderEpoch <= epoch)
  if (epoch < 0 || (next === undefined && newest?.leaderEpoch !== epoch)) return { epoch: -1, endOffset: -1 }
  const endOffset = next === undefined ? log.nextOffset : Math.max(next.base, log.logStartOffset)
  return { epoch: newest?.leaderEpoch ?? epoch, endOffset }
}

/**
 * The leader epoch of the record at an offset. At the log end offset, the epoch that the next record will get; -1
 * outside the log.
 */
export function epochOf(log: EpochLog, offset: Offset): LeaderEpoch | -1 {
  if (offset < log.logStartOffset || offset > log.nextOffset) return -1
  return leftOf(log).findLast(({ base }) => base <= offset)?.leaderEpoch ?? -1
}

/**
 * Whether a leader may have been replaced without its knowledge within the last `windowMs`. A leader that hands over
 * voluntarily seals its segment and opens the next in one step. An empty segment disappears from the segment chain and
 * leaves only a gap in the write epochs, so such a gap counts as a takeover.
 */
export function hasRecentTakeover(
  chain: readonly Pick<Segment, 'leaderEpoch' | 'writeEpoch' | 'sealReason' | 'createdAtMs'>[],
  nowMs: number,
  windowMs: number,
): boolean {
  for (let at = chain.length - 1; at >= 0; at--) {
    const previous = chain[at - 1]
    const segment = chain[at]!
    if (Math.abs(nowMs - segment.createdAtMs) >= windowMs) break
    if (segment.leaderEpoch === (previous?.leaderEpoch ?? 0)) continue
    if (previous?.writeEpoch !== segment.writeEpoch - 1 || previous.sealReason.endsWith('recovery')) return true
  }
  return false
}

/** The retained segments. Deleted ones stay in the list for a while, for reads that still use them. */
function leftOf({ segments, logStartOffset }: EpochLog): readonly Stretch[] {
  return segments.filter(({ end }) => end === null || end > logStartOffset)
}
