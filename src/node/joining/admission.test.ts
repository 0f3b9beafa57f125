import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { DiskId, NodeId } from '../../base/ids.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { OperatedCluster } from '../../engine/testing/health.ts'
import { anyNode } from '../../wire/peer-join.ts'
import { admit } from './admission.ts'

it('a joining node is never given the broker id that is reserved for a shared advertised address', async () => {
  await using world = await OperatedCluster.start(3)
  const { node, identity } = world.any.engine
  const join = async (disk: string, wanted: number) => {
    const request = { diskId: disk.repeat(32) as DiskId, wanted: wanted as NodeId, dialBack: async () => null }
    const response = await admit({ node, clusterId: identity.clusterId, known: () => [] }, request)
    return response.is === 'admitted' ? response.nodeId : response
  }
  assert.equal(await join('a', anyNode), 4)
  assert.equal(await join('b', sharedBrokerId - 1), sharedBrokerId - 1)
  assert.equal(await join('c', anyNode), sharedBrokerId + 1)
})
