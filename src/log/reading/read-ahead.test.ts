import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { flattenRope } from '../../base/rope.ts'
import type { Fault, Operation } from '../../io/testing/disk.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import { Gate, rest, until } from '../testing/journal.ts'
import { storedAt, type TestBatch, TestPartition, testBatch } from '../testing/log.ts'
import { keepMs } from './read-ahead.ts'

const drafts = Array.from({ length: 40 }, (_, i) => testBatch({ records: 1, fill: 500, text: `${10 + i}` }))
const batchBytes = (drafts[0] as TestBatch).bytes.length
/** What a read ahead reserves: no read takes less of a file. */
const windowBytes = 64 * 1024

/** A sealed segment that is only in its file. Each read asks for two batches. */
async function onDisk(bytesMax = 8 * windowBytes, sharedBytesMax = 0) {
  const written = await TestPartition.fresh()
  for (const draft of drafts) await written.acknowledged(draft)
  await written.roll()
  await written.flush()
  const gate = new Gate()
  const disk = { reads: 0, isBroken: false }
  const fault = ({ kind, path }: Operation): Fault | null => {
    if (kind !== 'read' || !path.endsWith('.log')) return null
    disk.reads++
    return disk.isBroken ? { error: 'EIO' } : null
  }
  const settings = { readAhead: { readBytesMin: 2 * batchBytes, bytesMax, sharedBytesMax } }
  const restarted = await written.restart()
  const t = await TestPartition.open(restarted.disk.kill({ fault, schedule: gate.schedule }), restarted.chain, {
    settings,
  })
  const replica = t.log.replicas[0] as SegmentReplica
  const read = async (from: number, { limit = drafts.length, batches = 2 } = {}) => {
    const request = { from: from as Offset, bytesMax: batches * batchBytes, minOne: true }
    const { error, records, release } = await t.log.readReplica(replica, request, limit as Offset)
    const bytes = Buffer.from(flattenRope(records))
    release?.()
    return error === 'NONE' ? bytes : error
  }
  /** Leaves the two batches at `from + 4` read ahead. */
  const begin = async (from: number) => {
    await read(from)
    await read(from + 2)
    await rest()
  }
  const hits = () => t.logManager.readAhead?.hits
  const expire = async () => {
    for (let i = 0; i < 2; i++) t.clock.advance(keepMs)
    await rest()
  }
  return { t, replica, gate, disk, read, begin, hits, expire }
}

const stored = (from: number, to: number) =>
  Buffer.concat(drafts.slice(from, to).map((draft, i) => storedAt(from + i, draft)))

describe('reading ahead', () => {
  it('serves a sequential reader from its third read on, and reads each part once', async () => {
    const { t, disk, read, hits } = await onDisk()
    disk.reads = 0
    for (let from = 0; from < drafts.length; from += 2) {
      assert.deepEqual(await read(from), stored(from, from + 2))
      await rest()
    }
    assert.deepEqual([hits(), disk.reads, t.logManager.readBuffers.lentBytes], [18, 20, 0])
  })

  it('is not done for readers that seek, change their fetch size or read little', async () => {
    const { t, read } = await onDisk()
    for (const from of [0, 10, 20, 6]) await read(from)
    await read(8, { batches: 3 })
    for (const from of [30, 31, 32]) await read(from, { batches: 1 })
    await rest()
    assert.equal(t.logManager.readBuffers.lentBytes, 0)
  })

  it('reads nothing twice for a slow reader', async () => {
    const { t, disk, read } = await onDisk()
    disk.reads = 0
    for (let from = 0; from < 20; from += 2) {
      await read(from)
      await t.clock.run(1.6 * keepMs)
    }
    assert.equal(disk.reads, 10)
  })

  it('returns no batch beyond the offset limit of the reader', async () => {
    const { t, read, begin } = await onDisk()
    await begin(0)
    assert.deepEqual(await read(4, { limit: 5 }), stored(4, 5))
    assert.equal(t.logManager.readBuffers.lentBytes, 0)
  })

  it('never serves corrupt bytes: the reader gets the batches before them, and then the error', async () => {
    const { t, replica, read, begin } = await onDisk()
    t.disk.files.flip(replica.logPath, 5 * batchBytes + 100, 1)
    await begin(0)
    assert.deepEqual(await read(4), stored(4, 5))
    await rest()
    assert.equal(await read(5), 'CORRUPT_MESSAGE')
    assert.equal(t.logManager.readBuffers.lentBytes, 0)
  })

  it('does not cache a read error, so a reader fails only if its own read fails too', async () => {
    const { disk, read, begin } = await onDisk()
    await begin(0)
    disk.isBroken = true
    assert.deepEqual(await read(4), stored(4, 6))
    await rest()
    disk.isBroken = false
    assert.deepEqual(await read(6), stored(6, 8))
    await rest()
    disk.isBroken = true
    assert.deepEqual(await read(8), stored(8, 10))
    await assert.rejects(read(10), { code: 'EIO' })
  })

  it('limits the memory for readers that never return, and frees it after a while', async () => {
    const { t, read, begin, hits, expire } = await onDisk(2 * windowBytes)
    await begin(0)
    await begin(6)
    const { lentBytes } = t.logManager.readBuffers
    for (const from of [12, 18, 24]) await begin(from)
    assert.ok(lentBytes > 0)
    assert.equal(t.logManager.readBuffers.lentBytes, lentBytes)
    await expire()
    assert.equal(t.logManager.readBuffers.lentBytes, 0)
    await begin(30)
    assert.deepEqual([await read(34), hits()], [stored(34, 36), 1])
  })

  it('runs at most two disk reads at once, and a reader does not wait for queued read-aheads', async () => {
    const { t, replica, gate, read, begin } = await onDisk()
    for (const from of [0, 10, 20, 30]) await begin(from)
    gate.hold('read')
    for (const from of [4, 14, 24, 34]) await read(from)
    await rest()
    assert.equal(gate.held.length, 2)
    const own = read(36)
    await until(() => gate.held.length === 3)
    gate.open()
    assert.deepEqual(await own, stored(36, 38))
    await t.logManager.close()
    await rest()
    assert.deepEqual([replica.untilUnread(), t.logManager.readBuffers.lentBytes], [null, 0])
  })
})

describe('consumers that read the same part of a file', () => {
  /** Nothing is read ahead. Two consumers have read the first eight batches. */
  async function shared(sharedBytesMax = 8 * windowBytes) {
    const rig = await onDisk(0, sharedBytesMax)
    rig.disk.reads = 0
    const both = await Promise.all([rig.read(0, { batches: 8 }), rig.read(0, { batches: 8 })])
    assert.deepEqual([both, rig.disk.reads], [[stored(0, 8), stored(0, 8)], 1])
    return rig
  }

  it('share one disk read, and each gets only the range that it asked for', async () => {
    const { disk, read } = await shared()
    assert.deepEqual(await read(3), stored(3, 5))
    assert.deepEqual(await read(5, { batches: 8 }), stored(5, 8))
    assert.deepEqual(await read(1, { batches: 8, limit: 4 }), stored(1, 4))
    assert.equal(disk.reads, 1)
  })

  it('each get the error of a failed or corrupt read, and the error is not cached', async () => {
    const { t, replica, disk, read } = await shared()
    disk.isBroken = true
    await Promise.all([8, 8].map(from => assert.rejects(read(from), { code: 'EIO' })))
    disk.isBroken = false
    t.disk.files.flip(replica.logPath, 9 * batchBytes + 100, 1)
    const all = await Promise.all([8, 8, 9, 9].map(from => read(from)))
    assert.deepEqual(all, [stored(8, 9), stored(8, 9), 'CORRUPT_MESSAGE', 'CORRUPT_MESSAGE'])
  })

  it('have their reads cached only after two of them have read the same part', async () => {
    const { t, read } = await onDisk(0, 8 * windowBytes)
    for (const step of [0, 2, 4]) for (const from of [30, 20, 10, 0]) await read(from + step)
    assert.equal(t.logManager.readBuffers.lentBytes, 0)
    await read(10)
    assert.ok(t.logManager.readBuffers.lentBytes > 0)
  })

  it('use no more cache than the limit, and none once only one consumer remains', async () => {
    const { t, read, expire } = await shared(windowBytes)
    for (let from = 8; from < 30; from += 2) await read(from)
    const { lentBytes } = t.logManager.readBuffers
    assert.ok(lentBytes > 0 && lentBytes <= windowBytes, `${lentBytes} bytes`)
    await expire()
    await read(30)
    assert.equal(t.logManager.readBuffers.lentBytes, 0)
  })
})
