/**
 * Runs the transactions of one transactional id, one at a time.
 *
 * A request that the client has abandoned may still arrive, and would then join or end a later transaction. So the
 * producer takes a new epoch after every transaction in which a request or a call failed, or was still open at the abort.
 * It asks with its own id and epoch, and only once the last transaction has ended. A coordinator then refuses a producer
 * that has been replaced, and that producer stops for good, so it never fences its successor.
 */
import { TidelogError } from '../../../base/errors.ts'
import { onAbort } from '../../../base/on-abort.ts'
import { KafkaError, TransactionError } from '../api/errors.ts'
import type { Cluster } from '../connections/cluster.ts'
import { Coordinator } from '../connections/coordinator.ts'
import { requests } from '../connections/requests.ts'
import { closedError, isPassing, messageOf, type Reporter, retryPassing } from '../core/failures.ts'
import { unlessAborted, withDeadline } from '../core/waits.ts'
import { Producer } from '../producing/producer.ts'
import { type Fault, faultOf } from './faults.ts'
import { attemptIn, type Epoch, OpenTransaction } from './transaction.ts'

export interface RunOptions {
  /** Aborts the transaction, unless its commit has been sent. */
  readonly signal?: AbortSignal | undefined
  /** Called before the next transaction begins. The fault is null after a commit. */
  readonly onEnd?: (fault: Fault | null, error?: unknown) => void
}

/** An old epoch is renewed, because the coordinator forgets an idle id, and the producer remembers each topic. */
const epochMsMax = 300_000
/** How long a failed call waits for its abort, which goes on in the background after that. */
const abortWaitMs = 5000
/** The client aborts before the coordinator would, because a coordinator's abort fences the producer. */
export const openMsMax = ({ transactionTimeoutMs }: Cluster['settings']): number =>
  Math.ceil(0.8 * transactionTimeoutMs)
const overdueAdvice = 'Raise transactionTimeoutMs, or do less at once, as with a smaller size for consumeBatches.'
const wasAborted = 'The transaction was aborted.'

export class Transactor {
  readonly #cluster: Cluster
  readonly #reporter: Reporter
  readonly #transactionalId: string
  readonly #coordinator: Coordinator
  readonly #closed = new AbortController()
  /** The call that has the turn, and those that wait for it. */
  readonly #turns: (() => void)[] = []
  #epoch: Epoch | null = null
  #open: OpenTransaction | null = null
  /** The end of the last transaction, or the request for an epoch. Either goes on until it has an outcome. */
  #background: Promise<unknown> = Promise.resolve()
  #fenced: KafkaError | null = null

  constructor(cluster: Cluster, reporter: Reporter, transactionalId: string) {
    const { requestTimeoutMs, transactionTimeoutMs } = cluster.settings
    this.#cluster = cluster
    this.#reporter = reporter
    this.#transactionalId = transactionalId
    this.#coordinator = new Coordinator(
      cluster,
      'transaction',
      transactionalId,
      Math.min(requestTimeoutMs, transactionTimeoutMs / 4),
    )
  }

  /** Whether the caller is the open transaction's callback, or something that this has started. */
  get isInCallback(): boolean {
    return this.#cluster.host.context.getStore() === this.#open
  }

  /** Rejects with what `body` throws, or else with a `TransactionError`. */
  async run<T>(
    body: (transaction: OpenTransaction) => T | PromiseLike<T>,
    { signal, onEnd }: RunOptions = {},
  ): Promise<T> {
    const { host, settings } = this.#cluster
    const signals = signal === undefined ? [this.#closed.signal] : [this.#closed.signal, signal]
    const turn = Promise.withResolvers<void>()
    const release = host.keepAlive()
    const failure = (error: TransactionError, open: OpenTransaction | null = null) => {
      onEnd?.(faultOf(error, open), error)
      return error
    }
    if (this.#turns.push(turn.resolve) === 1) turn.resolve()
    try {
      const epoch = await withDeadline(host.clock, settings.timeoutMs, signals, async limit => {
        await unlessAborted(turn.promise, limit)
        return this.#prepare(limit)
      }).catch(cause => Promise.reject(failure(this.#errorOf('aborted', 'The transaction could not begin.', cause))))
      const open = new OpenTransaction(this.#coordinator, this.#reporter, epoch)
      const result = await this.#perform(open, body, signals).catch(async thrown => {
        const isCallbacks = !open.signal.aborted || thrown !== open.signal.reason
        open.fail(thrown)
        await this.#abort(epoch, open)
        if (!isCallbacks) throw failure(this.#errorOf('aborted', wasAborted, this.#fenced ?? thrown), open)
        onEnd?.('callback', thrown)
        throw thrown
      })
      const refusal = open.hasBegun ? await this.#commit(epoch) : null
      if (refusal !== null) throw failure(refusal)
      onEnd?.(null)
      return result
    } finally {
      this.#turns.splice(this.#turns.indexOf(turn.resolve), 1)
      this.#turns[0]?.()
      release()
    }
  }

  /** Resolves when the transactions that were asked for have ended. */
  async flushed(): Promise<void> {
    const turn = Promise.withResolvers<void>()
    if (this.#turns.push(turn.resolve) > 1) await turn.promise
    this.#turns.shift()
    this.#turns[0]?.()
    await this.#background
  }

  close(): void {
    this.#closed.abort(closedError())
    this.#epoch?.producer.close()
    this.#coordinator.close()
  }

  async #prepare(limit: AbortSignal): Promise<Epoch> {
    await unlessAborted(this.#background, limit)
    if (this.#fenced !== null) throw this.#fenced
    const epoch = this.#epoch
    if (epoch?.isSpent === false && this.#cluster.host.clock.monotonicMs() - epoch.takenMs < epochMsMax) return epoch
    const taking = this.#takeEpoch()
    this.#background = taking.catch(() => {})
    return unlessAborted(taking, limit)
  }

  async #takeEpoch(): Promise<Epoch> {
    const cluster = this.#cluster
    const transactionalId = this.#transactionalId
    const { transactionTimeoutMs } = cluster.settings
    const former = this.#epoch
    former?.producer.close()
    if (former !== null) former.isSpent = true
    const { producerId, producerEpoch } = await retryPassing(this.#reporter, this.#closed.signal, async () => {
      const body = { transactionalId, transactionTimeoutMs, ...former?.identity }
      const response = await this.#coordinator.request(requests.initTransactions, body)
      if (response.errorCode === 0 && response.producerId >= 0 && response.producerEpoch >= 0) return response
      throw this.#coordinator.errorOf('begin', response.errorCode === 0 ? undefined : response)
    }).catch(error => Promise.reject(this.#noteFence(error)))
    this.#closed.signal.throwIfAborted()
    const identity = { transactionalId, producerId, producerEpoch }
    const producer = new Producer(cluster, this.#reporter, {
      identity,
      includes: place => this.#open?.includes(place) ?? false,
      onUncertain: () => (epoch.isSpent = true),
      onStored: (place, offsets) => this.#open?.noteStored(place, offsets),
    })
    const epoch: Epoch = { identity, producer, takenMs: cluster.host.clock.monotonicMs(), requests: 0, isSpent: false }
    this.#epoch = epoch
    return epoch
  }

  /** Runs the callback, and waits for its records. */
  #perform<T>(
    open: OpenTransaction,
    body: (transaction: OpenTransaction) => T | PromiseLike<T>,
    signals: readonly AbortSignal[],
  ): Promise<T> {
    const { host, settings } = this.#cluster
    return withDeadline(host.clock, openMsMax(settings), signals, async limit => {
      const interrupt = () => {
        const overdue = `${messageOf(limit.reason)} ${overdueAdvice}`
        open.isOverdue = !signals.some(one => one.aborted)
        open.fail(open.isOverdue ? new KafkaError('TIMED_OUT', overdue) : limit.reason)
      }
      if (limit.aborted) interrupt()
      else onAbort(limit, interrupt)
      open.signal.throwIfAborted()
      this.#open = open
      const result = await unlessAborted(
        host.context.run(open, () => body(open)),
        open.signal,
      )
      await unlessAborted(open.seal(), open.signal)
      return result
    }).finally(() => (this.#open = null))
  }

  async #abort(epoch: Epoch, open: OpenTransaction): Promise<void> {
    epoch.isSpent ||= epoch.requests > 0 || !epoch.producer.isIdle
    if (epoch.isSpent) epoch.producer.close()
    if (!open.hasBegun) return
    this.#background = this.#end(epoch, false)
    const { clock } = this.#cluster.host
    await withDeadline(clock, abortWaitMs, [], limit => unlessAborted(this.#background, limit)).catch(() => {})
  }

  /** Null if the transaction has committed. */
  async #commit(epoch: Epoch): Promise<TransactionError | null> {
    const { host, settings } = this.#cluster
    const ending = this.#end(epoch, true)
    this.#background = ending
    const unknown = 'The transaction may or may not commit.'
    const end = await withDeadline(host.clock, settings.timeoutMs, [], limit => unlessAborted(ending, limit)).catch(
      cause => ({ cause, wasRepeated: true }),
    )
    if (end.cause === null) return null
    epoch.isSpent = true
    return end.wasRepeated
      ? this.#errorOf('unknown', unknown, end.cause)
      : this.#errorOf('aborted', wasAborted, end.cause)
  }

  /** Repeats the request until the coordinator accepts or refuses it. Never rejects. */
  async #end(epoch: Epoch, committed: boolean): Promise<{ readonly cause: unknown; readonly wasRepeated: boolean }> {
    let wasRepeated = false
    const send = (isCommit: boolean) =>
      attemptIn(epoch, async () => {
        const response = await this.#coordinator.request(requests.endTxn, { ...epoch.identity, committed: isCommit })
        if (response.errorCode !== 0) throw this.#coordinator.errorOf(isCommit ? 'commit' : 'go on with', response)
      })
    const attempt = () =>
      send(committed).catch((error: KafkaError) => {
        // Only a refusal by the coordinator shows that this attempt has decided nothing.
        wasRepeated ||= error.brokerError === undefined || isPassing(error)
        throw error
      })
    try {
      await retryPassing(this.#reporter, this.#closed.signal, attempt)
      return { cause: null, wasRepeated }
    } catch (cause) {
      this.#noteFence(cause)
      wasRepeated ||= this.#closed.signal.aborted
      // A refused commit may leave the transaction open, and a request for an epoch would then fence this producer.
      if (committed && this.#fenced === null)
        await retryPassing(this.#reporter, this.#closed.signal, () => send(false)).catch(() => {})
      return { cause, wasRepeated }
    }
  }

  #noteFence(error: unknown): unknown {
    if ((error as TidelogError).code === 'FENCED') this.#fenced ??= error as KafkaError
    return error
  }

  #errorOf(outcome: 'aborted' | 'unknown', what: string, cause: unknown): TransactionError {
    const { code = 'CANCELLED', brokerError } = (cause instanceof TidelogError ? cause : {}) as Partial<KafkaError>
    const waited =
      code === 'TIMED_OUT' && this.#reporter.last !== null
        ? ` The last error: ${this.#reporter.last.error.message}`
        : ''
    return new TransactionError(code, `${what} ${messageOf(cause)}${waited}`, outcome, { brokerError, cause })
  }
}
