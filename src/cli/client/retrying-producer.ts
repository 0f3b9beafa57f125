/**
 * The client library's producer, with retries that are bounded by time. The library counts attempts, and a broker without a quorum refuses
 * each of them at once. It also gives up at the first timeout, which is how a broker looks whose machine is gone.
 *
 * Only the library's retry loop is replaced. A retry therefore sends the same producer id and sequence numbers, and is not written twice.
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
  /** Asked after each failed attempt: how much longer it may be retried. */
  readonly leftMs: () => number
  /** Ends the retries. An attempt that is under way is waited for. */
  readonly signal: AbortSignal
  readonly onRetry: (error: Error) => void
}

type Operation<Result> = (callback: Callback<Result>, attempt: number) => void

export class RetryingProducer extends Producer {
  readonly #policy: RetryPolicy
  /** The library picks the broker that it asks for metadata by this number, so one that hangs is not asked every time. */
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

/** As Kafka classifies the broker's error code; without one, a connection that failed or timed out. */
function isRetriable(error: Error): boolean {
  const all = everyError(error)
  const refusal = all.findLast(each => each instanceof ProtocolError)
  if (refusal !== undefined) return refusal['canRetry'] === true
  return all.some(each => (each as { code?: unknown }).code === NetworkError.code)
}
