import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ManualClock } from '../../../io/testing/clock.ts'
import { Alarm, readMs } from './waits.ts'

it('an alarm does not count a second stall as time in which responses were read', () => {
  const clock = new ManualClock()
  let stalledMs = 0
  const stalling = {
    nowMs: () => clock.nowMs(),
    monotonicMs: () => clock.monotonicMs() + stalledMs,
    setTimer: (delayMs: number, task: () => void) => clock.setTimer(delayMs, task),
  }
  const rung: number[] = []
  new Alarm(stalling, readUntilMs => rung.push(readUntilMs)).setBy(100)
  stalledMs += 1000
  clock.advance(100)
  assert.deepEqual(rung, [])
  stalledMs += 5000
  clock.advance(readMs)
  assert.deepEqual(rung, [1100])
})
