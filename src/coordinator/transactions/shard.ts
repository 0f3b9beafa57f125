/**
 * The shard that holds the transactions of one partition of `__transaction_state`. It drives their cores
 * (`transaction.ts`), performs their effects and keeps their timers.
 *
 *     load → tell … tell → close
 *
 * A transactional id stays in memory while it has stored state. A request for an unknown id runs against a new object,
 * which is discarded unless the request stores state. Between transactions, that state is packed.
 */
import { invariant, unreachable } from '../../base/invariant.ts'
import type { TransactionNews } from '../../engine/api/events.ts'
import { momentOf } from '../../engine/api/moment.ts'
import { type Clock, deletionTimeMs, mayDeleteByAge } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { DeadlineTimers, type Timed } from '../state/deadlines.ts'
import { PacedSweeps } from '../state/paced-sweeps.ts'
import { PackedMap } from '../state/packed-map.ts'
import type { CoordinatorStateLog } from '../state/state-log.ts'
import type { Live } from '../state/state-log-deps.ts'
import type { StateShard } from '../state/state-topic.ts'
import type { TransactionEffect, TransactionEvent, TransactionResult } from './events.ts'
import type { MarkerSender } from './marker-sender.ts'
import { idleStates, packTransaction, unpackTransaction } from './packed-transaction.ts'
import type { TransactionView } from './queries.ts'
import type { RestoredTransactionOutcomes } from './restored-outcomes.ts'
import { isBusy, isKept, newTransaction, type Transaction, type TransactionSettings } from './state.ts'
import { nextDeadlineMs, stepTransaction } from './transaction.ts'
import type { StoredTransaction, TransactionRecord } from './transaction-record.ts'
import { expiryMs } from './writes.ts'

export interface TransactionShardDeps {
  readonly clock: Clock
  readonly settings: TransactionSettings
  readonly isRetentionPaused: () => boolean
  /**
   * Creates the log for this partition of `__transaction_state`. When the log is rewritten to shorten it, `live`
   * supplies the transactions' current records.
   */
  readonly log: (live: () => Iterable<Live<TransactionRecord>>) => CoordinatorStateLog<TransactionRecord>
  readonly markers: Pick<MarkerSender, 'send'>
  /** The shard's partition of `__transaction_state`. The epoch is -1 once another node leads that partition. */
  readonly place: () => { readonly index: number; readonly leaderEpoch: number }
  /** The partition's leader epoch. Data partitions use it to fence the markers of a former coordinator. */
  readonly coordinatorEpoch: () => number
  /** The outcomes in the part of the log that was restored. */
  readonly restored: RestoredTransactionOutcomes
  readonly answer: (request: number, answer: TransactionResult) => void
  readonly onNews: (transactionalId: string, news: TransactionNews) => void
  readonly fail: (error: unknown) => void
}

/** A transaction event without its time, which the shard adds. */
export type UntimedTransactionEvent = TransactionEvent extends infer E
  ? E extends TransactionEvent
    ? Omit<E, 'at'>
    : never
  : never

interface TransactionEntry extends Timed {
  readonly transaction: Transaction
  /** Callbacks to run when the transaction has no write or markers in flight. */
  readonly onRest: Set<() => void>
}

/** The estimated memory of a transactional id that is not packed. */
const activeBytes = 1_024

export class TransactionShard implements StateShard {
  readonly #deps: TransactionShardDeps
  readonly #log: CoordinatorStateLog<TransactionRecord>
  readonly #deadlines: DeadlineTimers<TransactionEntry>
  /** An id is in one of these two maps. Only an idle id is packed, so no callback holds its former object. */
  readonly #kept = new Map<string, TransactionEntry>()
  readonly #packed = new PackedMap()
  readonly #sweeps: PacedSweeps
  #isLoaded = false
  #closed = false

  constructor(deps: TransactionShardDeps) {
    this.#deps = deps
    const { clock, fail } = deps
    this.#deadlines = new DeadlineTimers({
      clock,
      nextMs: kept => nextDeadlineMs(kept.transaction),
      onDue: kept => this.#step(kept.transaction, { do: 'time' }),
      fail,
    })
    this.#log = deps.log(() => this.#live())
    this.#sweeps = new PacedSweeps({ clock, log: this.#log, isClosed: () => this.#closed, fail })
  }

  /**
   * True once this node has stopped coordinating this partition's transactions, whether or not a new coordinator has
   * taken them over.
   */
  get isClosed(): boolean {
    return this.#closed
  }

  get isLoaded(): boolean {
    return this.#isLoaded
  }

  get restored(): RestoredTransactionOutcomes {
    return this.#deps.restored
  }

  get place(): ReturnType<TransactionShardDeps['place']> {
    return this.#deps.place()
  }

  get size(): number {
    return this.#kept.size + this.#packed.size
  }

  get bytes(): number {
    return this.#kept.size * activeBytes + this.#packed.bytes
  }

  /** Rebuilds the transactions from the log, and resumes those that were decided but not completed. */
  async load(): Promise<void> {
    await this.#log.replay({ record: record => this.#apply(record) })
    if (this.#closed) return
    this.#isLoaded = true
    for (const { transaction } of [...this.#kept.values()]) {
      this.#step(transaction, { do: 'loaded', isTorn: this.restored.isTorn(transaction.stored) })
    }
  }

  has(transactionalId: string): boolean {
    return this.#kept.has(transactionalId) || this.#packed.get(transactionalId) !== undefined
  }

  /** Returns the transaction, or a new empty one if the id is unknown, for read-only requests. */
  peek(transactionalId: string): Transaction {
    const kept = this.#kept.get(transactionalId)
    if (kept !== undefined) return kept.transaction
    const transaction = newTransaction(transactionalId, this.#deps.settings)
    const packed = this.#packed.get(transactionalId)
    if (packed !== undefined) transaction.stored = unpackTransaction(packed)
    return transaction
  }

  *transactions(): Generator<TransactionView> {
    for (const { transaction } of this.#kept.values()) yield transaction
    for (const [transactionalId, packed] of this.#packed.entries())
      yield { transactionalId, stored: unpackTransaction(packed), writing: null }
  }

  /** Delivers an event to a transaction. Responses arrive through the `answer` callback, now or later. */
  tell(transactionalId: string, happening: UntimedTransactionEvent): void {
    invariant(this.#isLoaded, 'a part is asked when it is loaded')
    this.#step(this.peek(transactionalId), happening)
  }

  /**
   * Resolves when the transaction has no write or markers in flight, when this node stops coordinating it, or after
   * `waitMs`.
   */
  async untilAtRest(transactionalId: string, waitMs: number): Promise<void> {
    const kept = this.#kept.get(transactionalId)
    if (kept === undefined || !isBusy(kept.transaction)) return
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = this.#deps.clock.setTimer(waitMs, resolve)
    kept.onRest.add(resolve)
    await promise
    kept.onRest.delete(resolve)
    timer.cancel()
  }

  /**
   * Gives an id the producer of `stored`, without its transaction. An id with an open transaction here stays as it is.
   * No request may reach the id meanwhile.
   */
  async adopt(transactionalId: string, stored: StoredTransaction): Promise<KafkaErrorName> {
    if (this.#kept.has(transactionalId)) return 'NONE'
    const updatedMs = this.#deps.clock.nowMs()
    const value: StoredTransaction = { ...stored, state: 'Empty', partitions: new Map(), startMs: -1, updatedMs }
    return new Promise(resolve =>
      this.#log.write([{ transactionalId, value }], error => {
        if (error === 'NONE') this.#apply({ transactionalId, value })
        resolve(error)
      }),
    )
  }

  /** Deletes the transactional ids that have expired. */
  expire(): void {
    if (this.#sweeps.isBusy) return
    const { clock } = this.#deps
    const nowMs = clock.nowMs()
    const due = this.#packed.names(packed => this.#hasExpired(unpackTransaction(packed), nowMs))
    this.#sweeps.add(due, transactionalId => {
      if (mayDeleteByAge(clock)) this.tell(transactionalId, { do: 'expire' })
    })
  }

  #hasExpired(idle: StoredTransaction, nowMs: number): boolean {
    return idle.updatedMs + this.#deps.settings.expirationMs <= nowMs && !this.#deps.isRetentionPaused()
  }

  /**
   * Responds to all waiting requests with `error`. Waits for writes in progress until the log reports their outcome.
   */
  async close(error: KafkaErrorName): Promise<void> {
    this.#closed = true
    for (const { transaction } of [...this.#kept.values()]) this.#step(transaction, { do: 'close', error })
    await this.#log.close()
  }

  /**
   * Each record has the id's whole state, so an expired one counts as a tombstone: a later record restores all. No
   * tombstone is written for it, because the next load drops it too, and the next rewrite leaves it out.
   */
  #apply({ transactionalId, value }: TransactionRecord): void {
    this.#kept.delete(transactionalId)
    this.#packed.delete(transactionalId)
    if (value === null) return
    if (!idleStates.includes(value.state)) this.#keep(this.peek(transactionalId)).transaction.stored = value
    else if (!this.#hasExpired(value, deletionTimeMs(this.#deps.clock)))
      this.#packed.set(transactionalId, packTransaction(value))
  }

  #step(transaction: Transaction, happening: UntimedTransactionEvent): void {
    const effects = stepTransaction(transaction, { at: momentOf(this.#deps.clock), ...happening } as TransactionEvent)
    const { transactionalId, stored } = transaction
    if (stored !== null && expiryMs(transaction) !== null) {
      this.#packed.set(transactionalId, packTransaction(stored))
      this.#forget(transaction)
    } else if (isKept(transaction)) {
      this.#packed.delete(transactionalId)
      const kept = this.#keep(transaction)
      if (this.#isLoaded) this.#deadlines.arm(kept)
    } else this.#forget(transaction)
    for (const effect of effects) this.#perform(transaction, effect)
    const kept = this.#kept.get(transactionalId)
    if (kept !== undefined && !isBusy(transaction)) for (const atRest of kept.onRest) atRest()
  }

  #perform(transaction: Transaction, effect: TransactionEffect): void {
    const { transactionalId } = transaction
    switch (effect.do) {
      case 'answer':
        this.#deps.answer(effect.request, effect.answer)
        return
      case 'write':
        this.#log.write([{ transactionalId, value: effect.value }], error =>
          this.#step(transaction, { do: 'written', error }),
        )
        return
      case 'mark':
        this.#deps.markers.send({
          marker: { ...effect.decision, coordinatorEpoch: this.#deps.coordinatorEpoch() },
          partitions: effect.partitions,
          isOver: () => this.#closed,
          onMarked: partition => this.#step(transaction, { do: 'marked', partition }),
        })
        return
      case 'tell':
        this.#deps.onNews(transactionalId, effect.news)
        return
      default:
        unreachable(effect)
    }
  }

  #keep(transaction: Transaction): TransactionEntry {
    const { transactionalId } = transaction
    const kept = this.#kept.get(transactionalId) ?? {
      transaction,
      timer: null,
      timerMs: 0,
      onRest: new Set<() => void>(),
    }
    invariant(kept.transaction === transaction, 'there is one state of a transactional id')
    this.#kept.set(transactionalId, kept)
    return kept
  }

  #forget(transaction: Transaction): void {
    const kept = this.#kept.get(transaction.transactionalId)
    if (kept?.transaction !== transaction) return
    kept.timer?.cancel()
    this.#kept.delete(transaction.transactionalId)
    for (const atRest of kept.onRest) atRest()
  }

  /**
   * Yields a function for each existing transactional id that returns its current record, for a log rewrite. Ids
   * created later need none, because their records follow the start of the rewrite.
   */
  *#live(): Generator<Live<TransactionRecord>> {
    for (const transactionalId of [...this.#kept.keys(), ...this.#packed.names()]) {
      yield () => {
        const value = this.peek(transactionalId).stored
        return value === null ? [] : [{ transactionalId, value }]
      }
    }
  }
}
