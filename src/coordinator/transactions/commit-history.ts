/**
 * Tracks which transactions of each producer were committed, according to one partition of `__transaction_state`. It is
 * queried after a restore, for data partitions that were restored without their transaction markers. The producer may
 * have run later transactions, so all commits are kept, not only the newest.
 */
import type { EndedTransaction } from '../../objects/holes.ts'
import { epochMax } from './state.ts'
import type { StoredTransaction } from './transaction-record.ts'

interface Commit {
  readonly producerId: number
  readonly producerEpoch: number
  readonly version: number
  readonly startMs: number
  /**
   * The time by which all the transaction's partitions had their markers, taken from the producer's next record in
   * `__transaction_state`. Null until that record is read.
   */
  untilMs: number | null
}

export class TransactionCommitHistory {
  readonly #commits = new Map<number, Commit[]>()
  /** The newest timestamp read from `__transaction_state`. The outcome of any later transaction is unknown. */
  #latestMs = 0

  /** Takes in one record of `__transaction_state`. Must be called in log order. */
  note(stored: StoredTransaction): void {
    this.#latestMs = Math.max(this.#latestMs, stored.updatedMs)
    this.#note(stored.producerId, stored)
    if (stored.previousProducerId >= 0 && stored.producerEpoch === 0) this.#note(stored.previousProducerId, stored)
  }

  has({ producerId, producerEpoch, openMs }: EndedTransaction): boolean {
    const isIt = (one: Commit) => {
      if (one.version >= 2) return producerEpoch === (one.producerId === producerId ? one.producerEpoch : epochMax) - 1
      return one.producerId === producerId && one.producerEpoch === producerEpoch && isWithin(one)
    }
    const isWithin = ({ startMs, untilMs }: Commit) => openMs >= startMs && openMs <= (untilMs ?? this.#latestMs)
    return this.#commits.get(producerId)?.some(isIt) === true
  }

  #note(id: number, { state, producerId, producerEpoch, version, startMs, updatedMs }: StoredTransaction): void {
    const known = this.#commits.get(id) ?? []
    const last = known.at(-1)
    if (last?.untilMs === null) last.untilMs = updatedMs
    const isDecision = state === 'PrepareCommit'
    // A CompleteCommit is already known from its PrepareCommit, unless a rewrite of the log has dropped that record.
    if (!isDecision && (state !== 'CompleteCommit' || last?.startMs === startMs)) return
    const untilMs = isDecision ? null : updatedMs
    known.push({ producerId, producerEpoch, version, startMs, untilMs })
    this.#commits.set(id, known)
  }
}
