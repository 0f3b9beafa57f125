/**
 * The timers of a coordinator's state machines (groups or transactions). Each reports its next deadline and is called
 * when that deadline passes.
 */
import type { Clock, Timer } from '../../io/clock.ts'

export interface Timed {
  timer: Timer | null
  timerMs: number
}

export interface DeadlineTimersDeps<T extends Timed> {
  readonly clock: Clock
  /** The next deadline by the monotonic clock, or null if there is none at present. */
  readonly nextMs: (timed: T) => number | null
  readonly onDue: (timed: T) => void
  readonly fail: (error: unknown) => void
}

export class DeadlineTimers<T extends Timed> {
  readonly #deps: DeadlineTimersDeps<T>

  constructor(deps: DeadlineTimersDeps<T>) {
    this.#deps = deps
  }

  /**
   * Sets the timer unless an earlier one is pending. An early timer just sets itself again, so postponing a deadline,
   * as heartbeats do, costs nothing.
   */
  arm(timed: T): void {
    const { clock, nextMs } = this.#deps
    const dueMs = nextMs(timed)
    if (timed.timer !== null && dueMs !== null && timed.timerMs <= dueMs) return
    timed.timer?.cancel()
    timed.timer = null
    if (dueMs === null) return
    timed.timerMs = dueMs
    timed.timer = clock.setTimer(dueMs - clock.monotonicMs(), () => this.#ring(timed))
  }

  #ring(timed: T): void {
    const { clock, nextMs, onDue, fail } = this.#deps
    timed.timer = null
    try {
      const dueMs = nextMs(timed)
      if (dueMs !== null && dueMs <= clock.monotonicMs()) onDue(timed)
      else this.arm(timed)
    } catch (error) {
      fail(error)
    }
  }
}
