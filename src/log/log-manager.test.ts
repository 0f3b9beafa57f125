import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { TidelogError } from '../base/errors.ts'
import { Prng } from '../base/prng.ts'
import { type Fault, MemoryDisk, type Operation } from '../io/testing/disk.ts'
import { systemError } from '../io/testing/file-system.ts'
import type { LogManagerSettings } from './log-manager.ts'
import { loadCheckpointTable } from './segments/checkpoint.ts'
import { rest, until } from './testing/journal.ts'
import {
  Chain,
  type OpenLogManager,
  openLogManager,
  smallManager,
  storedAt,
  type TestBatch,
  TestPartition,
  testBatch,
} from './testing/log.ts'

const settings: LogManagerSettings = {
  ...smallManager,
  journal: { ...smallManager.journal, fileBytes: 8192, firstFileBytes: 8192, bytesMax: 12 * 8192 },
  flush: { runBytes: 2000, runBytesMax: 4000, thinBytes: 100, idleMs: 1000 },
}

const open = (disk: MemoryDisk, changed: Partial<LogManagerSettings> = {}) =>
  openLogManager(disk, { ...settings, ...changed })

/** Partitions with chains whose segment ids differ. */
class Topic {
  readonly #chains: Chain[]

  constructor(count: number) {
    this.#chains = Array.from({ length: count }, (_, i) => new Chain(i * 1000 + 1))
  }

  /** Takes a partition's part of what was found. */
  recover(opened: OpenLogManager, index: number): Promise<TestPartition> {
    return TestPartition.recover(opened, this.#chains[index] as Chain, { index })
  }

  /** All of them, and the manager goes to work. */
  async recoverAll(opened: OpenLogManager): Promise<TestPartition[]> {
    const partitions = await Promise.all(this.#chains.map((_, i) => this.recover(opened, i)))
    opened.logManager.endRecovery()
    return partitions
  }
}

async function check(partition: TestPartition, written: readonly TestBatch[], what: string): Promise<void> {
  const { batches, lost } = await partition.readAll()
  assert.deepEqual(lost, [], what)
  assert.ok(batches.length >= written.length, `${what}: ${batches.length} of ${written.length}`)
  written.forEach((batch, i) => void assert.ok(batches[i]?.bytes.equals(storedAt(i, batch)), `${what}: offset ${i}`))
}

const damageOf = ({ reports }: OpenLogManager) => reports.filter(({ event }) => event === 'damage')

describe('the log manager', () => {
  it('writes no checkpoint table and frees no journal file until all partitions are recovered', async () => {
    const topic = new Topic(3)
    const roomy = { journal: { ...settings.journal, bytesMax: 1 << 20 } }
    const first = await open(new MemoryDisk(), roomy)
    const logs = await topic.recoverAll(first)
    // As an entry of Raft's does: the first process frees nothing.
    const [oldest] = first.logManager.files.live
    if (oldest !== undefined) oldest.pins++
    const written: TestBatch[][] = [[], [], []]
    for (let i = 0; i < 60; i++) {
      const batch = testBatch({ fill: 400, text: `${i}` })
      written[i % 3]?.push(batch)
      await logs[i % 3]?.acknowledged(batch)
    }
    // Partition 2 has all of its records in its file, known by a checkpoint alone.
    first.logManager.flusher.hurry()
    await until(() => logs.every(({ log }) => !log.flush.needsFlush), 'the flush')
    await rest()
    for (let i = 0; i < 12; i++) {
      const batch = testBatch({ fill: 900, text: `late ${i}` })
      written[0]?.push(batch)
      await logs[0]?.acknowledged(batch)
    }

    const second = await open(first.disk.kill({}), { journal: { ...settings.journal, bytesMax: 16 * 8192 } })
    const { number } = await loadCheckpointTable(second.disk)
    const early = await topic.recover(second, 0)
    second.logManager.flusher.hurry()
    await rest(200)
    assert.equal((await loadCheckpointTable(second.disk)).number, number, 'no table without partitions 1 and 2')
    assert.ok(!early.log.flush.needsFlush, 'though the flusher did its work')
    assert.ok(second.logManager.files.freeable() >= 2, 'and there was something to free')

    // The process ends here: the others were not recovered yet.
    const third = await open(second.disk.losePower({}).disk, roomy)
    const recovered = await topic.recoverAll(third)
    for (const i of [0, 1, 2]) await check(recovered[i] as TestPartition, written[i] ?? [], `partition ${i}`)
    assert.deepEqual(damageOf(third), [])
  })

  it('keeps its journal short and loses nothing, even if one partition is rarely written', async () => {
    const topic = new Topic(4)
    let opened = await open(new MemoryDisk())
    const written: TestBatch[][] = [[], [], [], []]
    for (let life = 0; life < 3; life++) {
      const logs = await topic.recoverAll(opened)
      for (const i of [0, 1, 2, 3])
        await check(logs[i] as TestPartition, written[i] ?? [], `life ${life}, partition ${i}`)
      for (let i = 0; i < 150; i++) {
        // One partition writes now and then only: it must not hold the journal of the others.
        const target = i % 50 === 0 ? 3 : i % 3
        const batch = testBatch({ fill: 300, text: `${life}.${i}` })
        written[target]?.push(batch)
        await logs[target]?.acknowledged(batch)
      }
      await opened.clock.run(5000)
      await rest(50)
      assert.ok(opened.logManager.files.live.length <= 5, `${opened.logManager.files.live.length} files are live`)
      assert.ok(opened.logManager.files.bytes <= settings.journal.bytesMax)
      assert.deepEqual([opened.failures, damageOf(opened)], [[], []])
      opened = await open(life === 1 ? opened.disk.kill({}) : opened.disk.losePower({}).disk)
    }
  })

  it('refuses to start without its journal, unless data loss is accepted', async () => {
    const topic = new Topic(1)
    const opened = await open(new MemoryDisk())
    const [log] = (await topic.recoverAll(opened)) as [TestPartition]
    for (let i = 0; i < 60; i++) await log.acknowledged(testBatch({ fill: 500 }))
    await rest(50)
    assert.ok((await loadCheckpointTable(opened.disk)).number > 0)
    const disk = opened.disk.kill({})
    for (const path of disk.files.walk('journal')) await disk.remove(path)
    await assert.rejects(open(disk), (error: Error) => /journal is missing/.test(error.message))
    const accepted = await open(disk.kill({}), { acceptDataLoss: true })
    const [again] = (await topic.recoverAll(accepted)) as [TestPartition]
    assert.ok(again.log.highWatermark <= 60)
  })

  it('leaves nothing open and nothing running when it is closed', async () => {
    const topic = new Topic(2)
    const opened = await open(new MemoryDisk())
    const logs = await topic.recoverAll(opened)
    for (let i = 0; i < 30; i++) await logs[i % 2]?.acknowledged(testBatch({ fill: 300 }))
    await opened.logManager.close()
    assert.deepEqual(opened.disk.openPaths, [])
    assert.equal(opened.clock.pendingTimers, 0)
    assert.deepEqual(opened.disk.violations, [])
    const before = opened.disk.operations
    await opened.clock.run(60_000)
    await rest()
    assert.equal(opened.disk.operations, before)
  })

  it('does not serve a batch whose sync failed and then lose it in a power loss', async () => {
    const broken = { is: false }
    const fault = ({ kind, path }: Operation): Fault | null =>
      broken.is && /sync/i.test(kind) && path.startsWith('journal') ? { error: 'EIO' } : null
    for (let round = 0; round < 6; round++) {
      const topic = new Topic(1)
      const first = await open(new MemoryDisk({ fault, prng: new Prng(round + 1) }))
      const [log] = (await topic.recoverAll(first)) as [TestPartition]
      await log.acknowledged(testBatch({ text: 'safe' }))
      broken.is = true
      const doubtful = testBatch({ text: 'doubtful', fill: 1500 })
      let isAcknowledged = false
      log.append(doubtful, () => {
        isAcknowledged = true
      })
      await until(() => first.failures.length > 0, 'the failure')
      broken.is = false
      assert.equal(isAcknowledged, false)
      // The page cache still has it, and takes it for clean.
      const second = await open(first.disk.kill({}))
      const [again] = (await topic.recoverAll(second)) as [TestPartition]
      const third = await open(second.disk.losePower({}).disk)
      const later = await topic.recover(third, 0)
      assert.deepEqual(
        [later.log.highWatermark, damageOf(third), later.isSuspect],
        [again.log.highWatermark, [], false],
      )
    }
  })

  it('reports a failed sync of a segment file once, and does not sync that file again', async () => {
    const fault = ({ kind, path }: Operation): Fault | null =>
      kind === 'sync' && path.startsWith('topics') ? { error: 'EIO' } : null
    const topic = new Topic(2)
    const opened = await open(new MemoryDisk({ fault }))
    const logs = await topic.recoverAll(opened)
    for (let i = 0; i < 20; i++) await logs[i % 2]?.acknowledged(testBatch({ fill: 400 }))
    await until(() => opened.failures.length > 0, 'the failure')
    await opened.clock.run(5000)
    assert.deepEqual(
      opened.failures.map(error => (error as TidelogError).code),
      ['DISK_FAILED'],
    )
    assert.deepEqual(opened.disk.violations, [], 'no second sync of that file')
  })

  it('flushes even partitions with few unflushed bytes when the cache has no space for a batch', async () => {
    const topic = new Topic(8)
    const patient = { runBytes: 1 << 20, runBytesMax: 1 << 20, thinBytes: 1 << 20, idleMs: 1 << 30 }
    const opened = await open(new MemoryDisk(), { cacheBytes: 64 * 1024, flush: patient })
    const logs = await topic.recoverAll(opened)
    for (let i = 0; i < 24; i++) await logs[i % 8]?.acknowledged(testBatch({ fill: 1400 }))
    assert.ok(logs.some(({ log }) => log.flush.needsFlush))
    assert.equal(opened.logManager.hasRoom(60_000), false)
    let isTold = false
    const stop = opened.logManager.onRoom(() => {
      isTold = true
    })
    await until(() => isTold && opened.logManager.hasRoom(60_000), 'room')
    stop()
    await until(() => !logs.some(({ log }) => log.flush.needsFlush), 'the end of all runs')
  })

  describe('checkpoints a flushed run', () => {
    /** Resolves once a run is in its file. Nothing else is queued, and no time has passed. */
    async function flushed(isPressed = false) {
      const flush = { ...settings.flush, runBytes: isPressed ? 1 << 20 : 2000 }
      const opened = await open(new MemoryDisk(), { flush })
      const [partition] = (await new Topic(1).recoverAll(opened)) as [TestPartition]
      await partition.acknowledged(testBatch({ fill: 2500 }))
      const { stats } = opened.logManager.journal
      const before = { ...stats }
      if (isPressed) opened.logManager.flusher.hurry()
      await until(() => !partition.log.flush.needsFlush, 'the flush')
      await rest()
      const written = () => ({ syncs: stats.groups - before.groups, entries: stats.entries - before.entries })
      return { ...opened, partition, written }
    }

    it('with the sync of the next batch', async () => {
      const { partition, written } = await flushed()
      assert.deepEqual(written(), { syncs: 0, entries: 0 })
      await partition.acknowledged(testBatch())
      assert.deepEqual(written(), { syncs: 1, entries: 2 })
    })

    it('after 100 ms if no batch comes, or when it closes', async () => {
      const idle = await flushed()
      const closing = await flushed()
      await idle.clock.run(100)
      await rest()
      await closing.logManager.close()
      assert.deepEqual([idle.written().entries, closing.written().entries], [1, 1])
    })

    it('at once if the flusher is under pressure', async () => {
      const { written } = await flushed(true)
      assert.deepEqual(written(), { syncs: 1, entries: 1 })
    })
  })

  it('frees space in a full journal by flushing the partition that needs the oldest file', async () => {
    const topic = new Topic(2)
    const patient = { runBytes: 1 << 20, runBytesMax: 1 << 20, thinBytes: 1 << 20, idleMs: 1 << 30 }
    const journal = { ...settings.journal, bytesMax: 6 * 8192 }
    const opened = await open(new MemoryDisk(), { flush: patient, journal })
    const logs = await topic.recoverAll(opened)
    const written: TestBatch[] = []
    await logs[1]?.acknowledged(testBatch())
    for (let i = 0; i < 80; i++) {
      const batch = testBatch({ fill: 1500, text: `${i}` })
      written.push(batch)
      const appended = logs[0]?.acknowledged(batch)
      await rest(5)
      await opened.clock.run(600)
      await appended
    }
    await check(logs[0] as TestPartition, written, 'all of it')
    assert.ok(opened.logManager.files.bytes <= 7 * 8192)
  })

  it('starts on a full disk, even if the unflushed batches exceed the cache size', async () => {
    const full = { is: false }
    const fault = ({ kind, path }: Operation): Fault | null =>
      full.is && kind.startsWith('write') && path.startsWith('topics') ? { error: 'ENOSPC' } : null
    const topic = new Topic(2)
    const patient = {
      flush: { runBytes: 1 << 20, runBytesMax: 1 << 20, thinBytes: 1 << 20, idleMs: 1 << 30 },
      journal: { ...settings.journal, bytesMax: 1 << 20 },
    }
    const before = await open(new MemoryDisk({ fault }), patient)
    const logs = await topic.recoverAll(before)
    const written = Array.from({ length: 60 }, (_, i) => testBatch({ fill: 700, text: `${i}` }))
    for (const batch of written) for (const log of logs) await log.acknowledged(batch)
    full.is = true
    const opened = await open(before.disk.kill(), { ...patient, cacheBytes: 32 * 1024 })
    const found = await topic.recoverAll(opened)
    for (const log of found) await check(log, written, 'full')
    assert.equal(opened.logManager.hasRoom(1000), false)
    full.is = false
    await opened.clock.run(3000)
    await until(() => opened.logManager.hasRoom(1000), 'room')
    assert.deepEqual(opened.failures, [])
  })

  it('deletes an unused, preallocated journal file if it needs space to start on a full disk', async () => {
    const opened = await open(new MemoryDisk())
    await new Topic(1).recoverAll(opened)
    const { files } = opened.logManager
    for (let i = 0; i < 100 && files.bytes < 3 * 8192; i++) {
      await opened.clock.run(10)
      await rest(5)
    }
    const { bytes } = files
    await opened.logManager.whenRoom(async () => {
      if (files.bytes === bytes) throw systemError('ENOSPC', 'identity')
    })
    assert.ok(files.hasSpare)
    await opened.logManager.close()
  })

  it('refuses appends on a full disk, still serves reads, and resumes when there is free space', async () => {
    const full = { is: false }
    const fault = ({ kind, path }: Operation): Fault | null =>
      full.is && (kind === 'write' || kind === 'open') && path.startsWith('topics') ? { error: 'ENOSPC' } : null
    const topic = new Topic(1)
    const opened = await open(new MemoryDisk({ fault }), { cacheBytes: 64 * 1024 })
    const [log] = (await topic.recoverAll(opened)) as [TestPartition]
    const written: TestBatch[] = []
    full.is = true
    while (opened.logManager.hasRoom(1000)) {
      const batch = testBatch({ fill: 700, text: `${written.length}` })
      written.push(batch)
      await log.acknowledged(batch)
      await rest(5)
    }
    await opened.clock.run(3000)
    assert.ok(opened.logManager.isDiskFull)
    assert.ok(opened.reports.some(({ event }) => event === 'disk full'))
    await check(log, written, 'full')
    full.is = false
    await opened.clock.run(3000)
    await rest(50)
    assert.ok(opened.logManager.hasRoom(1000))
    assert.ok(opened.reports.some(({ event }) => event === 'disk has room'))
    await check(log, written, 'room again')
    assert.deepEqual(opened.failures, [])
  })
})
