/** Retention and look-ups by time in data of a release that believed what a batch's header states of its highest timestamp. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { ropeOf } from '../../base/rope.ts'
import { machineClock, startNode, type TestNode } from '../../broker/testing/engine-broker.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import type { ProduceResult } from '../../chain/events.ts'
import type { Compute } from '../../io/compute.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { SegmentReplica } from '../../log/segments/segment-replica.ts'
import { ProducedBatchPayload } from '../../node/local-replicas.ts'
import { type BatchOptions, buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { Partition } from './partition.ts'

const dayMs = 86_400_000
const configs = new Map([['retention.ms', String(7 * dayMs)]])
const gzipped: BatchOptions = { compression: { codec: 'gzip', compress: gzipSync } }

function partitionOf({ engine }: TestNode): Partition {
  const partition = engine.topicByName('t')?.partitions[0]
  assert.ok(partition instanceof Partition)
  return partition
}

/** Leaves the batch on the disk as it is, without a look at its records. */
async function leave(disk: MemoryDisk, records: readonly RecordDraft[], options: BatchOptions): Promise<void> {
  await using node = await startNode(disk, { compute: inlineCompute })
  await node.engine.createTopic({ name: 't', partitions: 1, replicationFactor: 1, configs })
  const batch = buildBatch(records, options)
  const header = readBatchHeader(batch)
  const { topicId, index } = partitionOf(node)
  const { recordCount, crc, maxTimestamp, producerId, producerEpoch, baseSequence } = header
  const payload = new ProducedBatchPayload(header, ropeOf(batch))
  const facts = {
    records: recordCount,
    bytes: batch.length,
    crc,
    maxTimestamp,
    producerId,
    producerEpoch,
    baseSequence,
  }
  const { ok } = await new Promise<ProduceResult>(resolve => {
    node.engine.node.partitions.produce({ topicId, index }, { ...facts, payload }, 'all', resolve)
  })
  assert.ok(ok)
}

/** The log start after retention has had its turn. */
async function retain(disk: MemoryDisk): Promise<{ start: number; maxTimestamp: number | undefined }> {
  await using node = await startNode(disk, { compute: inlineCompute })
  const partition = partitionOf(node)
  await partition.tick()
  return { start: partition.logStartOffset, maxTimestamp: partition.segments()[0]?.maxTimestamp }
}

describe('retention of a segment from an earlier release, whose batch headers may be wrong,', () => {
  const now = Date.now()
  const old = now - 30 * dayMs
  const mixed = [{ timestampMs: old }, { timestampMs: now }]

  for (const [how, options] of [
    ['plain', {}],
    ['compressed', gzipped],
  ] as const) {
    it(`keeps recent records, whatever timestamp the batch header states (${how})`, async () => {
      for (const maxTimestamp of [old, 0]) {
        const disk = new MemoryDisk()
        await leave(disk, mixed, { ...options, maxTimestamp })
        assert.deepEqual(await retain(disk), { start: 0, maxTimestamp: now })
      }
    })

    it(`deletes expired records (${how})`, async () => {
      const disk = new MemoryDisk()
      await leave(disk, [{ timestampMs: old }, { timestampMs: old + 1 }], { ...options, maxTimestamp: 0 })
      assert.equal((await retain(disk)).start, 2)
    })
  }

  it('counts the age of records without timestamps from their arrival', async () => {
    const disk = new MemoryDisk()
    await leave(disk, [{ timestampMs: -1 }], { baseTimestamp: -1 })
    assert.equal((await retain(disk)).start, 0)
    const clock = { ...machineClock, nowMs: () => Date.now() + 8 * dayMs }
    {
      await using node = await startNode(disk, { compute: inlineCompute })
      await partitionOf(node).seal()
    }
    await using later = await startNode(disk, { compute: inlineCompute, clock })
    await partitionOf(later).tick()
    assert.equal(partitionOf(later).logStartOffset, 1)
  })

  it('treats unreadable records as written when the segment was sealed', async () => {
    const disk = new MemoryDisk()
    const broken = { codec: 'gzip', compress: () => Buffer.from('no gzip') } as const
    await leave(disk, mixed, { compression: broken, maxTimestamp: old })
    assert.equal((await retain(disk)).start, 0)
  })
})

describe('a lookup by time in a segment from an earlier release', () => {
  const now = Date.now()
  const old = now - 30 * dayMs

  for (const [how, options] of [
    ['plain', {}],
    ['compressed', gzipped],
  ] as const) {
    it(`finds old and newly appended records, whatever the batch headers state (${how})`, async () => {
      const disk = new MemoryDisk()
      await leave(disk, [{ timestampMs: old }, { timestampMs: now - dayMs }], { ...options, maxTimestamp: old })
      await leave(disk, [{ timestampMs: old }, { timestampMs: old + 7 }], { ...options, maxTimestamp: -1 })
      await using node = await startNode(disk, { compute: inlineCompute })
      const partition = partitionOf(node)
      const at = async (timestampMs: number) => (await partition.findByTime(timestampMs))?.offset
      assert.deepEqual([await at(old), await at(old + 1), await at(now - dayMs + 1)], [0, 1, undefined])
      assert.equal((await partition.findMaxTimestamp())?.offset, 1)

      const later = buildBatch([{ timestampMs: now - 5 }, { timestampMs: now }])
      await partition.append({ header: readBatchHeader(later), bytes: ropeOf(later) }, -1)
      assert.deepEqual([await at(old + 1), await at(now - dayMs + 1), await at(now)], [1, 4, 5])
      assert.equal((await partition.findMaxTimestamp())?.offset, 5)
    })
  }

  it('scans the timestamps of the records only once, which newer segments never need', async () => {
    // A compressed batch with an older time would be inspected when it is appended.
    const now = Date.now()
    let asked = 0
    const counting: Compute = {
      ...inlineCompute,
      timesOf(...job) {
        asked++
        return inlineCompute.timesOf(...job)
      },
    }
    const disk = new MemoryDisk()
    await leave(disk, [{ timestampMs: now }], gzipped)
    await using node = await startNode(disk, { compute: counting })
    const partition = partitionOf(node)
    await Promise.all([partition.findByTime(now), partition.findByTime(now)])
    await partition.findMaxTimestamp()
    assert.equal(asked, 1)
    await partition.seal()
    const batch = buildBatch([{ timestampMs: now + 1 }], gzipped)
    await partition.append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
    assert.equal((await partition.findByTime(now + 1))?.offset, 1)
    assert.equal(asked, 1)
  })
})

it('a lookup by time finds the records of a segment that was loaded before the metadata had its seal', async () => {
  const disk = new MemoryDisk()
  const timestampMs = Date.now()
  await leave(disk, [{ timestampMs }], {})
  {
    await using node = await startNode(disk, { compute: inlineCompute })
    await partitionOf(node).seal()
  }
  await using node = await startNode(disk, { compute: inlineCompute })
  const partition = partitionOf(node)
  const [sealed, next] = partition.log.replicas
  const { id, base, end, leaderEpoch, facts, logPath } = sealed!
  // What `recordOfReplica` gives a node of a cluster whose metadata is behind its disk.
  const record = {
    id,
    base,
    end,
    leaderEpoch,
    facts,
    state: 'sealed',
    createdAtMs: 0,
    bytes: 0,
    maxTimestamp: -1,
  } as const
  const { descriptors } = partition.log.logManager
  const unread = SegmentReplica.flushed({ record, path: logPath.slice(0, -'.log'.length), descriptors, seal: null })
  Object.assign(partition.log.replicas, [unread, Object.assign(next!, { createdAtMs: 0 })])
  assert.equal((await partition.findByTime(timestampMs))?.offset, 0)
})
