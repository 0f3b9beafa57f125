/**
 * Verifies that a partition belongs to a transaction before the transaction's first write there. This stops a delayed
 * batch of an ended transaction from opening a hanging transaction (KIP-890).
 */
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'

export interface TransactionVerifier {
  /**
   * Asks the transaction's coordinator, on whichever node. Resolves within its own timeout, with NONE or an error for
   * the producer:
   * - CONCURRENT_TRANSACTIONS: the previous transaction is not complete. Known to Produce 12+ and TxnOffsetCommit 5;
   *   older versions get NOT_ENOUGH_REPLICAS or COORDINATOR_LOAD_IN_PROGRESS.
   * - TRANSACTION_ABORTABLE: the partition is not in the transaction. Known to Produce 11+ and TxnOffsetCommit 4+;
   *   older versions get INVALID_TXN_STATE.
   * - INVALID_PRODUCER_EPOCH or INVALID_PRODUCER_ID_MAPPING.
   * - NOT_ENOUGH_REPLICAS: no coordinator is available at present.
   */
  verify(question: VerificationRequest): Promise<KafkaErrorName>
}

export interface VerificationRequest {
  readonly transactionalId: string
  readonly producerId: number
  readonly producerEpoch: number
  readonly topic: string
  readonly partition: number
  /** True for Produce 12+ and TxnOffsetCommit 5: the partition is added to the transaction if it is not in it yet. */
  readonly adds: boolean
}
