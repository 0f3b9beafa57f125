/**
 * Which work a node may be given, by its record. Placement, repair, the balancer and the choice of voters all ask here. Whether the
 * node is alive, or has free space, is a separate question. A node without a record gets no work.
 */
import type { Node } from './metadata.ts'

type Known = Pick<Node, 'state'> | undefined

const isActive = (node: Known) => node?.state === 'active'

/** May become the writer of a segment, and so a leader or a coordinator for clients. */
export const mayWrite = (node: Known): boolean => isActive(node)

/** May be given a new replica. */
export const mayStore = (node: Known): boolean => isActive(node)

/** May be a voter of the metadata quorum. */
export const mayVote = (node: Known): boolean => isActive(node)
