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
  /** Null unless the stopwatch runs. */
  #onTick: (() => void) | null = null

  /** `timeoutMs` is the duration that the caller looks out for. It decides how often the stopwatch ticks. */
  constructor(clock: Clock, timeoutMs: number) {
    this.#clock = clock
    this.#tickMs = timeoutMs / Math.max(ticksPerTimeout, Math.ceil(timeoutMs / tickMsMax))
  }

  get elapsedMs(): number {
    if (this.#onTick === null) return this.#countedMs
    return this.#countedMs + Math.min(this.#clock.monotonicMs() - this.#tickedMs, 2 * this.#tickMs)
  }

  /** Counts on from `elapsedMs`, and calls `onTick` regularly until `pause` or `stop`. */
  start(onTick: () => void): void {
    this.#countedMs = this.elapsedMs
    this.#tickedMs = this.#clock.monotonicMs()
    this.#onTick = onTick
    this.#timer ??= this.#clock.setTimer(Math.ceil(this.#tickMs), () => {
      const onTick = this.#onTick
      this.#timer = null
      if (onTick === null) return
      this.start(onTick)
      onTick()
    })
  }

  /** Leaves the timer to the next `start`, so that calls in quick succession need none of their own. */
  pause(): void {
    this.#countedMs = this.elapsedMs
    this.#onTick = null
  }

  stop(): void {
    this.pause()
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

/** How much later than `setWaitTimer` such a timer may fire. */
const youngMs = 10

/** Sets timers as `setWaitTimer` does. Those that are cancelled within a few milliseconds share one of the clock's. */
export class WaitTimers {
  readonly #clock: Clock
  /** Each starts a stopwatch. */
  readonly #young = new Set<() => void>()
  #isDue = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  set(timeoutMs: number, task: () => void): Timer {
    let timer: Timer | null = null
    const start = () => (timer = setWaitTimer(this.#clock, timeoutMs, task))
    this.#young.add(start)
    if (!this.#isDue) this.#clock.setTimer(youngMs, this.#startYoung)
    this.#isDue = true
    return { cancel: () => void (this.#young.delete(start) || timer?.cancel()) }
  }

  readonly #startYoung = (): void => {
    this.#isDue = false
    for (const start of this.#young) start()
    this.#young.clear()
  }
}
