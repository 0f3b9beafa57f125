/**
 * The transaction outcomes in the part of a coordinator's log that was restored, from the store or a backup. Needed for
 * partitions that were restored without a transaction's marker. Kept for as long as this node leads that log.
 */

import type { Offset } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { History } from '../../engine/api/storage.ts'
import type { EndedTransaction } from '../../objects/holes.ts'
import { TransactionCommitHistory } from './commit-history.ts'
import type { StoredTransaction, TransactionRecord } from './transaction-record.ts'

/** The offset below which a restore may have left transactions without their markers. Null if there was no restore. */
export function leftOpenEnd(history: History, id: PartitionId): Offset | null {
  const ofStore = history.restoredEnd(id)
  const ofBackups = history.generationStart?.(id) ?? null
  return ofStore === null || ofBackups === null ? (ofStore ?? ofBackups) : (Math.max(ofStore, ofBackups) as Offset)
}

export class RestoredTransactionOutcomes {
  readonly #restoredEnd: () => Offset | null
  readonly #tornEnd: () => Offset | null
  /** Each producer's newest state, if that is an ongoing transaction. */
  readonly #newest = new Map<number, StoredTransaction>()
  readonly #commits = new TransactionCommitHistory()

  /** A transaction that is ongoing below `tornEnd` must be aborted. After a restore from backups, it may go on. */
  constructor(restoredEnd: () => Offset | null, tornEnd: () => Offset | null) {
    this.#restoredEnd = restoredEnd
    this.#tornEnd = tornEnd
  }

  /**
   * Takes in the `__transaction_state` record at offset `at`, if it predates the restore. Must be called in log order.
   */
  note({ value }: TransactionRecord, at: Offset): void {
    if (value === null || at >= (this.#restoredEnd() ?? 0)) return
    if (value.state === 'Ongoing' && at < (this.#tornEnd() ?? 0)) this.#newest.set(value.producerId, value)
    else this.#newest.delete(value.producerId)
    this.#commits.note(value)
  }

  /**
   * Whether `stored` is a transaction that was ongoing at the restore, so that some of its records may have been lost.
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
