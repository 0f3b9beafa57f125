/**
 * Decides which sealed segments the controller checks for missing or surplus replicas (`repair.ts`) in a round: those
 * of partitions that have changed, and all of them after a node has changed. A round does a bounded amount
 * of work, and the next round continues from there, even in the middle of a long segment chain.
 */
import { type Partition, type PartitionId, type PartitionKey, partitionKey } from '../../chain/segment.ts'
import type { Metadata } from '../metadata.ts'
import { ChangeFinder } from './changes.ts'

/**
 * The remaining budget of the replica audit in the controller's current round: a number of partitions, and work units
 * for their segments.
 */
export interface Budget {
  partitions: number
  work: number
}

/**
 * Audits the replicas of a partition's segments, from index `from` until the round's budget is used up. `isWaiting`
 * means that some repair could not be ordered now and should be retried later.
 */
export type Visit = (id: PartitionId, record: Partition, from: number) => { next: number; isWaiting: boolean }

export class SegmentAuditQueue {
  readonly #due = new Map<PartitionKey, PartitionId>()
  readonly #waiting = new Map<PartitionKey, PartitionId>()
  /**
   * The partition whose audit is half done. If its metadata changes meanwhile, the partition is queued again, so
   * segments whose index shifts are not missed.
   */
  #begun: { readonly id: PartitionId; readonly from: number } | null = null
  readonly #changes = new ChangeFinder()

  get isEmpty(): boolean {
    return this.#due.size === 0 && this.#begun === null
  }

  /**
   * Queues the partitions whose metadata has changed for an audit. `facts` is a fingerprint of all other inputs of an
   * audit; if it changes, all partitions are queued.
   */
  noteChanges(metadata: Metadata, facts: string): void {
    for (const id of this.#changes.take(metadata, facts).partitions) this.#due.set(partitionKey(id), id)
  }

  retryWaiting(): void {
    for (const [key, id] of this.#waiting) this.#due.set(key, id)
    this.#waiting.clear()
  }

  work(metadata: Metadata, budget: Budget, visit: Visit): void {
    const audit = (id: PartitionId, from: number) => {
      this.#begun = null
      const record = metadata.partition(id)
      if (record === null) return
      budget.partitions--
      const { next, isWaiting } = visit(id, record, from)
      if (isWaiting) this.#waiting.set(partitionKey(id), id)
      if (next < record.chain.length) this.#begun = { id, from: next }
    }
    if (this.#begun !== null) audit(this.#begun.id, this.#begun.from)
    for (const [key, id] of this.#due) {
      if (budget.partitions <= 0 || budget.work <= 0) return
      this.#due.delete(key)
      audit(id, 0)
    }
  }
}
