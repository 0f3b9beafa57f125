/**
 * The client library's producer, with retries that are bounded by time. The library's own limit counts attempts, which
 * run out quickly when a broker without a quorum refuses each one at once. The library also gives up at the first
 * timeout, which is the symptom of a broker whose machine is gone.
 *
 * Only the library's retry loop is replaced. A retry therefore sends the same producer id and sequence numbers, and is
 * not written twice.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import {
  type Callback,
  kPerformWithRetry,
  MultipleErrors,
  NetworkError,
  Producer,
  type ProducerOptions,
  ProtocolError,
} from '@platformatic/kafka'
import { backoffMs } from '../../base/backoff.ts'
import { everyError } from '../terminal/failure.ts'

const backoffMsMin = 100
const backoffMsMax = 1_000

export interface RetryPolicy {
  /** Called after each failed attempt. Returns how much longer the operation may be retried. */
  readonly leftMs: () => number
  /** Stops further retries. An attempt in flight is still awaited. */
  readonly signal: AbortSignal
  readonly onRetry: (error: Error) => void
}

type Operation<Result> = (callback: Callback<Result>, attempt: number) => void

export class RetryingProducer extends Producer {
  readonly #policy: RetryPolicy
  /**
   * The number of failed attempts. The client library picks the broker for metadata requests by it, so a hung broker is
   * not tried every time.
   */
  #failures = 0

  constructor(options: ProducerOptions<Buffer, Buffer, Buffer, Buffer>, policy: RetryPolicy) {
    super({ ...options, repeatOnStaleMetadata: false })
    this.#policy = policy
  }

  /** `retryLimit` is 0 for a step within an operation that is retried as a whole. */
  override [kPerformWithRetry]<Result>(
    name: string,
    operation: Operation<Result>,
    callback: Callback<Result>,
    _attempt?: number,
    _errors?: Error[],
    _shouldSkipRetry?: unknown,
    retryLimit?: number,
  ): void {
    const { leftMs, signal, onRetry } = this.#policy
    const errors: Error[] = []
    const giveUp = () => callback(new MultipleErrors(`${name} failed`, errors))
    const onEnd: Callback<Result> = (error, result) => {
      if (!error || retryLimit === 0) return callback(error, result)
      errors.push(error)
      if (!isRetriable(error) || leftMs() <= 0) return giveUp()
      onRetry(error)
      this.#failures++
      // The partition may have another leader by now.
      this.clearMetadata()
      const waitMs = Math.min(backoffMs(errors.length - 1, backoffMsMin, backoffMsMax), Math.max(leftMs(), 0))
      sleep(waitMs, null, { signal }).then(() => operation(onEnd, this.#failures), giveUp)
    }
    operation(onEnd, this.#failures)
  }
}

/**
 * Follows Kafka's classification of the broker's error code. Without an error code, a failed or timed-out connection is
 * retriable.
 */
function isRetriable(error: Error): boolean {
  const all = everyError(error)
  const refusal = all.findLast(each => each instanceof ProtocolError)
  if (refusal !== undefined) return refusal['canRetry'] === true
  return all.some(each => (each as { code?: unknown }).code === NetworkError.code)
}
