/** Runs a periodic check of all connections: once a second while there are any, and sooner on request. */
import type { Clock, Timer } from '../../io/clock.ts'

const everyMs = 1_000
/** The delay of an early check, so that a burst of calls to `soon` causes only one. */
const soonMs = 20

export class ConnectionTimeoutChecker {
  readonly #clock: Clock
  readonly #sweep: () => boolean
  #timer: Timer | null = null
  #isSoon = false
  #isOver = false

  /** `sweep` returns whether any connections remain. */
  constructor(clock: Clock, sweep: () => boolean) {
    this.#clock = clock
    this.#sweep = sweep
  }

  /** Starts the periodic check, unless it is already running. */
  start(): void {
    if (!this.#isOver) this.#timer ??= this.#later(everyMs)
  }

  soon(): void {
    if (this.#timer === null || this.#isSoon || this.#isOver) return
    this.#isSoon = true
    this.#timer.cancel()
    this.#timer = this.#later(soonMs)
  }

  stop(): void {
    this.#isOver = true
    this.#timer?.cancel()
  }

  #later(waitMs: number): Timer {
    return this.#clock.setTimer(waitMs, () => {
      this.#isSoon = false
      this.#timer = this.#sweep() ? this.#later(everyMs) : null
    })
  }
}
