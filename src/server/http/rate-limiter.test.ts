import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { RequestRateLimiter } from './rate-limiter.ts'

function paced(bounds = { perSecond: 100, burst: 2, waitMsMax: 1_000 }) {
  const clock = new ManualClock()
  const pace = new RequestRateLimiter(bounds, clock)
  const seen: string[] = []
  const enter = (name: string, from?: string) =>
    pace.enter(
      () => seen.push(name),
      () => seen.push(`no ${name}`),
      from,
    )
  return { clock, pace, seen, enter }
}

describe('the rate limiter of HTTP requests', () => {
  it('admits a burst at once, and later requests in order at its rate', async () => {
    const { clock, seen, enter } = paced()
    for (const name of ['a', 'b', 'c', 'd', 'e', 'f', 'g']) enter(name)
    assert.deepEqual(seen, ['a', 'b'])
    await clock.run(20)
    assert.deepEqual(seen, ['a', 'b', 'c', 'd'])
    await clock.run(40)
    assert.deepEqual(seen, ['a', 'b', 'c', 'd', 'e', 'f', 'g'])
    assert.equal(clock.pendingTimers, 0)
    await clock.run(1_000)
    enter('h')
    assert.equal(seen.at(-1), 'h')
  })

  it('serves client addresses round-robin, however many requests one of them sends', async () => {
    const { clock, seen, enter } = paced()
    for (let i = 0; i < 100; i++) enter('flood', 'there')
    enter('probe', 'here')
    await clock.run(20)
    assert.deepEqual(seen, ['flood', 'flood', 'flood', 'probe'])
  })

  it('delays the requests that follow an expensive one', async () => {
    const { clock, pace, seen, enter } = paced()
    enter('large')
    pace.charge(51)
    enter('next')
    await clock.run(480)
    assert.deepEqual(seen, ['large'])
    await clock.run(40)
    assert.deepEqual(seen, ['large', 'next'])
  })

  it('gives no turn to the requests of clients that have gone', async () => {
    const { clock, pace, seen, enter } = paced()
    pace.charge(2)
    const unexpected = () => assert.fail('the client has gone')
    for (let i = 0; i < 1_000; i++) pace.enter(unexpected, unexpected, '', () => true)
    enter('a')
    await clock.run(20)
    assert.deepEqual(seen, ['a'])
    assert.equal(clock.pendingTimers, 0)
  })

  it('refuses a request that would wait too long', async () => {
    const { clock, pace, seen, enter } = paced()
    pace.charge(1_000)
    enter('a')
    await clock.run(500)
    enter('b')
    await clock.run(520)
    assert.deepEqual(seen, ['no a'])
    pace.close()
    await clock.run(2_000)
    assert.deepEqual(seen, ['no a'])
    assert.equal(clock.pendingTimers, 0)
  })
})
