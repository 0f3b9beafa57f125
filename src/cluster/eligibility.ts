/**
 * Which work a node may be given, by its record. Placement, repair, the balancer and the choice of voters all ask here. Whether the
 * node is alive, or has free space, is a separate question. A node without a record gets no work.
 */
import type { NodeId } from '../base/ids.ts'
import type { Node } from './metadata.ts'

type Known = Pick<Node, 'state' | 'role'> | undefined

const isActive = (node: Known) => node?.state === 'active'

/** Is offered to clients. */
export const hasBrokerRole = (node: Pick<Node, 'role'> | undefined): boolean =>
  node !== undefined && node.role !== 'storage'

/** Counts towards the replication factors that the cluster can have. */
export const hasStorageRole = (node: Pick<Node, 'role'> | undefined): boolean =>
  node !== undefined && node.role !== 'broker'

export const storageNodeIds = (nodes: ReadonlyMap<NodeId, Pick<Node, 'role'>>): NodeId[] =>
  [...nodes.keys()].filter(nodeId => hasStorageRole(nodes.get(nodeId)))

/** The most replicas that the cluster gives a topic by itself. More would hold up a drain. A state that is left out is `active`. */
export const stayingStorageCount = (nodes: readonly Partial<Pick<Node, 'state' | 'role'>>[]): number =>
  Math.max(1, nodes.filter(node => hasStorageRole(node) && (node.state ?? 'active') === 'active').length)

/** May become the writer of a segment, and so a leader or a coordinator for clients. */
export const mayWrite = (node: Known): boolean => isActive(node) && hasBrokerRole(node)

/** May be given a new replica. */
export const mayStore = (node: Known): boolean => isActive(node) && hasStorageRole(node)

/** May be a voter of the metadata quorum. */
export const mayVote = (node: Known): boolean => isActive(node)
