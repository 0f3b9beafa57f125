/**
 * The interface of a transaction's core: the events for a transactional id (`TransactionEvent`) and the effects that
 * the driver must perform (`TransactionEffect`). `stepTransaction` turns an event into effects; the core has no other
 * input or output.
 *
 * The contract with the driver:
 *
 * - Every request gets exactly one response, in the step in which it arrives or in a later one.
 * - One `write` is in flight at a time. `written` reports its outcome, which is NONE if it is durable.
 * - `mark` is retried until each partition has the marker or is deleted. `marked` is reported once for each partition.
 * - `freshId` is an unused producer id, allocated if `wantsFreshId` returns true. If the core does not use it, it is
 *   discarded.
 * - `time` is sent when `nextDeadlineMs` is reached (earlier or later is harmless). `expire` is sent periodically.
 * - After every step, the driver forgets a transactional id for which `isKept` is false.
 */

import type { TransactionNews } from '../../engine/api/events.ts'
import type { Moment } from '../../engine/api/moment.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Partitions } from './partition-sets.ts'
import type {
  AddPartitionsRequest,
  AddPartitionsResult,
  EndRequest,
  EndResult,
  InitRequest,
  InitResult,
  ProducerIdentity,
  TopicPartition,
} from './requests.ts'
import type { StoredTransaction } from './transaction-record.ts'

export type { Moment }

/** The id that the driver gives a client request. The transaction's state machine only echoes it in the response. */
export type RequestNumber = number

export type TransactionEvent = { readonly at: Moment } & (
  | {
      readonly do: 'init'
      readonly request: RequestNumber
      readonly init: InitRequest
      readonly freshId: number | null
      /** Whether partitions may know a later epoch of the stored producer id, which would fence its new producer. */
      readonly isIdOutdated?: boolean
    }
  | { readonly do: 'add'; readonly request: RequestNumber; readonly add: AddPartitionsRequest }
  | { readonly do: 'end'; readonly request: RequestNumber; readonly end: EndRequest; readonly freshId: number | null }
  | { readonly do: 'written'; readonly error: KafkaErrorName }
  | { readonly do: 'marked'; readonly partition: TopicPartition }
  /**
   * The coordinator has replayed the whole `__transaction_state` partition. A prepared transaction is now completed,
   * and the timeout of an ongoing one resumes. If `isTorn`, a disk loss may have destroyed records of the ongoing
   * transaction, so it is aborted.
   */
  | { readonly do: 'loaded'; readonly isTorn: boolean }
  | { readonly do: 'time' }
  | { readonly do: 'expire' }
  /** The node is stopping, or another node now coordinates the id. All waiting and later requests fail with `error`. */
  | { readonly do: 'close'; readonly error: KafkaErrorName }
)

export type TransactionResult = InitResult | AddPartitionsResult | EndResult

/** The outcome of a transaction, which is the same for all of its partitions. */
export interface Decision extends ProducerIdentity {
  readonly isCommit: boolean
  readonly transactionVersion: number
}

export type TransactionEffect =
  | { readonly do: 'answer'; readonly request: RequestNumber; readonly answer: TransactionResult }
  | { readonly do: 'write'; readonly value: StoredTransaction | null }
  | { readonly do: 'mark'; readonly decision: Decision; readonly partitions: Partitions }
  | { readonly do: 'tell'; readonly news: TransactionNews }
