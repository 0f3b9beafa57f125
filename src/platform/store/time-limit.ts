/**
 * Timeouts for requests to the object store. They limit inactivity, not total duration, so a slow link only makes
 * requests take longer.
 *
 * The broker cannot observe the progress of bytes in a socket's send buffer, or within one file system call. For such
 * bytes the timeout is extended as if they moved at 9 KB/s.
 */

import { TidelogError } from '../../base/errors.ts'
import type { Clock, Timer } from '../../io/clock.ts'

export interface TimeLimits {
  readonly baseMs: number
  readonly perMebibyteMs: number
}

export const defaultTimeLimits: TimeLimits = { baseMs: 10_000, perMebibyteMs: 120_000 }

export function limitMsOf({ baseMs, perMebibyteMs }: TimeLimits, unseenBytes: number): number {
  return baseMs + Math.floor((unseenBytes / 2 ** 20) * perMebibyteMs)
}

/**
 * An inactivity timer: calls `onSilence` once if there is no progress within the limit. `progress` does not reset the
 * underlying timer, because it is called for every chunk.
 */
export class InactivityTimer {
  readonly #clock: Clock
  readonly #baseMs: number
  readonly #onSilence: (error: Error) => void
  #timer: Timer
  #limitMs: number
  #sinceMs: number

  constructor(clock: Clock, baseMs: number, onSilence: (error: Error) => void) {
    this.#clock = clock
    this.#baseMs = baseMs
    this.#onSilence = onSilence
    this.#limitMs = baseMs
    this.#sinceMs = clock.monotonicMs()
    this.#timer = clock.setTimer(baseMs, () => this.#check())
  }

  /** Records progress. The next progress is due within `limitMs`, which must be at least `baseMs`. */
  progress(limitMs = this.#baseMs): void {
    this.#limitMs = limitMs
    this.#sinceMs = this.#clock.monotonicMs()
  }

  cancel(): void {
    this.#timer.cancel()
  }

  #check(): void {
    const leftMs = this.#sinceMs + this.#limitMs - this.#clock.monotonicMs()
    if (leftMs >= 1) this.#timer = this.#clock.setTimer(Math.min(leftMs, this.#baseMs), () => this.#check())
    else this.#onSilence(new Error(`the connection was silent for ${Math.round(this.#limitMs / 1000)} s`))
  }
}

/**
 * Returns the result of `work`, or rejects with `STORE_UNKNOWN` if it reports no progress in time. The work is not
 * cancelled: it continues, and its outcome is ignored.
 */
export function withinTime<T>(
  clock: Clock,
  limits: TimeLimits,
  bytes: number,
  doing: string,
  work: (onProgress: () => void) => Promise<T>,
): Promise<T> {
  const limitMs = limitMsOf(limits, bytes)
  const timedOut = () => new TidelogError('STORE_UNKNOWN', `the store did not respond within ${limitMs} ms, ${doing}`)
  return new Promise((resolve, reject) => {
    const silence = new InactivityTimer(clock, limitMs, () => reject(timedOut()))
    work(() => silence.progress())
      .finally(() => silence.cancel())
      .then(resolve, reject)
  })
}
