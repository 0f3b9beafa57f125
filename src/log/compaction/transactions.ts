/**
 * Tracks transactions while compaction scans a log, as Kafka's log cleaner does. Records of aborted transactions are
 * removed. A transaction's marker may be removed once none of its batches is left.
 */
import type { AbortedTransaction } from '../../io/compaction.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import { controlBit, transactionalBit } from '../../wire/record-batch.ts'

const markers = { abort: 0, commit: 1 } as const

export class CompactionTransactionTracker {
  /** The aborted transactions, sorted by first offset. */
  readonly #aborted: readonly AbortedTransaction[]
  #next = 0
  /**
   * Aborted transactions that are open at the scan position, by producer id. The value says whether one of their
   * batches was seen.
   */
  readonly #openAborted = new Map<number, boolean>()
  /**
   * The producers that have a transaction open at the scan position that is not listed as aborted and has at least one
   * batch.
   */
  readonly #openOthers = new Set<number>()

  constructor(aborted: readonly AbortedTransaction[]) {
    this.#aborted = aborted
  }

  /** Whether a batch of records belongs to a transaction that was aborted. */
  isAborted(header: BatchHeader): boolean {
    this.#openUpTo(header)
    if ((header.attributes & transactionalBit) === 0) return false
    const isAborted = this.#openAborted.has(header.producerId)
    if (isAborted) this.#openAborted.set(header.producerId, true)
    else this.#openOthers.add(header.producerId)
    return isAborted
  }

  /**
   * Whether no batch is left of the transaction that this control batch ends. `key` is the control record's key, or
   * null if it has none.
   */
  isNeedless(header: BatchHeader, key: Buffer | null): boolean {
    this.#openUpTo(header)
    const type = key !== null && key.length >= 4 ? key.readInt16BE(2) : -1
    if (type === markers.commit) return !this.#openOthers.delete(header.producerId)
    if (type !== markers.abort) return false
    // Check `#openOthers` too: an aborted transaction whose batch was emptied earlier is no longer listed as aborted.
    const hadBatches = this.#openOthers.delete(header.producerId) || this.#openAborted.get(header.producerId) === true
    this.#openAborted.delete(header.producerId)
    return !hadBatches
  }

  #openUpTo({ baseOffset, lastOffsetDelta }: BatchHeader): void {
    const last = baseOffset + lastOffsetDelta
    for (let next = this.#aborted[this.#next]; next !== undefined && next.firstOffset <= last; ) {
      if (!this.#openAborted.has(next.producerId)) this.#openAborted.set(next.producerId, false)
      next = this.#aborted[++this.#next]
    }
  }
}

export const isControl = ({ attributes }: Pick<BatchHeader, 'attributes'>): boolean => (attributes & controlBit) !== 0
