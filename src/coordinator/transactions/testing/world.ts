/**
 * One transactional id for tests: its core, what the log has of it, the markers that are on their way, and time. Everything that happens
 * becomes a line.
 */

import type { TransactionNews } from '../../../engine/api/events.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { Decision, TransactionEffect, TransactionEvent, TransactionResult } from '../events.ts'
import { eachPartition } from '../partition-sets.ts'
import type { ProducerIdentity, TopicPartition } from '../requests.ts'
import { isKept, newTransaction, type Transaction, transactionDefaults } from '../state.ts'
import { nextDeadlineMs, stepTransaction, wantsFreshId } from '../transaction.ts'
import type { StoredTransaction } from '../transaction-record.ts'
import { decodeTransactionRecord, encodeTransactionRecord } from '../transactions-format.ts'

export type Happening = TransactionEvent extends infer E ? (E extends TransactionEvent ? Omit<E, 'at'> : never) : never

export interface Mark {
  readonly decision: Decision
  readonly place: TopicPartition
}

const transactionalId = 'tx'

export class World {
  readonly lines: string[] = []
  transaction: Transaction = newTransaction(transactionalId, transactionDefaults)
  /** What is durable; null: nothing, or a tombstone. */
  stored: StoredTransaction | null = null
  /** Undefined: no write is under way. */
  writing: StoredTransaction | null | undefined
  marks: Mark[] = []
  readonly answers = new Map<number, TransactionResult>()
  requests = 0
  /** Requests of this coordinator without an answer. */
  readonly waiting = new Set<number>()
  /** For who wants to see more than lines. */
  onEffect: (effect: TransactionEffect) => void = () => {}
  #monotonicMs = 0
  #nowMs = 1_000_000
  #freshId = 10

  feed(happening: Happening): void {
    const at = { monotonicMs: this.#monotonicMs, nowMs: this.#nowMs }
    if ('request' in happening) this.waiting.add(happening.request)
    const effects = stepTransaction(this.transaction, { at, ...happening } as TransactionEvent)
    if (!isKept(this.transaction) && this.transaction.closed === null) {
      this.transaction = newTransaction(transactionalId, transactionDefaults)
    }
    for (const effect of effects) this.#perform(effect)
  }

  init(present: ProducerIdentity | null, timeoutMs: number): void {
    const freshId = this.#fresh()
    this.feed({ do: 'init', request: ++this.requests, init: { transactionalId, timeoutMs, present }, freshId })
  }

  add(identity: ProducerIdentity, partitions: readonly TopicPartition[], verifyOnly: boolean, version: number): void {
    const add = { transactionalId, ...identity, partitions, verifyOnly, version }
    this.feed({ do: 'add', request: ++this.requests, add })
  }

  end(identity: ProducerIdentity, isCommit: boolean, raisesEpoch: boolean): void {
    const freshId = this.#fresh()
    const end = { transactionalId, ...identity, isCommit, raisesEpoch }
    this.feed({ do: 'end', request: ++this.requests, end, freshId })
  }

  /** `isThere`: what was refused may be found in the log all the same. */
  written(error: KafkaErrorName, isThere = error === 'NONE'): void {
    const { writing } = this
    if (writing === undefined) return
    if (isThere) this.stored = writing
    this.writing = undefined
    this.feed({ do: 'written', error })
  }

  marked(mark: Mark): void {
    this.marks = this.marks.filter(each => each !== mark)
    this.feed({ do: 'marked', partition: mark.place })
  }

  /** Everything that is under way comes to its end. */
  settle(): void {
    while (this.writing !== undefined || this.marks.length > 0) {
      if (this.writing !== undefined) this.written('NONE')
      else this.marked(this.marks[0] as Mark)
    }
  }

  pass(ms: number): void {
    const endMs = this.#monotonicMs + ms
    for (;;) {
      const nextMs = nextDeadlineMs(this.transaction)
      if (nextMs === null || nextMs > endMs) break
      this.#moveTo(Math.max(nextMs, this.#monotonicMs))
      this.feed({ do: 'time' })
    }
    this.#moveTo(endMs)
  }

  /** Another coordinator, from what the log has. */
  reload(isTorn: boolean): void {
    this.transaction = newTransaction(transactionalId, transactionDefaults)
    this.writing = undefined
    this.marks = []
    this.answers.clear()
    this.waiting.clear()
    if (this.stored === null) return
    const { key, value } = encodeTransactionRecord({ transactionalId, value: this.stored })
    const record = decodeTransactionRecord(key, value)
    if ('of' in record) throw new Error(record.why)
    this.transaction.stored = record.value
    this.feed({ do: 'loaded', isTorn })
  }

  #moveTo(monotonicMs: number): void {
    this.#nowMs += monotonicMs - this.#monotonicMs
    this.#monotonicMs = monotonicMs
  }

  /** One that was not needed is there for the next. */
  #fresh(): number | null {
    return wantsFreshId(this.transaction) ? this.#freshId : null
  }

  #perform(effect: TransactionEffect): void {
    this.onEffect(effect)
    switch (effect.do) {
      case 'answer':
        if (!this.waiting.delete(effect.request)) throw new Error(`request ${effect.request} is answered twice`)
        this.answers.set(effect.request, effect.answer)
        this.lines.push(`#${effect.request}: ${answerText(effect.answer)}`)
        return
      case 'write':
        this.writing = effect.value
        if (effect.value !== null) {
          this.#freshId = Math.max(this.#freshId, effect.value.producerId + 1, effect.value.nextProducerId + 1)
        }
        this.lines.push(`write ${effect.value === null ? 'nothing' : storedText(effect.value)}`)
        return
      case 'mark': {
        const { decision, partitions } = effect
        const places = [...eachPartition(partitions)]
        this.marks.push(...places.map(place => ({ decision, place })))
        this.lines.push(
          `mark ${identityText(decision)} ${decision.isCommit ? 'commit' : 'abort'} ${placesText(places)}`,
        )
        return
      }
      case 'tell':
        this.lines.push(`tell ${newsText(effect.news)}`)
    }
  }
}

export function storedText(stored: StoredTransaction): string {
  const { state, partitions, previousProducerId: previous, nextProducerId: next } = stored
  const ids = [previous < 0 ? '' : `previous=${previous}`, next < 0 ? '' : `next=${next}`]
  return [state, identityText(stored), placesText([...eachPartition(partitions)]), ...ids]
    .filter(part => part !== '')
    .join(' ')
}

function answerText(answer: TransactionResult): string {
  if ('errors' in answer) return answer.errors.join(' ')
  return answer.producerId < 0 ? answer.error : `${answer.error} ${identityText(answer)}`
}

function newsText(news: TransactionNews): string {
  return 'producerId' in news ? `${news.of} ${identityText(news)}` : news.of
}

const identityText = ({ producerId, producerEpoch }: ProducerIdentity) => `${producerId}/${producerEpoch}`

const placesText = (places: readonly TopicPartition[]) =>
  places.map(({ topic, partition }) => `${topic}-${partition}`).join(' ')
