/**
 * What is asked of a transaction and answered, whichever version of the protocol it came in: the handlers translate between these and
 * the wire, the transaction's core decides, the coordinator (`coordinator.ts`) keeps it.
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
  /** 3+: who the producer thinks it is, to go on after an error; null for a new one, which fences all before it. */
  readonly present: ProducerIdentity | null
}

export interface InitAnswer extends ProducerIdentity {
  readonly error: KafkaErrorName
}

export interface AddPartitionsRequest extends ProducerIdentity {
  readonly transactionalId: string
  /** Only partitions that exist; the handler has answered for the others. */
  readonly partitions: readonly TopicPartition[]
  /** Asks whether they belong to the transaction, and adds nothing. */
  readonly verifyOnly: boolean
  /** The `transaction.version` by which the producer works; 0 for all before 2. */
  readonly version: number
}

export interface AddPartitionsAnswer {
  /** One each, in the order of the request. */
  readonly errors: readonly KafkaErrorName[]
}

export interface EndRequest extends ProducerIdentity {
  readonly transactionalId: string
  readonly isCommit: boolean
  /** 5+: the next transaction has an epoch of its own (KIP-890). */
  readonly raisesEpoch: boolean
}

/** With the identity for the next transaction; -1 and -1 where there is none to tell. */
export interface EndAnswer extends ProducerIdentity {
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
  /** -1 where none has begun. */
  readonly startMs: number
  readonly partitions: readonly TopicPartition[]
}

export interface ListFilter {
  /** Empty: all. */
  readonly states: readonly string[]
  /** Empty: all. */
  readonly producerIds: readonly number[]
  /** Running for at least so long; negative: all. */
  readonly durationMs: number
  /** For the whole id; null: all. */
  readonly pattern: { matches(transactionalId: string): boolean } | null
}

export interface ListedTransaction {
  readonly transactionalId: string
  readonly producerId: number
  readonly state: TransactionState
}
