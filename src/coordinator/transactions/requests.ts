/**
 * Transaction requests and responses, independent of the protocol version. The handlers convert them from and to the
 * wire format, the transaction's core decides the response, and the coordinator (`coordinator.ts`) stores the state.
 */
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { TopicPartition } from '../groups/model/requests.ts'

export type { TopicPartition }

export interface ProducerIdentity {
  readonly producerId: number
  readonly producerEpoch: number
}

export interface InitRequest {
  readonly transactionalId: string
  readonly timeoutMs: number
  /**
   * From version 3, the current id and epoch of a producer that recovers from an error. Null for a new producer, which
   * fences all earlier ones.
   */
  readonly present: ProducerIdentity | null
}

export interface InitResult extends ProducerIdentity {
  readonly error: KafkaErrorName
}

export interface AddPartitionsRequest extends ProducerIdentity {
  readonly transactionalId: string
  /** Only partitions that exist; the handler reports errors for the others. */
  readonly partitions: readonly TopicPartition[]
  /** If true, only checks whether the partitions belong to the transaction, and adds none. */
  readonly verifyOnly: boolean
  /** The `transaction.version` that the producer uses; 0 for any version before 2. */
  readonly version: number
}

export interface AddPartitionsResult {
  /** One error for each partition, in request order. */
  readonly errors: readonly KafkaErrorName[]
}

export interface EndRequest extends ProducerIdentity {
  readonly transactionalId: string
  readonly isCommit: boolean
  /** True from version 5, in which each transaction gets a new producer epoch (KIP-890). */
  readonly raisesEpoch: boolean
}

/** Carries the producer id and epoch for the next transaction. Both are -1 if there are none to report. */
export interface EndResult extends ProducerIdentity {
  readonly error: KafkaErrorName
}

/** The names that Kafka's tools print. */
export type TransactionState =
  | 'Empty'
  | 'Ongoing'
  | 'PrepareCommit'
  | 'PrepareAbort'
  | 'CompleteCommit'
  | 'CompleteAbort'
  | 'Dead'

export interface DescribedTransaction extends ProducerIdentity {
  readonly error: KafkaErrorName
  readonly transactionalId: string
  readonly state: TransactionState | ''
  readonly timeoutMs: number
  /** -1 if no transaction has begun. */
  readonly startMs: number
  readonly partitions: readonly TopicPartition[]
}

export interface ListFilter {
  /** An empty list matches all states. */
  readonly states: readonly string[]
  /** An empty list matches all producers. */
  readonly producerIds: readonly number[]
  /** Matches transactions that have run for at least this long. A negative value matches all. */
  readonly durationMs: number
  /** Must match the whole transactional id. Null matches all. */
  readonly pattern: { matches(transactionalId: string): boolean } | null
}

export interface ListedTransaction {
  readonly transactionalId: string
  readonly producerId: number
  readonly transactionState: TransactionState
}
