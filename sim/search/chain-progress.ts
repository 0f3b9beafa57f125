/**
 * What must stay possible in every state of the chain search. Once faults stop, the unsealed segment can be sealed: by a
 * roll if its writer is there, as when it is full, and otherwise by a recovery. The next segment's writer can begin, and
 * consumers can read every record before it.
 */
import { highWatermark } from '../../src/chain/core.ts'
import type { Segment } from '../../src/chain/segment.ts'
import { type ChainNode, type NodeEvent, partition, readableCrcs } from './chain-node.ts'
import { type Promises, recordOf } from './chain-promises.ts'
import type { Progress } from './model.ts'

export const chainProgress: Progress<ChainNode, NodeEvent, Promises> = {
  sentence: 'Progress: once faults stop, the segment can be sealed and followed, and its records can be read',
  stopFaults: { do: 'stopFaults' },
  isReliable,
  isGoal(nodes, promises) {
    const { id, base, state, writer } = recordOf(promises).chain.at(-1) as Segment
    const chain = nodes[writer]?.chain
    if (promises.toSeal === null || id === promises.toSeal || state !== 'open' || chain == null) return false
    if (chain.writers.get(id)?.phase !== 'writing' || highWatermark(chain, partition) < base) return false
    const readable = nodes.map(node => readableCrcs(node, base))
    return Array.from({ length: base }).every((_, offset) => readable.some(crcs => crcs[offset] !== null))
  },
}

/** A mistaken recovery or a further record could get a stuck partition going, but neither need ever come. */
function isReliable(event: NodeEvent): boolean {
  if (event.do === 'outcome') return event.isKnown
  if (event.do === 'recover') return event.isNeeded
  return event.do !== 'crash' && event.do !== 'produce'
}
