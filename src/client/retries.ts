/** Retries a call while the broker is unavailable: during a restart, or until a cluster has a new leader. */
import { backoffMs } from '../base/backoff.ts'
import { TidelogError } from '../base/errors.ts'
import type { Clock } from '../io/clock.ts'
import { keepAlive } from '../platform/real-time.ts'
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
  readonly #deps: Pick<QueueDeps, 'clock' | 'timeoutMs'>
  #failures = 0

  constructor(deps: Pick<QueueDeps, 'clock' | 'timeoutMs'>) {
    this.#deps = deps
  }

  /**
   * Returns the error with which to fail a call that has been tried since `sinceMs`, or null if it should be retried.
   */
  finalError(error: unknown, sinceMs: number): unknown {
    const { clock, timeoutMs } = this.#deps
    if (!isRetriable(error)) return error
    if (clock.monotonicMs() - sinceMs < timeoutMs) return null
    return new TidelogError('TIMED_OUT', `Gave up after ${timeoutMs} ms: ${error.message}`, error)
  }

  /** Waits longer after each failure, with jitter, so that workers do not return to a restarted node all at once. */
  backOff(signal?: AbortSignal): Promise<void> {
    const delayMs = backoffMs(this.#failures++, backoffMsMin, backoffMsMax) * (0.5 + Math.random() / 2)
    const release = keepAlive()
    return new Promise(resolve => {
      const end = () => {
        timer.cancel()
        signal?.removeEventListener('abort', end)
        release()
        resolve()
      }
      const timer = this.#deps.clock.setTimer(signal?.aborted === true ? 0 : delayMs, end)
      signal?.addEventListener('abort', end)
    })
  }

  succeeded(): void {
    this.#failures = 0
  }
}

export async function retrying<T>(deps: QueueDeps, call: () => Promise<T>): Promise<T> {
  const retries = new RetryBackoff(deps)
  const sinceMs = deps.clock.monotonicMs()
  for (;;) {
    try {
      return await call()
    } catch (error) {
      const final = retries.finalError(error, sinceMs)
      if (final !== null) throw final
      await retries.backOff()
    }
  }
}
