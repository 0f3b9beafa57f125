/** Which node compacts a partition. Compaction reads and replaces replicas, so it runs where they are. */
import type { NodeId } from '../base/ids.ts'
import { type Partition, writesToCache } from '../chain/segment.ts'
import type { Metadata } from './metadata.ts'

/**
 * The leader, if it has a replica. Else a live replica of the open segment, because it knows the producers and the open transactions:
 * the one that has to fetch the fewest sealed segments. Null where there is none.
 *
 * Nodes may disagree for a moment. That costs work only: one new segment replaces the old ones, and the other is refused.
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
