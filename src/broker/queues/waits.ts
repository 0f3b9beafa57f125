/** Waiting for records at a leader. */
import type { Clock } from '../../io/clock.ts'

/** Puts a listener into each list, until it is called, the time is over or the signal aborts. It leaves all lists at that moment. */
export function untilCalled(
  lists: readonly Set<() => void>[],
  clock: Clock,
  waitMs: number,
  signal?: AbortSignal,
): Promise<void> {
  return new Promise(resolve => {
    const end = () => {
      for (const list of lists) list.delete(end)
      timer.cancel()
      signal?.removeEventListener('abort', end)
      resolve()
    }
    const timer = clock.setTimer(waitMs, end)
    signal?.addEventListener('abort', end)
    for (const list of lists) list.add(end)
  })
}
