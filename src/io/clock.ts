/** The injectable clock: the machine's time in production, virtual time in the simulator. */
import type { Calendar } from './calendar.ts'

export interface Clock {
  /** Wall time in ms since 1970. May jump either way; only for timestamps and retention. */
  nowMs(): number
  /** Monotonic time in ms. For every wait, age and deadline. */
  monotonicMs(): number
  /** Runs `task` once after `delayMs`. A negative delay counts as 0. A timer alone never keeps the process alive. */
  setTimer(delayMs: number, task: () => void): Timer
  /** Only the clock of a cluster member has this. A standalone node has no other clock to compare with, and relies on its own. */
  trust?(): ClockTrust
  /** Only the clock of an embedded broker in memory has this. */
  readonly calendar?: Calendar | undefined
}

/**
 * How far `nowMs` can be trusted.
 *
 * - `full`: this machine's clock agrees with the majority.
 * - `timeouts`: `nowMs` is the cluster's time, but this machine's clock is wrong, or no majority confirms it now.
 * - `none`: `nowMs` cannot be compared with a stored time.
 */
export type ClockTrust = 'full' | 'timeouts' | 'none'

export const mayDeleteByAge = (clock: Clock): boolean => (clock.trust?.() ?? 'full') === 'full'

/**
 * The current time for deciding whether data is old enough to be deleted. Returns -Infinity while the clock is not
 * fully trusted, so that nothing expires.
 */
export function deletionTimeMs(clock: Clock): number {
  const nowMs = clock.nowMs()
  return mayDeleteByAge(clock) ? nowMs : Number.NEGATIVE_INFINITY
}

/** The same clock with a wall time that no test moves, for the sessions of clients and the ages of files. */
export function machineClock(clock: Clock): Clock {
  if (clock.calendar === undefined) return clock
  return {
    nowMs: clock.calendar.machineMs,
    monotonicMs: () => clock.monotonicMs(),
    setTimer: (delayMs, task) => clock.setTimer(delayMs, task),
  }
}

export interface Timer {
  cancel(): void
}

/** Resolves after `delayMs` on the given clock, which is virtual in the simulator. */
export function sleep(clock: Clock, delayMs: number): Promise<void> {
  return new Promise(resolve => clock.setTimer(delayMs, resolve))
}
