/**
 * Decides where a writer places its next segment: on the nodes that it can reach, and with the next node as writer if
 * writers rotate.
 */
import type { NodeId } from '../base/ids.ts'
import type { PartitionId, Placement, SealReason, Segment } from '../chain/segment.ts'
import { segmentWriterConfig } from '../cluster/control/controller.ts'
import type { FreeSpace } from '../cluster/control/free-space.ts'
import { type PlacementView, placeNext } from '../cluster/control/placement.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import { mayWrite } from '../cluster/eligibility.ts'
import type { NodeView } from './view.ts'

type PlacementOrder = Extract<ChainOrder, { readonly type: 'placement' }>

export interface PlacementContext extends Pick<NodeView, 'metadata' | 'settings' | 'others' | 'peer'> {
  /** Whether the node is reachable and not shutting down. */
  readonly isStaying: (nodeId: NodeId) => boolean
  readonly freeSpaceOf: (nodeId: NodeId) => FreeSpace
  readonly lacksStore?: ((nodeId: NodeId) => boolean) | undefined
  readonly isSick?: (nodeId: NodeId) => boolean
  readonly conditions?: Pick<PlacementView, 'isRelapsing' | 'cutPeersOf'>
}

/**
 * Chooses the writer and replicas of the partition's next segment. Returns null if fewer nodes are alive than the topic
 * needs in sync. `preferred` becomes the writer if possible.
 */
export function placeNextSegment(
  node: PlacementContext,
  partition: PartitionId,
  reason: SealReason,
  avoid: readonly NodeId[] = [],
  preferred: NodeId | null = rotatesTo(node, partition, reason),
): Placement | null {
  const { metadata, isStaying: isLive, freeSpaceOf, lacksStore, isSick } = node
  const { isRelapsing, cutPeersOf } = node.conditions ?? {}
  const wish = { metadata, partition, isLive, freeSpaceOf, lacksStore, isSick, isRelapsing, cutPeersOf, avoid, reason }
  return placeNext(preferred === null ? wish : { ...wish, preferred })
}

/**
 * With `tidelog.segment.writer=rotate`, returns the node that writes next after a roll by size or age. Otherwise null.
 */
function rotatesTo(node: PlacementContext, { topicId }: PartitionId, reason: SealReason): NodeId | null {
  if (reason !== 'size' && reason !== 'age') return null
  const own = node.metadata.topics.get(topicId)?.configs.get(segmentWriterConfig)
  if ((own ?? node.settings.controller.segmentWriter) !== 'rotate') return null
  const able = node.others
    .filter(nodeId => node.isStaying(nodeId) && node.freeSpaceOf(nodeId) === 'lasting')
    .filter(nodeId => mayWrite(node.metadata.nodes.get(nodeId)) && node.isSick?.(nodeId) !== true)
    .sort((a, b) => a - b)
  return able.find(nodeId => nodeId > node.peer.nodeId) ?? able[0] ?? null
}

/**
 * Returns the controller's replica placement without the `unreachable` nodes, or null if nothing would change then. The
 * controller uses the nodes that the controller can reach. A writer that is partitioned from one of them would drop
 * that replica at once, be ordered to add it again, and keep rolling segments for as long as the network partition
 * lasts.
 */
export function withinReach(
  node: PlacementContext,
  unreachable: ReadonlySet<NodeId>,
  order: PlacementOrder,
): PlacementOrder | null {
  const { partition, reason, next } = order
  // If the order names another writer, this node does not know which nodes that writer can reach.
  if (next?.writer !== node.peer.nodeId || !next.replicas.some(({ nodeId }) => unreachable.has(nodeId))) return order
  const open = node.metadata.partition(partition)?.chain.at(-1)
  const reachable = placeNextSegment(node, partition, reason, [], next.writer)
  return reachable === null || open === undefined || !isChange(open, reachable, next)
    ? null
    : { ...order, next: reachable }
}

/**
 * Whether the new replica placement justifies rolling the segment. Replacing one stand-in for an unreachable node with
 * another does not.
 */
function isChange(open: Segment, { replicas, ackQuorum }: Placement, ordered: Placement): boolean {
  if (replicas.length !== open.replicas.length || ackQuorum !== open.ackQuorum) return true
  const has = (placed: Pick<Placement, 'replicas'>, id: NodeId) => placed.replicas.some(({ nodeId }) => nodeId === id)
  return replicas.some(({ nodeId }) => has(ordered, nodeId) && !has(open, nodeId))
}
