/** Waits with a time limit, a signal or retries. Each leaves no timer and no listener behind. */
import { onAbort } from '../base/on-abort.ts'
import { type Clock, sleep } from './clock.ts'

/**
 * Settles like `work`, unless that takes longer than `waitMs`. It then resolves with null, or rejects with `failure` if
 * one is given. The work is not cancelled.
 */
export function within<T extends object | string>(clock: Clock, waitMs: number, work: Promise<T>): Promise<T | null>
export function within(clock: Clock, waitMs: number, work: Promise<void>): Promise<unknown>
export function within<T>(clock: Clock, waitMs: number, work: Promise<T>, failure: () => Error): Promise<T>
export function within<T>(clock: Clock, waitMs: number, work: Promise<T>, failure?: () => Error): Promise<T | null> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(waitMs, () => (failure === undefined ? resolve(null) : reject(failure())))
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

/** Resolves after `ms`, or when the signal aborts. */
export function pause(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise(resolve => {
    if (signal?.aborted) return resolve()
    const end = () => {
      timer?.cancel()
      unsubscribe?.()
      resolve()
    }
    const timer = Number.isFinite(ms) ? clock.setTimer(ms, end) : null
    const unsubscribe = signal && onAbort(signal, end)
  })
}

/** Settles like `work`, unless the signal aborts first. It then rejects with the signal's reason. */
export function unlessAborted<T>(work: T | PromiseLike<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const unsubscribe = onAbort(signal, () => reject(signal.reason))
    if (signal.aborted) reject(signal.reason)
    Promise.resolve(work).then(resolve, reject).finally(unsubscribe)
  })
}

export interface Retries {
  readonly gapMs: number
  /** `count` is the number of retries so far. */
  mayRetry(error: unknown, count: number): boolean
}

/** Repeats a request, or a step of several. Rejects with the last error. */
export async function retrying<T>(
  clock: Clock,
  retries: Retries,
  attempt: (isRetry: boolean) => Promise<T>,
): Promise<T> {
  for (let count = 0; ; count++) {
    try {
      return await attempt(count > 0)
    } catch (error) {
      if (!retries.mayRetry(error, count)) throw error
    }
    await sleep(clock, retries.gapMs)
  }
}
