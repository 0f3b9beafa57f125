/**
 * Fetches jobs from the broker. A taker is a worker, or a `take()` call, that waits for jobs. Takers that wait at the
 * same time share one request, for exactly as many jobs as they can start. All workers together have at most one
 * request in flight. Every job in a response goes to one of the request's takers, even if that taker has stopped
 * waiting, so no job stays locked unnoticed.
 */
import { setImmediate } from '../../platform/real-time.ts'
import type { JobLock, JobLockTracker } from './locks.ts'
import { type QueueDeps, RetryBackoff } from './retries.ts'
import { setWaitTimer } from './stopwatch.ts'
import type { Delivery } from './transport.ts'

interface Taker {
  /**
   * Returns how many jobs to fetch. Called only when the request is sent, because a worker may finish more jobs until
   * then.
   */
  readonly max: () => number
  /** When to stop waiting for jobs. Infinite for a worker. */
  readonly untilMs: number
  /** True once the taker's signal is aborted or its call has timed out. */
  isEnding: boolean
  readonly resolve: (locks: readonly JobLock[]) => void
  readonly reject: (error: unknown) => void
  /** When the taker's requests started to fail. Null after a successful request. */
  failingSinceMs: number | null
  /** Aborts the request that is in flight for this taker. Null if there is none. */
  request: AbortController | null
}

/** The maximum duration of a long poll. Short enough to stay below proxy timeouts, and to detect a hung node. */
const pollMsMax = 10_000
export const takeMax = 10_000

export class JobFetcher {
  readonly #deps: QueueDeps
  readonly #locks: JobLockTracker
  readonly #retries: RetryBackoff
  #waitingTakers: Taker[] = []
  #takerCount = 0
  #isPollScheduled = false
  #isPollingForWorkers = false

  constructor(deps: QueueDeps, locks: JobLockTracker) {
    this.#locks = locks
    this.#deps = deps
    this.#retries = new RetryBackoff(deps)
  }

  /**
   * Resolves with at least one job, or with none once `waitMs` has passed or `signal` is aborted. Rejects if the broker
   * has not responded within the queue's timeout after that wait.
   */
  async take(max: () => number, waitMs: number, signal: AbortSignal): Promise<readonly JobLock[]> {
    if (signal.aborted) return []
    const { clock, timeoutMs } = this.#deps
    const { promise, resolve, reject } = Promise.withResolvers<readonly JobLock[]>()
    const untilMs = clock.monotonicMs() + waitMs
    const taker: Taker = { max, untilMs, isEnding: false, resolve, reject, failingSinceMs: null, request: null }
    const end = () => {
      taker.isEnding = true
      if (taker.request !== null) return taker.request.abort()
      this.#waitingTakers = this.#waitingTakers.filter(other => other !== taker)
      resolve([])
    }
    const timer = isWorker(taker) ? null : setWaitTimer(clock, Math.max(waitMs, 0) + timeoutMs, end)
    signal.addEventListener('abort', end)
    if (this.#takerCount++ === 0) this.#retries.stopwatch.start(() => {})
    this.#waitingTakers.push(taker)
    this.#schedulePoll()
    try {
      const locks = await promise
      if (locks.length === 0 && taker.isEnding && !signal.aborted) throw this.#retries.timeoutError()
      return locks
    } finally {
      if (--this.#takerCount === 0) this.#retries.stopwatch.pause()
      timer?.cancel()
      signal.removeEventListener('abort', end)
    }
  }

  #schedulePoll(): void {
    if (this.#isPollScheduled || this.#waitingTakers.length === 0) return
    this.#isPollScheduled = true
    setImmediate(() => {
      this.#isPollScheduled = false
      const mustWait = (taker: Taker) => this.#isPollingForWorkers && isWorker(taker)
      const takers = this.#waitingTakers.filter(taker => !mustWait(taker))
      this.#waitingTakers = this.#waitingTakers.filter(mustWait)
      if (takers.length > 0) void this.#poll(takers)
    })
  }

  async #poll(takers: readonly Taker[]): Promise<void> {
    const isForWorkers = takers.some(isWorker)
    if (isForWorkers) this.#isPollingForWorkers = true
    const request = new AbortController()
    for (const taker of takers) taker.request = request
    const stillWaiting = await this.#request(takers, request.signal)
    if (isForWorkers) this.#isPollingForWorkers = false
    for (const taker of stillWaiting) {
      taker.request = null
      if (taker.isEnding) taker.resolve([])
    }
    this.#waitingTakers = stillWaiting.filter(({ isEnding }) => !isEnding).concat(this.#waitingTakers)
    this.#schedulePoll()
  }

  /** Sends one request for the takers' jobs and distributes the result. Returns the takers that must keep waiting. */
  async #request(takers: readonly Taker[], signal: AbortSignal): Promise<readonly Taker[]> {
    const { transport, name, clock } = this.#deps
    const requestedAt = this.#locks.now()
    const beganMs = requestedAt.monotonicMs
    const sinceMs = this.#retries.stopwatch.elapsedMs
    const counts = takers.map(({ max }) => max())
    const total = counts.reduce((sum, count) => sum + count, 0)
    const untilMs = takers.reduce((least, taker) => Math.min(least, taker.untilMs), beganMs + pollMsMax)
    const waitMs = Math.max(Math.ceil(untilMs - beganMs), 0)
    let deliveries: readonly Delivery[]
    try {
      deliveries = await transport.take(name, Math.min(total, takeMax), waitMs, signal)
    } catch (error) {
      if (signal.aborted) return takers
      const retrying = takers.filter(taker => !this.#rejectIfFinal(taker, error, sinceMs))
      if (retrying.length > 0) await this.#retries.backOff(signal)
      return retrying
    }
    for (const taker of takers) taker.failingSinceMs = null
    const nowMs = clock.monotonicMs()
    // Back off after an early empty response, because a broker that is stopping ends every long poll at once.
    if (deliveries.length === 0 && nowMs - beganMs < waitMs / 2) await this.#retries.backOff(signal)
    else this.#retries.succeeded()
    let distributed = 0
    return takers.filter((taker, index) => {
      const share = deliveries.slice(distributed, distributed + (counts[index] as number))
      distributed += share.length
      // A response has jobs of only one partition, so only an empty response proves that no more jobs are ready.
      if (share.length === 0 && (deliveries.length > 0 || nowMs < taker.untilMs)) return true
      return void taker.resolve(share.map(delivery => this.#locks.hold(delivery, isWorker(taker), requestedAt)))
    })
  }

  #rejectIfFinal(taker: Taker, error: unknown, sinceMs: number): boolean {
    taker.failingSinceMs ??= sinceMs
    const finalError = this.#retries.finalError(error, taker.failingSinceMs)
    if (finalError !== null) taker.reject(finalError)
    return finalError !== null
  }
}

const isWorker = ({ untilMs }: Taker) => untilMs === Number.POSITIVE_INFINITY
