import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import { ropeOf } from '../base/rope.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { RetryingStoreGets } from './store-gets.ts'

type Latency = (request: number) => number

/** A store that answers each request after so many ms. */
function getsWith(latencyMs: Latency, bytesPerSecondMax = Number.POSITIVE_INFINITY) {
  const clock = new ManualClock()
  const asked: { readonly atMs: number }[] = []
  const store = {
    async get() {
      const ms = latencyMs(asked.push({ atMs: clock.monotonicMs() }))
      await new Promise<void>(resolve => clock.setTimer(ms, resolve))
      return { bytes: ropeOf(Buffer.alloc(1000)), size: 1000 }
    },
  }
  const gets = new RetryingStoreGets(store, clock, () => bytesPerSecondMax)
  const get = () => gets.get({ key: 'k', range: { from: 0, length: 1000 }, askedMs: () => clock.monotonicMs() })
  return { clock, asked, gets, get }
}

describe('GET requests to the object store', () => {
  it('are repeated if one is much slower than the others, but not if all are slow', async () => {
    const { clock, asked, get } = getsWith(request => (request === 201 ? 60_000 : 10 + (request % 5)))
    for (let i = 0; i < 200; i++) await Promise.all([get(), clock.run(20)])
    const slow = get()
    await clock.run(30)
    assert.equal((await slow).size, 1000)
    assert.equal(asked.length, 202)
    const all = getsWith(request => (request <= 200 ? 10 : 1000))
    for (let i = 0; i < 200; i++) await Promise.all([all.get(), all.clock.run(20)])
    for (let i = 0; i < 50; i++) await Promise.all([all.get(), all.clock.run(2000)])
    assert.ok(all.asked.length <= 250 * 1.05, `${all.asked.length} requests for 250 gets`)
  })

  it('run at most sixteen at a time', async () => {
    const { clock, asked, get } = getsWith(() => 100)
    const all = Promise.all(Array.from({ length: 40 }, get))
    await clock.run(50)
    assert.equal(asked.length, 16)
    await clock.run(300)
    await all
    assert.equal(asked.length, 40)
  })

  it('stay within the configured byte rate', async () => {
    const { clock, asked, get } = getsWith(() => 1, 10_000)
    const all = Promise.all(Array.from({ length: 10 }, get))
    await clock.run(1000)
    await all
    assert.deepEqual(
      asked.map(({ atMs }) => atMs),
      Array.from({ length: 10 }, (_, i) => i * 100),
    )
  })

  it('that are waiting to retry resume as soon as another GET succeeds', async () => {
    let isAway = true
    const clock = new ManualClock()
    const store = {
      async get() {
        if (isAway) throw new TidelogError('STORE_BUSY', '503')
        return { bytes: ropeOf(Buffer.alloc(1)), size: 1 }
      },
    }
    const gets = new RetryingStoreGets(store, clock)
    const get = (key: string) => gets.get({ key, range: { last: 1 }, askedMs: () => clock.monotonicMs() })
    const waiting = get('a')
    await clock.run(50_000)
    assert.ok(gets.awayMs >= 50_000)
    isAway = false
    await get('b')
    await clock.run(0)
    assert.equal((await waiting).size, 1)
    assert.equal(gets.awayMs, 0)
  })
})
