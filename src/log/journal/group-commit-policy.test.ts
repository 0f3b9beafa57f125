import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ropeOf } from '../../base/rope.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { freshJournal } from '../testing/journal.ts'
import { commitPaceSettings } from './group-commit-policy.ts'
import type { JournalEntry } from './journal-entry.ts'
import { entryKinds } from './journal-format.ts'

const intervalMs = 4
const syncMs = 0.5
const body = ropeOf(Buffer.alloc(100))

/** A journal whose writes take `syncMs`, in simulated time. */
async function setUp(interval = intervalMs, isCpuShort?: () => boolean) {
  const disk = { syncMs }
  const clock = new ManualClock()
  let isTimed = false
  const sizes = { fileBytes: 4 << 20, firstFileBytes: 4 << 20, bytesMax: 8 << 20, groupBytesMax: 1 << 20 }
  const { journal } = await freshJournal(
    { clock, settings: { ...sizes, pace: commitPaceSettings(interval, isCpuShort) } },
    {
      schedule: (_operation, _stallMs, task) => void (isTimed ? clock.setTimer(disk.syncMs, task) : setImmediate(task)),
    },
  )
  isTimed = true
  const tookMs: number[] = []
  const append = (then = () => {}, more: Partial<JournalEntry> = {}) => {
    const fromMs = clock.monotonicMs()
    const durable = () => {
      tookMs.push(clock.monotonicMs() - fromMs)
      then()
    }
    const entry = { kind: entryKinds.batch, segmentId: 1, base: 0, end: 16, body, placed() {}, written() {}, durable }
    journal.append({ ...entry, mayWait: true, ...more })
  }
  /** Two batches every two milliseconds, the second during the sync of the first, whatever the responses do. */
  const sendSteadily = (forMs: number, more: Partial<JournalEntry> = {}) => {
    for (let atMs = 0; atMs < forMs; atMs += 2) {
      for (const laterMs of [0.1, 0.4]) clock.setTimer(atMs + laterMs, () => append(undefined, more))
    }
  }
  const sendInTurn = (thinkMs: number) => append(() => clock.setTimer(thinkMs, () => sendInTurn(thinkMs)))
  return { clock, disk, journal, tookMs, append, sendSteadily, sendInTurn }
}

describe('the commit interval, which delays journal syncs to combine them,', () => {
  it('cuts the syncs of a steady load to a quarter, and delays no batch by more than the interval', async () => {
    const { clock, journal, tookMs, sendSteadily } = await setUp()
    sendSteadily(600)
    await clock.run(200)
    const before = journal.stats.groups
    await clock.run(400)
    assert.equal(journal.stats.groups - before, 400 / intervalMs)
    assert.ok(Math.max(...tookMs) <= intervalMs + syncMs + 0.01, `${Math.max(...tookMs)} ms`)
  })

  it('by default applies while CPU time is short, and not when the CPU is free again', async () => {
    let isShort = false
    const { clock, tookMs, sendSteadily } = await setUp(intervalMs, () => isShort)
    sendSteadily(1200)
    for (isShort of [false, true, false]) {
      await clock.run(200)
      tookMs.length = 0
      await clock.run(200)
      assert.equal(Math.max(...tookMs) > 2 * syncMs, isShort)
    }
  })

  it('by default applies while the disk is saturated, but not after a few slow syncs', async () => {
    const { clock, disk, journal, sendSteadily } = await setUp(intervalMs, () => false)
    sendSteadily(3400)
    const groupsAfter = async (forMs: number, eachMs: number) => {
      disk.syncMs = eachMs
      await clock.run(forMs)
      const before = journal.stats.groups
      await clock.run(100)
      return journal.stats.groups - before
    }
    assert.equal(await groupsAfter(200, 2), 100 / 2)
    assert.equal(await groupsAfter(500, 2), 100 / intervalMs)
    assert.equal(await groupsAfter(2200, syncMs), 100)
  })

  it('detects a load even when it delays nothing, and postpones the idle marker until the load ends', async () => {
    const { clock, journal, tookMs, sendSteadily } = await setUp(intervalMs, () => false)
    const before = journal.stats.groups
    const marks = () => journal.stats.groups - before - tookMs.length
    sendSteadily(300)
    await clock.run(300)
    assert.deepEqual([journal.isLoaded, marks()], [true, 0])
    await clock.run(300)
    assert.deepEqual([journal.isLoaded, marks()], [false, 1])
  })

  it('never delays a single producer, even if its requests have several batches', async () => {
    const { clock, journal, tookMs, append } = await setUp()
    const request = () => {
      append()
      append(() => clock.setTimer(0.25, request))
    }
    const before = journal.stats.groups
    request()
    await clock.run(400)
    assert.deepEqual(new Set(tookMs), new Set([syncMs]))
    assert.equal(journal.stats.groups - before, tookMs.length / 2)
  })

  it('does not delay batches while few records arrive', async () => {
    const { clock, tookMs, sendSteadily } = await setUp()
    sendSteadily(400, { end: 1 })
    await clock.run(400)
    assert.ok(Math.max(...tookMs) < 2 * syncMs)
  })

  // The first are back at once, the others only late in each wait.
  for (const thinkMs of [0.2, 1.7]) {
    it(`barely slows producers that wait for each response and then pause for ${thinkMs} ms`, async () => {
      const counts: number[] = []
      for (const interval of [0, intervalMs]) {
        const { clock, tookMs, sendInTurn } = await setUp(interval)
        for (let i = 0; i < 3; i++) clock.setTimer(i * 0.3, () => sendInTurn(thinkMs + i / 20))
        await clock.run(1500)
        counts.push(tookMs.length)
        assert.equal(Math.max(...tookMs) > 3 * syncMs, interval > 0, 'it was tried')
      }
      const [without, withIt] = counts as [number, number]
      assert.ok(withIt > 0.88 * without, `${withIt} of ${without}`)
    })
  }

  const urgent: Record<string, Partial<JournalEntry>> = {
    'the metadata': { kind: entryKinds.raftEntry, mayWait: false },
    'a batch that may not wait': { mayWait: false },
    'a batch of a relaxed topic': { isEager: true },
    'a large batch': { body: ropeOf(Buffer.alloc(512 << 10)) },
  }
  for (const [what, entry] of Object.entries(urgent)) {
    it(`does not delay ${what}`, async () => {
      const { clock, append, sendSteadily } = await setUp()
      sendSteadily(300)
      await clock.run(250)
      // At every moment of a wait.
      for (let i = 0; i < 4; i++) {
        await clock.run(5 + i)
        let isDurable = false
        append(() => (isDurable = true), entry)
        await clock.run(3 * syncMs)
        assert.ok(isDurable)
      }
    })
  }

  it('is cut short when the journal is closed, and the waiting entries are stored', async () => {
    const { clock, journal, append, sendSteadily } = await setUp()
    sendSteadily(300)
    await clock.run(250)
    const { groups } = journal.stats
    while (journal.stats.groups === groups) await clock.run(0.1)
    let isDurable = false
    append(() => (isDurable = true))
    await clock.run(2 * syncMs)
    assert.ok(!isDurable)
    const closed = journal.close()
    await clock.run(2 * syncMs)
    assert.ok(isDurable)
    await clock.run(2 * syncMs)
    await closed
  })
})
