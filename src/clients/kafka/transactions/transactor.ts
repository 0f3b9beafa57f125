/**
 * Runs the transactions of one transactional id, one at a time.
 *
 * A request that the client has abandoned may still arrive, and would then join or end a later transaction. So the
 * producer takes a new epoch after every abort, and after every transaction in which a request may have been abandoned.
 * It asks with its own id and epoch, and only once the last transaction has ended. A coordinator then refuses a producer
 * that has been replaced, and that producer stops for good, so it never fences its successor.
 */
import { TidelogError } from '../../../base/errors.ts'
import { onAbort } from '../../../base/on-abort.ts'
import { KafkaError, TransactionError } from '../api/errors.ts'
import type { Cluster } from '../connections/cluster.ts'
import { Coordinator } from '../connections/coordinator.ts'
import { requests } from '../connections/requests.ts'
import { closedError, isPassing, messageOf, type Reporter, retrying } from '../core/failures.ts'
import { unlessAborted, within } from '../core/waits.ts'
import type { TransactionalProducer } from '../groups/offsets.ts'
import { Producer } from '../producing/producer.ts'
import { OpenTransaction } from './transaction.ts'

export type Ending = 'committed' | 'aborted' | 'unknown'

export interface RunOptions {
  /** Aborts the transaction, unless its commit has been sent. */
  readonly signal?: AbortSignal | undefined
  /** Called before the next transaction begins. */
  readonly onEnd?: (ending: Ending) => void
}

interface Epoch {
  readonly identity: TransactionalProducer
  readonly producer: Producer
  readonly takenMs: number
  /** The cluster's count of failed connections before the epoch was asked for. */
  readonly failedConnections: number
  isSpent: boolean
}

/** An old epoch is renewed, because the coordinator forgets an idle id, and the producer remembers each topic. */
const epochMsMax = 300_000
/** How long a failed call waits for its abort, which goes on in the background after that. */
const abortWaitMs = 5000
/** The client aborts before the coordinator would, because a coordinator's abort fences the producer. */
const timeoutShare = 0.8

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

  /** Rejects with what `body` throws, or else with a `TransactionError`. */
  async run<T>(
    body: (transaction: OpenTransaction) => T | PromiseLike<T>,
    { signal, onEnd }: RunOptions = {},
  ): Promise<T> {
    const { host, settings } = this.#cluster
    const signals = signal === undefined ? [this.#closed.signal] : [this.#closed.signal, signal]
    const turn = Promise.withResolvers<void>()
    const release = host.keepAlive()
    let ending: Ending = 'aborted'
    if (this.#turns.push(turn.resolve) === 1) turn.resolve()
    try {
      const epoch = await within(host.clock, settings.timeoutMs, signals, async limit => {
        await unlessAborted(turn.promise, limit)
        return this.#prepare(limit)
      }).catch(cause => Promise.reject(this.#errorOf('aborted', 'The transaction could not begin.', cause)))
      const transaction = new OpenTransaction(this.#coordinator, this.#reporter, epoch.identity, epoch.producer)
      const result = await this.#perform(epoch, transaction, body, signals)
      const failure = transaction.hasBegun ? await this.#commit(epoch) : null
      ending = failure?.outcome ?? 'committed'
      if (failure !== null) throw failure
      return result
    } finally {
      onEnd?.(ending)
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
    const { host, failedConnections } = this.#cluster
    const isYoung = epoch !== null && host.clock.monotonicMs() - epoch.takenMs < epochMsMax
    if (isYoung && !epoch.isSpent && epoch.failedConnections === failedConnections) return epoch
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
    const { producerId, producerEpoch } = await retrying(this.#reporter, this.#closed.signal, async () => {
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
    })
    const { failedConnections } = cluster
    this.#epoch = { identity, producer, takenMs: cluster.host.clock.monotonicMs(), failedConnections, isSpent: false }
    return this.#epoch
  }

  /** Runs the callback, and waits for its records. Aborts the transaction if anything fails. */
  async #perform<T>(
    epoch: Epoch,
    transaction: OpenTransaction,
    body: (transaction: OpenTransaction) => T | PromiseLike<T>,
    signals: readonly AbortSignal[],
  ): Promise<T> {
    const { host, settings } = this.#cluster
    const limitMs = Math.ceil(settings.transactionTimeoutMs * timeoutShare)
    const overdue = `It was open for ${limitMs} ms, which is near its transactionTimeoutMs.`
    const timer = host.clock.setTimer(limitMs, () => transaction.fail(new KafkaError('TIMED_OUT', overdue)))
    const subscriptions = signals.map(signal => onAbort(signal, () => transaction.fail(signal.reason)))
    for (const signal of signals) if (signal.aborted) transaction.fail(signal.reason)
    this.#open = transaction
    try {
      transaction.signal.throwIfAborted()
      const result = await unlessAborted(body(transaction), transaction.signal)
      await unlessAborted(transaction.seal(), transaction.signal)
      return result
    } catch (thrown) {
      const isOwn = transaction.signal.aborted && thrown === transaction.signal.reason
      const error = isOwn ? this.#errorOf('aborted', 'The transaction was aborted.', thrown) : thrown
      transaction.fail(error)
      await this.#abort(epoch, transaction)
      throw isOwn && this.#fenced !== null
        ? this.#errorOf('aborted', 'The transaction was aborted.', this.#fenced)
        : error
    } finally {
      timer.cancel()
      for (const unsubscribe of subscriptions) unsubscribe()
      this.#open = null
    }
  }

  async #abort(epoch: Epoch, transaction: OpenTransaction): Promise<void> {
    if (!transaction.hasBegun && epoch.producer.isIdle) return
    epoch.isSpent = true
    epoch.producer.close()
    if (!transaction.hasBegun) return
    this.#background = this.#end(epoch, false)
    const { clock } = this.#cluster.host
    await within(clock, abortWaitMs, [], limit => unlessAborted(this.#background, limit)).catch(() => {})
  }

  /** Null if the transaction has committed. */
  async #commit(epoch: Epoch): Promise<TransactionError | null> {
    const { host, settings } = this.#cluster
    const ending = this.#end(epoch, true)
    this.#background = ending
    const unknown = 'The transaction may or may not commit.'
    const end = await within(host.clock, settings.timeoutMs, [], limit => unlessAborted(ending, limit)).catch(
      cause => ({ cause, wasRepeated: true }),
    )
    if (end.cause === null) return null
    epoch.isSpent = true
    return end.wasRepeated
      ? this.#errorOf('unknown', unknown, end.cause)
      : this.#errorOf('aborted', 'The transaction was aborted.', end.cause)
  }

  /** Repeats the request until the coordinator accepts or refuses it. Never rejects. */
  async #end(epoch: Epoch, committed: boolean): Promise<{ readonly cause: unknown; readonly wasRepeated: boolean }> {
    let wasRepeated = false
    const send = async (isCommit: boolean) => {
      const response = await this.#coordinator.request(requests.endTxn, { ...epoch.identity, committed: isCommit })
      if (response.errorCode !== 0) throw this.#coordinator.errorOf(isCommit ? 'commit' : 'abort', response)
    }
    const attempt = () =>
      send(committed).catch((error: KafkaError) => {
        // Only a refusal by the coordinator shows that this attempt has decided nothing.
        wasRepeated ||= error.brokerError === undefined || isPassing(error)
        epoch.isSpent = true
        throw error
      })
    try {
      await retrying(this.#reporter, this.#closed.signal, attempt)
      return { cause: null, wasRepeated }
    } catch (cause) {
      this.#noteFence(cause)
      wasRepeated ||= this.#closed.signal.aborted
      // A refused commit may leave the transaction open, and a request for an epoch would then fence this producer.
      if (committed && this.#fenced === null)
        await retrying(this.#reporter, this.#closed.signal, () => send(false)).catch(() => {})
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
