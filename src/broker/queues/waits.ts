/** Lets a request at a partition leader wait until a queue has records. */
import type { Clock } from '../../io/clock.ts'

/**
 * Adds a callback to each list, and resolves when it is called, `waitMs` has passed or the signal aborts. The callback
 * is then removed from all lists.
 */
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
