/**
 * The replicas that a partition wants: its topic's replication settings, and an explicit assignment as in Kafka. Most
 * partitions have no assignment, and the cluster chooses their nodes.
 *
 * An assignment is the desired state in the metadata, and the controller moves the replicas there. While assigned nodes
 * are down, other nodes substitute for them. A reassignment is in progress until all of the partition's segments are
 * complete on the new nodes and have no replica on any other node.
 */
import type { DiskId, NodeId } from '../base/ids.ts'
import { isDiskless, needsNoReplica, type Partition, type ReplicationConfig, type Segment } from '../chain/segment.ts'
import { mayStore } from './eligibility.ts'
import type { Node } from './state/nodes.ts'

/** A reassignment in progress, with Kafka's adding and removing replicas. */
export interface ReassignmentInProgress {
  readonly adding: readonly NodeId[]
  readonly removing: readonly NodeId[]
}

interface Registered {
  readonly nodes: ReadonlyMap<NodeId, { readonly diskId: DiskId }>
}

/**
 * A partition's replication config. An assignment overrides the topic's replication factor with its own number of
 * nodes.
 */
export function wantedOf(
  topic: { readonly replication: ReplicationConfig; readonly configs: ReadonlyMap<string, string> },
  assignment: readonly NodeId[],
): ReplicationConfig {
  const { replication, configs } = topic
  const replicas = assignment.length
  if (replicas === 0 || replicas === replication.replicas) return replication
  // If the assignment has more nodes than the replication factor, `min.insync.replicas` is capped at that higher number
  // instead.
  const minInsync = Math.max(Math.min(replication.minInsync, replicas), replicationOf(replicas, configs).minInsync)
  return { ...replication, replicas, minInsync }
}

/**
 * Reassigns a partition to the nodes `to`. An empty list cancels a reassignment in progress and restores the previous
 * nodes.
 */
export function assign(partition: Partition, to: readonly NodeId[], { nodes }: Registered): Partition {
  const { movedFrom } = partition
  if (to.length > 0)
    return { ...partition, assignment: to, movedFrom: movedFrom.length > 0 ? movedFrom : homeOf(partition, nodes) }
  return movedFrom.length === 0 ? partition : { ...partition, assignment: movedFrom, movedFrom: [] }
}

/**
 * The nodes from which a reassignment starts: the current assignment, or else the replicas of the newest segments. If
 * those are fewer than the replication factor (nodes are down, or replicas are not placed yet), other registered nodes
 * fill the list.
 */
function homeOf({ assignment, chain, config }: Partition, nodes: Registered['nodes']): readonly NodeId[] {
  if (assignment.length > 0 || chain.length === 0) return assignment
  return [...new Set([...holdersOf(chain), ...nodes.keys()])].slice(0, config.replicas)
}

/** Those of the newest segment first. */
const holdersOf = (chain: Partition['chain']) =>
  chain.toReversed().flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId))

/** Returns null if no reassignment is in progress. */
export function moveOf({
  assignment,
  movedFrom,
}: Pick<Partition, 'assignment' | 'movedFrom'>): ReassignmentInProgress | null {
  if (movedFrom.length === 0) return null
  return {
    adding: assignment.filter(nodeId => !movedFrom.includes(nodeId)),
    removing: movedFrom.filter(nodeId => !assignment.includes(nodeId)),
  }
}

/**
 * The replica list that clients see, preferred leader first: the assigned nodes, the nodes that the partition is moving
 * from, and substitutes for nodes that are down. Without an assignment, the replicas of the last segment. Kafka's tools
 * take the list's length for the replication factor, so the nodes that this segment lacks follow.
 */
export function replicasOf(
  partition: Partition,
  { nodes }: { readonly nodes: ReadonlyMap<NodeId, Node> },
): readonly NodeId[] {
  const { assignment, movedFrom, chain, config } = partition
  const last = chain.at(-1)
  if (last !== undefined && isDiskless(last)) return [last.writer]
  const written = last?.replicas.map(({ nodeId }) => nodeId) ?? []
  // A fast path for the usual case, because a Metadata request runs this for every partition.
  if (movedFrom.length === 0 && written.every(nodeId => assignment.includes(nodeId))) return assignment
  if (assignment.length > 0) return [...new Set([...assignment, ...movedFrom, ...written])]
  if (written.length >= config.replicas) return written
  const others = [...holdersOf(chain), ...nodes.keys()].filter(nodeId => mayStore(nodes.get(nodeId)))
  return [...new Set([...written, ...others])].slice(0, config.replicas)
}

/** Marks the reassignment as finished once all segments are on the assigned nodes. */
export function withReassignmentFinished(partition: Partition, context: Registered): Partition {
  const { movedFrom, chain } = partition
  if (movedFrom.length === 0 || !chain.every(segment => isThere(partition, segment, context))) return partition
  return { ...partition, movedFrom: [] }
}

/** Whether the segment is complete on exactly the assigned nodes. A segment that needs no replica always qualifies. */
function isThere({ assignment }: Partition, segment: Segment, { nodes }: Registered): boolean {
  const { state, replicas, complete } = segment
  if (state === 'deleting' || needsNoReplica(segment)) return true
  if (isDiskless(segment)) return state === 'sealed' || assignment.includes(segment.writer)
  if (state === 'sealing' || replicas.length !== assignment.length) return false
  return replicas.every(
    ({ nodeId, diskId }) =>
      assignment.includes(nodeId) && nodes.get(nodeId)?.diskId === diskId && (complete?.includes(nodeId) ?? true),
  )
}

/**
 * Derives a topic's replication settings from its config overrides. Caps `minInsync` at `replicas`, because a larger
 * quorum could never be reached. The request handlers decide whether acks=all is refused because `min.insync.replicas`
 * asks for more.
 */
export function replicationOf(replicas: number, configs: ReadonlyMap<string, string>): ReplicationConfig {
  const wanted = Number(configs.get('min.insync.replicas') ?? 1)
  return {
    replicas,
    minInsync: Math.min(Math.max(Number.isSafeInteger(wanted) ? wanted : 1, 1), replicas),
    flush: configs.get('tidelog.flush') === 'relaxed' ? 'relaxed' : 'sync',
    uncleanSeal: configs.get('unclean.leader.election.enable') === 'true',
  }
}
