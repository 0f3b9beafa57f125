import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Clock } from '../io/clock.ts'
import { nodeSettings } from './settings.ts'
import { type Pace, Ticker } from './ticker.ts'

function begin(pace: () => Pace, isPaced = () => false) {
  const seen = { nowMs: 10_000, ticks: 0, raftTicks: 0 }
  const timers = new Set<{ readonly atMs: number; readonly task: () => void }>()
  const clock: Clock = {
    nowMs: () => seen.nowMs,
    monotonicMs: () => seen.nowMs,
    setTimer: (delayMs, task) => {
      const timer = { atMs: seen.nowMs + delayMs, task }
      timers.add(timer)
      assert.equal(timers.size, 1)
      return { cancel: () => void timers.delete(timer) }
    },
  }
  const tick = (_: number, raftTicks: number) => {
    seen.ticks++
    seen.raftTicks += raftTicks
    ticker.hurry()
  }
  const ticker = new Ticker(clock, nodeSettings, { tick, pace, isPaced })
  ticker.start()
  const run = (forMs: number, stepMs = 1) => {
    Object.assign(seen, { ticks: 0, raftTicks: 0 })
    for (let ms = 0; ms < forMs; ms += stepMs) {
      seen.nowMs += stepMs
      for (const timer of [...timers]) if (timer.atMs <= seen.nowMs && timers.delete(timer)) timer.task()
    }
    return [seen.ticks, seen.raftTicks]
  }
  run(1000 + nodeSettings.tickMs)
  return { ticker, run }
}

test("an idle node wakes far less often than a busy one, without slowing Raft's timers", () => {
  assert.deepEqual(begin(() => 'busy').run(1000), [200, 20])
  assert.deepEqual(begin(() => 'resting').run(1000), [10, 20])
})

test("a node that syncs its journal at intervals wakes a fifth as often, without slowing Raft's timers", () => {
  const { run } = begin(
    () => 'busy',
    () => true,
  )
  assert.deepEqual(run(1000), [40, 20])
})

test("an idle node wakes within one tick when work arrives, without slowing Raft's timers", () => {
  const { ticker, run } = begin(() => 'resting')
  const before = run(70)
  ticker.hurry()
  const [ticks = 0, raftTicks = 0] = run(5)
  assert.deepEqual([before, ticks, raftTicks], [[0, 0], 1, 1])
})

test("a long stall of the process advances Raft's timers by only one heartbeat interval", () => {
  assert.deepEqual(begin(() => 'busy').run(5000, 5000), [1, nodeSettings.raft.heartbeatTicks])
})

test("a node with only timeouts to watch wakes once for each of Raft's ticks, except for a second after a stall", () => {
  const { run } = begin(() => 'watching')
  assert.deepEqual(run(1000), [20, 20])
  run(100, 100)
  assert.deepEqual(run(1000), [200, 20])
  run(5)
  assert.deepEqual(run(1000), [20, 20])
})
