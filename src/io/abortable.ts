/** Waits that a signal can end. Each leaves no timer and no listener behind. */
import { onAbort } from '../base/on-abort.ts'
import type { Clock } from './clock.ts'

/** Resolves after `ms`, or when the signal aborts. */
export function pause(clock: Clock, ms: number, signal: AbortSignal): Promise<void> {
  return new Promise(resolve => {
    if (signal.aborted) return resolve()
    const end = () => {
      timer?.cancel()
      unsubscribe()
      resolve()
    }
    const timer = Number.isFinite(ms) ? clock.setTimer(ms, end) : null
    const unsubscribe = onAbort(signal, end)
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
