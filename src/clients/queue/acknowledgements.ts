/**
 * Sends a queue client's job acknowledgements (accept, release, reject, renew) to the broker. One request is in flight
 * at a time, and acknowledgements that are made meanwhile share the next request. One that may wait at the broker does
 * not wait here too: its first attempt begins at once, and holds up no other.
 */
import { nextIteration } from '../../platform/real-time.ts'
import { type QueueDeps, RetryBackoff } from './retries.ts'
import type { Acknowledgement, AcknowledgeResult, Remarks } from './transport.ts'

interface Pending {
  readonly acknowledgement: Acknowledgement
  readonly lockMs: number
  readonly sinceMs: number
  readonly resolve: (result: number | Remarks) => void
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
  /** Those that may wait at the broker, until this iteration of the event loop ends. */
  #sharing: Pending[] = []
  readonly #inFlight = new Set<readonly Pending[]>()
  /** Those that have failed, until their last attempt ends. */
  readonly #failed = new Set<Pending>()
  #isSendingInTurn = false
  /** The calls of `#sendInTurn` and `#sendAtOnce` that have not ended. */
  #senders = 0
  #drained: PromiseWithResolvers<void> | null = null
  /** How long the last request took. The next gets twice as long, so that a cluster which is only slow can respond. */
  #lastMs = 0

  constructor(deps: QueueDeps) {
    this.#deps = deps
    this.#retries = new RetryBackoff(deps)
  }

  /**
   * Resolves when the acknowledgement is durable. For the renewal of a job's lock, resolves with the lock's duration.
   */
  send(acknowledgement: Acknowledgement, lockMs: number, mayWait = false): Promise<number | Remarks> {
    return new Promise((resolve, reject) => {
      const one = { acknowledgement, lockMs, sinceMs: this.#retries.stopwatch.elapsedMs, resolve, reject }
      if (!mayWait) this.#enqueue(one)
      else if (this.#sharing.push(one) === 1) void this.#sendAtOnce()
    })
  }

  /** Whether there are acknowledgements that were sent, and that the broker may not have all the same. */
  get isRetrying(): boolean {
    return this.#failed.size > 0
  }

  async drained(): Promise<void> {
    if (this.#senders === 0) return
    this.#drained ??= Promise.withResolvers()
    await this.#drained.promise
  }

  #enqueue(one: Pending): void {
    this.#pending.push(one)
    if (!this.#isSendingInTurn) void this.#sendInTurn()
  }

  async #sendAtOnce(): Promise<void> {
    this.#begin()
    await nextIteration()
    for (const one of await this.#send(this.#sharing.splice(0), true)) this.#enqueue(one)
    this.#end()
  }

  async #sendInTurn(): Promise<void> {
    this.#isSendingInTurn = true
    this.#begin()
    do {
      await nextIteration()
      const again = await this.#send(this.#pending.splice(0, batchMax), false)
      if (again.length === 0) this.#retries.succeeded()
      else {
        this.#pending = again.concat(this.#pending)
        await this.#retries.backOff()
      }
    } while (this.#pending.length > 0)
    this.#isSendingInTurn = false
    this.#end()
  }

  #begin(): void {
    if (this.#senders++ === 0) this.#retries.stopwatch.start(() => this.#timeOut())
  }

  #end(): void {
    if (--this.#senders > 0) return
    this.#retries.stopwatch.pause()
    this.#drained?.resolve()
    this.#drained = null
  }

  /** Ends the wait of overdue callers. Their acknowledgements get one more attempt, which can only help. */
  #timeOut(): void {
    for (const { sinceMs, reject } of [...this.#inFlight, this.#pending].flat())
      if (this.#retries.isOverdue(sinceMs)) reject(this.#retries.timeoutError())
  }

  /** Sends one request, and returns the acknowledgements that must be retried. */
  async #send(batch: readonly Pending[], mayWait: boolean): Promise<Pending[]> {
    const { transport, name } = this.#deps
    const acknowledgements = batch.map(({ acknowledgement }) => acknowledgement)
    const lockMs = batch.reduce((least, one) => Math.min(least, one.lockMs), Number.POSITIVE_INFINITY)
    const beganMs = this.#retries.stopwatch.elapsedMs
    this.#inFlight.add(batch)
    const results = await transport
      .acknowledge(name, acknowledgements, Math.max(lockMs * failOverAfter, failOverMsMin, 2 * this.#lastMs), mayWait)
      .catch((error): AcknowledgeResult[] => batch.map(() => error))
    this.#inFlight.delete(batch)
    this.#lastMs = this.#retries.stopwatch.elapsedMs - beganMs
    if (this.isRetrying) for (const one of batch) this.#failed.delete(one)
    const again = batch.filter(({ sinceMs, resolve, reject }, index) => {
      const result = results[index] as AcknowledgeResult
      if (typeof result === 'number' || 'lockMs' in result) return void resolve(result)
      const final = this.#retries.finalError(result, sinceMs)
      return final === null || void reject(final)
    })
    for (const one of again) this.#failed.add(one)
    return again
  }
}
