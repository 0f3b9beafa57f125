/**
 * The replicas and the ISR that Kafka's clients are told. Tools such as Terraform take the length of a replica list for
 * the replication factor, and wait for an ISR of that length before they stop the next node.
 */
import type { NodeId } from '../../base/ids.ts'
import { lacksReplicas } from '../../cluster/redundancy.ts'
import type { ClusterNode, PartitionApi, Storage } from '../../engine/api/storage.ts'

type ReplicaLists = Pick<PartitionApi, 'replicas' | 'inSyncReplicas'>

/** Returns a function that gives the lists of a partition, with the nodes as they are now. */
export function replicaLister(storage: Storage, isPadded = true): (partition: PartitionApi) => ReplicaLists {
  const nodes = storage.nodes()
  const alive = new Set(nodes.filter(node => node.isUp).map(({ nodeId }) => nodeId))
  const isUp = (nodeId: NodeId) => alive.has(nodeId)
  const pad = replicaPadder(nodes, isUp)
  return partition =>
    partition.isStored && isPadded
      ? pad(partition, storage.topicById(partition.topicId)?.replicationFactor ?? 1)
      : listedReplicas(partition, isUp)
}

/**
 * Lists a substitute in place of an assigned node that is away, and not beside it. The ISR is never larger than the
 * replica count of the worst segment, so it still fills the list only if no replica is missing.
 */
function listedReplicas(partition: PartitionApi, isUp: (nodeId: NodeId) => boolean): ReplicaLists {
  const { replicas, inSyncReplicas, assignment } = partition
  if (assignment.length === 0 || replicas.length <= assignment.length || partition.move !== null)
    return { replicas, inSyncReplicas }
  const { leader, redundancy } = partition
  const isNeeded = (nodeId: NodeId) => nodeId === leader || redundancy.acknowledging.includes(nodeId)
  let spare = assignment.length - replicas.filter(isNeeded).length
  const listed = replicas.filter(nodeId => isNeeded(nodeId) || spare-- > 0)
  // A node that has just stopped is replaced before its lease ends, and its segments still count until then.
  const isInDoubt = assignment.some(nodeId => !listed.includes(nodeId) && isUp(nodeId))
  return {
    replicas: listed,
    inSyncReplicas: inSyncReplicas.slice(0, isInDoubt ? Math.max(listed.length - 1, 1) : undefined),
  }
}

/**
 * Returns a function that pads the list of a diskless partition, whose only replica is its writer, to `factor`. The
 * added nodes serve no reads. They count as in sync while they are up and no retained segment lacks a replica.
 */
function replicaPadder(nodes: readonly ClusterNode[], isUp: (nodeId: NodeId) => boolean) {
  // Clients know only running brokers, and a draining node will be stopped.
  const rankOf = ({ nodeId, role, state }: ClusterNode) =>
    (isUp(nodeId) ? 0 : 4) + (role === 'storage' ? 2 : 0) + (state ? 1 : 0)
  let ranked: NodeId[] | undefined
  return (partition: PartitionApi, factor: number): ReplicaLists => {
    const { assignment, redundancy } = partition
    ranked ??= nodes.toSorted((a, b) => rankOf(a) - rankOf(b) || a.nodeId - b.nodeId).map(({ nodeId }) => nodeId)
    const count = assignment.length || factor
    const replicas = [...new Set([...partition.replicas, ...assignment, ...ranked.slice(0, count)])].slice(0, count)
    return { replicas, inSyncReplicas: lacksReplicas(redundancy) ? redundancy.inSync : replicas.filter(isUp) }
  }
}
