/**
 * The transaction outcomes in the part of a coordinator's log that was restored from the object store. Needed for
 * partitions that were restored without a transaction's marker. Kept for as long as this node leads that log.
 */

import type { Offset } from '../../base/ids.ts'
import type { EndedTransaction } from '../../objects/holes.ts'
import { TransactionCommitHistory } from './commit-history.ts'
import type { StoredTransaction, TransactionRecord } from './transaction-record.ts'

export class RestoredTransactionOutcomes {
  readonly #restoredEnd: () => Offset | null
  readonly #newest = new Map<number, StoredTransaction>()
  readonly #commits = new TransactionCommitHistory()

  constructor(restoredEnd: () => Offset | null) {
    this.#restoredEnd = restoredEnd
  }

  /**
   * Takes in the `__transaction_state` record at offset `at`, if it predates the restore. Must be called in log order.
   */
  note({ value }: TransactionRecord, at: Offset): void {
    if (value === null || at >= (this.#restoredEnd() ?? 0)) return
    this.#newest.set(value.producerId, value)
    this.#commits.note(value)
  }

  /**
   * Whether `stored` is the producer's last state before the restore, so that records of its transaction may have been
   * lost.
   */
  isTorn(stored: StoredTransaction | null): boolean {
    return stored !== null && this.#newest.get(stored.producerId) === stored
  }

  /**
   * True only if the restored `__transaction_state` log records the commit of this very transaction. The producer may
   * have begun a later transaction that is missing from that log.
   */
  isCommitted(left: EndedTransaction): boolean {
    return this.#commits.has(left)
  }
}
