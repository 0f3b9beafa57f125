/**
 * Sends a queue client's job acknowledgements (accept, release, reject, renew) to the broker. One request is in flight
 * at a time, and acknowledgements that are made meanwhile share the next request. An acknowledgement with `mayWait` is
 * the exception, because it may already wait at the broker to share a sync: its first attempt is sent immediately, and
 * delays no other request.
 */
import { nextIteration } from '../../platform/real-time.ts'
import { type QueueDeps, RetryBackoff } from './retries.ts'
import type { AcknowledgeDetails, Acknowledgement, AcknowledgeResult } from './transport.ts'

interface PendingAcknowledgement {
  readonly acknowledgement: Acknowledgement
  readonly lockMs: number
  readonly sinceMs: number
  readonly resolve: (result: number | AcknowledgeDetails) => void
  readonly reject: (error: unknown) => void
}

const acknowledgementsPerRequestMax = 5_000
/**
 * The client fails over from an unresponsive node after this fraction of the lock duration. A renewal then has time to
 * try two more nodes.
 */
const failOverLockFraction = 1 / 6
const failOverMsMin = 250

export class AcknowledgementBatcher {
  readonly #deps: QueueDeps
  readonly #retries: RetryBackoff
  #pending: PendingAcknowledgement[] = []
  /** The acknowledgements with `mayWait`, collected until this iteration of the event loop ends. */
  #sharedSyncBatch: PendingAcknowledgement[] = []
  readonly #inFlight = new Set<readonly PendingAcknowledgement[]>()
  /** The acknowledgements that are being retried, until their last attempt ends. */
  readonly #retrying = new Set<PendingAcknowledgement>()
  #isSendingQueued = false
  /** The calls of `#sendQueued` and `#sendSharedSyncBatch` that have not ended. */
  #activeSenders = 0
  #drained: PromiseWithResolvers<void> | null = null
  /**
   * How long the last request took. The next one gets at least twice as long before a failover, so that a cluster which
   * is only slow can respond.
   */
  #lastRequestMs = 0

  constructor(deps: QueueDeps) {
    this.#deps = deps
    this.#retries = new RetryBackoff(deps)
  }

  /**
   * Resolves when the acknowledgement is durable. For the renewal of a job's lock, resolves with the lock's duration.
   */
  send(acknowledgement: Acknowledgement, lockMs: number, mayWait = false): Promise<number | AcknowledgeDetails> {
    return new Promise((resolve, reject) => {
      const entry = { acknowledgement, lockMs, sinceMs: this.#retries.stopwatch.elapsedMs, resolve, reject }
      if (!mayWait) this.#enqueue(entry)
      else if (this.#sharedSyncBatch.push(entry) === 1) void this.#sendSharedSyncBatch()
    })
  }

  /** Whether any acknowledgement is being retried. The broker may not have it, although it was sent. */
  get isRetrying(): boolean {
    return this.#retrying.size > 0
  }

  async drained(): Promise<void> {
    if (this.#activeSenders === 0) return
    this.#drained ??= Promise.withResolvers()
    await this.#drained.promise
  }

  #enqueue(entry: PendingAcknowledgement): void {
    this.#pending.push(entry)
    if (!this.#isSendingQueued) void this.#sendQueued()
  }

  async #sendSharedSyncBatch(): Promise<void> {
    this.#senderStarted()
    await nextIteration()
    for (const entry of await this.#send(this.#sharedSyncBatch.splice(0), true)) this.#enqueue(entry)
    this.#senderEnded()
  }

  async #sendQueued(): Promise<void> {
    this.#isSendingQueued = true
    this.#senderStarted()
    do {
      await nextIteration()
      const toRetry = await this.#send(this.#pending.splice(0, acknowledgementsPerRequestMax), false)
      if (toRetry.length === 0) this.#retries.succeeded()
      else {
        this.#pending = toRetry.concat(this.#pending)
        await this.#retries.backOff()
      }
    } while (this.#pending.length > 0)
    this.#isSendingQueued = false
    this.#senderEnded()
  }

  #senderStarted(): void {
    if (this.#activeSenders++ === 0) this.#retries.stopwatch.start(() => this.#rejectOverdue())
  }

  #senderEnded(): void {
    if (--this.#activeSenders > 0) return
    this.#retries.stopwatch.pause()
    this.#drained?.resolve()
    this.#drained = null
  }

  /** Rejects the calls that have timed out. Their acknowledgements still get one more attempt, which can do no harm. */
  #rejectOverdue(): void {
    for (const { sinceMs, reject } of [...this.#inFlight, this.#pending].flat())
      if (this.#retries.isOverdue(sinceMs)) reject(this.#retries.timeoutError())
  }

  /** Sends one request, and returns the acknowledgements that must be retried. */
  async #send(batch: readonly PendingAcknowledgement[], mayWait: boolean): Promise<PendingAcknowledgement[]> {
    const { transport, name } = this.#deps
    const acknowledgements = batch.map(({ acknowledgement }) => acknowledgement)
    const lockMs = batch.reduce((least, entry) => Math.min(least, entry.lockMs), Number.POSITIVE_INFINITY)
    const beganMs = this.#retries.stopwatch.elapsedMs
    this.#inFlight.add(batch)
    const results = await transport
      .acknowledge(
        name,
        acknowledgements,
        Math.max(lockMs * failOverLockFraction, failOverMsMin, 2 * this.#lastRequestMs),
        mayWait,
      )
      .catch((error): AcknowledgeResult[] => batch.map(() => error))
    this.#inFlight.delete(batch)
    this.#lastRequestMs = this.#retries.stopwatch.elapsedMs - beganMs
    if (this.isRetrying) for (const entry of batch) this.#retrying.delete(entry)
    const toRetry = batch.filter(({ sinceMs, resolve, reject }, index) => {
      const result = results[index] as AcknowledgeResult
      if (typeof result === 'number' || 'lockMs' in result) return void resolve(result)
      const finalError = this.#retries.finalError(result, sinceMs)
      return finalError === null || void reject(finalError)
    })
    for (const entry of toRetry) this.#retrying.add(entry)
    return toRetry
  }
}
