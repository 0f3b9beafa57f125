/**
 * Tracks which transactions of each producer were committed, according to one partition of `__transaction_state`. It is
 * queried after a restore, for data partitions that were restored without their transaction markers. The producer may
 * have run later transactions, so all commits are kept, not only the newest.
 */
import type { EndedTransaction } from '../../objects/holes.ts'
import { epochMax } from './state.ts'
import type { StoredTransaction } from './transaction-record.ts'

/** The end of a commit whose markers were still being written at the last record of its producer. */
const unfinished = -1
/** Producers share the lists that a lookup follows, because an entry for each would take more than its commit. */
const listCount = 251

export class TransactionCommitHistory {
  /**
   * Five numbers for each commit, because a log may have hundreds of thousands: the producer id and epoch of its
   * batches, the times between which it was open, and the position of the previous commit of its list. With
   * transaction version 2 the epoch alone identifies it.
   */
  readonly #commits: number[] = []
  /** The position of the last commit of each list. */
  readonly #lists = new Map<number, number>()
  /** The position of each producer's commit whose PrepareCommit is its last record. The next record gives its end. */
  readonly #decided = new Map<number, { readonly at: number; readonly startMs: number }>()
  /** The newest timestamp read from `__transaction_state`. The outcome of any later transaction is unknown. */
  #latestMs = 0

  /** Takes in one record of `__transaction_state`. Must be called in log order. */
  note(stored: StoredTransaction): void {
    this.#latestMs = Math.max(this.#latestMs, stored.updatedMs)
    this.#note(stored.producerId, stored)
    if (stored.previousProducerId >= 0 && stored.producerEpoch === 0) this.#note(stored.previousProducerId, stored)
  }

  has({ producerId, producerEpoch, openMs }: EndedTransaction): boolean {
    const commits = this.#commits
    for (let at = this.#lists.get(producerId % listCount) ?? -1; at >= 0; at = commits[at + 4]!) {
      if (commits[at] !== producerId || commits[at + 1] !== producerEpoch) continue
      const untilMs = commits[at + 3] === unfinished ? this.#latestMs : commits[at + 3]!
      if (openMs >= commits[at + 2]! && openMs <= untilMs) return true
    }
    return false
  }

  #note(id: number, { state, producerId, producerEpoch, version, startMs, updatedMs }: StoredTransaction): void {
    const commits = this.#commits
    const last = this.#decided.get(id)
    this.#decided.delete(id)
    if (last !== undefined && commits[last.at + 3] === unfinished) commits[last.at + 3] = updatedMs
    const isDecision = state === 'PrepareCommit'
    // A CompleteCommit is already known from its PrepareCommit, unless a rewrite of the log has dropped that record.
    if (!isDecision && (state !== 'CompleteCommit' || last?.startMs === startMs)) return
    if (version < 2 && id !== producerId) return
    if (isDecision) this.#decided.set(id, { at: commits.length, startMs })
    const epochBefore = (id === producerId ? producerEpoch : epochMax) - 1
    const previous = this.#lists.get(id % listCount) ?? -1
    this.#lists.set(id % listCount, commits.length)
    if (version >= 2) commits.push(id, epochBefore, Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY, previous)
    else commits.push(id, producerEpoch, startMs, isDecision ? unfinished : updatedMs, previous)
  }
}
