/**
 * Applies the commands that nothing proposes any more (`state/replayed-schemas.ts`). Old logs must replay to the same
 * state, so never change what these functions do. `dropSegments` is among the changes of `chain-changes.ts`.
 */
import { type DiskId, type LeaderEpoch, type NodeId, noTopicId, type Offset, type SegmentId } from '../base/ids.ts'
import { isReplica, type Partition, type Placement } from '../chain/segment.ts'
import { type Changed, isLost, openSegment } from './chain-changes.ts'
import type { CommandOf } from './commands.ts'
import { changed, takeSegmentId, whatIsLeft } from './losses.ts'
import type { MetadataState } from './metadata-state.ts'
import { done, type Outcome, type Refused, refused } from './outcome.ts'
import type { RegisteredNode } from './state/nodes.ts'

/**
 * Places a segment's only replica on its writer. The writer is unregistered only in tests from before tidelog had
 * clusters.
 */
export function singleReplicaPlacement(writer: NodeId, nodes: ReadonlyMap<NodeId, RegisteredNode>): Placement {
  const { diskId, incarnation } = nodes.get(writer) ?? { diskId: noTopicId as string as DiskId, incarnation: 0 }
  return {
    writer,
    writerIncarnation: incarnation,
    replicas: [{ nodeId: writer, diskId, incarnation }],
    ackQuorum: 1,
  }
}

/**
 * Applies the legacy command that seals a segment and opens the next. The leader epoch rises only if the writer is
 * another node, not if the same node restarted.
 */
export function rollSingleReplica(
  partition: Partition,
  command: CommandOf<'rollOneCopy'>,
  context: { readonly nodes: ReadonlyMap<NodeId, RegisteredNode>; readonly nextSegmentId: SegmentId },
): Changed | Refused {
  if (partition.version !== command.version) {
    return refused('STALE', `the partition is at version ${partition.version}, not ${command.version}`)
  }
  const last = partition.chain.at(-1)
  if (last === undefined || last.end !== null) return refused('INVALID', 'the chain has no open segment')
  const { end, bytes, maxTimestamp, writer, nowMs } = command
  if (end <= last.base) return refused('INVALID', 'an empty segment is not sealed')
  const leaderEpoch = (partition.leaderEpoch + (last.writer === writer ? 0 : 1)) as LeaderEpoch
  const writeEpoch = partition.nextEpoch + 1
  const complete = last.replicas.map(replica => replica.nodeId)
  const sealed = { ...last, end, state: 'sealed', bytes, maxTimestamp, complete } as const
  const next = singleReplicaPlacement(writer, context.nodes)
  const opened = openSegment({ id: context.nextSegmentId, base: end, leaderEpoch, writeEpoch, next, nowMs })
  const chain = [...partition.chain.slice(0, -1), sealed, opened]
  const version = partition.version + 1
  return {
    ok: true,
    partition: { ...partition, version, nextEpoch: writeEpoch, leaderEpoch, chain },
    value: 0,
    takesSegmentId: true,
  }
}

/** Removes a node from the metadata. Refused until all of its replicas have been moved to other nodes or deleted. */
export function removeNode(metadata: MetadataState, { nodeId, incarnation }: CommandOf<'removeNode'>): Outcome {
  const node = metadata.nodes.get(nodeId)
  if (node === undefined) return refused('UNKNOWN', 'there is no such node')
  if (node.incarnation !== incarnation) return refused('STALE', `node ${nodeId} is at incarnation ${node.incarnation}`)
  const hasReplica = ({ chain }: Partition) =>
    chain.some(segment => segment.replicas.some(replica => replica.nodeId === nodeId))
  const holding = [...metadata.topics.values()].find(topic => topic.partitions.some(hasReplica))
  if (holding !== undefined) return refused('INVALID', `node ${nodeId} has copies of topic ${holding.name}`)
  const isMeant = ({ assignment, movedFrom }: Partition) => assignment.includes(nodeId) || movedFrom.includes(nodeId)
  const waiting = [...metadata.topics.values()].find(topic => !topic.isDeleting && topic.partitions.some(isMeant))
  if (waiting !== undefined) return refused('INVALID', `node ${nodeId} is to have copies of topic ${waiting.name}`)
  metadata.nodes.delete(nodeId)
  metadata.removedNodes.set(nodeId, incarnation)
  return done()
}

/**
 * Records that a node restored from a backup has less of a sealed segment than the metadata says. The outcome is 1 if
 * records are given up.
 */
export function shortenReplica(
  metadata: MetadataState,
  partition: Partition,
  { segment: id, replica, end, bytes }: CommandOf<'shortenReplica'>,
): Changed | Refused {
  const at = partition.chain.findIndex(segment => segment.id === id)
  const segment = partition.chain[at]
  if (segment?.state !== 'sealed') return refused('STALE', 'the segment is not sealed, or is gone')
  const { nodeId } = replica
  if (!segment.complete?.includes(nodeId) || !isReplica(segment, replica))
    return refused('STALE', 'the replica does not count as complete')
  if (end < segment.base || end >= (segment.end as Offset)) return refused('INVALID', 'that is no part of the segment')
  const without = { ...segment, complete: (segment.complete ?? []).filter(other => other !== nodeId) }
  const remnant = { segment: id, end, bytes, nodes: [nodeId] }
  const isLast = isLost(without, metadata)
  const parts = isLast ? whatIsLeft(without, remnant, () => takeSegmentId(metadata)) : [without]
  return changed({ ...partition, chain: partition.chain.toSpliced(at, 1, ...parts) }, Number(isLast))
}

/**
 * Keeps what the longest restored replica has of a sealed segment, whether or not that replica is listed as complete.
 * The outcome is 1 if records are given up.
 */
export function keepLongestReplica(
  metadata: MetadataState,
  partition: Partition,
  { segment: id, sealedEnd, short, replica, end, bytes }: CommandOf<'keepLongestReplica'>,
): Changed | Refused {
  const at = partition.chain.findIndex(segment => segment.id === id)
  const segment = partition.chain[at]
  if (segment?.state !== 'sealed' || segment.end !== sealedEnd || !isReplica(segment, replica))
    return refused('STALE', 'the segment has changed, or is gone')
  const without = { ...segment, complete: (segment.complete ?? []).filter(other => !short.includes(other)) }
  if (!isLost(without, metadata)) return refused('STALE', 'the segment is complete elsewhere')
  const parts = whatIsLeft(without, { segment: id, end, bytes, nodes: [replica.nodeId] }, () => takeSegmentId(metadata))
  return changed({ ...partition, chain: partition.chain.toSpliced(at, 1, ...parts) }, Number(end < sealedEnd))
}
