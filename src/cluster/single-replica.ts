/**
 * Legacy commands that a standalone broker wrote before tidelog had clusters, kept so that its data directory still
 * loads unchanged. Segments from that time have one replica. New commands never use this code.
 */
import type { DiskId, LeaderEpoch, NodeId, SegmentId } from '../base/ids.ts'
import { noTopicId } from '../base/ids.ts'
import type { Partition, Placement } from '../chain/segment.ts'
import { type Changed, openSegment } from './chain-changes.ts'
import type { CommandOf } from './commands.ts'
import { type Refused, refused } from './outcome.ts'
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
