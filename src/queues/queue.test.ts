import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../base/prng.ts'
import { backoffMs } from './retries.ts'
import { defaults, Harness } from './testing/harness.ts'
import type { Acknowledgement, Acquisition } from './types.ts'

const rangesOf = (taken: Acquisition | null) => taken?.acquired.map(({ from, to }) => [from, to]) ?? []

describe('acquiring records from a queue', () => {
  const batches = [0, 10, 20].map(from => ({ from, to: from + 10 }))

  it('returns whole batches or an exact count, up to the limit on locked records', () => {
    const h = new Harness({ locksMax: 25 })
    h.read(0, 30)
    assert.deepEqual(rangesOf(h.take(3, { batches })), [[0, 3]])
    assert.deepEqual(rangesOf(h.take(8, { batches, wholeBatches: true })), [[3, 20]])
    assert.deepEqual(rangesOf(h.take(8, { batches, wholeBatches: true })), [[20, 25]])
    assert.equal(h.queue.nextRead(), null)
    assert.equal(h.queue.hasChange, false)
  })

  it('delivers 10,000 later records while one record stays locked', () => {
    const h = new Harness()
    h.read(0, 10_001)
    h.take(1, { member: 'slow' })
    for (let from = 1; from <= 10_000; from += 500) {
      assert.deepEqual(rangesOf(h.take(500)), [[from, from + 500]])
      h.acknowledge('accept', from, from + 500)
    }
    const { lag, locked, startOffset, oldestOffset } = h.queue.summary(10_001)
    assert.deepEqual([lag, locked, startOffset, oldestOffset], [1, 1, 0, 0])
  })

  it('returns ever fewer records at a time as they near the delivery limit, and finally one', () => {
    const h = new Harness({ deliveryLimit: 6 })
    h.read(0, 100)
    const counts = Array.from({ length: 6 }, () => {
      const count = h.take(100)?.count ?? 0
      h.acknowledge('release', 0, count)
      return count
    })
    assert.deepEqual(counts, [100, 100, 100, 50, 25, 1])
    assert.equal(h.queue.summary(100).dead, 1)
  })

  it('does not count as a delivery attempt if it is undone', () => {
    const h = new Harness()
    h.read(0, 4)
    const taken = h.take(4) as Acquisition
    h.acknowledge('release', 1)
    h.take(1)
    h.queue.undoTake(taken)
    assert.deepEqual(h.take(4)?.acquired, [
      { from: 0, to: 1, deliveryCount: 1 },
      { from: 2, to: 4, deliveryCount: 1 },
    ])
  })

  it('stops for new records when memory is full, while acknowledgements and redeliveries continue', () => {
    const h = new Harness()
    h.read(0, 2)
    h.take(2)
    h.queue.setMemory('full')
    h.read(2, 10)
    assert.equal(h.queue.nextRead(), null)
    assert.deepEqual([h.acknowledge('accept', 0), h.acknowledge('release', 1)], ['ok', 'ok'])
    assert.deepEqual(rangesOf(h.take(10)), [[1, 2]])
  })

  it('advances by at most 2^20 offsets at a time in a batch that claims two billion offsets', () => {
    const h = new Harness()
    h.read(0, 2 ** 31)
    assert.equal(h.queue.scanFrom(), 2 ** 20)
  })
})

describe('a queue', () => {
  it("applies none of a request's acknowledgements if one of them is refused", () => {
    const h = new Harness()
    h.read(0, 10)
    h.take(5)
    const first: Acknowledgement = { from: 0, to: 2, type: 'accept' }
    const refused: [Partial<Acknowledgement>, string][] = [
      [{ from: 1, to: 3 }, 'invalid'],
      [{ from: 4, to: 3 }, 'invalid'],
      [{ to: 3.5 }, 'invalid'],
      [{ type: 'keep' as never }, 'invalid'],
      [{ delayMs: Number.NaN }, 'invalid'],
      [{ to: 6 }, 'notLocked'],
      [{ to: 2 ** 53 }, 'notLocked'],
    ]
    for (const [part, outcome] of refused)
      assert.deepEqual(h.queue.acknowledge({ member: 'a' }, [first, { ...first, from: 2, to: 3, ...part }]), {
        outcome,
      })
    assert.deepEqual([h.queue.summary(10).locked, h.queue.hasChange], [5, false])
  })

  it('redelivers the records of a departed member at once, without backoff', () => {
    const h = new Harness({ backoffMs: 1000 })
    h.read(0, 3)
    h.take(3)
    h.queue.releaseMember('a')
    assert.deepEqual(h.take(3)?.acquired, [{ from: 0, to: 3, deliveryCount: 2 }])
  })

  it('doubles the retry backoff with each delivery, up to the maximum and with jitter', () => {
    const prng = new Prng(1)
    const config = { ...defaults, backoffMs: 1000, backoffMsMax: 6000 }
    for (const [count, lowest] of [
      [1, 1000],
      [2, 2000],
      [3, 4000],
      [4, 5000],
      [1000, 5000],
    ] as const) {
      const waits = Array.from({ length: 50 }, () => backoffMs(count, config, prng))
      assert.ok(waits.every(waitMs => waitMs >= lowest && waitMs <= lowest * 1.2) && new Set(waits).size > 25)
    }
  })
})

describe("a queue's time handling", () => {
  it('expires locks by the monotonic clock, and delays by the wall clock', () => {
    const h = new Harness({ delays: true, lockMs: 500 })
    h.read(0, 2, offset => ({ dueMs: h.clock.wallMs + offset * 60_000 }))
    assert.deepEqual(rangesOf(h.take(2)), [[0, 1]])
    assert.equal(h.queue.nextTickInMs(), 500)
    h.clock.wallMs += 60_000
    h.pass(0)
    assert.deepEqual(rangesOf(h.take(2)), [[1, 2]])
    h.clock.wallMs -= 3_600_000
    h.pass(500)
    assert.deepEqual(rangesOf(h.take(2)), [[0, 2]])
  })

  it('delivers no delayed record while the clock cannot be trusted', () => {
    const h = new Harness({ delays: true })
    h.clock.trusted = 'none'
    h.read(0, 2, offset => ({ dueMs: offset * (h.clock.wallMs - 1) }))
    h.pass(1)
    assert.deepEqual(rangesOf(h.take(2)), [[0, 1]])
    h.clock.trusted = 'full'
    h.pass(0)
    assert.deepEqual(rangesOf(h.take(2)), [[1, 2]])
  })

  it('counts records deleted by retention as expired, unless they are locked or waiting to be dead-lettered', () => {
    const h = new Harness({ deadLetters: true })
    h.read(0, 10)
    h.take(3)
    h.acknowledge('reject', 0)
    h.write()
    assert.equal(h.stored.summary(30, 0, 20).expired, 19)
    h.queue.expireBelow(20)
    assert.deepEqual([h.acknowledge('accept', 1), h.acknowledge('release', 2)], ['ok', 'ok'])
    h.write()
    assert.deepEqual(h.reload().deadLetters(5), [{ offset: 0, deliveryCount: 1, cause: 'rejected' }])
    h.queue.expireBelow(20)
    assert.deepEqual(h.queue.summary(30), h.stored.summary(30, 0, 20))
    assert.deepEqual([h.queue.summary(30).expired, h.queue.summary(30).lag], [18, 11])
  })
})

describe('a concurrency limit per key', () => {
  it("holds back a key's next job after a lock expires for the last time, until that failure can be recorded", () => {
    const h = new Harness({ keyConcurrency: 1, deliveryLimit: 1, storesFinalStates: true })
    h.read(0, 3, () => ({ key: 7 }))
    h.take(3)
    h.pass(defaults.lockMs)
    assert.equal(h.take(3), null)
    h.pass(defaults.lockMs)
    assert.deepEqual(rangesOf(h.take(3)), [[1, 2]])
  })
})

describe('a queue at its memory limit', () => {
  for (const config of [{ order: 'key' }, { keyConcurrency: 1 }] as const)
    it(`stops reading the keys of further records, also after a reload, with ${JSON.stringify(config)}`, () => {
      const h = new Harness(config)
      const read = () => h.read(0, 10_000, () => ({ key: 7 }))
      read()
      h.queue.touch()
      h.write()
      h.reload().setMemory('full')
      read()
      assert.deepEqual([rangesOf(h.take(10)), h.queue.nextRead(), h.queue.lacksMemory(10_000)], [[[0, 1]], null, true])
      h.acknowledge('accept', 0)
      h.write()
      assert.deepEqual([rangesOf(h.take(10)), h.queue.scanFrom()], [[[1, 2]], 4096])
    })
})
