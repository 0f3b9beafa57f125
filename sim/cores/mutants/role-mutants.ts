/** Planted bugs in the handling of cache copies, which a broker without the storage role keeps. */
import type { Edit } from '../../single/mutant.ts'
import type { ClusterMutant } from './mutant.ts'

const chain = (file: string, find: string, replace: string): Edit => ({ file: `src/chain/${file}`, find, replace })

function planted(name: string, seed: number, ...edits: readonly Edit[]): ClusterMutant {
  return { name, scenario: 'roles', seed, seedsMax: 100, edits }
}

export const roleMutants: readonly ClusterMutant[] = [
  planted(
    'counts a cache copy in the acknowledgement quorum',
    1,
    chain('writer.ts', 'quorumEnd(writer)', 'writer.isCache ? (longestEnd(writer) as Offset) : quorumEnd(writer)'),
  ),
  planted(
    'acknowledges acks=1 when only a cache copy has the batch',
    31,
    chain('writer.ts', 'writer.isCache ? longestEnd(writer)', 'writer.isCache ? writer.next'),
  ),
  planted(
    'a cache copy responds to a fence as if it were a replica',
    2,
    chain(
      'segment-recovery.ts',
      'for (const { nodeId } of replicas) {',
      'for (const { nodeId } of [...replicas, { nodeId: stateOf(context.chain, partition).record!.chain.at(-1)!.writer }]) {',
    ),
    chain('replica.ts', '  if (local.isCache) {\n    sendUnfitReply', '  if (local.id < 0) {\n    sendUnfitReply'),
  ),
  planted(
    'trusts a cache copy after a start',
    4,
    chain('replica.ts', 'isCache ? { ...opened, isCache } : opened', 'opened'),
  ),
]
