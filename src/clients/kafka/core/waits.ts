/** Waits on the host's clock that a signal can end. Each leaves no timer and no listener behind. */
import { TidelogError } from '../../../base/errors.ts'
import { onAbort } from '../../../base/on-abort.ts'
import type { Clock, Timer } from '../../../io/clock.ts'
import type { Host } from '../api/host.ts'

export { pause, unlessAborted } from '../../../io/waits.ts'
export { isThenable, mapInOrder } from '../../shared/maybe-async.ts'

/** Runs `work` with a signal that aborts with any of `signals`, or with `TIMED_OUT` after `ms`. */
export async function withDeadline<T>(
  clock: Clock,
  ms: number,
  signals: readonly AbortSignal[],
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const any = new AbortController()
  const expire = () => any.abort(new TidelogError('TIMED_OUT', `It did not end within ${ms} ms.`))
  const timer = Number.isFinite(ms) ? clock.setTimer(ms, expire) : null
  const subscriptions = signals.map(signal => onAbort(signal, () => any.abort(signal.reason)))
  for (const signal of signals) if (signal.aborted) any.abort(signal.reason)
  try {
    return await work(any.signal)
  } finally {
    timer?.cancel()
    for (const unsubscribe of subscriptions) unsubscribe()
  }
}

/** A timer that is later than this shows that the event loop was blocked, or the process suspended. */
export const stallMs = 100
/** After a stall, timers run before sockets are read. An alarm waits this long for the responses that have arrived. */
export const readMs = 20

/**
 * One timer for the earliest of many times. The task looks for what is due, and sets the alarm again for the rest.
 * It gets the time up to which responses have been read, because a second stall can follow the wait for them.
 */
export class Alarm {
  readonly #clock: Clock
  readonly #task: (readUntilMs: number) => void
  #timer: Timer | null = null
  #atMs = Number.POSITIVE_INFINITY

  constructor(clock: Clock, task: (readUntilMs: number) => void) {
    this.#clock = clock
    this.#task = task
  }

  setBy(atMs: number): void {
    if (atMs >= this.#atMs) return
    this.#timer?.cancel()
    this.#atMs = atMs
    const nowMs = this.#clock.monotonicMs()
    this.#timer = this.#clock.setTimer(Math.ceil(atMs - nowMs), () => {
      const firedMs = this.#clock.monotonicMs()
      const ring = () => {
        this.clear()
        this.#task(firedMs)
      }
      if (firedMs - Math.max(atMs, nowMs) <= stallMs) ring()
      else this.#timer = this.#clock.setTimer(readMs, ring)
    })
  }

  clear(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#atMs = Number.POSITIVE_INFINITY
  }
}

/** Returns a function that runs `task` soon, once for all calls until then. */
export function coalesced(host: Host, task: () => void): () => void {
  let isDue = false
  const run = () => {
    isDue = false
    task()
  }
  return () => {
    if (!isDue) host.soon(run)
    isDue = true
  }
}

/** How long handlers and readers run before sockets and timers get a turn. Heartbeats depend on those. */
export const sliceMs = 20
