/** Retries a call while the broker is unavailable: during a restart, or until a cluster has a new leader. */

import { backoffMs } from '../../base/backoff.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import { pause } from '../../io/waits.ts'
import { keepAlive } from '../../platform/real-time.ts'
import { Stopwatch } from './stopwatch.ts'
import { isRetriable, type QueueName, type Transport } from './transport.ts'

/** The dependencies that all parts of one queue share. */
export interface QueueDeps {
  readonly name: QueueName
  readonly transport: Transport
  readonly clock: Clock
  /** How long a call is retried. */
  readonly timeoutMs: number
}

const backoffMsMin = 20
const backoffMsMax = 1_000

export class RetryBackoff {
  /** Measures the time for the calls' timeouts. It runs only while the owner of this object has pending calls. */
  readonly stopwatch: Stopwatch
  readonly #deps: Pick<QueueDeps, 'clock' | 'timeoutMs'>
  #failures = 0
  #lastError: TidelogError | null = null

  constructor(deps: Pick<QueueDeps, 'clock' | 'timeoutMs'>) {
    this.#deps = deps
    this.stopwatch = new Stopwatch(deps.clock, deps.timeoutMs)
  }

  /**
   * Returns the error with which to fail a call that has been tried since `sinceMs` of the stopwatch, or null if it
   * should be retried.
   */
  finalError(error: unknown, sinceMs: number): unknown {
    if (!isRetriable(error)) return error
    this.failed(error)
    return this.isOverdue(sinceMs) ? this.timeoutError() : null
  }

  isOverdue(sinceMs: number): boolean {
    return this.stopwatch.elapsedMs - sinceMs >= this.#deps.timeoutMs
  }

  timeoutError(): TidelogError {
    const cause = this.#lastError ?? new TidelogError('TIMED_OUT', 'The broker did not respond.')
    return new TidelogError('TIMED_OUT', `Gave up after ${this.#deps.timeoutMs} ms: ${cause.message}`, cause)
  }

  /** Waits longer after each failure, with jitter, so that workers do not return to a restarted node all at once. */
  backOff(signal?: AbortSignal): Promise<void> {
    return this.pause(backoffMs(this.#failures++, backoffMsMin, backoffMsMax), signal)
  }

  pause(delayMsMax: number, signal?: AbortSignal): Promise<void> {
    return pause(this.#deps.clock, delayMsMax * (0.5 + Math.random() / 2), signal).finally(keepAlive())
  }

  failed(error: TidelogError): void {
    this.#lastError = error
  }

  succeeded(): void {
    this.#failures = 0
    this.#lastError = null
  }
}

/** Repeats `call` until it succeeds or is refused. The timeout also ends an attempt that hangs. */
export function retryCall<T>(deps: QueueDeps, call: () => Promise<T>): Promise<T> {
  const retries = new RetryBackoff(deps)
  const attempts = async () => {
    while (!retries.isOverdue(0)) {
      try {
        return await call()
      } catch (error) {
        const finalError = retries.finalError(error, 0)
        if (finalError !== null) throw finalError
        await retries.backOff()
      }
    }
    throw retries.timeoutError()
  }
  return new Promise<T>((resolve, reject) => {
    retries.stopwatch.start(() => retries.isOverdue(0) && reject(retries.timeoutError()))
    attempts().then(resolve, reject)
  }).finally(() => retries.stopwatch.stop())
}

const concurrentCallsMax = 16

/**
 * Limits how many calls run at once, so that thousands of calls can share a connection. A call's timeout begins only
 * when it starts to run.
 */
export class CallLimiter {
  readonly #waiting = new Set<PromiseWithResolvers<void>>()
  #running = 0
  #successes = 0

  async run<T>(call: () => Promise<T>): Promise<T> {
    if (this.#running < concurrentCallsMax) this.#running++
    else {
      const slot = Promise.withResolvers<void>()
      this.#waiting.add(slot)
      await slot.promise
    }
    const successes = this.#successes
    try {
      const result = await call()
      this.#successes++
      return result
    } catch (error) {
      // If no call has succeeded for a whole timeout, fail the waiting calls too, so that they do not time out one
      // after another.
      if ((error as TidelogError).code === 'TIMED_OUT' && successes === this.#successes) {
        for (const slot of this.#waiting) slot.reject(error)
        this.#waiting.clear()
      }
      throw error
    } finally {
      const [next] = this.#waiting
      if (next === undefined) this.#running--
      else this.#waiting.delete(next)
      next?.resolve()
    }
  }
}
