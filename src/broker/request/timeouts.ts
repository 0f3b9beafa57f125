/** How long a handler may wait, given the timeout that its client stated. */
import type { RequestContext } from './context.ts'

/** Returns the client's `timeoutMs`, capped at the time left until the request's deadline. */
export function waitMsWithin(context: RequestContext, timeoutMs: number): number {
  const untilDeadlineMs = context.deadlineMs - context.deps.clock.monotonicMs()
  return Math.max(0, Math.min(timeoutMs, untilDeadlineMs))
}

/**
 * Minimum timeout for an admin change, even if the client sets less. The change is made anyway and takes an fsync or
 * two, and a client that gets a timeout would repeat the request. Some clients send 0 to mean "immediately".
 */
const changeMsMin = 5_000

/** Returns how long a handler may wait for an admin change, given the client's `timeoutMs`. */
export function changeMsWithin(context: RequestContext, timeoutMs: number): number {
  return waitMsWithin(context, Math.max(timeoutMs, changeMsMin))
}
