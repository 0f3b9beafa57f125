import assert from 'node:assert/strict'
import { it } from 'node:test'
import { floorLevel, releaseLevel } from '../../base/feature-levels.ts'
import type { DiskId, NodeId } from '../../base/ids.ts'
import { testBroker } from '../../broker/testing/test-broker.ts'
import { newFeature } from './features.ts'

it('a new feature is refused while a node runs the previous release, and raises the level afterwards', async () => {
  const { storage } = await testBroker()
  const metadata = storage.metadata.current!
  metadata.featureLevel = floorLevel
  const register = async (incarnation: number, featureLevel: number) => {
    const node = { nodeId: 2 as NodeId, diskId: 'd'.repeat(32) as DiskId, featureLevel }
    const starts = { confirmed: incarnation - 1, attempted: incarnation - 1, incarnation }
    assert.ok((await storage.metadata.propose({ do: 'registerNode', ...node, ...starts })).ok)
  }
  const tides = newFeature('Tides')
  await register(1, floorLevel)
  const { applied } = metadata
  const refusal = await storage.features.requireLevel(tides)
  assert.match(refusal?.message ?? '', /^Tides are not available while node 2 runs an earlier release/)
  assert.equal(metadata.applied, applied, 'a client that retries does not fill the log')
  await register(2, releaseLevel)
  assert.deepEqual([storage.features.isSupported(tides), metadata.featureLevel], [true, floorLevel])
  assert.equal(await storage.features.requireLevel(tides), null)
  assert.equal(metadata.featureLevel, releaseLevel)
})
