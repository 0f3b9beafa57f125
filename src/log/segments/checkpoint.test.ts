import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { TopicId } from '../../base/ids.ts'
import fc from '../../base/testing/fast-check.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { FileSystem } from '../../io/testing/file-system.ts'
import { decodeRecord, encodeRecord } from '../../wire/on-disk.ts'
import { toProducers } from '../producers/producer-schema.ts'
import {
  type CheckpointTable,
  checkpointEntry,
  loadCheckpointTable,
  saveCheckpointTable,
  toPoints,
} from './checkpoint.ts'

const plain = { noNullPrototype: true }
const count = fc.maxSafeNat()
const int32 = fc.nat({ max: 0x7fff_ffff })
const progress = {
  segmentId: count,
  flushedEnd: count,
  flushedBytes: count,
  checksum: fc.nat({ max: 0xffff_ffff }),
  maxTimestamp: fc.oneof(fc.constant(-1), count),
  maxTimestampBase: fc.oneof(fc.constant(-1), count),
  records: count,
  durableEnd: count,
  suspect: fc.boolean(),
  holes: fc.array(fc.record({ from: count, to: count }, plain), { maxLength: 3 }),
  timesSettled: fc.boolean(),
  hasExactTimes: fc.boolean(),
  heldEnd: fc.oneof(fc.constant(-1), count),
  heldBytes: fc.oneof(fc.constant(-1), count),
}
const batch = fc.record({ firstSequence: int32, lastSequence: int32, base: count, end: count }, plain)
const producer = fc.record(
  {
    producerId: count,
    epoch: fc.nat({ max: 0x7fff }),
    seenAtMs: fc.oneof(fc.constant(-1), count),
    batches: fc.array(batch, { maxLength: 5 }),
    coordinatorEpoch: int32,
    transactionStart: fc.oneof(fc.constant(-1), count),
    unsequencedEnd: count,
    fingerprinted: fc.subarray([
      { firstSequence: 1, lastSequence: 2, base: 3 as never, end: 5 as never, receiver: 6, fingerprint: 2 ** 53 - 1 },
    ]),
  },
  plain,
)
const producers = fc.array(producer, { maxLength: 4 })
const range = { producerId: count, firstOffset: count, lastOffset: count, lastStableOffset: fc.constant(-1) }
const aborted = fc.array(fc.record(range, plain), { maxLength: 3 })
const points = fc.array(
  fc.record({ offset: count, position: count, maxTimestampBefore: fc.oneof(fc.constant(-1), count) }, plain),
  { maxLength: 5 },
)
const copy = fc.record(
  {
    segmentId: count,
    base: count,
    topicId: fc.constant('0123456789abcdef0123456789abcdef' as TopicId),
    partition: int32,
    epoch: count,
    fenceEpoch: count,
    leaderEpoch: int32,
    sealedEnd: fc.oneof(fc.constant(-1), count),
    isRelaxed: fc.boolean(),
    knowsProducers: fc.boolean(),
    producersAtBase: producers,
  },
  plain,
)
const table = fc.record(
  {
    fromFileSeq: count,
    durableThrough: count,
    segments: fc.array(fc.record({ ...progress, producers, points, knowsProducers: fc.boolean(), aborted }, plain), {
      maxLength: 4,
    }),
    copies: fc.array(copy, { maxLength: 3 }),
    boot: count,
  },
  plain,
)

const empty: CheckpointTable = { fromFileSeq: 1, durableThrough: 0, segments: [], copies: [], boot: 0 }

describe('checkpoints on disk', () => {
  it('a checkpoint entry reads back as it was written', () => {
    fc.assert(
      fc.property(fc.record({ ...progress, producers, allProducers: fc.boolean(), aborted }, plain), entry => {
        assert.deepEqual(decodeRecord(checkpointEntry, encodeRecord(checkpointEntry, entry)), entry)
      }),
    )
  })

  it('a checkpoint table reads back as it was saved, with its producers and index entries', async () => {
    await fc.assert(
      fc.asyncProperty(table, fc.integer({ min: 1, max: 1e9 }), async (saved, number) => {
        const disk = new MemoryDisk()
        await saveCheckpointTable(disk, number, saved)
        assert.deepEqual(await loadCheckpointTable(disk), { number, table: saved })
        for (const row of saved.segments) {
          assert.deepEqual(toProducers(row.producers), row.producers)
          assert.deepEqual(toPoints(row.points), row.points)
        }
      }),
      { numRuns: 40 },
    )
  })

  it('the table with the highest number is loaded, and each save deletes the older tables', async () => {
    const disk = new MemoryDisk()
    assert.deepEqual(await loadCheckpointTable(disk), { number: 0, table: null })
    for (const number of [9, 10, 11]) {
      await saveCheckpointTable(disk, number, { ...empty, fromFileSeq: number })
      assert.deepEqual(disk.files.walk(), [`checkpoint.${number}`])
    }
    const bytes = disk.files.peek('checkpoint.11')
    await saveCheckpointTable(disk, 100, { ...empty, fromFileSeq: 100 })
    disk.files.poke('checkpoint.11', bytes)
    const { number, table: newest } = await loadCheckpointTable(disk)
    assert.deepEqual([number, newest?.fromFileSeq], [100, 100])
    await saveCheckpointTable(disk, 101, empty)
    assert.deepEqual(disk.files.walk(), ['checkpoint.101'])
  })

  it('a table that a crash left unfinished is ignored, and deleted by the next save', async () => {
    const disk = new MemoryDisk()
    await saveCheckpointTable(disk, 3, { ...empty, fromFileSeq: 3 })
    disk.files.poke('checkpoint.4.tmp', Buffer.from('half'))
    disk.files.poke('checkpoint.5.tmp', Buffer.alloc(0))
    assert.equal((await loadCheckpointTable(disk)).number, 3)
    await saveCheckpointTable(disk, 6, empty)
    assert.deepEqual(disk.files.walk(), ['checkpoint.6'])
  })

  it('a save that fails on a full disk leaves only the previous table, also after retries', async () => {
    const files = new FileSystem()
    const disk = new MemoryDisk({ files })
    await saveCheckpointTable(disk, 1, empty)
    files.capacityBytes = files.usedBytes + 20
    for (let number = 2; number < 6; number++) {
      await assert.rejects(saveCheckpointTable(disk, number, empty), { code: 'ENOSPC' })
    }
    assert.deepEqual(files.walk(), ['checkpoint.1'])
    assert.equal((await loadCheckpointTable(disk)).number, 1)
  })
})
