import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HealthDeadline } from './health-deadline.ts'

function missedAt(missingBytes: (nowMs: number) => number): [number, string] {
  const deadline = new HealthDeadline(0)
  for (let nowMs = 0; ; nowMs += 1000) {
    const why = deadline.whyMissed(nowMs, () => missingBytes(nowMs))
    if (why !== null) return [nowMs, why]
  }
}

test('the simulator waits for a healthy cluster for a minute without progress, and ten minutes at most', () => {
  assert.deepEqual(
    missedAt(() => 5),
    [60_000, 'no progress in 30000 ms'],
  )
  assert.deepEqual(
    missedAt(nowMs => 1e9 - nowMs),
    [600_000, 'not healthy within 600000 ms'],
  )
})
