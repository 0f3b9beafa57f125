import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import { ropeOf } from '../base/rope.ts'
import type { ObjectStore } from '../io/object-store.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { withSecondAttempts } from './hedged-requests.ts'

const body = ropeOf(Buffer.alloc(1_000_000))

/** A store whose requests end when the test says so. */
function held() {
  const clock = new ManualClock()
  const asked: (PromiseWithResolvers<never> & { atMs: number; signal: AbortSignal | undefined })[] = []
  const ask = (signal?: AbortSignal) => {
    const request = { ...Promise.withResolvers<never>(), atMs: clock.monotonicMs(), signal }
    asked.push(request)
    return request.promise
  }
  const inner: ObjectStore = {
    put: (_key, _body, _sum, _onlyNew, signal) => ask(signal),
    get: () => ask(),
    list: () => ask(),
    remove: () => ask(),
    close: async () => {},
  }
  return { clock, asked, store: withSecondAttempts(inner, clock) }
}

test('an unanswered PUT is repeated with backoff, and only the first and newest attempts stay open', async () => {
  const { clock, asked, store } = held()
  const putting = store.put('a', body, 0, true)
  await clock.run(24_000)
  assert.deepEqual(
    asked.map(({ atMs }) => atMs / 1000),
    [0, 1, 3, 7, 15, 23],
  )
  assert.deepEqual(
    asked.map(({ signal }) => signal?.aborted),
    [false, true, true, true, true, false],
  )
  asked[5]?.resolve('exists' as never)
  assert.equal(await putting, 'exists')
  assert.equal(asked[0]?.signal?.aborted, true)
  assert.equal(clock.pendingTimers, 0)
})

test('an error from a repeated object store request is ignored, unless the object is missing', async () => {
  const { clock, asked, store } = held()
  const getting = assert.rejects(store.get('a', { last: 1 }), { code: 'STORE_MISSING' })
  await clock.run(1000)
  asked[1]?.reject(new TidelogError('STORE_BUSY', 'one write a second'))
  await clock.run(2000)
  asked[2]?.reject(new TidelogError('STORE_MISSING', 'no such object'))
  await getting
})

for (const [name, end] of [
  ['took', (first: PromiseWithResolvers<never>) => first.resolve('stored' as never)],
  ['failed after', (first: PromiseWithResolvers<never>) => first.reject(new TidelogError('STORE_UNKNOWN', 'silent'))],
] as const) {
  test(`a slow PUT is not repeated early if the previous PUT ${name} two minutes`, async () => {
    const { clock, asked, store } = held()
    const before = store.put('a', body, 0, true).catch(() => null)
    await clock.run(120_000)
    end(asked[0] as PromiseWithResolvers<never>)
    await before
    asked.length = 0
    void store.put('b', body, 0, true)
    await clock.run(130_000)
    assert.equal(asked.length, 1)
    // A small request has its own measure.
    void store.list('', '')
    await clock.run(1000)
    assert.equal(asked.length, 3)
  })
}
