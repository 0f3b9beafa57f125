/** Memory of requests, which is used for something else as soon as nobody needs it for them. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BufferPool } from '../base/buffer-pool.ts'
import type { Offset } from '../base/ids.ts'
import { Prng } from '../base/prng.ts'
import { flattenRope, ropeOf } from '../base/rope.ts'
import { brokerConfigs, topicSettings } from '../config/configs.ts'
import { Engine } from '../engine/engine.ts'
import { nodeLogSettings } from '../engine/settings.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { buildBatch } from '../wire/build-batch.ts'
import { batchCrcMatches, readBatchHeader } from '../wire/record-batch.ts'
import { inlineCompute } from './testing/inline-compute.ts'

const mib = 1 << 20

test('an acks=0 batch that waits for a segment roll is stored intact after its buffer is reused', async () => {
  const clock = new ManualClock()
  const defaults = brokerConfigs()
  const engine = await Engine.open(
    { disk: new MemoryDisk(), clock, random: new Prng(1), compute: inlineCompute },
    {
      log: nodeLogSettings({ journalBytes: 64 * mib, cacheBytes: 16 * mib, openFilesMax: 100, acceptDataLoss: false }),
      retentionCheckMs: 60_000,
      producerIdExpirationMs: 86_400_000,
      topicSettings: given => topicSettings(defaults, given),
    },
    { report: () => {}, fail: error => assert.fail(error) },
  )
  const configs = new Map([['segment.bytes', String(mib)]])
  const created = await engine.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1, configs })
  assert.ok(created.error === 'NONE')
  const partition = created.topic.partitions[0]!
  const memory = new BufferPool(mib, true)
  const value = 'x'.repeat(300_000)
  for (let i = 0; i < 8; i++) {
    const bytes = buildBatch([{ value, timestampMs: clock.nowMs() }])
    const frame = memory.take(bytes.length)
    bytes.copy(frame.bytes)
    const batch = { header: readBatchHeader(bytes), bytes: ropeOf(frame.bytes.subarray(0, bytes.length)) }
    assert.equal((await partition.append(batch, 0)).error, 'NONE')
    frame.release()
  }
  for (let i = 0; partition.highWatermark < 8; i++) {
    assert.ok(i < 2000, 'all batches are stored')
    await clock.run(5)
  }
  assert.ok(partition.segments().length > 1, 'a segment has ended meanwhile')
  for (let from = 0; from < 8; from++) {
    const { error, records } = await partition.read({ from: from as Offset, bytesMax: 1, minOne: true })
    assert.equal(error, 'NONE')
    assert.ok(batchCrcMatches(records, readBatchHeader(flattenRope(records))), `the batch at ${from} is whole`)
  }
  await engine.close()
})
