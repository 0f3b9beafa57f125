/**
 * Bounds how long a starting broker takes to react to a stop signal. Startup normally ends at its next step, but some
 * steps wait indefinitely, such as the wait for free disk space.
 */
import type { Clock } from '../../io/clock.ts'

/** Less than the ten seconds after which Docker kills a container. */
export const graceMs = 8_000

/** Calls `onOverdue` if `starting` has not settled `graceMs` after `stopped`. */
export async function watchStart<T>(
  starting: Promise<T>,
  stopped: Promise<unknown>,
  clock: Clock,
  onOverdue: () => void,
): Promise<T> {
  const settled = starting.then(
    () => true,
    () => true,
  )
  const isSettled = await Promise.race([settled, stopped.then(() => false)])
  const timer = isSettled ? null : clock.setTimer(graceMs, onOverdue)
  return starting.finally(() => timer?.cancel())
}
