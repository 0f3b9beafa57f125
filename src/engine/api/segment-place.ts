/** Where a segment is stored according to its metadata: on which other nodes, and whether in the object store. */

import type { NodeId } from '../../base/ids.ts'
import { isUploaded, type Segment } from '../../chain/segment.ts'
import type { Node } from '../../node/node.ts'
import type { SegmentPlace } from './storage.ts'

export function placeOf(segment: Segment): SegmentPlace {
  // An empty segment has no objects in the store, so it counts as on disk.
  if (segment.archive.length === 0 || !isUploaded(segment)) return 'disk'
  return segment.replicas.length === 0 ? 'store' : 'both'
}

/**
 * The other nodes that may have batches of the segment: those with a complete replica first, then those in this node's
 * rack. Corrupt replicas are included, because their other batches are still readable.
 */
export function otherReplicas(node: Node, { replicas, complete }: Segment): NodeId[] {
  const { nodes } = node.metadata
  const isComplete = (nodeId: NodeId) => complete?.includes(nodeId) ?? true
  const isNear = (nodeId: NodeId) => nodes.get(nodeId)?.rack === nodes.get(node.peer.nodeId)?.rack
  return replicas
    .filter(({ nodeId, diskId }) => nodeId !== node.peer.nodeId && nodes.get(nodeId)?.diskId === diskId)
    .map(({ nodeId }) => nodeId)
    .sort((a, b) => +isComplete(b) - +isComplete(a) || +isNear(b) - +isNear(a))
}
