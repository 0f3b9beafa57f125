/** A helper that awaits a promise with a timeout, and a time type that holds both the monotonic and the wall clock. */

import type { Clock } from '../../io/clock.ts'

/** Returns the result of `work`, or null if it takes longer than `waitMs`. The work is not cancelled. */
export function within<T extends object | string>(clock: Clock, waitMs: number, work: Promise<T>): Promise<T | null> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(waitMs, () => resolve(null))
    work.then(
      result => {
        timer.cancel()
        resolve(result)
      },
      error => {
        timer.cancel()
        reject(error)
      },
    )
  })
}

/**
 * A point in time on two clocks: the monotonic one for timeouts within this process, and the wall clock for stored
 * timestamps.
 */
export interface Moment {
  readonly monotonicMs: number
  readonly nowMs: number
  /** `nowMs` cannot be compared with a stored time, because the clocks of the cluster disagree. */
  readonly isInDoubt?: boolean
}

export const momentOf = (clock: Clock): Moment => ({
  monotonicMs: clock.monotonicMs(),
  nowMs: clock.nowMs(),
  isInDoubt: clock.trust?.() === 'none',
})
