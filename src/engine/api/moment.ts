/** A time that holds both the monotonic and the wall clock. */
import type { Clock } from '../../io/clock.ts'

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
