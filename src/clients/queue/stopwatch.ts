/**
 * Measures how long the client has waited for the broker. Time in which the program blocked the event loop is left out:
 * the client could neither send nor receive then, so that time says nothing about the broker.
 */
import type { Clock, Timer } from '../../io/clock.ts'

const ticksPerTimeout = 16
const tickMsMax = 1_000

export class Stopwatch {
  readonly #clock: Clock
  readonly #tickMs: number
  #countedMs = 0
  #tickedMs = 0
  #timer: Timer | null = null

  /** `timeoutMs` is the duration that the caller looks out for. It decides how often the stopwatch ticks. */
  constructor(clock: Clock, timeoutMs: number) {
    this.#clock = clock
    this.#tickMs = timeoutMs / Math.max(ticksPerTimeout, Math.ceil(timeoutMs / tickMsMax))
  }

  get elapsedMs(): number {
    if (this.#timer === null) return this.#countedMs
    return this.#countedMs + Math.min(this.#clock.monotonicMs() - this.#tickedMs, 2 * this.#tickMs)
  }

  /** Counts on from `elapsedMs`, and calls `onTick` regularly until `stop`. */
  start(onTick: () => void): void {
    this.#countedMs = this.elapsedMs
    this.#tickedMs = this.#clock.monotonicMs()
    this.#timer = this.#clock.setTimer(Math.ceil(this.#tickMs), () => {
      this.start(onTick)
      onTick()
    })
  }

  stop(): void {
    this.#countedMs = this.elapsedMs
    this.#timer?.cancel()
    this.#timer = null
  }
}

/** A timer that runs by a stopwatch. */
export function setWaitTimer(clock: Clock, timeoutMs: number, task: () => void): Timer {
  const stopwatch = new Stopwatch(clock, timeoutMs)
  stopwatch.start(() => {
    if (stopwatch.elapsedMs < timeoutMs) return
    stopwatch.stop()
    task()
  })
  return { cancel: () => stopwatch.stop() }
}
