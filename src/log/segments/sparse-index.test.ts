/** Reads, lookups and seals of a segment whose index is sparse: after a restart, or thinned for its budget. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset, Position } from '../../base/ids.ts'
import { flattenRope } from '../../base/rope.ts'
import { MemoryDisk, type Operation } from '../../io/testing/disk.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { checkpointRows } from '../flushing/checkpoint-entry.ts'
import { batchesSince } from '../reading/batch-lookup.ts'
import { pointNearTime } from '../reading/near-time.ts'
import { Gate, rest, until } from '../testing/journal.ts'
import {
  Chain,
  type NodeOptions,
  smallManager,
  storedAt,
  type TestBatch,
  TestPartition,
  testBatch,
} from '../testing/log.ts'
import { FileDescriptorCache } from './descriptors.ts'
import { SealFile } from './seal-file.ts'
import type { IndexPoint } from './segment-index.ts'
import type { SegmentReplica } from './segment-replica.ts'

const journal = { ...smallManager.journal, fileBytes: 4 << 20, bytesMax: 64 << 20, groupBytesMax: 1 << 20 }
const roomy = { settings: { journal, cacheBytes: 16 << 20 } }
/** Its indexes may have 20 points, and it fills an index at once only in a segment of up to 10 KB. */
const cramped = { settings: { journal, cacheBytes: 8 * 20 * 24, flush: { ...smallManager.flush, runBytes: 10_000 } } }

/** One record each, with its offset as its timestamp. All are longer than the index interval, and of one size. */
const draftsOf = (count: number, fill = 400) =>
  Array.from({ length: count }, (_, timestampMs) => testBatch({ fill, timestampMs }))

/** A partition whose batches are only in its file, on a disk that counts the bytes read from there. */
async function written(drafts: readonly TestBatch[], options: NodeOptions) {
  const gate = new Gate()
  const counts = { readBytes: 0 }
  const fault = ({ kind, path, bytes }: Operation) => {
    if (kind === 'read' && path.endsWith('.log')) counts.readBytes += bytes
    return null
  }
  const diskOptions = { fault, schedule: gate.schedule }
  const t = await TestPartition.open(new MemoryDisk(diskOptions), new Chain(), options)
  for (const draft of drafts.slice(0, -1)) t.append(draft)
  await t.acknowledged(drafts.at(-1) as TestBatch)
  await t.log.flush.flushNext(Number.POSITIVE_INFINITY)
  await t.settled()
  t.logManager.cache.makeRoom(1 << 30)
  const restart = (from: TestPartition) => TestPartition.open(from.disk.kill(diskOptions), t.chain, options)
  const bytesReadBy = async (work: () => Promise<unknown>) => {
    const before = counts.readBytes
    await work()
    return counts.readBytes - before
  }
  return { t, gate, restart, bytesReadBy, size: (drafts[0] as TestBatch).bytes.length }
}

const first = (t: TestPartition) => t.log.replicas[0] as SegmentReplica

/** Returns the offset after the batches that a fetch gets. */
async function fetch(t: TestPartition, from: number, bytesMax = 64 << 10): Promise<number> {
  const { records } = await t.read({ from: from as Offset, bytesMax, minOne: true })
  const { baseOffset, bytes } = readBatchHeader(flattenRope(records))
  assert.equal(baseOffset, from)
  return from + records.length / bytes
}

async function sealedPoints(t: TestPartition): Promise<IndexPoint[]> {
  const descriptors = new FileDescriptorCache(t.disk, 1)
  const points: IndexPoint[] = []
  for await (const page of (await SealFile.open(first(t).sealPath, descriptors)).pages()) points.push(...page)
  await descriptors.close()
  return points
}

const densePoints = (count: number, size: number) =>
  Array.from({ length: count }, (_, offset) => ({ offset, position: offset * size, maxTimestampBefore: offset - 1 }))

/** Resolves when the background has replaced the seal file or given up. */
async function filled(t: TestPartition): Promise<void> {
  await until(() => {
    t.clock.advance(10)
    return first(t).index === null
  })
}

describe('an open segment after a restart', () => {
  const drafts = draftsOf(1000, 4000)

  it('is scanned once, and each later fetch reads only what it may return', async () => {
    const { t: before, restart, bytesReadBy } = await written(drafts, roomy)
    const t = await restart(before)
    assert.ok((await bytesReadBy(() => fetch(t, 900))) > 3_000_000, 'the checkpoint has no point on the way')
    assert.ok((await bytesReadBy(() => fetch(t, 500))) <= 128 << 10)
    let from = await fetch(t, 950)
    for (let i = 0; i < 2; i++) assert.equal(await bytesReadBy(async () => (from = await fetch(t, from))), 64 << 10)
  })

  it('saves evenly spaced index entries in a checkpoint, although most entries are for new batches', async () => {
    const { t: before, restart, size } = await written(drafts, roomy)
    const t = await restart(before)
    await fetch(t, 999)
    for (const draft of draftsOf(3000)) t.append(draft)
    await t.acknowledged(testBatch())
    await t.flush()
    const positions = checkpointRows(new Set([t.log]))[0]?.points.map(({ position }) => position) ?? []
    const gaps = positions.slice(1).map((position, i) => position - (positions[i] as number))
    assert.ok(
      positions.length <= (positions.at(-1) as number) / (32 << 10) && Math.max(...gaps) < 20 * size,
      gaps.join(),
    )
  })

  it('needs only a small read for a lookup by time if the batch is near an index entry', async () => {
    const { t: before, restart, bytesReadBy, size } = await written(drafts, roomy)
    const t = await restart(before)
    const find = async (ms: number) => {
      for await (const { header } of batchesSince(t.log, first(t), ms)) return assert.equal(header.baseOffset, ms)
      assert.fail('no batch')
    }
    assert.ok((await bytesReadBy(() => find(0))) < 4 * size)
    await find(700)
    assert.ok((await bytesReadBy(() => find(400))) < 160 << 10)
  })

  it('never indexes a corrupt timestamp', async () => {
    const times = drafts.map((draft, i) => (i === 100 ? testBatch({ fill: 4000, timestampMs: 4096 }) : draft))
    const { t: before, restart, size } = await written(times, roomy)
    const t = await restart(before)
    const flip = () => t.disk.files.flip(first(t).logPath, 100 * size + 41, 0x10)
    flip()
    await fetch(t, 900)
    assert.ok((await pointNearTime(t.log, first(t), 4096)).offset <= 100)
    await t.roll()
    await t.flush()
    await filled(t)
    flip()
    const points = await sealedPoints(t)
    assert.equal(points.length, 1000, 'the corrupt batch has not blocked the seal')
    assert.ok(
      points.every(({ offset, maxTimestampBefore }) => maxTimestampBefore === (offset <= 100 ? offset - 1 : 4096)),
    )
  })
})

describe('a segment whose index was made sparse to save memory', () => {
  it('loses only the corrupt batch, whichever byte of the batch header is corrupt', async () => {
    const drafts = draftsOf(200)
    for (let at = 0; at <= 62; at++) {
      const { t, size } = await written(drafts, cramped)
      const { logPath, index } = first(t)
      const hit = (index?.atOffset(100 as Offset).offset as number) + 2
      assert.ok((index?.behind((hit * size) as Position)?.offset as number) > hit + 3, 'the next point is far')
      for (const one of at === 62 ? Array(61).keys() : [at])
        t.disk.files.flip(logPath, hit * size + one, 1 << (one % 8))
      const { batches, lost } = await t.readAll()
      assert.deepEqual([lost, batches.length], [[hit], 199], `byte ${at}`)
    }
  })

  it('does not mistake a batch embedded in a record for the next batch after a corrupt header', async () => {
    const forged = buildBatch([{ value: 'forged' }], { baseOffset: 103, leaderEpoch: 0 })
    const carrier = buildBatch([0, 1].map(() => ({ value: 'v', headers: [['k', forged] as const] })))
    assert.ok(carrier.subarray(-forged.length).equals(forged))
    const drafts = draftsOf(200).with(102, { header: readBatchHeader(carrier), bytes: carrier })
    const { t, size } = await written(drafts, cramped)
    t.disk.files.flip(first(t).logPath, 102 * size + 8, 0x10)
    const { batches, lost } = await t.readAll()
    assert.deepEqual(lost, [102, 103])
    assert.ok(batches[102]?.bytes.equals(storedAt(104, drafts[103] as TestBatch)))
  })
})

describe('the index file (.seal) of a segment that has only a sparse index in memory', () => {
  const drafts = draftsOf(3000)

  async function sealed() {
    const rig = await written(drafts, cramped)
    rig.gate.hold('read', '.log')
    await rig.t.roll()
    await rig.t.flush()
    await until(() => rig.gate.held.length > 0)
    return rig
  }

  it('gets a dense index immediately if the segment is small', async () => {
    const { t: before, restart, size } = await written(drafts.slice(0, 20), cramped)
    const t = await restart(before)
    await t.roll()
    await t.flush()
    assert.deepEqual([await sealedPoints(t), first(t).index], [densePoints(20, size), null])
  })

  it('gets a dense index in the background, after which the index in memory is freed', async () => {
    const { t, gate, size } = await sealed()
    await t.acknowledged(testBatch())
    await t.flush()
    assert.ok((await sealedPoints(t)).length <= 22)
    gate.open()
    await filled(t)
    assert.deepEqual(await sealedPoints(t), densePoints(3000, size))
    assert.deepEqual([t.logManager.descriptors.memory.indexes.bytes, await fetch(t, 2345, 1)], [0, 2346])
  })

  it('gets its dense index from one read of the segment', async () => {
    const { t, size, bytesReadBy } = await written(drafts, cramped)
    const bytes = await bytesReadBy(async () => {
      await t.roll()
      await t.flush()
      await filled(t)
    })
    assert.ok(bytes > 2000 * size && bytes < 1.01 * 3000 * size, `${bytes} bytes read of ${3000 * size}`)
  })

  it('is valid after a power loss at any moment, and becomes dense after the next long scan', async () => {
    const seen = new Set<boolean>()
    for (let turns = 0; seen.size < 2; turns += 3) {
      const { t: before, gate, size } = await sealed()
      gate.open()
      for (let i = 0; i < turns; i++) await before.clock.run(10)
      await before.disk.syncDirectory(before.log.folder)
      const t = await TestPartition.open(before.disk.losePower({}).disk, before.chain, cramped)
      seen.add((await sealedPoints(t)).length === 3000)
      for (let from = 50; from < 3000; from += 50) await fetch(t, from, 1)
      await rest()
      await filled(t)
      assert.deepEqual([await sealedPoints(t), t.damage], [densePoints(3000, size), []])
    }
  })

  it('is not rewritten while a backup includes it, nor recreated after a deletion', async () => {
    const { t, gate } = await sealed()
    const replica = first(t)
    Object.assign(t.disk, { isKept: () => true })
    gate.open()
    await assert.rejects(filled(t), /never came/)
    assert.ok((await sealedPoints(t)).length <= 22)
    const trimmed = t.trim(3000)
    await rest()
    t.clock.advance(1000)
    await trimmed
    assert.deepEqual(
      [...t.disk.files.walk('topics')].filter(path => path.startsWith(replica.sealPath)),
      [],
    )
  })
})

it('a corrupt page in a segment index hides no record from a fetch or a lookup by time', async () => {
  const { t: before, restart } = await written(draftsOf(400), roomy)
  await before.roll()
  await before.flush()
  before.disk.files.flip(first(before).sealPath, 4096 + 60, 1)
  const t = await restart(before)
  for (let from = 0; from < 400; from += 7) {
    assert.equal(await fetch(t, from, 1), from + 1)
    assert.ok((await first(t).pointBeforeTime(from)).offset <= from)
  }
  await assert.rejects(sealedPoints(t), /page 1 .* does not match its checksum/)
})

it('cached summaries of sealed segments stay within their memory budget, however many are read', async () => {
  const { t } = await written(draftsOf(1), { settings: { journal, cacheBytes: 8 * 4000 } })
  for (let i = 0; i < 12; i++) {
    await t.roll()
    await t.acknowledged(testBatch())
  }
  await t.flush()
  t.logManager.cache.makeRoom(1 << 30)
  const { summaries } = t.logManager.descriptors.memory
  for (const round of [0, 1]) assert.equal((await t.readAll()).batches.length, 13, `round ${round}`)
  assert.deepEqual(
    t.log.replicas.map(replica => Number(summaries.get(replica) !== undefined)).join(''),
    '0000000001110',
  )
  await t.trim(12)
  assert.equal(summaries.bytes, 0)
})

it('consumers of several sealed segments read each summary once, although its producers exceed the budget', async context => {
  const segments = 4
  const producers = 30
  const { t: before, restart } = await written(draftsOf(1), { settings: { journal, cacheBytes: 8 * 20_000 } })
  for (let sequence = 0; sequence < segments; sequence++) {
    await before.roll()
    for (let producerId = 0; producerId < producers; producerId++)
      await before.acknowledged(testBatch({ producerId, sequence }))
  }
  await before.roll()
  await before.flush()
  const t = await restart(before)
  const sealed = t.log.replicas.slice(1, -1)
  const opens = context.mock.method(SealFile, 'open').mock
  for (let offset = 0; offset < producers; offset++) {
    for (const replica of sealed) {
      await fetch(t, replica.base + offset, 1)
      await replica.transactions()
    }
  }
  assert.equal(opens.callCount(), segments)
  assert.ok(t.logManager.descriptors.memory.summaries.bytes <= 20_000)
  for (const replica of sealed) assert.equal((await replica.seal()).body.producers.length, producers)
})
