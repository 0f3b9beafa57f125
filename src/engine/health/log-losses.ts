/** Logs the records that a metadata command has given up. Every running node does, so that no crash hides a loss. */
import type { SoleRange } from '../../cluster/holdings.ts'
import type { Node } from '../../node/node.ts'
import { offsetsText } from './missing-replicas.ts'

const rangesPerLine = 50

export function logLosses(
  { metadata, peer }: Pick<Node, 'metadata' | 'peer'>,
  losses: readonly SoleRange[],
  warn: (message: string) => void,
): void {
  // The commands before this process's registration are old ones, which it replays.
  if (metadata.nodes.get(peer.nodeId)?.incarnation !== peer.incarnation) return
  const ranges = losses.map(range => `${offsetsText(range)} of ${range.topic}-${range.partition}`)
  for (let from = 0; from < ranges.length; from += rangesPerLine)
    warn(
      `records may be lost, as their partitions continue without them: ${ranges.slice(from, from + rangesPerLine).join(', ')}`,
    )
}
