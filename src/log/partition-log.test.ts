import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../base/ids.ts'
import { flattenRope } from '../base/rope.ts'
import { countHeld } from '../base/testing/garbage.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { readBatchHeader } from '../wire/record-batch.ts'
import { BackgroundWriteThrottle, pieceBytes } from './disk/background-throttle.ts'
import { removePartitionFolder } from './flushing/partition-files.ts'
import { batchesSince } from './reading/batch-lookup.ts'
import { Gate, rest, turn, until } from './testing/journal.ts'
import { Chain, smallManager, storedAt, TestPartition, testBatch } from './testing/log.ts'

describe('an append', () => {
  it('gets the next offsets and the leader epoch, and is read back byte for byte', async () => {
    const t = await TestPartition.fresh()
    const drafts = [1, 3, 2].map(records => testBatch({ records }))
    const bases: number[] = []
    for (const draft of drafts) bases.push((await t.acknowledged(draft)).base)
    assert.deepEqual(bases, [0, 1, 4])
    assert.deepEqual([t.open.nextOffset, t.log.highWatermark], [6, 6])
    for (const isFlushed of [false, true]) {
      if (isFlushed) await t.flush()
      const { batches } = await t.readAll()
      drafts.forEach((draft, i) => void assert.ok(batches[i]?.bytes.equals(storedAt(bases[i] as number, draft))))
    }
  })

  it('is not readable before its sync, unless the topic has relaxed durability', async () => {
    for (const isRelaxed of [false, true]) {
      const gate = new Gate()
      const t = await TestPartition.fresh({ isRelaxed }, { schedule: gate.schedule })
      await rest()
      gate.hold(isRelaxed ? 'sync' : 'writeSynced', '000001')
      let isAcknowledged = false
      t.append(testBatch(), () => {
        isAcknowledged = true
      })
      await until(() => gate.held.length === 1)
      await rest()
      assert.deepEqual([isAcknowledged, t.log.highWatermark], [isRelaxed, isRelaxed ? 1 : 0])
      const read = await t.read({ from: 0 as Offset, bytesMax: 1000, minOne: true })
      assert.equal(read.records.length > 0, isRelaxed)
      assert.equal(t.open.durableEnd, 0)
      gate.open()
      await until(() => t.open.durableEnd === 1)
      await rest()
      assert.deepEqual([isAcknowledged, t.log.highWatermark], [true, 1])
    }
  })

  it('of a very large batch is flushed in several writes, with pauses between them', async () => {
    const syncs: number[] = []
    const clock = new ManualClock()
    const t = await TestPartition.fresh(
      {},
      {
        schedule: ({ kind, path }, _stallMs, task) => {
          if (path.endsWith('.log')) clock.advance(1)
          if (kind === 'sync' && path.endsWith('.log')) syncs.push(clock.monotonicMs())
          setImmediate(task)
        },
      },
    )
    const draft = testBatch({ fill: 2.5 * pieceBytes })
    await t.acknowledged(draft)
    const flushing = t.log.flush.flushNext(pieceBytes, new BackgroundWriteThrottle(clock))
    for (const count of [1, 2, 3]) {
      await until(() => syncs.length === count)
      await rest()
      assert.equal(syncs.length, count)
      await clock.run(50)
    }
    assert.equal(await flushing, true)
    assert.ok((await t.readAll()).batches[0]?.bytes.equals(storedAt(0, draft)))
  })
})

describe('a batch that the cache has evicted', () => {
  it('can be garbage-collected, even if few batches follow it', async () => {
    const t = await TestPartition.fresh({ settings: { cacheBytes: 256 * 1024 } })
    const batches: WeakRef<object>[] = []
    for (let i = 0; i < 100; i++) {
      batches.push(new WeakRef(await t.acknowledged(testBatch({ fill: 20_000 }))))
      await t.flush()
    }
    const cached = [...t.open.batches.from(t.open.cachedFrom)].length
    assert.ok(cached > 0 && cached < 20, `${cached}`)
    assert.equal(await countHeld(batches), cached)
  })
})

describe('a read', () => {
  it('returns whole batches up to its size limit, and at least one batch if asked to', async () => {
    let t = await TestPartition.fresh()
    const drafts = [0, 1, 2, 3].map(() => testBatch({ records: 2, fill: 200 }))
    for (const draft of drafts) await t.acknowledged(draft)
    const bytes = (drafts[0] as (typeof drafts)[number]).bytes.length
    for (const isFlushed of [false, true]) {
      if (isFlushed) {
        await t.flush()
        t = await t.restart()
        assert.equal(t.open.cachedFrom, 8)
      }
      const read = async (from: number, bytesMax: number, minOne: boolean) => {
        const { error, records } = await t.read({ from: from as Offset, bytesMax, minOne })
        assert.equal(error, 'NONE')
        const all = flattenRope(records)
        assert.equal(all.length % bytes, 0, 'whole batches')
        return [all.length / bytes, all.length === 0 ? -1 : readBatchHeader(all).baseOffset]
      }
      assert.deepEqual(await read(0, bytes - 1, false), [0, -1])
      assert.deepEqual(await read(0, bytes - 1, true), [1, 0])
      assert.deepEqual(await read(0, bytes, false), [1, 0])
      assert.deepEqual(await read(1, bytes * 2, false), [2, 0], 'from inside a batch: with all of it')
      assert.deepEqual(await read(2, bytes * 3 - 1, false), [2, 2])
      assert.deepEqual(await read(5, 1 << 20, true), [2, 4])
      assert.deepEqual(await read(8, 1 << 20, true), [0, -1], 'nothing at the end')
    }
  })

  it('continues across segments, and from the segment file into the cache', async () => {
    const t = await TestPartition.fresh()
    for (let i = 0; i < 5; i++) await t.acknowledged(testBatch({ records: 3 }))
    await t.roll()
    for (let i = 0; i < 5; i++) await t.acknowledged(testBatch({ records: 3 }))
    await t.log.flush.flushNext(400)
    const { batches, lost } = await t.readAll()
    assert.deepEqual([batches.map(batch => batch.base), lost], [Array.from({ length: 10 }, (_, i) => i * 3), []])
  })

  it('succeeds if its segment is deleted meanwhile, and the file is removed afterwards', async () => {
    const gate = new Gate()
    const t = await TestPartition.fresh({}, { schedule: gate.schedule })
    for (let i = 0; i < 3; i++) await t.acknowledged(testBatch())
    await t.roll()
    await t.flush()
    await t.acknowledged(testBatch())
    const again = await t.restart()
    const path = again.log.replicas[0]?.logPath as string
    const reader = new Gate()
    const slow = await TestPartition.open(again.disk.kill({ schedule: reader.schedule }), t.chain)
    reader.hold('read', path)
    const reading = slow.read({ from: 0 as Offset, bytesMax: 1000, minOne: true })
    await until(() => reader.held.length > 0)
    const trimming = slow.trim(3)
    await rest()
    assert.ok(slow.disk.files.exists(path), 'not under the reader')
    reader.open()
    assert.equal((await reading).error, 'NONE')
    await trimming
    assert.ok(!slow.disk.files.exists(path))
    assert.deepEqual(slow.disk.violations, [])
  })
})

describe('a search by time', () => {
  const basesSince = async (t: TestPartition, index: number, timestampMs: number, between = async () => {}) => {
    const bases: number[] = []
    const segment = t.log.replicas[index] as TestPartition['open']
    for await (const { header, bytes } of batchesSince(t.log, segment, timestampMs)) {
      await between()
      assert.ok(bytes !== null)
      const stored = readBatchHeader(flattenRope(bytes))
      assert.deepEqual([stored.baseOffset, stored.crc], [header.baseOffset, header.crc], 'the bytes are the batch’s')
      bases.push(header.baseOffset)
    }
    return bases
  }

  it('finds the batches at or after a timestamp, in memory, in the file and across both', async () => {
    const t = await TestPartition.fresh()
    for (let i = 0; i < 30; i++) await t.acknowledged(testBatch({ timestampMs: (i * 7) % 30 }))
    const expected = Array.from({ length: 30 }, (_, i) => i).filter(i => (i * 7) % 30 >= 20)
    assert.deepEqual(await basesSince(t, 0, 20), expected)
    await t.log.flush.flushNext(2000)
    assert.deepEqual(await basesSince(t, 0, 20), expected)
    await t.flush()
    const again = await t.restart()
    assert.deepEqual(await basesSince(again, 0, 20), expected)
    await again.roll()
    await again.flush()
    assert.deepEqual(await basesSince(again, 0, 20), expected)
    assert.deepEqual(await basesSince(await again.restart(), 0, 20), expected)
  })

  it('returns every batch intact while the batches are flushed and evicted', async () => {
    for (const flushAt of [0, 1, 5, 20]) {
      const t = await TestPartition.fresh({
        settings: { cacheBytes: 256 * 1024, journal: { ...smallManager.journal, bytesMax: 8 << 20 } },
      })
      for (let i = 0; i < 60; i++) await t.acknowledged(testBatch({ timestampMs: i, fill: 900, text: `${i}` }))
      await t.log.flush.flushNext(20_000)
      let seen = 0
      const bases = await basesSince(t, 0, 0, async () => {
        if (seen++ !== flushAt) return
        await t.flush()
        // New batches push the old ones out and take over their memory.
        for (let i = 0; i < 60; i++) {
          await t.acknowledged(testBatch({ timestampMs: 1, fill: 9000, text: 'z' }))
          await t.flush()
        }
        assert.ok(t.open.cachedFrom > 60, 'they have left')
      })
      assert.deepEqual(
        bases.slice(0, 60),
        Array.from({ length: 60 }, (_, i) => i),
        `flushed after ${flushAt}`,
      )
    }
  })
})

describe('dropping a partition', () => {
  it('completes appends in flight, frees the cache and the journal, and leaves no file', async () => {
    const gate = new Gate()
    const t = await TestPartition.fresh({}, { schedule: gate.schedule })
    for (let i = 0; i < 3; i++) await t.acknowledged(testBatch())
    await t.roll()
    await t.flush()
    await t.acknowledged(testBatch())
    gate.hold('writeSynced', 'journal/')
    let answered = 0
    for (let i = 0; i < 3; i++) t.append(testBatch(), () => answered++)
    await until(() => gate.held.length === 1)
    const removing = t.drop(t.log.replicas)
    await rest()
    gate.open()
    await removing
    await rest()
    assert.equal(answered, 3, 'nobody waits for ever')
    assert.ok(t.log.isGone)
    assert.equal(t.logManager.cache.unflushedBytes, 0)
    assert.deepEqual(
      t.logManager.files.live.map(file => file.pins),
      t.logManager.files.live.map(() => 0),
    )
    assert.deepEqual(t.disk.files.walk('topics'), [])
    assert.deepEqual([t.failures, t.disk.violations], [[], []])
  })

  it('during a flush leaves no file and nothing to flush', async () => {
    for (const kind of ['open', 'write', 'sync', 'syncDirectory'] as const) {
      const gate = new Gate()
      const t = await TestPartition.fresh({}, { schedule: gate.schedule })
      await t.acknowledged(testBatch())
      gate.hold(kind, 'topics')
      const flushing = t.log.flush.flushNext(1 << 20)
      await until(() => gate.held.length === 1, kind)
      const removing = t.drop(t.log.replicas)
      await rest()
      gate.open()
      await Promise.all([flushing, removing])
      assert.equal(t.log.flush.needsFlush, false)
      await t.letFlusherRun()
      assert.deepEqual(t.disk.files.walk('topics'), [], kind)
      assert.deepEqual([t.failures, t.disk.violations], [[], []])
    }
  })

  // Without power a folder may forget the one and not the other, and no start removes a log that has neither a seal nor a record.
  it('deletes the index (.seal) of a segment only after the deletion of its .log file is durable', async () => {
    const operations: string[] = []
    const t = await TestPartition.fresh(
      {},
      {
        schedule: ({ kind, path }, _stallMs, task) => {
          operations.push(`${kind} ${path.slice(path.lastIndexOf('.'))}`)
          setImmediate(task)
        },
      },
    )
    await t.acknowledged(testBatch())
    await t.flush()
    operations.length = 0
    await t.drop(t.log.replicas)
    const removals = operations
      .filter(what => /^(remove|syncDirectory) /.test(what))
      .map(what => what.replace(/^sync.*/, 'sync'))
    assert.deepEqual(removals, ['remove .log', 'sync', 'remove .seal', 'sync'])
  })

  it('keeps files that the broker did not create, and their folder', async () => {
    const t = await TestPartition.fresh()
    await t.acknowledged(testBatch())
    await t.flush()
    t.disk.files.poke(`${t.log.folder}/notes.txt`, Buffer.from('mine'))
    await t.drop(t.log.replicas)
    await removePartitionFolder(t.logManager, t.log.folder)
    assert.deepEqual(t.disk.files.walk('topics'), [`${t.log.folder}/notes.txt`])
  })
})

describe('segments below the log start', () => {
  it('are deleted, flushed or not, and their producer state is kept', async () => {
    for (const isFlushed of [false, true]) {
      const t = await TestPartition.fresh()
      const batch = testBatch({ producerId: 5, sequence: 0, records: 2 })
      await t.acknowledged(batch)
      await t.roll()
      if (isFlushed) await t.flush()
      await t.acknowledged(testBatch())
      await t.trim(2)
      assert.deepEqual(t.log.replicas.length, 1)
      assert.deepEqual(
        t.disk.files.walk('topics').filter(path => path.includes('.1.')),
        [],
      )
      const again = await t.restart()
      assert.equal(again.check(batch).kind, 'duplicate')
      assert.equal(again.log.logStartOffset, 2)
      assert.deepEqual(
        (await again.readAll()).batches.map(({ base }) => base),
        [2],
      )
    }
  })

  it('leave no file if they are deleted while they are being flushed or sealed', async () => {
    for (let hold = 0; hold < 12; hold++) {
      let operations = 0
      const held: (() => void)[] = []
      let isHolding = false
      const schedule = (_: unknown, __: number, task: () => void) => {
        if (isHolding && operations++ === hold) held.push(() => setImmediate(task))
        else setImmediate(task)
      }
      const t = await TestPartition.open(new MemoryDisk({ schedule }), new Chain())
      await t.acknowledged(testBatch({ producerId: 5, sequence: 0 }))
      await t.roll()
      await t.acknowledged(testBatch())
      await t.settled()
      isHolding = true
      const flushing = t.log.flush.flushNext(1 << 20)
      for (let i = 0; i < 60 && held.length === 0; i++) await turn()
      const trimming = t.trim(1)
      await rest()
      isHolding = false
      for (const task of held) task()
      await Promise.all([flushing, trimming])
      assert.deepEqual(
        t.disk.files.walk('topics').filter(path => path.includes('.1.')),
        [],
        `held at ${hold}`,
      )
      assert.deepEqual([t.failures, t.disk.violations], [[], []])
      const again = await t.restart()
      assert.equal(again.check(testBatch({ producerId: 5, sequence: 0 })).kind, 'duplicate')
      assert.deepEqual(again.damage, [])
    }
  })
})
