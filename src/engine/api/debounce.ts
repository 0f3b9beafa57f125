/** Runs a task a fixed time after it was first requested. Further requests within that time share the run. */
import type { Clock, Timer } from '../../io/clock.ts'

export class Debounce {
  readonly #clock: Clock
  readonly #delayMs: number
  readonly #task: () => void
  #timer: Timer | null = null
  #isStopped = false

  constructor(clock: Clock, delayMs: number, task: () => void) {
    this.#clock = clock
    this.#delayMs = delayMs
    this.#task = task
  }

  get isStopped(): boolean {
    return this.#isStopped
  }

  request(): void {
    if (this.#timer !== null || this.#isStopped) return
    this.#timer = this.#clock.setTimer(this.#delayMs, () => {
      this.#timer = null
      this.#task()
    })
  }

  /** Cancels the pending run, and ignores later requests. */
  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }
}
