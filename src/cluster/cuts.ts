/**
 * Decides which changes of the metadata record a cut (`chain/cuts.ts`), and which feature level they need for it. No
 * command records its own: `Metadata` passes the partitions that it changes through `withCutIfDue`.
 *
 * Cuts are part of the metadata's checksum. A released feature level must therefore keep its cuts exactly as they are.
 */
import { exactCuts, recordedCuts } from '../base/feature-levels.ts'
import type { NodeId } from '../base/ids.ts'
import { withCut } from '../chain/cuts.ts'
import { leaderEpochsPerGeneration, type Partition, unsealed } from '../chain/segment.ts'
import { type Command, offsetsTopicName } from './commands.ts'
import { type SoleRange, soleRanges } from './holdings.ts'
import type { MetadataState } from './metadata-state.ts'
import { noDisk } from './peer-records.ts'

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

/** The feature level to finalize before the command is proposed, or null. `recoverCluster` raises the level itself. */
export function levelForCuts(metadata: MetadataState, command: Command): number | null {
  const reachable = (level: number, nodeIds?: NodeId[]) => (needsLevelForCuts(metadata, nodeIds, level) ? level : null)
  switch (command.do) {
    case 'beginLife':
    case 'recoverPartition':
    case 'takeBack':
      return reachable(recordedCuts)
    case 'takeIn':
      return command.segments.some(({ isCut }) => isCut) ? reachable(recordedCuts) : null
    case 'setNodeState': {
      if (!lossesBy(metadata, command).some(({ end }) => end === null)) return null
      const others = [...metadata.nodes.keys()].filter(nodeId => nodeId !== command.nodeId)
      return reachable(exactCuts, others) ?? reachable(recordedCuts, others)
    }
    default:
      return null
  }
}

/** Whether the cluster has groups, but a feature level at which a loss moves none of their offsets. */
export const lacksCuts = ({ featureLevel, byName }: MetadataState, level = recordedCuts): boolean =>
  featureLevel < level && byName.has(offsetsTopicName)

/**
 * Whether to raise the feature level before a loss is recorded. Without groups no offset can fall back, so a downgrade
 * stays possible. A recovery never waits for an upgrade: if one of `nodeIds` runs an earlier release, the level stays.
 */
export function needsLevelForCuts(
  metadata: MetadataState,
  nodeIds: Iterable<NodeId> = metadata.nodes.keys(),
  level = recordedCuts,
): boolean {
  if (!lacksCuts(metadata, level)) return false
  return [...nodeIds].every(nodeId => {
    const node = metadata.nodes.get(nodeId)
    return node === undefined || node.diskId === noDisk || node.featureLevel >= level
  })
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
