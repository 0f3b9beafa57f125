/** How many bytes of the disk a first page and a seek by time read: few, and no more in a larger topic. `bench/console.ts` has the full size. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ropeOf } from '../../src/base/rope.ts'
import { machineClock, startNode } from '../../src/broker/testing/engine-broker.ts'
import { inlineCompute } from '../../src/broker/testing/inline-compute.ts'
import type { PartitionApi } from '../../src/engine/api/storage.ts'
import type { Compute } from '../../src/io/compute.ts'
import { MemoryDisk } from '../../src/io/testing/disk.ts'
import { scanRecords } from '../../src/platform/compute/record-scan.ts'
import { Leftovers } from '../../src/services/gateway/browse/leftovers.ts'
import { readPage } from '../../src/services/gateway/browse/pages.ts'
import type { Selection } from '../../src/services/gateway/browse/selection.ts'
import { buildBatch, updateBatchCrc } from '../../src/wire/build-batch.ts'
import { readBatchHeader, writeInt64 } from '../../src/wire/record-batch.ts'

const compute: Compute = { ...inlineCompute, scanRecords: async job => scanRecords(job) }
const partitions = 4
const batchRecords = 150

/** All records lie within a few seconds, as after a bulk load. After the restart none is in memory. */
async function bytesRead(batches: number, segmentBytes: number): Promise<{ firstPage: number; seek: number }> {
  const disk = new MemoryDisk()
  const beganMs = Date.now() - 10_000
  {
    await using node = await startNode(disk, { compute })
    const made = await node.broker
      .gateway('User:a')
      .createTopic('t', { partitions, configs: { 'segment.bytes': `${segmentBytes}` } })
    assert.ok(made.error === 'NONE')
    const logs: readonly PartitionApi[] = made.topic.partitions
    const model = buildBatch(Array.from({ length: batchRecords }, () => ({ value: 'x'.repeat(100) })))
    for (let i = 0; i < batches; i++) {
      const bytes = Buffer.from(model)
      for (const at of [27, 35]) writeInt64(bytes, beganMs + i, at)
      updateBatchCrc(bytes)
      const done = await logs[i % partitions]!.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
      assert.equal(done.error, 'NONE')
    }
    // A start would replay the journal's newest records into the cache; these take their place.
    await node.broker.gateway('User:a').createTopic('other')
    for (let i = 0; i < 40; i++)
      await node.broker.gateway('User:a').produce('other', 0, [{ value: Buffer.alloc(900_000) }])
  }
  let read = 0
  const fault = ({ kind, bytes }: { kind: string; bytes: number }) => {
    if (kind === 'read') read += bytes
    return null
  }
  await using node = await startNode(disk.kill({ fault }), { compute })
  const measure = async (from: Selection['from'], expectedMs: number) => {
    const selection = {
      topic: 't',
      partitions: null,
      isNewestFirst: true,
      from,
      filter: { search: null, hidesAborted: false },
    }
    const request = {
      gateway: node.broker.gateway('User:a'),
      clock: machineClock,
      kept: { leftovers: new Leftovers(machineClock), caller: 'a' },
      signal: new AbortController().signal,
    }
    read = 0
    const done = await readPage({ ...request, selection, limit: 50 })
    assert.ok(done.error === 'NONE')
    assert.deepEqual([done.page.records.length, done.page.records[0]?.timestampMs], [50, expectedMs])
    assert.ok(read > 0, 'the records come from the disk')
    return read
  }
  const timeMs = beganMs + Math.floor(batches * 0.4)
  return { firstPage: await measure(null, beganMs + batches - 1), seek: await measure({ timeMs }, timeMs) }
}

test('the first page of records and a seek by time each read under 1 MB from disk, even in a large topic', async t => {
  const small = await bytesRead(400, 8 << 20)
  const large = await bytesRead(4_000, 8 << 20)
  t.diagnostic(JSON.stringify({ small, large }))
  for (const what of ['firstPage', 'seek'] as const) {
    assert.ok(large[what] < 1e6, `${what} read ${large[what]} bytes`)
    // The disk is read in windows of 64 KiB, and where they fall differs.
    assert.ok(large[what] < small[what] + 2 * 65_536, `${what} read ${small[what]} bytes, then ${large[what]}`)
  }
})

test('after a restart, a seek by time in a large active segment reads under 1 MB from disk', async () => {
  const { seek } = await bytesRead(6_000, 1 << 30)
  assert.ok(seek < 1e6, `the seek read ${seek} bytes`)
})
