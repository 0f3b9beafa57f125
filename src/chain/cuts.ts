/**
 * A cut is the offset from which a partition may have lost records, so that new records reuse their offsets. The
 * metadata keeps a partition's latest cuts, so that committed offsets can fall back to them
 * (docs/internals/decisions/0124-committed-offsets-fall-back-to-a-cut.md).
 *
 *     a loss ──► undecided, while the segment of that time is unsealed ──► the base offset of the next segment
 */
import { recordedCuts } from '../base/feature-levels.ts'
import type { LeaderEpoch, Offset } from '../base/ids.ts'
import { type Cut, isOfEarlierGeneration, type Partition, unsealed } from './segment.ts'

/** The offset of a cut whose recovery has not ended. */
export const undecided = -1 as Offset
/** Beyond this number, a partition forgets its oldest cut. */
export const cutsMax = 32

/** Records that the partition has just lost its tail, or will when its segment of an earlier generation is sealed. */
export function withCut(partition: Partition, { featureLevel }: { readonly featureLevel: number }): Partition {
  if (featureLevel < recordedCuts) return partition
  const { cuts = [] } = partition
  const open = unsealed(partition)
  const next = open === null || isOfEarlierGeneration(partition, open) ? partition.leaderEpoch + 1 : open.leaderEpoch
  const leaderEpoch = Math.max(next, (cuts.at(-1)?.leaderEpoch ?? 0) + 1) as LeaderEpoch
  const earlier = cuts.filter(({ offset }) => offset !== undecided).slice(1 - cutsMax)
  return withCutDecided({ ...partition, cuts: [...earlier, { leaderEpoch, offset: undecided }] })
}

/** Gives an undecided cut its offset, if that is known now. The cut then replaces earlier ones that are not lower. */
export function withCutDecided(partition: Partition): Partition {
  const { cuts, chain, logStartOffset } = partition
  const last = cuts?.at(-1)
  if (cuts === undefined || last?.offset !== undecided) return partition
  const open = unsealed(partition)
  if (open !== null && isOfEarlierGeneration(partition, open)) return partition
  const offset = open?.base ?? (Math.max(chain.at(-1)?.end ?? 0, logStartOffset) as Offset)
  return { ...partition, cuts: [...cuts.slice(0, -1).filter(cut => cut.offset < offset), { ...last, offset }] }
}

/** The cuts that followed the one with `leaderEpoch`, the lowest first. An undecided one is last. */
export const cutsAfter = ({ cuts = [] }: Partition, leaderEpoch = -1): readonly Cut[] =>
  cuts.filter(cut => cut.leaderEpoch > leaderEpoch)
