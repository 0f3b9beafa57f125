import assert from 'node:assert/strict'
import { it } from 'node:test'
import { isClosed } from '../../base/errors.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { ByteRateLimiter } from '../../objects/byte-rate-limiter.ts'

const turn = () => new Promise<void>(resolve => setImmediate(resolve))

it('callers that share a rate limiter stay within its bytes per second together', async () => {
  const clock = new ManualClock()
  const lifetime = new ServiceLifetime(clock)
  const pace = new ByteRateLimiter(
    clock,
    waitMs => lifetime.sleep(waitMs),
    () => 1000,
  )
  const taken: string[] = []
  const take = (name: string, bytes: number) => pace.take(bytes).then(() => void taken.push(name))
  const all = [take('a', 500), take('b', 2000), take('c', 1)]
  await turn()
  assert.deepEqual(taken, ['a'])
  clock.advance(500)
  await turn()
  assert.deepEqual(taken, ['a', 'b'])
  clock.advance(1999)
  await turn()
  assert.deepEqual(taken, ['a', 'b'])
  clock.advance(1)
  await Promise.all(all)
  const late = pace.take(1000)
  const last = pace.take(1)
  lifetime.end()
  const ends = await Promise.allSettled([late, last])
  assert.ok(ends.every(end => end.status === 'rejected' && isClosed(end.reason)))
  await assert.rejects(
    lifetime.within(() => Promise.resolve(1)),
    { code: 'CLOSED' },
  )
  assert.equal(clock.pendingTimers, 0)
})

it('raising the rate of a rate limiter ends a wait that began under the lower rate', async () => {
  const clock = new ManualClock()
  const lifetime = new ServiceLifetime(clock)
  let rate = 1
  const pace = new ByteRateLimiter(
    clock,
    waitMs => lifetime.sleep(waitMs),
    () => rate,
  )
  await pace.take(1 << 20)
  let isTaken = false
  void pace.take(1).then(() => {
    isTaken = true
  })
  await clock.run(5000)
  assert.equal(isTaken, false)
  rate = 1 << 20
  await clock.run(2000)
  assert.equal(isTaken, true)
})

it('a rate limiter with an unlimited rate delays no caller', async () => {
  for (const unlimited of [Number.MAX_SAFE_INTEGER, Number.POSITIVE_INFINITY]) {
    const pace = new ByteRateLimiter(
      new ManualClock(),
      waitMs => assert.fail(`a caller waits ${waitMs} ms at a rate of ${unlimited}`),
      () => unlimited,
    )
    for (let i = 0; i < 1000; i++) await pace.take(64 << 20)
  }
})
