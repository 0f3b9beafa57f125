/**
 * Measures event loop delay. A timer is due every 50 ms, or less often on an idle loop, and its lateness is recorded.
 */
import { Histogram } from '../../base/histogram.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { loopActiveMs } from '../../platform/real-time.ts'

const everyMs = 50
/**
 * Below this utilization the event loop counts as idle and is sampled less often, because the timer itself would be
 * much of the node's work.
 */
const idleShare = 0.05
const idleEveryMs = 500
const boundsMs = [1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500]

export class EventLoopDelay {
  readonly ms = new Histogram(boundsMs)
  readonly #clock: Clock
  #timer: Timer | null = null

  constructor(clock: Clock) {
    this.#clock = clock
    this.#schedule(everyMs)
  }

  close(): void {
    this.#timer?.cancel()
  }

  #schedule(waitMs: number): void {
    const dueMs = this.#clock.monotonicMs() + waitMs
    const activeMs = loopActiveMs()
    this.#timer = this.#clock.setTimer(waitMs, () => {
      this.ms.record(Math.max(this.#clock.monotonicMs() - dueMs, 0))
      this.#schedule(loopActiveMs() - activeMs < idleShare * waitMs ? idleEveryMs : everyMs)
    })
  }
}
