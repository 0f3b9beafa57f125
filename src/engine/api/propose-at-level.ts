/** Proposes metadata commands that earlier releases do not know, raising the feature level first. */

import { floorLevel } from '../../base/feature-levels.ts'
import type { NodeId, TopicId } from '../../base/ids.ts'
import { type Command, levelOf } from '../../cluster/commands.ts'
import { levelForCuts } from '../../cluster/cuts.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Outcome, Refused } from '../../cluster/outcome.ts'
import { noDisk } from '../../cluster/peer-records.ts'
import type { Node } from '../../node/node.ts'

export type Proposer = Pick<Node, 'metadata' | 'propose'>

/** Raises the feature level only when a command first needs it, so that a downgrade stays possible until then. */
export async function proposeAtLevel(node: Proposer, command: Command, requestId?: TopicId): Promise<Outcome> {
  const forCuts = levelForCuts(node.metadata, command)
  // Only a dead node that the command removes can be outdated here.
  if (forCuts !== null) await raiseLevelPastDownNodes(node, forCuts)
  return (await raiseLevel(node, levelOf(command))) ?? node.propose(command, undefined, requestId)
}

/** Returns null once the cluster is at `level`, or else the refusal. */
export async function raiseLevel(node: Proposer, level: number): Promise<Outcome | null> {
  if (level <= floorLevel || node.metadata.featureLevel >= level) return null
  const outcome = await node.propose({ do: 'setFeatureLevel', level })
  return outcome.ok || outcome.error === 'STALE' ? null : outcome
}

/** The registered nodes whose release does not support `level`. */
export function outdatedNodes({ nodes, featureLevel }: Metadata, level: number): NodeId[] {
  if (level <= floorLevel || featureLevel >= level) return []
  return [...nodes].filter(([, node]) => node.featureLevel < level && node.diskId !== noDisk).map(([nodeId]) => nodeId)
}

/**
 * Raises the feature level even if outdated nodes are down. Used for an operator's recovery after a loss, which a dead
 * node of an earlier release would otherwise block forever. Such a node must be upgraded before it returns.
 */
export async function raiseLevelPastDownNodes(node: Proposer, level: number): Promise<Refused | null> {
  const passedOver = outdatedNodes(node.metadata, level)
  // Force the feature level only if all outdated nodes are down. A running outdated node would stop when it applies
  // `forceFeatureLevel`, whereas it refuses `setFeatureLevel` like every other node.
  const mayForce = passedOver.length > 0 && passedOver.every(nodeId => node.metadata.nodes.get(nodeId)?.isUp === false)
  const outcome = mayForce
    ? await node.propose({ do: 'forceFeatureLevel', level, passedOver })
    : await raiseLevel(node, level)
  return outcome === null || outcome.ok || outcome.error === 'STALE' ? null : outcome
}
