import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { NodeId } from '../base/ids.ts'
import { MetadataCluster } from '../cluster/testing/cluster.ts'
import { floorCommand } from './feature-floor.ts'

/** The level of a cluster of voters that last ran these levels, after the command; null if there is none. */
function levelAfter(...levels: number[]): number | null {
  const cluster = new MetadataCluster().withNodes(...levels.map(() => ''))
  const { nodes } = cluster.metadata
  for (const [nodeId, node] of nodes) nodes.set(nodeId, { ...node, featureLevel: levels[nodeId - 1] as number })
  const membership = [...nodes].map(([nodeId, { diskId }]) => ({
    nodeId: nodeId as NodeId,
    diskId,
    role: 'voter' as const,
  }))
  const command = floorCommand(cluster.metadata, membership)
  if (command === null) return null
  cluster.apply(command)
  return cluster.metadata.featureLevel
}

it('a cluster rises to the floor and no further, also past a node that last ran an older release', () => {
  assert.deepEqual([levelAfter(19), levelAfter(19, 18, 18), levelAfter(19, 19, 9)], [18, 18, 18])
})

it('a node does not propose the floor while that would stop a majority of the voters', () => {
  assert.equal(levelAfter(19, 18, 17, 17, 17), null)
})
