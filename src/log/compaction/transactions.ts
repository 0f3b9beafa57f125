/**
 * What compaction must know of transactions while it goes through a log, as Kafka's cleaner does: records of aborted ones go, and
 * the marker that ends a transaction may go once no batch of it is left before it.
 */
import type { AbortedTransaction } from '../../io/compaction.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import { controlBit, transactionalBit } from '../../wire/record-batch.ts'

const markers = { abort: 0, commit: 1 } as const

export class Transactions {
  /** In order of their first offset. */
  readonly #aborted: readonly AbortedTransaction[]
  #next = 0
  /** Aborted ones that are open at this place of the log: whether a batch of theirs was met. */
  readonly #openAborted = new Map<number, boolean>()
  /** Producers of others that are open here, with a batch. */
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

  /** Whether nothing is left of what a control batch ends. `key`: of its record; null where there is none. */
  isNeedless(header: BatchHeader, key: Buffer | null): boolean {
    this.#openUpTo(header)
    const type = key !== null && key.length >= 4 ? key.readInt16BE(2) : -1
    if (type === markers.commit) return !this.#openOthers.delete(header.producerId)
    if (type !== markers.abort) return false
    // Of an emptied batch nobody has noted any more that it was aborted.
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
