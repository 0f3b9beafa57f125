import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { defaultDiskThreads } from '../../io/disk.ts'
import { MemoryDisk, type Operation } from '../../io/testing/disk.ts'
import { rest, turn } from '../testing/journal.ts'
import { Chain, openLogManager, storedAt, TestPartition, testBatch } from '../testing/log.ts'
import { DiskThreads, type ThreadUse } from './disk-threads.ts'

describe('the thread pool for disk operations', () => {
  it('prefers waiting flushes, but keeps one thread for other operations', async () => {
    const threads = new DiskThreads(() => 4)
    const started: string[] = []
    const ends: (() => void)[] = []
    const run = (use: ThreadUse) =>
      threads.run(use, () => new Promise<void>(end => void (started.push(use[0] as string) && ends.push(end))))
    const all = [...Array<ThreadUse>(6).fill('other'), ...Array<ThreadUse>(8).fill('flush')].map(run)
    assert.equal(started.join(''), 'ooo')
    for (let end = ends.shift(); end !== undefined; end = ends.shift()) {
      end()
      await turn()
      assert.ok(ends.length <= 3)
    }
    await Promise.all(all)
    assert.equal(started.join(''), 'oooffoffoffoff')
  })

  it('keeps one thread free for the journal, and a power loss during flushes loses nothing', async () => {
    const settings = {
      cacheBytes: 64_000,
      flush: { runBytes: 8000, runBytesMax: 8000, thinBytes: 0, idleMs: 1 << 30 },
    }
    const batch = testBatch({ fill: 300 })
    const most = { inFlight: 0, flushes: 0 }
    for (let seed = 1; seed <= 6; seed++) {
      const prng = new Prng(seed)
      // The operations on segment files are slow, and end in any order.
      const slow: { readonly operation: Operation; readonly task: () => void }[] = []
      const schedule = (operation: Operation, _stallMs: number, task: () => void) => {
        const isSlow = operation.path.startsWith('topics') && /^(read|write|sync)/.test(operation.kind)
        if (!isSlow) return void setImmediate(task)
        most.inFlight = Math.max(most.inFlight, slow.push({ operation, task }))
        most.flushes = Math.max(most.flushes, slow.filter(one => one.operation.kind !== 'read').length)
      }
      const opened = await openLogManager(new MemoryDisk({ schedule, prng }), settings)
      const partitions: TestPartition[] = []
      for (let index = 0; index < 20; index++)
        partitions.push(await TestPartition.recover(opened, new Chain(1 + 100 * index), { index }))
      opened.logManager.endRecovery()
      const acknowledged = partitions.map(() => 0)
      for (let step = prng.between(400, 900); step > 0; step--) {
        const index = prng.between(0, partitions.length - 1)
        const partition = partitions[index] as TestPartition
        if (opened.logManager.hasRoom(batch.bytes.length)) partition.append(batch, () => acknowledged[index]!++)
        if (partition.open.cachedFrom > 0 && prng.chance(0.3))
          void partition.read({ from: 0 as Offset, bytesMax: 1000, minOne: true })
        slow.splice(prng.between(0, 2), 1)[0]?.task()
        await opened.clock.run(5)
      }
      const disk = opened.disk.losePower({}).disk
      await rest()
      const again = await openLogManager(disk)
      for (const [index, { chain }] of partitions.entries()) {
        const { batches, lost } = await (await TestPartition.recover(again, chain, { index })).readAll()
        assert.ok(batches.length >= (acknowledged[index] as number) && lost.length === 0, `seed ${seed}`)
        for (const [base, { bytes }] of batches.entries()) assert.ok(bytes.equals(storedAt(base, batch)))
      }
      assert.deepEqual([opened.failures, opened.disk.violations], [[], []])
      await again.logManager.close()
    }
    assert.deepEqual(most, { inFlight: defaultDiskThreads - 1, flushes: defaultDiskThreads - 1 })
  })
})
