import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { type Fault, MemoryDisk, type Operation } from '../../io/testing/disk.ts'
import { checkpointRows } from '../flushing/checkpoint-entry.ts'
import { saveCheckpointTable } from '../segments/checkpoint.ts'
import { turn } from '../testing/journal.ts'
import {
  Chain,
  type NodeOptions,
  smallManager,
  storedAt,
  type TestBatch,
  TestPartition,
  testBatch,
  trimmed,
} from '../testing/log.ts'

/** What was acknowledged, and what the producers would do next. */
class Ledger {
  readonly acknowledged: { base: number; batch: TestBatch }[] = []
  readonly #sequences = new Map<number, number>()
  #count = 0

  /** The next batch of a producer (-1 for a plain one). */
  next(producerId: number, records = 2): TestBatch {
    const sequence = this.#sequences.get(producerId) ?? 0
    if (producerId >= 0) this.#sequences.set(producerId, sequence + records)
    const text = `batch ${this.#count++} `
    return testBatch({ producerId, sequence: producerId < 0 ? -1 : sequence, records, fill: 60, text })
  }

  async append(t: TestPartition, producerId = -1, records = 2): Promise<void> {
    const batch = this.next(producerId, records)
    const { base } = await t.acknowledged(batch)
    this.acknowledged.push({ base, batch })
  }

  /** What a start must find: everything acknowledged, byte for byte; retries known; no damage anybody invented. */
  async check(t: TestPartition, what: string): Promise<void> {
    assert.deepEqual(t.damage, [], what)
    assert.deepEqual(t.failures, [], what)
    assert.equal(t.isSuspect, false, what)
    const start = t.log.logStartOffset
    const { batches, lost } = await t.readAll()
    assert.deepEqual(lost, [], what)
    let end = batches[0]?.base ?? start
    assert.ok(end <= start, what)
    for (const batch of batches) {
      assert.equal(batch.base, end, `${what}: offsets follow each other`)
      end = batch.end
    }
    assert.equal(end, Math.max(t.log.highWatermark, end), what)
    const newest = new Map<number, { base: number; batch: TestBatch }>()
    for (const one of this.acknowledged) {
      const { base, batch } = one
      if (batch.header.producerId >= 0) newest.set(batch.header.producerId, one)
      if (base + batch.header.lastOffsetDelta + 1 <= start) continue
      const found = batches.find(other => other.base === base)
      assert.ok(found, `${what}: what was acknowledged at ${base} is lost`)
      assert.ok(found.bytes.equals(storedAt(base, batch)), `${what}: what was acknowledged at ${base} is changed`)
    }
    for (const { base, batch } of newest.values()) {
      const verdict = t.check(batch)
      assert.deepEqual(
        verdict.kind === 'duplicate' ? verdict.of.base : verdict,
        base,
        `${what}: a retry of the newest batch of producer ${batch.header.producerId} is known`,
      )
    }
  }

  /** Producers start over with what the log knows: what was not acknowledged may be there or not. */
  adopt(t: TestPartition): void {
    for (const { producerId, batches } of t.log.producersOf(t.open) ?? []) {
      this.#sequences.set(producerId, (batches.at(-1)?.lastSequence ?? -1) + 1)
    }
  }
}

/** A life with everything in it: runs, rolls, seals, trims, a clean stop. */
async function live(t: TestPartition, ledger: Ledger): Promise<void> {
  await ledger.append(t, 7)
  await ledger.append(t, -1, 3)
  await ledger.append(t, 8)
  await t.flush()
  await ledger.append(t, 7)
  await ledger.append(t)
  await t.roll()
  await ledger.append(t, 9)
  await t.flush()
  await ledger.append(t, 7)
  await t.roll()
  await ledger.append(t)
  await t.trim(t.log.replicas[1]?.base as number)
  await ledger.append(t)
  await t.flush()
  await ledger.append(t)
  await t.trim((t.log.replicas[1]?.base as number) + 1)
  await ledger.append(t, -1, 4)
  await t.close()
}

/** Lets operations of a disk through until one is done, and no more after it. */
function stopAfter(last: number) {
  const stopped = Promise.withResolvers<void>()
  let isOff = false
  const schedule = ({ number }: Operation, _: number, task: () => void) => {
    if (number > last && !isOff) return
    setImmediate(() => {
      task()
      if (number === last) setImmediate(stopped.resolve)
    })
  }
  const letGo = () => {
    isOff = true
  }
  return { schedule, stopped: stopped.promise, letGo }
}

const ways = [
  { way: 'through the journal', options: {} },
  {
    way: 'straight to segment files',
    options: { settings: { straight: { bytesMin: 220, runBytesMax: 1000, waitingBytesMin: 0 } } },
  },
] as const

describe('a restarted partition', () => {
  for (const [end, { way, options }] of (['kill', 'losePower'] as const).flatMap(end =>
    ways.map(way => [end, way] as const),
  )) {
    it(`keeps acknowledged batches written ${way}, after a ${end === 'kill' ? 'kill' : 'power loss'} at any point`, async () => {
      for (let last = 1, isOver = false; !isOver; last++) {
        const { schedule, stopped } = stopAfter(last)
        const disk = new MemoryDisk({ schedule })
        const chain = new Chain()
        const ledger = new Ledger()
        const life = TestPartition.open(disk, chain, options).then(t => live(t, ledger))
        await Promise.race([stopped, life.then(() => (isOver = true))])
        const what = `${end} after operation ${last}`
        const again = await TestPartition.open(end === 'kill' ? disk.kill({}) : disk.losePower({}).disk, chain, options)
        await ledger.check(again, what)
        assert.deepEqual(disk.violations, [])

        // What a start serves is durable: power fails before anything else happens.
        const twice = await TestPartition.open(again.disk.losePower({}).disk, chain, options)
        await ledger.check(twice, `${what}, then a power loss`)
        ledger.adopt(twice)
        await twice.dropDeleted()
        for (const producerId of [7, -1, 9]) await ledger.append(twice, producerId)
        await twice.roll()
        await ledger.append(twice, 7)
        await twice.flush()
        const third = await TestPartition.open(twice.disk.losePower({}).disk, chain, options)
        await ledger.check(third, `${what}, then a life`)
        assert.deepEqual(twice.disk.violations, [])
      }
    })
  }

  it('keeps all acknowledged batches after repeated crashes during startup', async () => {
    const chain = new Chain()
    const ledger = new Ledger()
    const first = await TestPartition.open(new MemoryDisk(), chain)
    await ledger.append(first, 7)
    await first.flush()
    await ledger.append(first, 8)
    await first.roll()
    await ledger.append(first, 7)
    let disk = first.disk.kill({})
    for (let last = 1; last < 60; last++) {
      const { schedule, stopped, letGo } = stopAfter(last)
      const next = new MemoryDisk({ files: disk.files, schedule })
      const opened = await Promise.race([stopped.then(() => null), TestPartition.open(next, chain)])
      letGo()
      if (opened !== null) await ledger.check(opened, `start cut off after ${last}`)
      disk = last % 2 === 0 ? next.kill({}) : next.losePower({}).disk
    }
    await ledger.check(await TestPartition.open(disk, chain), 'in the end')
  })

  it('keeps all acknowledged batches after many old journal files were deleted', async () => {
    const chain = new Chain()
    const ledger = new Ledger()
    let t = await TestPartition.open(new MemoryDisk(), chain)
    for (let round = 0; round < 8; round++) {
      for (let i = 0; i < 40; i++) await ledger.append(t, [7, 8, -1][i % 3], 6)
      if (round % 3 === 2) await t.roll()
      await t.flush()
      await t.letFlusherRun()
      assert.ok(t.logManager.files.live.length <= 4, 'the journal is trimmed')
      if (round % 2 === 1) {
        t = await TestPartition.open(t.disk.losePower({}).disk, chain)
        await ledger.check(t, `round ${round}`)
        ledger.adopt(t)
      }
    }
    assert.ok(t.disk.files.walk().some(path => /^checkpoint\.\d+$/.test(path)))
  })

  it('loads all acknowledged batches without exceeding the size of a small cache', async () => {
    const chain = new Chain()
    const ledger = new Ledger()
    const t = await TestPartition.open(new MemoryDisk(), chain)
    for (let i = 0; i < 40; i++) {
      await ledger.append(t, 7, 30)
      if (i === 20) await t.roll()
    }
    await t.settled()
    const again = await TestPartition.open(t.disk.kill({}), chain, { settings: { cacheBytes: 64 * 1024 } })
    await ledger.check(again, 'a small cache')
    assert.ok(again.logManager.cache.bytes <= 64 * 1024)
  })
})

describe('in crash recovery,', () => {
  /** A sealed and flushed segment, then an open one that is flushed in part. */
  async function someLife(options: NodeOptions = {}): Promise<{ t: TestPartition; ledger: Ledger }> {
    const t = await TestPartition.fresh(options)
    const ledger = new Ledger()
    for (let i = 0; i < 6; i++) await ledger.append(t, 7)
    await t.roll()
    await t.flush()
    for (let i = 0; i < 4; i++) await ledger.append(t, 8)
    await t.flush()
    for (let i = 0; i < 2; i++) await ledger.append(t, 7)
    await t.settled()
    return { t, ledger }
  }

  const logOf = (t: TestPartition, index: number) => t.log.replicas[index]?.logPath as string
  const sealOf = (t: TestPartition, index: number) => t.log.replicas[index]?.sealPath as string

  it('bytes after the checkpoint of an open segment file are replaced from the journal', async () => {
    const { t, ledger } = await someLife()
    const path = logOf(t, 1)
    const disk = t.disk.kill({})
    disk.files.poke(path, Buffer.concat([disk.files.peek(path), Buffer.alloc(700, 'junk')]))
    const again = await TestPartition.open(disk, t.chain)
    await ledger.check(again, 'junk behind')
    await again.flush()
    await ledger.check(await again.restart(), 'and later')
  })

  it('a segment index (.seal) that a kill left unsynced causes no loss at a later power loss', async () => {
    // The kill comes between the rename of the seal and the sync of its folder; the journal is trimmed; the power fails.
    let reached = 0
    for (let seed = 1; seed <= 8; seed++) {
      for (let last = 30, isOver = false; !isOver; last++) {
        const { schedule, stopped } = stopAfter(last)
        const disk = new MemoryDisk({ schedule, prng: new Prng(seed) })
        const chain = new Chain()
        const ledger = new Ledger()
        const life = (async () => {
          const t = await TestPartition.open(disk, chain)
          for (let i = 0; i < 5; i++) await ledger.append(t, 7)
          await t.roll()
          await t.flush()
          isOver = true
        })()
        await Promise.race([stopped, life])
        if (isOver || !disk.files.walk('topics').some(path => path.endsWith('.seal'))) continue
        reached++
        const again = await TestPartition.open(disk.kill({}), chain)
        await trimmed(again)
        const third = await TestPartition.open(again.disk.losePower({}).disk, chain)
        await ledger.check(third, `seed ${seed}, kill after operation ${last}`)
      }
    }
    assert.ok(reached >= 8)
  })

  it('a missing segment index (.seal) causes no loss of records', async () => {
    for (const isTrimmed of [false, true]) {
      const { t, ledger } = await someLife()
      if (isTrimmed) {
        await t.flush()
        await trimmed(t)
      }
      const path = sealOf(t, 0)
      const disk = t.disk.kill({})
      await disk.remove(path)
      const again = await TestPartition.open(disk, t.chain)
      const { batches, lost } = await again.readAll()
      assert.deepEqual([batches.length, lost], [ledger.acknowledged.length, []], `trimmed: ${isTrimmed}`)
      for (const { base, batch } of ledger.acknowledged) {
        assert.ok(batches.find(one => one.base === base)?.bytes.equals(storedAt(base, batch)))
      }
    }
  })

  it('a corrupt segment index (.seal) is reported and causes no loss of records', async () => {
    const { t, ledger } = await someLife()
    const path = sealOf(t, 0)
    const disk = t.disk.kill({})
    disk.files.flip(path, disk.files.file(path).size - 40, 1)
    const again = await TestPartition.open(disk, t.chain)
    assert.ok(again.damage.length > 0, 'reported')
    const { batches, lost } = await again.readAll()
    assert.deepEqual([batches.length, lost], [ledger.acknowledged.length, []])
  })

  it('a segment index (.seal) that belongs to another segment is not trusted', async () => {
    const t = await TestPartition.fresh()
    const ledger = new Ledger()
    for (let i = 0; i < 3; i++) {
      for (let j = 0; j <= i; j++) await ledger.append(t, 7)
      await t.roll()
    }
    await t.flush()
    const disk = t.disk.kill({})
    disk.files.poke(sealOf(t, 0), disk.files.peek(sealOf(t, 2)))
    const again = await TestPartition.open(disk, t.chain)
    const { batches, lost } = await again.readAll()
    for (const { base, batch } of ledger.acknowledged) {
      const found = batches.find(one => one.base === base)
      assert.ok(found?.bytes.equals(storedAt(base, batch)) || lost.includes(base), `offset ${base}`)
    }
  })

  it('a truncated segment file keeps its intact batches, and the rest is reported as lost', async () => {
    for (const index of [0, 1]) {
      const { t, ledger } = await someLife()
      if (index === 1) {
        await t.flush()
        await trimmed(t)
      }
      const path = logOf(t, index)
      const disk = t.disk.kill({})
      const bytes = disk.files.peek(path)
      disk.files.poke(path, bytes.subarray(0, Math.floor(bytes.length / 2)))
      let again = await TestPartition.open(disk, t.chain)
      for (const round of [1, 2, 3]) {
        const { batches, lost } = await again.readAll()
        assert.ok(lost.length > 0, `round ${round}: lost offsets are told of`)
        for (const { base, batch } of ledger.acknowledged) {
          const found = batches.find(one => one.base === base)
          assert.ok(found?.bytes.equals(storedAt(base, batch)) || lost.includes(base), `round ${round}, offset ${base}`)
        }
        assert.ok(again.log.highWatermark >= t.log.highWatermark)
        // Files of sealed segments are not looked at before they are read.
        if (round === 1 && index === 1) assert.ok(again.damage.length > 0, 'reported')
        if (!again.isSuspect) await ledger.append(again)
        if (!again.isSuspect) await again.flush()
        again = await again.restart()
      }
    }
  })

  it('all batches in segment files are kept if the operator accepts the loss of the journal', async () => {
    const { t, ledger } = await someLife()
    await t.flush()
    await trimmed(t)
    await ledger.append(t, 8)
    await t.flush()
    const { flushedEnd } = t.open.progress
    const disk = t.disk.kill({})
    for (const path of disk.files.walk('journal')) await disk.remove(path)
    const accepted = await TestPartition.open(disk, t.chain, { settings: { acceptDataLoss: true } })
    assert.equal(accepted.log.highWatermark, flushedEnd)
    const { batches, lost } = await accepted.readAll()
    assert.deepEqual(lost, [])
    for (const { base, batch } of ledger.acknowledged) {
      assert.ok(batches.find(one => one.base === base)?.bytes.equals(storedAt(base, batch)), `offset ${base}`)
    }
  })

  it('the open segment is kept if the operator accepts the loss of the journal and checkpoints', async () => {
    const { t } = await someLife()
    await t.flush()
    const { flushedEnd } = t.open.progress
    assert.ok(flushedEnd > t.open.base)
    const disk = t.disk.kill({})
    const gone = disk.files.walk().filter(path => /^(journal\/|checkpoint\.)/.test(path))
    for (const path of gone) await disk.remove(path)
    const again = await TestPartition.open(disk, t.chain, { settings: { acceptDataLoss: true } })
    assert.equal(again.log.highWatermark, flushedEnd)
  })

  it('each offset of a truncated file is intact or reported lost, also after appends and a crash', async () => {
    for (let last = 1, isOver = false; !isOver; last++) {
      const { t, ledger } = await someLife()
      await t.flush()
      await trimmed(t)
      const path = logOf(t, 1)
      const cut = t.disk.kill({})
      const bytes = cut.files.peek(path)
      cut.files.poke(path, bytes.subarray(0, Math.floor(bytes.length / 2)))
      const { schedule, stopped } = stopAfter(last)
      const disk = new MemoryDisk({ files: cut.files, schedule })
      const life = (async () => {
        const next = await TestPartition.open(disk, t.chain)
        // As long as what was cut off: the file reaches its old length again.
        for (let i = 0; i < 3; i++) {
          await ledger.append(next, 8)
          await next.flush()
        }
        isOver = true
      })()
      await Promise.race([stopped, life])
      const again = await TestPartition.open(disk.kill({}), t.chain)
      const { batches, lost } = await again.readAll()
      for (const { base, batch } of ledger.acknowledged) {
        const found = batches.find(one => one.base === base)
        assert.ok(
          found?.bytes.equals(storedAt(base, batch)) || lost.includes(base),
          `operation ${last}, offset ${base}`,
        )
      }
    }
  })

  it('a missing segment file is reported as lost, and the other segments are served', async () => {
    for (const index of [0, 1]) {
      const { t, ledger } = await someLife()
      await t.flush()
      await trimmed(t)
      const disk = t.disk.kill({})
      const { base: from, end: to } = t.log.replicas[index] as { base: Offset; end: Offset | null }
      await disk.remove(logOf(t, index))
      const again = await TestPartition.open(disk, t.chain)
      const { batches, lost } = await again.readAll()
      for (const { base } of ledger.acknowledged) {
        const isGone = base >= from && (to === null || base < to)
        assert.equal(
          batches.some(one => one.base === base),
          !isGone,
          `offset ${base}`,
        )
        assert.equal(lost.includes(base), isGone, `offset ${base}`)
      }
      assert.ok(again.damage.length > 0, 'reported')
      assert.equal(again.log.highWatermark, t.log.highWatermark)
    }
  })
})

describe('the recovery of a partition', () => {
  it('aborts if a sync fails, and does not sync that file again', async () => {
    const chain = new Chain()
    const ledger = new Ledger()
    const t = await TestPartition.open(new MemoryDisk(), chain)
    for (let i = 0; i < 40; i++) await ledger.append(t, 7, 30)
    await t.settled()
    const fault = ({ kind, path }: Operation): Fault | null =>
      kind === 'sync' && path.endsWith('.log') ? { error: 'EIO' } : null
    const disk = t.disk.kill({ fault })
    const settings = { cacheBytes: 96 * 1024 }
    const opened = TestPartition.open(disk, chain, { settings })
    await assert.rejects(opened, { code: 'DISK_FAILED' })
    await turn()
    assert.deepEqual(disk.violations, [])
  })

  it('succeeds on a full disk, and keeps unflushed batches in memory and in the journal', async () => {
    const chain = new Chain()
    const ledger = new Ledger()
    const t = await TestPartition.open(new MemoryDisk(), chain)
    for (let i = 0; i < 30; i++) await ledger.append(t, 7, 30)
    await t.settled()
    const full = { is: true }
    const fault = ({ kind, path }: Operation): Fault | null =>
      full.is && path.startsWith('topics') && (kind === 'write' || kind === 'open') ? { error: 'ENOSPC' } : null
    const again = await TestPartition.open(t.disk.kill({ fault }), chain, { settings: { cacheBytes: 160 * 1024 } })
    await ledger.check(again, 'full')
    full.is = false
    await again.flush()
    await ledger.check(await again.restart(), 'room again')
  })
})

describe('corruption of the journal', () => {
  /** Flips a byte of the journal, given where a batch lies in it. */
  function flip(disk: MemoryDisk, { file, position }: { file: string; position: number }): void {
    disk.files.flip(file, position, 1)
  }

  /** Where a batch lies in the journal: found by its text. */
  function placeOf(disk: MemoryDisk, text: string): { file: string; position: number } {
    for (const file of disk.files.walk('journal')) {
      const position = disk.files.peek(file).indexOf(text)
      if (position >= 0) return { file, position }
    }
    throw new Error(`the journal does not have ${text}`)
  }

  async function fourBatches(): Promise<{ t: TestPartition; ledger: Ledger }> {
    const t = await TestPartition.fresh()
    const ledger = new Ledger()
    for (let i = 0; i < 4; i++) await ledger.append(t, 7)
    await t.settled()
    await t.logManager.journal.close()
    return { t, ledger }
  }

  it('in the middle of a partition leaves an offset gap that reads report and skip', async () => {
    for (const hit of [[1], [1, 2], [0], [0, 1, 2]]) {
      const { t, ledger } = await fourBatches()
      const disk = t.disk.kill({})
      for (const i of hit) flip(disk, placeOf(disk, `batch ${i} `))
      let again = await TestPartition.open(disk, t.chain)
      assert.ok(again.damage.length > 0)
      assert.equal(again.isSuspect, false, 'what came behind shows that nothing else is missing')
      const expectedLost = hit.flatMap(i => [i * 2, i * 2 + 1])
      for (const round of [1, 2, 3, 4]) {
        const { batches, lost } = await again.readAll()
        const what = `lost ${hit}, round ${round}`
        assert.deepEqual(lost, expectedLost, what)
        for (const [i, { base, batch }] of ledger.acknowledged.entries()) {
          if (!hit.includes(i))
            assert.ok(batches.find(one => one.base === base)?.bytes.equals(storedAt(base, batch)), what)
        }
        await ledger.append(again, 8)
        // Read from the file, not from memory.
        if (round > 1) await again.flush()
        if (round === 3) await again.roll()
        if (round === 3) await again.flush()
        again = await again.restart({ settings: { cacheBytes: 4096 } })
      }
    }
  })

  it('that destroys batches and their checkpoint loses nothing that is in the segment file', async () => {
    const t = await TestPartition.fresh()
    const ledger = new Ledger()
    await ledger.append(t, 7)
    await t.flush()
    for (let i = 0; i < 3; i++) await ledger.append(t, 7)
    await t.flush()
    await ledger.append(t, 8)
    await t.settled()
    await t.logManager.journal.close()
    const disk = t.disk.kill({})
    // The batches of the second run, and what says that they are in the file.
    for (const i of [1, 2, 3]) flip(disk, placeOf(disk, `batch ${i} `))
    const { file, position } = placeOf(disk, 'batch 3 ')
    const bytes = disk.files.peek(file)
    const checkpoint = bytes.indexOf('TGRP', position)
    flip(disk, { file, position: checkpoint + 64 + 48 + 5 })
    let again = await TestPartition.open(disk, t.chain)
    for (const round of [1, 2, 3]) {
      const { batches, lost } = await again.readAll()
      assert.deepEqual(lost, [], `round ${round}`)
      for (const { base, batch } of ledger.acknowledged) {
        assert.ok(
          batches.find(one => one.base === base)?.bytes.equals(storedAt(base, batch)),
          `round ${round}: ${base}`,
        )
      }
      const { base, batch } = ledger.acknowledged[3] as Ledger['acknowledged'][number]
      const verdict = again.check(batch)
      assert.equal(verdict.kind === 'duplicate' ? verdict.of.base : verdict, base)
      await ledger.append(again, 8)
      await again.flush()
      again = await again.restart()
    }
  })

  it('that destroys the last batch of a sealed segment loses only the offsets of that batch', async () => {
    const { t, ledger } = await fourBatches()
    const again = await TestPartition.open(t.disk.kill({}), t.chain)
    await again.roll()
    await ledger.append(again, 8)
    await again.settled()
    await again.logManager.journal.close()
    const disk = again.disk.kill({})
    breakGroupOf(disk, 'batch 3 ')
    const third = await TestPartition.open(disk, t.chain)
    assert.equal(third.isSuspect, false, 'the open segment was heard of after it')
    const { batches, lost } = await third.readAll()
    assert.deepEqual(
      [batches.map(({ base }) => base), lost],
      [
        [0, 2, 4, 8],
        [6, 7],
      ],
    )
    await third.flush()
    assert.deepEqual((await (await third.restart()).readAll()).lost, [6, 7])
  })

  it('that a checkpoint table has recorded is not forgotten when older entries are replayed', async () => {
    const { t } = await fourBatches()
    const again = await TestPartition.open(t.disk.kill({}), t.chain)
    await again.flush()
    await again.logManager.journal.close()
    const { durableThrough } = again.logManager.journal
    const [row] = checkpointRows(new Set([again.log]))
    assert.ok(row)
    await saveCheckpointTable(again.disk, 1, { fromFileSeq: 1, durableThrough, segments: [{ ...row, suspect: true }] })
    assert.equal((await TestPartition.open(again.disk.kill({}), t.chain)).isSuspect, true)
  })

  it('in the newest batch loses its offsets, but does not lower the high watermark', async () => {
    const { t } = await fourBatches()
    const disk = t.disk.kill({})
    flip(disk, placeOf(disk, 'batch 3 '))
    const again = await TestPartition.open(disk, t.chain)
    assert.equal(again.log.highWatermark, 8)
    assert.deepEqual((await again.readAll()).lost, [6, 7])
  })

  /** Damages the header of the group that a batch is in: what was in the group cannot be told. */
  function breakGroupOf(disk: MemoryDisk, text: string): void {
    const { file, position } = placeOf(disk, text)
    const bytes = disk.files.peek(file)
    const at = bytes.lastIndexOf('TGRP', position)
    flip(disk, { file, position: at + 20 })
  }

  it('of unknown extent marks the partition as possibly incomplete until the loss is accepted', async () => {
    for (const pressure of [1 << 20, 4096 * 6]) {
      const { t, ledger } = await fourBatches()
      const disk = t.disk.kill({})
      breakGroupOf(disk, 'batch 3 ')
      const settings = { cacheBytes: pressure }
      let again = await TestPartition.open(disk, t.chain, { settings })
      for (const round of [1, 2, 3, 4, 5]) {
        const what = `cache ${pressure}, round ${round}`
        assert.equal(again.isSuspect, true, what)
        assert.equal(again.log.highWatermark, 6, what)
        if (round === 2 || round === 3) await again.flush()
        if (round === 3) await again.letFlusherRun()
        again = await again.restart({ settings })
      }
      const accepted = await again.restart({ settings: { ...settings, acceptDataLoss: true } })
      assert.equal(accepted.isSuspect, false)
      const kept = { acknowledged: ledger.acknowledged.slice(0, 3) }
      const later = await accepted.restart({ settings })
      assert.equal(later.isSuspect, false, 'accepted once is accepted')
      await ledger.append(later)
      const { batches } = await later.readAll()
      for (const { base, batch } of kept.acknowledged) {
        assert.ok(batches.find(one => one.base === base)?.bytes.equals(storedAt(base, batch)))
      }
    }
  })

  it('is not flagged again once the operator has accepted the loss, but new corruption is', async () => {
    const { t, ledger } = await fourBatches()
    const disk = t.disk.kill({})
    breakGroupOf(disk, 'batch 3 ')
    const accepted = await TestPartition.open(disk, t.chain, { settings: { acceptDataLoss: true } })
    assert.equal(accepted.isSuspect, false)
    const later = await accepted.restart()
    assert.equal(later.isSuspect, false, 'no append came in between')
    await ledger.append(later)
    await later.settled()
    await later.logManager.journal.close()
    const damaged = later.disk.kill({})
    breakGroupOf(damaged, 'batch 4 ')
    assert.equal((await TestPartition.open(damaged, t.chain)).isSuspect, true)
  })

  it('in the open segment does not lose the producer state of the previous segment', async () => {
    const { t, ledger } = await fourBatches()
    const again = await TestPartition.open(t.disk.kill({}), t.chain)
    // Sealed and not flushed; then the open one gets a hole of its own.
    await again.roll()
    for (let i = 0; i < 3; i++) await ledger.append(again, 8)
    await again.settled()
    await again.logManager.journal.close()
    const damaged = again.disk.kill({})
    flip(damaged, placeOf(damaged, 'batch 5 '))
    const third = await TestPartition.open(damaged, t.chain)
    assert.ok(third.open.holes.length > 0)
    assert.equal(third.log.replicas[0]?.isFlushed, false)
    // The table is written while the sealed segment waits for its flush: it has a row for each.
    const rows = checkpointRows(new Set([third.log]))
    assert.deepEqual(
      rows.map(row => row.segmentId),
      [1, 2],
    )
    const { durableThrough } = third.logManager.journal
    await saveCheckpointTable(third.disk, 1, { fromFileSeq: 1, durableThrough, segments: rows })
    await third.log.flush.flushNext(1 << 20)
    await third.settled()
    assert.equal(third.log.replicas[0]?.isFlushed, true)
    const fourth = await third.restart()
    for (const i of [3, 6]) {
      const { base, batch } = ledger.acknowledged[i] as Ledger['acknowledged'][number]
      const verdict = fourth.check(batch)
      assert.deepEqual(verdict.kind === 'duplicate' ? verdict.of.base : verdict, base)
    }
  })
})

describe('segments whose deletion is interrupted by a crash', () => {
  it('are deleted later, keep their producer state and do not keep old journal files alive', async () => {
    for (const flushedBefore of [0, 1, 2]) {
      for (const end of ['kill', 'losePower'] as const) {
        for (let last = 1, isOver = false; !isOver; last++) {
          const chain = new Chain()
          const ledger = new Ledger()
          const first = await TestPartition.open(new MemoryDisk(), chain)
          for (let segment = 0; segment < 3; segment++) {
            await ledger.append(first, 7 + segment)
            if (segment < flushedBefore) await first.flush()
            await ledger.append(first, 7)
            await first.roll()
          }
          await ledger.append(first, 9)
          await first.settled()
          const { schedule, stopped } = stopAfter(last)
          const disk = new MemoryDisk({ files: first.disk.kill({}).files, schedule })
          const start = chain.records[2]?.base as Offset
          const deletion = TestPartition.open(disk, chain).then(t => t.trim(start).then(() => 'over'))
          const what = `${flushedBefore} flushed, ${end} after operation ${last}`
          isOver = (await Promise.race([stopped, deletion])) === 'over'
          const again = await TestPartition.open(end === 'kill' ? disk.kill({}) : disk.losePower({}).disk, chain)
          await ledger.check(again, what)
          if (chain.logStartOffset === 0) continue
          // What is left of the deletion comes later; until then the others are written and flushed as ever.
          ledger.adopt(again)
          await ledger.append(again, 9)
          await again.flush()
          assert.equal(again.log.flush.needsFlush, false, what)
          await again.dropDeleted()
          await again.flush()
          assert.equal(again.log.flush.oldestJournalFile(), null, what)
          const pins = again.logManager.files.live.map(file => file.pins)
          assert.deepEqual(
            pins,
            pins.map(() => 0),
            `${what}: nothing holds the journal`,
          )
          const names = again.disk.files.walk('topics').filter(path => !path.includes(`.${chain.records[0]?.id}.`))
          assert.deepEqual(
            names.filter(path => /\.(1|2)\.(log|seal)/.test(path)),
            [],
            what,
          )
          await ledger.check(await again.restart(), `${what}, and later`)
        }
      }
    }
  })
})

it('the journal files in these tests are at most 16 KiB, so that the tests fill them', () => {
  assert.ok(smallManager.journal.fileBytes <= 16_384)
})
