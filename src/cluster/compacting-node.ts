/**
 * Chooses the node that compacts a partition. Compaction reads and replaces replicas, so it runs on a node that has
 * them.
 */
import type { NodeId } from '../base/ids.ts'
import { type Partition, writesToCache } from '../chain/segment.ts'
import type { Metadata } from './metadata.ts'

/**
 * Returns the leader if it has a replica. Otherwise returns a live replica of the open segment, because such a node
 * knows the producers and open transactions. Among those replicas, picks the one that must fetch the fewest sealed
 * segments. Returns null if there is none.
 *
 * Nodes may briefly disagree on the result, so that two of them compact the partition. That only wastes work: one
 * node's new segment replaces the old ones, and the other's is refused.
 */
export function compactingNode({ nodes }: Pick<Metadata, 'nodes'>, { chain }: Partition): NodeId | null {
  const open = chain.at(-1)
  if (open === undefined || open.end !== null) return null
  if (!writesToCache(open)) return open.writer
  const able = open.replicas
    .filter(({ nodeId, diskId }) => nodes.get(nodeId)?.isUp === true && nodes.get(nodeId)?.diskId === diskId)
    .map(({ nodeId }) => ({ nodeId, held: chain.filter(({ complete }) => complete?.includes(nodeId)).length }))
  return able.sort((a, b) => b.held - a.held || a.nodeId - b.nodeId)[0]?.nodeId ?? null
}
