/**
 * The record that is stored for a transactional id, as the core sees it; `transactions-format.ts` defines its encoding.
 * The newest record of an id is the valid one, and a null value deletes the id.
 */
import type { Partitions } from './partition-sets.ts'
import type { ProducerIdentity, TransactionState } from './requests.ts'

export interface TransactionRecord {
  readonly transactionalId: string
  readonly value: StoredTransaction | null
}

export type StoredState = Exclude<TransactionState, 'Dead'>

export interface StoredTransaction extends ProducerIdentity {
  readonly state: StoredState
  /**
   * The producer's epoch before the last bump. An InitProducerId with this epoch is a retry by a producer that missed a
   * response. -1 after a new producer has taken over the id.
   */
  readonly formerEpoch: number
  /** The previous producer id, whose epochs were exhausted; -1 for none. */
  readonly previousProducerId: number
  /** The next producer id, set while a transaction ends with the last epoch of the current id; -1 for none. */
  readonly nextProducerId: number
  readonly timeoutMs: number
  /** The partitions of the current transaction. They stay until all of them have their marker. */
  readonly partitions: Partitions
  /** When the latest transaction began; -1 if none has since InitProducerId. */
  readonly startMs: number
  readonly updatedMs: number
  /**
   * The `transaction.version` that the producer uses. Version 2 raises the epoch with each transaction; 0 stands for
   * any earlier version.
   */
  readonly version: number
}
