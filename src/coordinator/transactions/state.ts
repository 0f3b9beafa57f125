/**
 * The state of a transactional id as plain data. The durable part, `stored`, changes only when a write completes or the
 * log is replayed. The other fields exist only in this coordinator's memory.
 *
 *     Empty ── add ──> Ongoing ── end ──> PrepareCommit ── all marked ──> CompleteCommit ── add ──> Ongoing …
 *                         └── end, timeout, another producer ──> PrepareAbort ──> CompleteAbort
 *
 * Once a `Prepare` state is durable, the transaction's outcome is final, whichever coordinator completes it.
 */

import type { TransactionNews } from '../../engine/api/events.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { RequestNumber } from './events.ts'
import type { PartitionsLeft } from './partition-sets.ts'
import type { AddPartitionsResult, EndResult, InitResult } from './requests.ts'
import type { StoredTransaction } from './transaction-record.ts'

export interface TransactionSettings {
  /** `transaction.max.timeout.ms`. */
  readonly timeoutMsMax: number
  /** `transactional.id.expiration.ms`. */
  readonly expirationMs: number
  /** The maximum encoded size of a transaction's partition list, which must fit into one record. */
  readonly partitionBytesMax: number
}

export const transactionDefaults: TransactionSettings = {
  timeoutMsMax: 900_000,
  expirationMs: 604_800_000,
  partitionBytesMax: 524_288,
}

export interface Transaction {
  readonly transactionalId: string
  readonly settings: TransactionSettings
  stored: StoredTransaction | null
  /** The write in flight. No other change starts until it completes. */
  writing: Write | null
  /** Partitions of a decided transaction that have no marker yet. */
  unmarked: PartitionsLeft
  /** When the ongoing transaction times out, or when a failed write is retried. By the monotonic clock. */
  deadlineMs: number
  /** Whether a restore may have lost records of the ongoing transaction. It must not go on, even if its abort fails. */
  isTorn: boolean
  closed: KafkaErrorName | null
}

export interface Write {
  readonly value: StoredTransaction | null
  readonly then: AfterWrite
}

/** The response or event to send when the write is durable. */
export type AfterWrite =
  | { readonly of: 'init'; readonly request: RequestNumber; readonly answer: InitResult }
  | { readonly of: 'add'; readonly request: RequestNumber; readonly answer: AddPartitionsResult }
  | { readonly of: 'end'; readonly request: RequestNumber; readonly answer: EndResult }
  /**
   * The previous producer's transaction is being aborted. A new producer's request gets CONCURRENT_TRANSACTIONS, so
   * that it retries after the abort.
   */
  | { readonly of: 'fence'; readonly request: RequestNumber | null; readonly news: TransactionNews }
  | { readonly of: 'completion' }
  | { readonly of: 'expiry' }

export function newTransaction(transactionalId: string, settings: TransactionSettings): Transaction {
  return {
    transactionalId,
    settings,
    stored: null,
    writing: null,
    unmarked: new Map(),
    deadlineMs: Number.POSITIVE_INFINITY,
    isTorn: false,
    closed: null,
  }
}

/** Whether the transactional id has any state to keep in memory. */
export function isKept({ stored, writing, closed }: Transaction): boolean {
  return closed === null && (stored !== null || writing !== null)
}

export function isDecided({ stored }: Transaction): boolean {
  return stored?.state === 'PrepareCommit' || stored?.state === 'PrepareAbort'
}

/**
 * Whether a write or markers are in flight, so that a request that got CONCURRENT_TRANSACTIONS should wait before its
 * retry.
 */
export function isBusy(transaction: Transaction): boolean {
  return transaction.closed === null && (transaction.writing !== null || isDecided(transaction))
}

/**
 * The maximum epoch, which no producer ever gets. The coordinator uses it to end a transaction of epoch `epochMax - 1`.
 * That producer's next transaction gets a new producer id.
 */
export const epochMax = 32_767

export function isExhausted(epoch: number): boolean {
  return epoch >= epochMax - 1
}
