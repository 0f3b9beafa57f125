/** The simulated store: the contract in fair weather, and that its faults are what they say. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../../src/base/prng.ts'
import type { Clock } from '../../src/io/clock.ts'
import { pagesOf } from '../../src/io/object-store.ts'
import { fairWeather, SimulatedBucket, type StoreFaultRates } from '../../src/io/testing/object-store.ts'
import { put, storeContract, textOf } from './contract.ts'

/** Whatever takes time is due at the next turn, in order. */
const hurried: Clock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  setTimer(_delayMs, task) {
    const timer = setImmediate(task)
    return { cancel: () => clearImmediate(timer) }
  },
}

storeContract('the simulated store', {
  async open() {
    const store = new SimulatedBucket(hurried, new Prng(1)).connect()
    return { store, close: () => store.close() }
  },
})

describe('the simulated store', () => {
  const opened = (weather: Partial<StoreFaultRates>) => {
    const misuses: string[] = []
    const bucket = new SimulatedBucket(hurried, new Prng(7), { onMisuse: what => misuses.push(what) })
    bucket.weather = { ...fairWeather, ...weather }
    return { bucket, store: bucket.connect(), misuses }
  }

  it('may store an object although the response is lost', async () => {
    const { bucket, store } = opened({ answerLost: 1 })
    await assert.rejects(put(store, 'a', 'x'), { code: 'STORE_UNKNOWN' })
    assert.ok(bucket.objects.has('a'))
  })

  it('may apply a request late, even after its sender has died', async () => {
    const { bucket } = opened({ late: 1 })
    let isAlive = true
    const store = bucket.connect(() => isAlive)
    void put(store, 'a', 'x')
    isAlive = false
    for (let turn = 0; turn < 5 && !bucket.objects.has('a'); turn++) await new Promise(resolve => setImmediate(resolve))
    assert.ok(bucket.objects.has('a'))
  })

  it('may send short and empty pages of a listing, which together still have every key', async () => {
    const { store } = opened({ shortPage: 1 })
    const keys = [...'abcdef'].map(name => `a/${name}`)
    for (const key of keys) await put(store, key, 'x')
    const pages: string[][] = []
    for await (const { entries } of pagesOf(store, 'a/')) {
      pages.push(entries.map(({ key }) => key))
      if (pages.flat().length >= keys.length) break
    }
    assert.deepEqual(pages.flat(), keys)
    assert.ok(pages.some(page => page.length === 0))
  })

  it('corrupts the bytes of a read, but not the stored object', async () => {
    const { bucket, store } = opened({ flipped: 1 })
    await put(store, 'a', '0123456789')
    assert.notEqual(textOf((await store.get('a', { last: 10 })).bytes), '0123456789')
    bucket.weather = fairWeather
    assert.equal(textOf((await store.get('a', { last: 10 })).bytes), '0123456789')
  })

  it('reports a key that is written with two different contents, also after a delete', async () => {
    const { store, misuses } = opened({})
    await put(store, 'a', 'x')
    await put(store, 'a', 'x')
    assert.deepEqual(misuses, [])
    await store.remove(['a'])
    await put(store, 'a', 'y')
    assert.equal(misuses.length, 1)
  })

  it('may fail to remove some objects, and returns their keys', async () => {
    const { bucket, store } = opened({ notRemoved: 0.5 })
    const keys = Array.from({ length: 40 }, (_, index) => `a/${index}`)
    for (const key of keys) await put(store, key, 'x')
    const failed = await store.remove(keys)
    assert.ok(failed.length > 5 && failed.length < 35)
    assert.deepEqual([...bucket.objects.keys()].sort(), [...failed].sort())
  })
})
