/**
 * Partitions whose copies are to be on certain nodes, because somebody said so: Kafka's assignments. Most have none, and lie where
 * the cluster finds room.
 *
 * An assignment is a wish of the metadata; the controller brings the copies there. As long as nodes of it are down others stand in.
 * A partition that was sent elsewhere counts as moving until all that it has is complete on the new nodes, and nowhere else.
 */
import type { DiskId, NodeId } from '../base/ids.ts'
import { isStored, needsNoReplica, type Partition, type ReplicationConfig, type Segment } from '../chain/segment.ts'
import { replicationOf } from './replication.ts'

/** What Kafka calls a reassignment that is under way. */
export interface Move {
  readonly adding: readonly NodeId[]
  readonly removing: readonly NodeId[]
}

interface Registered {
  readonly nodes: ReadonlyMap<NodeId, { readonly diskId: DiskId }>
}

/** What a partition is to have: of an assignment as many copies as that names. */
export function wantedOf(
  topic: { readonly replication: ReplicationConfig; readonly configs: ReadonlyMap<string, string> },
  assignment: readonly NodeId[],
): ReplicationConfig {
  const { replication, configs } = topic
  const replicas = assignment.length
  if (replicas === 0 || replicas === replication.replicas) return replication
  // With more copies than the topic has elsewhere, more of min.insync.replicas can be had.
  const minInsync = Math.max(Math.min(replication.minInsync, replicas), replicationOf(replicas, configs).minInsync)
  return { ...replication, replicas, minInsync }
}

/** Sends a partition to these nodes; with none it goes back to where it came from, if it is under way. */
export function assign(partition: Partition, to: readonly NodeId[], { nodes }: Registered): Partition {
  const { movedFrom } = partition
  if (to.length > 0)
    return { ...partition, assignment: to, movedFrom: movedFrom.length > 0 ? movedFrom : homeOf(partition, nodes) }
  return movedFrom.length === 0 ? partition : { ...partition, assignment: movedFrom, movedFrom: [] }
}

/**
 * The nodes that a partition belongs to: those that it was assigned, or else those where it is written. What it lacks there is
 * on nodes that are down, or has no place yet; it is wanted all the same.
 */
function homeOf({ assignment, chain, config }: Partition, nodes: Registered['nodes']): readonly NodeId[] {
  if (assignment.length > 0 || chain.length === 0) return assignment
  const holders = chain.toReversed().flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId))
  return [...new Set([...holders, ...nodes.keys()])].slice(0, config.replicas)
}

/** Null when it is not under way. */
export function moveOf({ assignment, movedFrom }: Pick<Partition, 'assignment' | 'movedFrom'>): Move | null {
  if (movedFrom.length === 0) return null
  return {
    adding: assignment.filter(nodeId => !movedFrom.includes(nodeId)),
    removing: movedFrom.filter(nodeId => !assignment.includes(nodeId)),
  }
}

/**
 * The nodes that clients are told of, the preferred writer first: those that the partition is assigned to, those that it leaves, and
 * whoever stands in for one that is down. Without an assignment, those that it is written on.
 */
export function replicasOf({ assignment, movedFrom, chain }: Partition): readonly NodeId[] {
  const written = chain.at(-1)?.replicas.map(({ nodeId }) => nodeId) ?? []
  const last = chain.at(-1)
  if (last !== undefined && isStored(last)) return [last.writer]
  return assignment.length === 0 ? written : [...new Set([...assignment, ...movedFrom, ...written])]
}

/** The record of a partition that has come to where it was sent says so. */
export function withArrival(partition: Partition, context: Registered): Partition {
  const { movedFrom, chain } = partition
  if (movedFrom.length === 0 || !chain.every(segment => isThere(partition, segment, context))) return partition
  return { ...partition, movedFrom: [] }
}

/** What no node has to keep is everywhere. */
function isThere({ assignment }: Partition, segment: Segment, { nodes }: Registered): boolean {
  const { state, replicas, complete } = segment
  if (state === 'deleting' || needsNoReplica(segment)) return true
  if (isStored(segment)) return state === 'sealed' || assignment.includes(segment.writer)
  if (state === 'sealing' || replicas.length !== assignment.length) return false
  return replicas.every(
    ({ nodeId, diskId }) =>
      assignment.includes(nodeId) && nodes.get(nodeId)?.diskId === diskId && (complete?.includes(nodeId) ?? true),
  )
}
