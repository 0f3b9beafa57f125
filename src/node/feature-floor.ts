/**
 * Chooses the command that takes a cluster to the floor of the feature levels. It goes at the end of the metadata log,
 * because the commands before it must replay at the levels that they were written at.
 */
import { floorLevel } from '../base/feature-levels.ts'
import type { NodeId } from '../base/ids.ts'
import type { Command } from '../cluster/commands.ts'
import type { Metadata } from '../cluster/metadata.ts'
import { noDisk } from '../cluster/peer-records.ts'
import { type Membership, majorityOf, votersOf } from '../raft/membership.ts'

/**
 * Nodes that last ran a release below the floor are passed over, so that one which stays down blocks nothing. If such a
 * node still runs, it stops at the command. So this returns null until the other nodes are a majority.
 */
export function floorCommand(metadata: Pick<Metadata, 'nodes'>, membership: Membership): Command | null {
  const passedOver = nodesBelow(metadata, floorLevel)
  if (passedOver.length === 0) return { do: 'setFeatureLevel', level: floorLevel }
  const staying = votersOf(membership).filter(({ nodeId }) => !passedOver.includes(nodeId))
  return staying.length >= majorityOf(membership) ? { do: 'forceFeatureLevel', level: floorLevel, passedOver } : null
}

/** The registered nodes whose release does not support `level`. */
export const nodesBelow = ({ nodes }: Pick<Metadata, 'nodes'>, level: number): NodeId[] =>
  [...nodes].filter(([, node]) => node.featureLevel < level && node.diskId !== noDisk).map(([nodeId]) => nodeId)
