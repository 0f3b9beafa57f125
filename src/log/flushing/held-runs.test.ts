import assert from 'node:assert/strict'
import { dirname } from 'node:path/posix'
import { describe, it } from 'node:test'
import { Prng } from '../../base/prng.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { FileSystem } from '../../io/testing/file-system.ts'
import type { LogManagerSettings } from '../log-manager.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import { rest } from '../testing/journal.ts'
import { testBatch } from '../testing/log.ts'
import { Copies } from '../testing/replicas.ts'
import type { JournalBypassSettings } from './journal-bypass.ts'

describe('uncommitted large batches that bypass the journal', () => {
  const straight: JournalBypassSettings = { bytesMin: 300, runBytesMax: 2000, waitingBytesMin: 0, inCluster: true }
  const large = (text: string) => testBatch({ fill: 400, text })
  const has = ({ disk }: Copies, text: string, ending: string) =>
    disk.files.walk().some(path => path.endsWith(ending) && disk.files.peek(path).includes(text))

  /** One small batch, then large ones; nothing is known to be committed. */
  async function begun(
    disk = new MemoryDisk({}),
    settings: Partial<LogManagerSettings> = {},
    batch = large,
  ): Promise<{ replicas: Copies; one: SegmentReplica }> {
    const replicas = await Copies.open(disk, { straight, ...settings })
    replicas.committed = 0
    const one = replicas.begin(1)
    replicas.append(one)
    for (const text of ['first ', 'second ', 'third ']) replicas.append(one, batch(text))
    await replicas.settled()
    return { replicas, one }
  }

  it('are written only to the segment file, and are found there after a power loss', async () => {
    const { replicas, one } = await begun()
    assert.ok(has(replicas, 'third ', '.log') && !has(replicas, 'third ', '.journal'))
    assert.equal(one.progress.flushedEnd, 0, 'nothing is certain')
    const next = await Copies.open(replicas.disk.losePower({}).disk, { straight })
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0, 1, 2, 3]])
    assert.deepEqual(next.copy(1).producers?.size, 1)
    await next.logManager.close()
  })

  it('count as flushed once they are committed, without being written again', async () => {
    const { replicas, one } = await begun()
    replicas.committed = 3
    const before = replicas.disk.operations
    await replicas.flush()
    assert.deepEqual([one.progress.flushedEnd, one.held.end], [3, 4])
    assert.ok(replicas.disk.operations - before <= 2, 'the checkpoint, and a mark')
    const next = await Copies.open(replicas.disk.losePower({}).disk, { straight })
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0, 1, 2, 3]])
    await next.logManager.close()
  })

  it('stay truncated after a crash, and the next flush removes them from the segment file', async () => {
    for (const [isCrashed, isCertain] of [[false], [true], [true, true]] as const) {
      const { replicas, one } = await begun()
      replicas.committed = 2
      if (isCertain) await replicas.flush()
      replicas.cut(one, 2)
      replicas.seal(one)
      assert.ok(has(replicas, 'third ', '.log'))
      await replicas.settled()
      const after = isCrashed ? await Copies.open(replicas.disk.losePower({}).disk, { straight }) : replicas
      assert.deepEqual([after.damage, await after.offsets(after.copy(1))], [[], [0, 1]])
      await after.flush()
      assert.ok(after.copy(1).isFlushed && has(after, 'first ', '.log') && !has(after, 'second ', '.log'))
      await after.logManager.close()
    }
  })

  it('stay truncated if a crash follows directly after the truncation is durable', async () => {
    const { replicas, one } = await begun()
    replicas.cut(one, 2)
    await replicas.settled()
    const next = await Copies.open(replicas.disk.losePower({}).disk, { straight })
    assert.deepEqual([next.damage, next.copy(1).end, await next.offsets(next.copy(1))], [[], null, [0, 1]])
    await next.logManager.close()
  })

  for (const change of ['truncation', 'deletion'])
    it(`are in a backup that begins before their ${change} is durable`, async () => {
      const { replicas, one } = await begun()
      const changing = change === 'deletion' ? replicas.drop(one) : replicas.cut(one, 2)
      const files = new FileSystem()
      for (const { path, end } of replicas.logManager.filesNow()) {
        files.makeFolder(dirname(path))
        const bytes = Buffer.from(replicas.disk.files.peek(path))
        files.poke(path, bytes.fill(0, Math.min(end ?? bytes.length, bytes.length)))
      }
      await changing
      await replicas.logManager.close()
      const restored = await Copies.open(new MemoryDisk({ files }), { straight })
      await restored.logManager.close()
      assert.deepEqual([restored.damage, restored.copy(1).nextOffset], [[], 4])
    })

  /** A disk on which what lies under `folder` comes to a standstill, and goes on. */
  function stillable(folder = 'journal'): { disk: MemoryDisk; still: () => void; goOn: () => void } {
    let waiting: (() => void)[] | null = null
    const disk = new MemoryDisk({
      schedule: ({ path }, _stallMs, task) => {
        if (waiting !== null && path.startsWith(folder)) waiting.push(task)
        else setImmediate(task)
      },
    })
    const goOn = () => {
      for (const task of waiting ?? []) setImmediate(task)
      waiting = null
    }
    const still = () => {
      waiting = []
    }
    return { disk, still, goOn }
  }

  it('are written only after the journal has recorded that their replica exists', async () => {
    const { disk, still, goOn } = stillable()
    const replicas = await Copies.open(disk, { straight })
    still()
    replicas.append(replicas.begin(1), large('first '))
    await rest(60)
    const wasWritten = has(replicas, 'first ', '.log')
    goOn()
    await replicas.settled()
    const where = ['.log', '.journal'].filter(ending => has(replicas, 'first ', ending))
    await replicas.logManager.close()
    assert.deepEqual([wasWritten, where], [false, ['.log']])
  })

  it('do not overtake pending journal entries of an earlier replica of the segment', async () => {
    const { disk, still, goOn } = stillable()
    const replicas = await Copies.open(disk, { straight })
    const former = replicas.begin(1)
    await replicas.settled()
    still()
    replicas.append(former)
    await rest()
    // The group that is under way has the first only.
    replicas.append(former)
    replicas.dropInPart(former)
    replicas.append(replicas.begin(1), large('new '))
    await rest()
    goOn()
    const next = await replicas.restart()
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0]])
    await next.logManager.close()
  })

  it('are all still there after a crash that comes before their truncation is durable', async () => {
    const { disk, still } = stillable()
    const { replicas, one } = await begun(disk)
    still()
    replicas.committed = 2
    replicas.cut(one, 2)
    replicas.seal(one)
    while (await replicas.log.flush.flushNext(1 << 20));
    const next = await Copies.open(replicas.disk.losePower({}).disk, { straight })
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0, 1, 2, 3]])
    await next.logManager.close()
  })

  it('are reported as a hole if their segment file is missing or corrupt', async () => {
    for (const spoil of ['remove', 'flip'] as const) {
      const { replicas, one } = await begun()
      const { disk } = replicas.disk.losePower({})
      if (spoil === 'remove') disk.files.remove(one.logPath)
      else {
        const bytes = Buffer.from(disk.files.peek(one.logPath))
        bytes[bytes.length - 1]! ^= 1
        disk.files.poke(one.logPath, bytes)
      }
      const next = await Copies.open(disk, { straight })
      assert.equal(next.damage.length, 1)
      assert.deepEqual(next.copy(1).holes, [{ from: spoil === 'remove' ? 1 : 3, to: 4 }])
      await next.logManager.close()
    }
  })

  it('take effect before a later fence, append, truncation and seal of their replica', async () => {
    const replicas = await Copies.open(new MemoryDisk({}), { straight })
    replicas.committed = 0
    const one = replicas.begin(1)
    await replicas.settled()
    const order: string[] = []
    replicas.append(one, large('first '), () => order.push('first'))
    replicas.append(one, large('second '), () => order.push('second'))
    replicas.fence(one, 9)
    replicas.append(one, testBatch(), () => order.push('third'))
    replicas.cut(one, 2)
    replicas.seal(one)
    const next = await replicas.restart()
    assert.deepEqual(order, ['first', 'second', 'third'])
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0, 1]])
    assert.deepEqual([next.copy(1).facts.fenceEpoch, next.copy(1).facts.sealedEnd], [9, 2])
    await next.logManager.close()
  })

  it('are found in the segment file after a graceful stop', async () => {
    const { replicas } = await begun()
    await replicas.logManager.close()
    assert.ok(!has(replicas, 'first ', '.journal'))
    const next = await Copies.open(replicas.disk.kill({}), { straight })
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0, 1, 2, 3]])
    await next.logManager.close()
  })

  it('survive a stop during their write', async () => {
    const { disk, still, goOn } = stillable('topics')
    const { replicas, one } = await begun(disk)
    still()
    replicas.append(one, large('fourth '))
    await rest()
    const closing = replicas.logManager.close()
    goOn()
    await closing
    const next = await Copies.open(disk.kill({}), { straight })
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0, 1, 2, 3, 4]])
    await next.logManager.close()
  })

  it('are still readable after the bypass is turned off, and new batches go to the journal', async () => {
    const { replicas } = await begun()
    const off = { straight: { ...straight, inCluster: false } }
    const next = await Copies.open(replicas.disk.losePower({}).disk, off)
    next.committed = 0
    next.append(next.copy(1), large('fourth '))
    await next.settled()
    assert.ok(has(next, 'fourth ', '.journal') && !has(next, 'fourth ', '.log'))
    const last = await Copies.open(next.disk.losePower({}).disk, off)
    assert.deepEqual([last.damage, await last.offsets(last.copy(1))], [[], [0, 1, 2, 3, 4]])
    last.seal(last.copy(1))
    await last.flush()
    assert.ok(last.copy(1).isFlushed && has(last, 'fourth ', '.log'))
    await last.logManager.close()
  })

  it('are not reported as lost if a crash interrupts their truncation after a checkpoint', async () => {
    for (const inCluster of [true, false]) {
      const { disk, still } = stillable()
      const replicas = await Copies.open(disk, { straight: { ...straight, inCluster } })
      const one = replicas.begin(1)
      for (let i = 0; i < 200; i++) {
        replicas.append(one, testBatch({ fill: 200 }))
        if (i % 10 === 9) await replicas.flush()
      }
      const { flusher, files } = replicas.logManager
      const { kick } = flusher
      delete (flusher as { kick?: unknown }).kick
      while (files.freeable() > 1) {
        flusher.kick()
        await rest()
      }
      flusher.kick = kick
      assert.ok((files.live[0]?.seq ?? 0) > 1, 'only the table has what the journal said of the copy')
      replicas.committed = 201
      for (const text of ['first ', 'second ', 'third ']) replicas.append(one, large(text))
      await replicas.flush()
      // The checkpoint goes with it, and says how far the copy was durable.
      replicas.append(one)
      await replicas.settled()
      still()
      replicas.begin(2, 1000)
      await rest()
      // The group that is under way has another copy only, and a power loss may leave all of it.
      replicas.cut(one, 201)
      replicas.seal(one)
      await replicas.logManager.adoptReplicas()
      const next = await Copies.open(replicas.disk.losePower({}).disk, { straight })
      const { nextOffset, holes, facts } = next.copy(1)
      // As before the cut, or without what only the journal had.
      const expected = inCluster ? [204, null] : [201, 201]
      assert.deepEqual([next.damage, holes, nextOffset, facts.sealedEnd], [[], [], ...expected])
      await next.logManager.close()
    }
  })

  it('stay truncated in a sealed segment, even if the journal entry of the truncation is corrupt', async () => {
    const { replicas, one } = await begun()
    replicas.committed = 2
    const { file, position } = replicas.logManager.journal.end
    replicas.cut(one, 2)
    await replicas.settled()
    replicas.seal(one)
    await replicas.settled()
    const { disk } = replicas.disk.losePower({})
    const path = file?.name as string
    const bytes = Buffer.from(disk.files.peek(path))
    bytes[position + 20]! ^= 1
    disk.files.poke(path, bytes)
    const next = await Copies.open(disk, { straight })
    assert.deepEqual([next.copy(1).nextOffset, next.copy(1).holes], [2, []])
    assert.deepEqual(await next.offsets(next.copy(1)), [0, 1])
    await next.logManager.close()
  })

  it('finish their write before a new replica of the same segment writes to the journal', async () => {
    const { disk, still, goOn } = stillable('topics')
    const replicas = await Copies.open(disk, { straight })
    replicas.committed = 0
    const former = replicas.begin(1)
    await replicas.settled()
    still()
    replicas.append(former, large('former '))
    await rest()
    replicas.dropInPart(former)
    const one = replicas.begin(1)
    replicas.fence(one, 9)
    replicas.append(one)
    await rest()
    goOn()
    const next = await replicas.restart()
    assert.deepEqual([next.damage, next.copy(1).facts.fenceEpoch], [[], 9])
    assert.deepEqual(await next.offsets(next.copy(1)), [0])
    await next.logManager.close()
  })

  it('are durably removed from the segment file after a truncation, despite power losses', async () => {
    for (let seed = 1; seed <= 8; seed++) {
      const { replicas, one } = await begun(new MemoryDisk({ prng: new Prng(seed) }))
      replicas.committed = 2
      await replicas.flush()
      replicas.cut(one, 2)
      replicas.seal(one)
      await replicas.settled()
      const next = await Copies.open(replicas.disk.losePower({}).disk, { straight })
      await next.flush()
      assert.ok(next.copy(1).isFlushed)
      const last = await Copies.open(next.disk.losePower({}).disk, { straight })
      assert.ok(has(last, 'first ', '.log') && !has(last, 'second ', '.log'), `seed ${seed}`)
      await last.logManager.close()
    }
  })

  it('are removed from the segment file after a truncation also if crash recovery does the flush', async () => {
    const { replicas, one } = await begun()
    replicas.committed = 2
    replicas.cut(one, 2)
    replicas.seal(one)
    await replicas.settled()
    const next = await Copies.open(replicas.disk.losePower({}).disk, { straight, cacheBytes: 500 }, 2)
    assert.ok(next.copy(1).isFlushed, 'the start did it')
    assert.ok(has(next, 'first ', '.log') && !has(next, 'second ', '.log'))
    await next.logManager.close()
  })
})
