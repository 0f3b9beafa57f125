/**
 * Sends a queue client's job acknowledgements (accept, release, reject, renew) to the broker. One request is in flight
 * at a time, and acknowledgements that are made meanwhile share the next request.
 */
import { nextIteration } from '../platform/real-time.ts'
import { type QueueDeps, RetryBackoff } from './retries.ts'
import type { Acknowledgement, AcknowledgeResult, NotStored } from './transport.ts'

interface Pending {
  readonly acknowledgement: Acknowledgement
  readonly lockMs: number
  readonly sinceMs: number
  readonly resolve: (result: number | NotStored) => void
  readonly reject: (error: unknown) => void
}

const batchMax = 5_000
/** The fraction of a lock after which a silent node is left. A renewal then has time for two more nodes. */
const failOverAfter = 1 / 6
const failOverMsMin = 250

export class AcknowledgementBatcher {
  readonly #deps: QueueDeps
  readonly #retries: RetryBackoff
  #pending: Pending[] = []
  #inFlight: readonly Pending[] = []
  #sending: Promise<void> | null = null
  /** How long the last request took. The next gets twice as long, so that a cluster which is only slow can respond. */
  #lastMs = 0

  constructor(deps: QueueDeps) {
    this.#deps = deps
    this.#retries = new RetryBackoff(deps)
  }

  /**
   * Resolves when the acknowledgement is durable. For the renewal of a job's lock, resolves with the lock's duration.
   */
  send(acknowledgement: Acknowledgement, lockMs: number): Promise<number | NotStored> {
    return new Promise((resolve, reject) => {
      this.#pending.push({ acknowledgement, lockMs, sinceMs: this.#retries.stopwatch.elapsedMs, resolve, reject })
      this.#sending ??= this.#sendAll()
    })
  }

  async drained(): Promise<void> {
    await this.#sending
  }

  async #sendAll(): Promise<void> {
    this.#retries.stopwatch.start(() => this.#timeOut())
    do {
      await nextIteration()
      this.#inFlight = this.#pending.splice(0, batchMax)
      const again = await this.#send(this.#inFlight)
      this.#inFlight = []
      if (again.length === 0) this.#retries.succeeded()
      else {
        this.#pending = again.concat(this.#pending)
        await this.#retries.backOff()
      }
    } while (this.#pending.length > 0)
    this.#retries.stopwatch.stop()
    this.#sending = null
  }

  /** Ends the wait of overdue callers. Their acknowledgements get one more attempt, which can only help. */
  #timeOut(): void {
    for (const { sinceMs, reject } of [...this.#inFlight, ...this.#pending]) {
      if (!this.#retries.isOverdue(sinceMs)) return
      reject(this.#retries.timeoutError())
    }
  }

  /** Sends one request, and returns the acknowledgements that must be retried. */
  async #send(batch: readonly Pending[]): Promise<Pending[]> {
    const { transport, name } = this.#deps
    const acknowledgements = batch.map(({ acknowledgement }) => acknowledgement)
    const lockMs = batch.reduce((least, one) => Math.min(least, one.lockMs), Number.POSITIVE_INFINITY)
    const beganMs = this.#retries.stopwatch.elapsedMs
    const results = await transport
      .acknowledge(name, acknowledgements, Math.max(lockMs * failOverAfter, failOverMsMin, 2 * this.#lastMs))
      .catch((error): AcknowledgeResult[] => batch.map(() => error))
    this.#lastMs = this.#retries.stopwatch.elapsedMs - beganMs
    return batch.filter(({ sinceMs, resolve, reject }, index) => {
      const result = results[index] as AcknowledgeResult
      if (typeof result === 'number' || 'notStored' in result) return void resolve(result)
      const final = this.#retries.finalError(result, sinceMs)
      return final === null || void reject(final)
    })
  }
}
