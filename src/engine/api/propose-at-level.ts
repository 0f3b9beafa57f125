/** Proposes metadata commands that the previous release may not know, raising the feature level first. */

import { floorLevel } from '../../base/feature-levels.ts'
import type { NodeId, TopicId } from '../../base/ids.ts'
import { type Command, levelOf } from '../../cluster/commands.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import { nodesBelow } from '../../node/feature-floor.ts'
import type { Node } from '../../node/node.ts'

export type Proposer = Pick<Node, 'metadata' | 'propose'>

/** Raises the feature level only when a command first needs it, so that a downgrade stays possible until then. */
export async function proposeAtLevel(node: Proposer, command: Command, requestId?: TopicId): Promise<Outcome> {
  return (await raiseLevel(node, levelOf(command))) ?? node.propose(command, undefined, requestId)
}

/** Returns null once the cluster is at `level`, or else the refusal. */
async function raiseLevel(node: Proposer, level: number): Promise<Outcome | null> {
  if (level <= floorLevel || node.metadata.featureLevel >= level) return null
  const outcome = await node.propose({ do: 'setFeatureLevel', level })
  return outcome.ok || outcome.error === 'STALE' ? null : outcome
}

/** The registered nodes that keep the cluster from `level`. */
export const outdatedNodes = (metadata: Metadata, level: number): NodeId[] =>
  level <= floorLevel || metadata.featureLevel >= level ? [] : nodesBelow(metadata, level)
