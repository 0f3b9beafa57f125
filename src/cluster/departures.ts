/** The command by which a node leaves the cluster. */
import type { CommandOf } from './commands.ts'
import type { Metadata } from './metadata.ts'
import { done, type Outcome, refused } from './outcome.ts'

export function setNodeState(metadata: Metadata, { nodeId, state }: CommandOf<'setNodeState'>): Outcome {
  const node = metadata.nodes.get(nodeId)
  if (node === undefined) return refused('UNKNOWN', `there is no node ${nodeId}`)
  if (node.state === 'lost') return refused('INVALID', `node ${nodeId} is lost`)
  if (state !== 'active' && state !== 'draining') return refused('INVALID', `a node cannot become ${state}`)
  metadata.nodes.set(nodeId, { ...node, state })
  return done()
}
