import assert from 'node:assert/strict'
import { describe, it, mock } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { graceMs, watchStart } from './overdue.ts'

function watched() {
  const starting = Promise.withResolvers<string>()
  const stopped = Promise.withResolvers<void>()
  const clock = new ManualClock()
  const onOverdue = mock.fn()
  return {
    starting,
    stopped,
    clock,
    onOverdue,
    result: watchStart(starting.promise, stopped.promise, clock, onOverdue),
  }
}

describe('the time limit for a broker that is still starting', () => {
  it('begins to run only at a stop signal', async () => {
    const { stopped, clock, onOverdue } = watched()
    await clock.run(100 * graceMs)
    stopped.resolve()
    await clock.run(graceMs - 1)
    assert.equal(onOverdue.mock.callCount(), 0)
    await clock.run(1)
    assert.equal(onOverdue.mock.callCount(), 1)
  })

  it('no longer applies once the broker is ready, so it cannot cut a graceful stop short', async () => {
    for (const isSignalFirst of [true, false]) {
      const { starting, stopped, clock, onOverdue, result } = watched()
      if (isSignalFirst) stopped.resolve()
      await clock.run(1)
      starting.resolve('ready')
      assert.equal(await result, 'ready')
      stopped.resolve()
      await clock.run(2 * graceMs)
      assert.equal(onOverdue.mock.callCount(), 0)
    }
  })
})
