/** A clock that jumps to its next timer whenever nothing else can go on. */
import assert from 'node:assert/strict'
import { settle } from '../../../broker/testing/test-broker.ts'
import type { Timer } from '../../../io/clock.ts'
import { ManualClock } from '../../../io/testing/clock.ts'

/** More timers than this at one instant are a busy loop, which would keep time from passing. */
const timersAtOnceMax = 50_000

export class VirtualTime extends ManualClock {
  /** In the order in which they were set. */
  readonly #timers = new Set<{ readonly dueMs: number; readonly task: () => void }>()

  override setTimer(delayMs: number, task: () => void): Timer {
    assert.ok(!Number.isNaN(delayMs), 'a delay is a number')
    const timer = { dueMs: this.monotonicMs() + Math.max(delayMs, 0), task }
    this.#timers.add(timer)
    return { cancel: () => void this.#timers.delete(timer) }
  }

  /** Lets time pass until `work` has settled. Rejects if it hangs or spins, or if a timer throws. */
  async drive<T>(work: Promise<T>, limitMs: number): Promise<T> {
    let isOver = false
    const end = () => (isOver = true)
    work.then(end, end)
    let atOnce = 0
    for (await settle(); !isOver; await settle()) {
      let next = this.#timers.values().next().value
      for (const timer of this.#timers) if (timer.dueMs < next!.dueMs) next = timer
      assert.ok(next !== undefined && next.dueMs <= limitMs, `the test hangs at ${this.monotonicMs()} ms`)
      const waitMs = Math.max(next.dueMs - this.monotonicMs(), 0)
      atOnce = waitMs > 0 ? 0 : atOnce + 1
      assert.ok(atOnce < timersAtOnceMax, `something spins at ${this.monotonicMs()} ms`)
      this.#timers.delete(next)
      this.advance(waitMs)
      next.task()
    }
    return work
  }
}
