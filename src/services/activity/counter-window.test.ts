import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { CounterDeltaWindow } from './counter-window.ts'

test('a recent request rate forgets the startup burst after three minutes, and older load after fifteen', () => {
  const clock = new ManualClock()
  let puts = 200
  const recent = new CounterDeltaWindow(clock, () => new Map([['put', puts]]))
  const rateAfter = (minutes: number, perSecond: number) => {
    for (let slot = 0; slot < 6 * minutes; slot++) {
      clock.advance(10_000)
      puts += 10 * perSecond
      recent.tick()
    }
    const { ms, counts } = recent.risen()
    return (counts.get('put') ?? 0) / (ms / 1000)
  }
  assert.equal(rateAfter(3, 1), 1)
  assert.equal(rateAfter(24 * 60, 0), 0)
  assert.equal(rateAfter(15, 4), 4)
  assert.ok(recent.risen().ms >= 600_000)
  assert.equal(rateAfter(15, 0), 0)
})
