/**
 * The transactions of one partition of `__transaction_state`: drives their cores (`transaction.ts`), performs what they want done, and
 * keeps their timers.
 *
 *     load → tell … tell → close
 *
 * A transactional id is kept while anything is stored of it; a request for one that is not known goes to a new one, which is forgotten
 * again when nothing came of it.
 */
import { invariant, unreachable } from '../../base/invariant.ts'
import { momentOf } from '../../engine/api/deadline.ts'
import type { TransactionNews } from '../../engine/api/events.ts'
import type { Clock } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { Deadlines, type Timed } from '../state/deadlines.ts'
import type { Live, StateLog } from '../state/state-log.ts'
import type { StatePart } from '../state/state-topic.ts'
import type { TransactionAnswer, TransactionEffect, TransactionEvent } from './events.ts'
import type { MarkerSender } from './marker-sender.ts'
import type { RestoredOutcomes } from './restored-outcomes.ts'
import { isBusy, isKept, newTransaction, type Transaction, type TransactionSettings } from './state.ts'
import { nextDeadlineMs, stepTransaction } from './transaction.ts'
import type { TransactionRecord } from './transaction-record.ts'
import { expiryMs } from './writes.ts'

export interface TransactionPartParts {
  readonly clock: Clock
  readonly settings: TransactionSettings
  /** Makes the log, given what it asks of the transactions. */
  readonly log: (live: () => Iterable<Live<TransactionRecord>>) => StateLog<TransactionRecord>
  readonly markers: Pick<MarkerSender, 'send'>
  /** Its partition of the topic. The epoch is -1 once another node leads that. */
  readonly place: () => { readonly index: number; readonly leaderEpoch: number }
  /** The partition's leader epoch: by it other partitions know an old coordinator. */
  readonly coordinatorEpoch: () => number
  /** What came out of an object store. */
  readonly restored: RestoredOutcomes
  readonly answer: (request: number, answer: TransactionAnswer) => void
  readonly onNews: (transactionalId: string, news: TransactionNews) => void
  readonly fail: (error: unknown) => void
}

/** An event without its time, which the part adds. */
export type Happening = TransactionEvent extends infer E ? (E extends TransactionEvent ? Omit<E, 'at'> : never) : never

interface Kept extends Timed {
  readonly transaction: Transaction
  /** Called when nothing of it is under way. */
  readonly onRest: Set<() => void>
}

export class TransactionPart implements StatePart {
  readonly #parts: TransactionPartParts
  readonly #log: StateLog<TransactionRecord>
  readonly #deadlines: Deadlines<Kept>
  readonly #kept = new Map<string, Kept>()
  #isLoaded = false
  #closed = false

  constructor(parts: TransactionPartParts) {
    this.#parts = parts
    const { clock, fail } = parts
    this.#deadlines = new Deadlines({
      clock,
      nextMs: kept => nextDeadlineMs(kept.transaction),
      onDue: kept => this.#step(kept.transaction, { do: 'time' }),
      fail,
    })
    this.#log = parts.log(() => this.#live())
  }

  /** Another part has its transactions, or nobody. */
  get isClosed(): boolean {
    return this.#closed
  }

  get isLoaded(): boolean {
    return this.#isLoaded
  }

  get restored(): RestoredOutcomes {
    return this.#parts.restored
  }

  get place(): ReturnType<TransactionPartParts['place']> {
    return this.#parts.place()
  }

  get size(): number {
    return this.#kept.size
  }

  /** Rebuilds the transactions from the log, and goes on with what was decided. */
  async load(): Promise<void> {
    await this.#log.replay({ record: record => this.#apply(record) })
    if (this.#closed) return
    this.#isLoaded = true
    for (const { transaction } of [...this.#kept.values()]) {
      this.#step(transaction, { do: 'loaded', isTorn: this.restored.isTorn(transaction.stored) })
    }
  }

  has(transactionalId: string): boolean {
    return this.#kept.has(transactionalId)
  }

  /** As it is, for questions that change nothing. */
  look(transactionalId: string): Transaction {
    return this.#kept.get(transactionalId)?.transaction ?? newTransaction(transactionalId, this.#parts.settings)
  }

  *transactions(): Generator<Transaction> {
    for (const { transaction } of this.#kept.values()) yield transaction
  }

  /** Tells a transaction of something. Its answers come by `answer`, now or later. */
  tell(transactionalId: string, happening: Happening): void {
    invariant(this.#isLoaded, 'a part is asked when it is loaded')
    this.#step(this.look(transactionalId), happening)
  }

  /** Resolves when nothing of it is under way any more, or it is somebody else's; after `waitMs` at the latest. */
  async untilAtRest(transactionalId: string, waitMs: number): Promise<void> {
    const kept = this.#kept.get(transactionalId)
    if (kept === undefined || !isBusy(kept.transaction)) return
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = this.#parts.clock.setTimer(waitMs, resolve)
    kept.onRest.add(resolve)
    await promise
    kept.onRest.delete(resolve)
    timer.cancel()
  }

  /** Transactional ids that nobody uses go. */
  expire(): void {
    const nowMs = this.#parts.clock.nowMs()
    for (const { transaction } of [...this.#kept.values()]) {
      const dueMs = expiryMs(transaction)
      if (dueMs !== null && dueMs <= nowMs) this.#step(transaction, { do: 'expire' })
    }
  }

  /** Answers all that waits with `error`; what is being written is waited for, as far as the log answers. */
  async close(error: KafkaErrorName): Promise<void> {
    this.#closed = true
    for (const { transaction } of [...this.#kept.values()]) this.#step(transaction, { do: 'close', error })
    await this.#log.close()
  }

  #apply({ transactionalId, value }: TransactionRecord): void {
    const { transaction } = this.#keep(this.look(transactionalId))
    transaction.stored = value
    if (value === null) this.#kept.delete(transactionalId)
  }

  #step(transaction: Transaction, happening: Happening): void {
    const effects = stepTransaction(transaction, { at: momentOf(this.#parts.clock), ...happening } as TransactionEvent)
    if (isKept(transaction)) {
      const kept = this.#keep(transaction)
      if (this.#isLoaded) this.#deadlines.arm(kept)
    } else this.#forget(transaction)
    for (const effect of effects) this.#perform(transaction, effect)
    const kept = this.#kept.get(transaction.transactionalId)
    if (kept !== undefined && !isBusy(transaction)) for (const atRest of kept.onRest) atRest()
  }

  #perform(transaction: Transaction, effect: TransactionEffect): void {
    const { transactionalId } = transaction
    switch (effect.do) {
      case 'answer':
        this.#parts.answer(effect.request, effect.answer)
        return
      case 'write':
        this.#log.write([{ transactionalId, value: effect.value }], error =>
          this.#step(transaction, { do: 'written', error }),
        )
        return
      case 'mark':
        this.#parts.markers.send({
          marker: { ...effect.decision, coordinatorEpoch: this.#parts.coordinatorEpoch() },
          partitions: effect.partitions,
          isOver: () => this.#closed,
          onMarked: partition => this.#step(transaction, { do: 'marked', partition }),
        })
        return
      case 'tell':
        this.#parts.onNews(transactionalId, effect.news)
        return
      default:
        unreachable(effect)
    }
  }

  #keep(transaction: Transaction): Kept {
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

  /** Those that there are now; what comes later is written behind. */
  *#live(): Generator<Live<TransactionRecord>> {
    for (const transactionalId of [...this.#kept.keys()]) {
      yield () => {
        const value = this.#kept.get(transactionalId)?.transaction.stored ?? null
        return value === null ? [] : [{ transactionalId, value }]
      }
    }
  }
}
