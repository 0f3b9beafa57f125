import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ropeOf } from '../../base/rope.ts'
import { timedCluster } from '../../broker/testing/timed-cluster.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'

test('a batch that only the leader has does not count towards retention.bytes until it is committed', async () => {
  await using world = await timedCluster(3, { retentionCheckMs: 20 })
  await world.create([1, 2], { 'retention.bytes': '1000', 'min.insync.replicas': '2' })
  await world.append('k', 'old')
  await world.seal()
  world.cluster.silent.add(2)
  const bytes = buildBatch([{ value: 'x'.repeat(1000) }], { baseTimestamp: world.time.nowMs() })
  const partition = world.partition(1)
  assert.equal((await partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, 1)).error, 'NONE')
  await world.wait(200)
  assert.deepEqual([partition.logStartOffset, partition.highWatermark, partition.logEndOffset], [0, 1, 2])
  world.cluster.silent.clear()
  await world.until('the old segment expires', () => partition.logStartOffset === 1)
})
