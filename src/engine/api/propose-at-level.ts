/** Commands that programs before this one do not know. */

import type { NodeId, TopicId } from '../../base/ids.ts'
import { type Command, levelOf } from '../../cluster/commands.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Outcome, Refused } from '../../cluster/outcome.ts'
import { noDisk } from '../../cluster/peer-records.ts'
import type { Node } from '../../node/node.ts'

export type Proposer = Pick<Node, 'metadata' | 'propose'>

/** A node raises the feature level when it first needs it; until then the program before this one can still be gone back to. */
export async function proposeAtLevel(node: Proposer, command: Command, requestId?: TopicId): Promise<Outcome> {
  return (await raiseLevel(node, levelOf(command))) ?? node.propose(command, undefined, requestId)
}

/** Null where the cluster is at that level; else why it is not. */
export async function raiseLevel(node: Proposer, level: number): Promise<Outcome | null> {
  if (node.metadata.featureLevel >= level) return null
  const outcome = await node.propose({ do: 'setFeatureLevel', level })
  return outcome.ok || outcome.error === 'STALE' ? null : outcome
}

/** Registered nodes whose program does not know the level. */
export function outdatedNodes({ nodes, featureLevel }: Metadata, level: number): NodeId[] {
  if (featureLevel >= level) return []
  return [...nodes].filter(([, node]) => node.featureLevel < level && node.diskId !== noDisk).map(([nodeId]) => nodeId)
}

/** For what an operator does after a loss: a dead node of an earlier release would block the level for ever. It must be upgraded before it returns. */
export async function raiseLevelPastDownNodes(node: Proposer, level: number): Promise<Refused | null> {
  const passedOver = outdatedNodes(node.metadata, level)
  // A node that runs an earlier release would stop at the forced command, and refuses the plain one like all others.
  const mayForce = passedOver.length > 0 && passedOver.every(nodeId => node.metadata.nodes.get(nodeId)?.isUp === false)
  const outcome = mayForce
    ? await node.propose({ do: 'forceFeatureLevel', level, passedOver })
    : await raiseLevel(node, level)
  return outcome === null || outcome.ok || outcome.error === 'STALE' ? null : outcome
}
