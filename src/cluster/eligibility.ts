/**
 * Which work a node may be given, according to its state and role in the metadata. Placement, repair, the balancer and
 * the choice of voters all use these functions. Liveness and free disk space are separate questions. An unregistered
 * node gets no work.
 */
import type { NodeId } from '../base/ids.ts'
import type { Node } from './metadata.ts'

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
 * The number of active storage nodes, which is the most replicas that the cluster gives a topic automatically. More
 * would block a drain. A missing `state` means `active`.
 */
export const stayingStorageCount = (nodes: readonly Partial<Pick<Node, 'state' | 'role'>>[]): number =>
  Math.max(1, nodes.filter(node => hasStorageRole(node) && (node.state ?? 'active') === 'active').length)

/** Whether the node may become the writer of a segment, and so a leader or coordinator for clients. */
export const mayWrite = (node: Known): boolean => isActive(node) && hasBrokerRole(node)

/** May be given a new replica. */
export const mayStore = (node: Known): boolean => isActive(node) && hasStorageRole(node)

/** May be a voter of the metadata quorum. */
export const mayVote = (node: Known): boolean => isActive(node)
