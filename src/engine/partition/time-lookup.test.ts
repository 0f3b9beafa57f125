/** Look-ups by time in batches of clients whose headers do not tell their records' times, and in batches that cannot be read. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { eventually } from '../../../test/support/waiting.ts'
import { TidelogError } from '../../base/errors.ts'
import { ropeOf } from '../../base/rope.ts'
import { startNode } from '../../broker/testing/engine-broker.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import type { Compute } from '../../io/compute.ts'
import { MemoryDisk, type Operation } from '../../io/testing/disk.ts'
import { apis } from '../../wire/api-keys.ts'
import { type BatchOptions, buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../../wire/messages/list-offsets.ts'
import { Partition } from './partition.ts'

const dayMs = 86_400_000
const gzipped: BatchOptions = { compression: { codec: 'gzip', compress: gzipSync } }

async function rig(compute: Compute = inlineCompute, disk = new MemoryDisk()) {
  const node = await startNode(disk, { compute })
  await node.ask(apis.metadata, 9, { topics: [{ name: 't' }] })
  return {
    node,
    /** The base offset, or the error. */
    async produce(records: readonly RecordDraft[], options: BatchOptions = {}) {
      const partitionData = [{ index: 0, records: ropeOf(buildBatch(records, options)) }]
      const { responses } = await node.ask(apis.produce, 9, {
        acks: -1,
        timeoutMs: 1000,
        topicData: [{ name: 't', partitionData }],
      })
      const { errorCode, baseOffset } = responses[0]!.partitionResponses[0]!
      return errorCode === 0 ? baseOffset : kafkaErrorName(errorCode)
    },
    /** The offset, or the error. */
    async at(timestamp: number) {
      const { topics } = await node.ask(apis.listOffsets, 7, {
        replicaId: -1,
        topics: [{ name: 't', partitions: [{ partitionIndex: 0, timestamp }] }],
      })
      const { errorCode, offset } = topics[0]!.partitions[0]!
      return errorCode === 0 ? offset : kafkaErrorName(errorCode)
    },
  }
}

describe('a lookup by time', () => {
  for (const [how, options] of [
    ['plain', {}],
    ['compressed', gzipped],
  ] as const) {
    it(`finds a new record in a batch whose header states an older timestamp (${how})`, async () => {
      const { node, produce, at } = await rig()
      await using _ = node
      const now = Date.now()
      const old = now - 30 * dayMs
      for (const maxTimestamp of [old, 0, -1]) {
        await produce([{ timestampMs: old }, { timestampMs: now }], { ...options, maxTimestamp })
      }
      assert.equal(await at(now - dayMs), 1)
      assert.equal(await at(listOffsetsTimes.maxTimestamp), 1)
      assert.equal(node.engine.topicByName('t')!.partitions[0]!.segments()[0]!.maxTimestamp, now)
    })

    it(`finds the records of a batch whose header has the first record's timestamp (${how})`, async () => {
      const { node, produce, at } = await rig()
      await using _ = node
      const now = Date.now()
      const times = [now - 2000, now - 1000, now]
      await produce(
        times.map(timestampMs => ({ timestampMs })),
        { ...options, maxTimestamp: now - 2000 },
      )
      await produce([{ timestampMs: now + 5 }], options)
      assert.deepEqual([await at(now - 1500), await at(now), await at(now + 1)], [1, 2, 3])
      assert.equal(await at(listOffsetsTimes.maxTimestamp), 3)
    })
  }

  it('reads little of a segment and allows for wrong headers of compressed batches, after restarts too', async () => {
    const now = Date.now()
    for (const isCompressed of [false, true]) {
      let readBytes = 0
      const fault = ({ kind, path, bytes }: Operation) => {
        if (kind === 'read' && path.endsWith('.log')) readBytes += bytes
        return null
      }
      let disk = new MemoryDisk({ fault })
      let t = await rig(inlineCompute, disk)
      // Only its records show that this batch has the latest one.
      if (isCompressed) await t.produce([{ timestampMs: now + 2000 }], { ...gzipped, maxTimestamp: now - 1 })
      for (let i = 0; i < 110; i++) await t.produce([{ timestampMs: now + i, value: Buffer.alloc(10_000) }])
      for (const isSealed of [false, true]) {
        if (isSealed) await t.node.engine.seal(t.node.engine.topicByName('t')!.id, 0)
        await t.node[Symbol.asyncDispose]()
        disk = disk.kill()
        t = await rig(inlineCompute, disk)
        const partition = t.node.engine.topicByName('t')!.partitions[0]
        assert.ok(partition instanceof Partition)
        // The node scans the segment once for its seal file, which it may write only after the restart.
        if (isSealed) await eventually(60_000, 'the seal file', () => partition.log.replicas[0]!.isFlushed)
        assert.equal(await t.at(now + 50), isCompressed ? 0 : 50)
        readBytes = 0
        assert.equal(await t.at(now + 60), isCompressed ? 0 : 60)
        assert.ok(readBytes < 200_000, `${readBytes} bytes`)
      }
      await t.node[Symbol.asyncDispose]()
    }
  })

  it('returns the offset of a batch that is too large to decompress, rather than skip it', async () => {
    const capped: Compute = {
      ...inlineCompute,
      decompress: (codec, bytes) => inlineCompute.decompress(codec, bytes, 10_000),
    }
    const { node, produce, at } = await rig(capped)
    await using _ = node
    const now = Date.now()
    await produce([{ timestampMs: now - 9000 }])
    await produce([{ value: 'x'.repeat(20_000), timestampMs: now }, { timestampMs: now }], gzipped)
    await produce([{ timestampMs: now + 1 }], gzipped)
    assert.equal(await at(now - 1000), 1)
    assert.equal(await at(now - 10_000), 0)
  })

  it('returns the offset of a corrupt batch, rather than skip it', async () => {
    const disk = new MemoryDisk()
    const now = Date.now()
    {
      const { node, produce } = await rig(inlineCompute, disk)
      await using _ = node
      for (let i = 0; i < 3; i++) await produce([{ value: `damaged ${i}`, timestampMs: now + i }])
      const partition = node.engine.topicByName('t')!.partitions[0]
      assert.ok(partition instanceof Partition)
      await partition.seal()
      const [sealed] = partition.log.replicas
      while (!sealed!.isFlushed) await new Promise(resolve => setTimeout(resolve, 5))
      const { size } = disk.files.file(sealed!.logPath)
      disk.files.flip(sealed!.logPath, Math.floor(size / 2) + 20, 2)
    }
    const { node, at } = await rig(inlineCompute, disk)
    await using _ = node
    assert.deepEqual([await at(now), await at(now + 1), await at(now + 2)], [0, 1, 2])
  })

  it('returns a retriable error if the thread that decompressed the batch died', async () => {
    let isDying = true
    const dying: Compute = {
      ...inlineCompute,
      decompress: (codec, bytes, bytesMax) =>
        isDying
          ? Promise.reject(new TidelogError('OVERLOADED', 'the thread ended'))
          : inlineCompute.decompress(codec, bytes, bytesMax),
    }
    const { node, produce, at } = await rig(dying)
    await using _ = node
    const now = Date.now()
    await produce([{ timestampMs: now }], gzipped)
    await produce([{ timestampMs: now + 1 }])
    assert.equal(await at(now), 'KAFKA_STORAGE_ERROR')
    assert.equal(await at(listOffsetsTimes.maxTimestamp), 'KAFKA_STORAGE_ERROR')
    isDying = false
    assert.equal(await at(now), 0)
  })
})

describe('a compressed batch whose header timestamp is far from now', () => {
  const old = Date.now() - 30 * dayMs

  it('is refused if its records cannot be decoded, as in Kafka', async () => {
    const { node, produce } = await rig()
    await using _ = node
    const broken = { codec: 'gzip', compress: (plain: Buffer) => gzipSync(plain.subarray(1)) } as const
    assert.equal(await produce([{ timestampMs: old }], { compression: broken }), 'INVALID_RECORD')
  })

  it('is refused for a record timestamp that is out of range, even if the header hides it', async () => {
    const { node, produce } = await rig()
    await using _ = node
    const records = [{ timestampMs: old }, { timestampMs: Date.now() + 2 * dayMs }]
    assert.equal(await produce(records, { ...gzipped, maxTimestamp: old }), 'INVALID_TIMESTAMP')
  })

  it('is stored with the current time as its highest timestamp if it is too large to inspect', async () => {
    const capped: Compute = {
      ...inlineCompute,
      timesOf: (codec, bytes, stated) => inlineCompute.timesOf(codec, bytes, stated, 10),
    }
    const { node, produce } = await rig(capped)
    await using _ = node
    const before = Date.now()
    assert.equal(await produce([{ value: 'long enough', timestampMs: old }], gzipped), 0)
    assert.ok(node.engine.topicByName('t')!.partitions[0]!.segments()[0]!.maxTimestamp >= before)
  })
})
