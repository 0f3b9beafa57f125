/**
 * Decides which changes of the metadata record a cut (`chain/cuts.ts`). No command records its own: `Metadata` passes the
 * partitions that it changes through `withCutIfDue`.
 *
 * Cuts are part of the metadata's checksum. A released feature level must therefore keep its cuts exactly as they are.
 */
import { exactCuts, recordedCuts } from '../base/feature-levels.ts'
import { withCut } from '../chain/cuts.ts'
import { leaderEpochsPerGeneration, type Partition, unsealed } from '../chain/segment.ts'
import type { Command } from './commands.ts'
import { type SoleRange, soleRanges } from './holdings.ts'
import type { MetadataState } from './metadata-state.ts'

/** Adds a cut to `after` if the change may have taken the partition's tail. */
export function withCutIfDue(
  metadata: Pick<MetadataState, 'featureLevel'>,
  command: Command | null,
  before: Partition,
  after: Partition,
): Partition {
  if (metadata.featureLevel < recordedCuts || !mayLoseTail(command, before, after)) return after
  if (command?.do === 'setNodeState' && metadata.featureLevel < exactCuts) {
    // Release 0.7.0 overlooks the earlier segments, so its cut may be too low. Groups then read records again.
    const chain = after.chain.filter(({ id }) => id === unsealed(before)?.id)
    return { ...withCut({ ...after, chain }, metadata), chain: after.chain }
  }
  // A takeover may also have opened the next segment, and so decided an earlier cut that this one replaces.
  return withCut(command?.do === 'takeIn' ? { ...after, cuts: before.cuts ?? [] } : after, metadata)
}

function mayLoseTail(command: Command | null, before: Partition, after: Partition): boolean {
  const open = unsealed(before)?.id
  switch (command?.do) {
    // Only the proposing node knows whether the replicas or the journal had all records.
    case 'completeRecovery':
      return command.isCut === true
    case 'takeIn':
      return unsealed(after)?.id !== open && command.segments.some(({ segment, isCut }) => isCut && segment === open)
    // Lost parts of sealed segments only leave gaps.
    case 'recoverPartition':
      return command.remnants.some(({ segment }) => segment === open)
    // Any other change that reuses offsets tells clients so by a jump of the leader epoch.
    default:
      return after.leaderEpoch - before.leaderEpoch >= leaderEpochsPerGeneration
  }
}

/**
 * The offsets that a failover or the removal of a dead node may give up, if the command is applied next. Restores,
 * takeovers and an operator's recoveries log their own losses, because they know more about them.
 */
export function lossesBy(metadata: MetadataState, command: Command): SoleRange[] {
  if (command.do === 'setNodeState') return command.state === 'lost' ? soleRanges(metadata, command.nodeId) : []
  if (command.do !== 'completeRecovery' || command.isCut !== true) return []
  const topic = metadata.topics.get(command.topicId)?.name ?? ''
  return [{ topic, partition: command.partition, base: command.end, end: null }]
}
