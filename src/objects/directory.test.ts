import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type LeaderEpoch, type NodeId, offset, type SegmentId } from '../base/ids.ts'
import { flattenRope } from '../base/rope.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { buildBatch } from '../wire/build-batch.ts'
import { loadPartsWithBlocks } from './directory.ts'
import { SharedObjectWriter } from './diskless/shared-object.ts'
import { clusterId, ObjectsInMemory, partition } from './testing/objects.ts'

test('one GET fetches both the index and the data of a small partition in a multi-partition object', async () => {
  const writer = new SharedObjectWriter(clusterId, 1, { nodeId: 1 as NodeId, incarnation: 1, number: 1 })
  const batches = [100, 100_000, 20_000].map(bytes => buildBatch([{ value: Buffer.alloc(bytes) }], { leaderEpoch: 0 }))
  for (const [index, batch] of batches.entries()) {
    const segment = { id: index as SegmentId, leaderEpoch: 0 as LeaderEpoch }
    const content = { segment: segment.id, base: offset(0), end: offset(1), producers: [], knowsProducers: true }
    writer.add({ ...partition, index }, segment, { ...content, batches: [batch] })
  }
  const { key, ref, body, stretches } = writer.finish()
  const store = new ObjectsInMemory(new ManualClock())
  store.objects.set(key, flattenRope(body))
  for (const [index, range] of stretches.entries()) {
    const { parts, blocks } = await loadPartsWithBlocks(store, key, { ...range, object: ref })
    assert.deepEqual([parts[0]?.partition, blocks && flattenRope(blocks)], [index, index === 1 ? null : batches[index]])
    assert.equal(store.asked.length, index + 1)
  }
  assert.deepEqual(store.asked[0]?.range, { from: stretches[0]?.position, length: batches[0]!.length + 1024 })
})
