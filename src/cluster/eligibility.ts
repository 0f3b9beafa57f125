/**
 * Which work a node may be given, according to its state and role in the metadata. Placement, repair, the balancer and
 * the choice of voters all use these functions, and check liveness and free disk space separately. An unregistered node
 * gets no work. The metadata state machine also uses this file to check that the nodes named in a command are still
 * eligible.
 */
import type { NodeId } from '../base/ids.ts'
import {
  ackQuorumOf,
  type Placement,
  type Replica,
  type ReplicationConfig,
  wantedOfOpen,
  writesToCache,
} from '../chain/segment.ts'
import { type Refused, refused } from './outcome.ts'
import type { Node, RegisteredNode } from './state/nodes.ts'

type Known = Pick<Node, 'state' | 'role'> | undefined

const isActive = (node: Known) => node?.state === 'active'

/** Whether the node is advertised to clients. */
export const hasBrokerRole = (node: Pick<Node, 'role'> | undefined): boolean =>
  node !== undefined && node.role !== 'storage'

/** Whether the node counts towards the highest replication factor that the cluster supports. */
export const hasStorageRole = (node: Pick<Node, 'role'> | undefined): boolean =>
  node !== undefined && node.role !== 'broker'

export const storageNodeIds = (nodes: ReadonlyMap<NodeId, Pick<Node, 'role'>>): NodeId[] =>
  [...nodes.keys()].filter(nodeId => hasStorageRole(nodes.get(nodeId)))

/**
 * The number of active storage nodes. It caps the replication factors that the cluster chooses automatically, because a
 * higher one would block a drain. A missing `state` means `active`.
 */
export const stayingStorageCount = (nodes: readonly Partial<Pick<Node, 'state' | 'role'>>[]): number =>
  Math.max(1, nodes.filter(node => hasStorageRole(node) && (node.state ?? 'active') === 'active').length)

/** Whether the node may become the writer of a segment, and so a leader or coordinator for clients. */
export const mayWrite = (node: Known): boolean => isActive(node) && hasBrokerRole(node)

/** Whether the node may be given a new replica. */
export const mayStore = (node: Known): boolean => isActive(node) && hasStorageRole(node)

/** Whether the node may be a voter of the metadata quorum. */
export const mayVote = (node: Known): boolean => isActive(node)

// ── checks of the nodes that a command names

interface Registrations {
  readonly nodes: ReadonlyMap<NodeId, RegisteredNode>
}

/**
 * Refuses a command if the node of one of these replicas has restarted or changed its disk since it reported the
 * replica, because the node may have lost that data.
 */
export function whyNotSameIncarnation(replicas: readonly Replica[], { nodes }: Registrations): Refused | null {
  for (const { nodeId, diskId, incarnation } of replicas) {
    const node = nodes.get(nodeId)
    if (node?.diskId !== diskId) return refused('STALE', `node ${nodeId} is on another disk`)
    if (node.incarnation !== incarnation) return refused('STALE', `node ${nodeId} has started again`)
    if (node.role === 'broker') return refused('INVALID', `node ${nodeId} holds no replicas`)
  }
  return null
}

export function whyNotPlaced(wanted: ReplicationConfig, next: Placement, { nodes }: Registrations): Refused | null {
  const config = wantedOfOpen(wanted)
  const { replicas, writer } = next
  const replicaCount = replicas.length
  if (new Set(replicas.map(replica => replica.nodeId)).size !== replicaCount)
    return refused('INVALID', 'a node has one copy')
  const misfit = config.flush === 'store' ? whyNotStored(next, nodes) : whyNotRoles(next, nodes)
  if (misfit !== null) return misfit
  if (replicaCount > config.replicas) return refused('INVALID', `the topic wants ${config.replicas} copies`)
  if (replicaCount < config.minInsync) return refused('INVALID', `the topic wants at least ${config.minInsync} copies`)
  if (next.ackQuorum !== ackQuorumOf(replicaCount, config.minInsync))
    return refused('INVALID', 'another quorum follows')
  if (nodes.get(writer)?.incarnation !== next.writerIncarnation) return refused('STALE', 'the writer has started again')
  const stranger = replicas.find(({ nodeId, diskId }) => nodes.get(nodeId)?.diskId !== diskId)
  if (stranger !== undefined) return refused('STALE', `node ${stranger.nodeId} is on another disk, or gone`)
  return null
}

/**
 * Checks the roles of a new segment's writer and replicas. The writer may lack a replica only if it is a broker-only
 * node or a replica is on a storage-only node. Below feature level 10 there are no such nodes.
 */
function whyNotRoles(next: Placement, nodes: Registrations['nodes']): Refused | null {
  const writer = nodes.get(next.writer)?.role
  const replicas = next.replicas.map(({ nodeId }) => nodes.get(nodeId)?.role)
  if (writer === 'storage' || replicas.includes('broker')) return refused('STALE', 'a node has another role')
  const mayCache = writer === 'broker' || replicas.includes('storage')
  return writesToCache(next) && !mayCache ? refused('INVALID', 'the writer has a copy') : null
}

function whyNotStored(next: Placement, nodes: Registrations['nodes']): Refused | null {
  if (nodes.get(next.writer)?.role === 'storage') return refused('STALE', 'a node has another role')
  return writesToCache(next) ? refused('INVALID', 'the writer is the only replica of a stored segment') : null
}
