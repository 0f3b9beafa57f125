/**
 * The context of one step of the transaction core. It collects the step's effects: a response, or a write with its
 * follow-up action.
 */
import { invariant } from '../../base/invariant.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Moment, RequestNumber, TransactionEffect, TransactionResult } from './events.ts'
import type { ProducerIdentity } from './requests.ts'
import type { AfterWrite, Transaction } from './state.ts'
import type { StoredTransaction } from './transaction-record.ts'

export interface StepContext {
  readonly transaction: Transaction
  readonly at: Moment
  readonly effects: TransactionEffect[]
}

export function respond({ effects }: StepContext, request: RequestNumber, given: TransactionResult): void {
  effects.push({ do: 'answer', request, answer: given })
}

/** Responds to an `init` or `end` request. */
export function respondWithIdentity(
  context: StepContext,
  request: RequestNumber,
  error: KafkaErrorName,
  { producerId, producerEpoch }: ProducerIdentity = none,
): void {
  respond(context, request, { error, producerId, producerEpoch })
}

export const none: ProducerIdentity = { producerId: -1, producerEpoch: -1 }

/** Starts writing `value` to `__transaction_state`. */
export function write({ transaction, effects }: StepContext, value: StoredTransaction | null, then: AfterWrite): void {
  invariant(transaction.writing === null, 'one write is under way at a time')
  transaction.writing = { value, then }
  effects.push({ do: 'write', value })
}
