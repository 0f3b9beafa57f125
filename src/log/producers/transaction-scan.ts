/**
 * Derives the transactions of a range of the log from its batches alone, for when the producer state at its start is
 * unknown.
 *
 * A producer's first marker in the range may end a transaction that began earlier, so that transaction is assumed to
 * begin at the range's base offset. A reader that comes from an earlier range knows the real first offset
 * (`engine/partition/transactions.ts`).
 */
import type { Offset } from '../../base/ids.ts'
import type { TransactionPart } from '../../wire/control-batch.ts'
import type { AbortedRange, OpenRange, SegmentTransactions } from './transactions.ts'

export class TransactionScan {
  readonly #base: Offset
  /** For each open transaction, the offset of its first record seen so far. */
  readonly #open = new Map<number, Offset>()
  readonly #ended = new Set<number>()
  readonly #aborted: AbortedRange[] = []
  /**
   * The aborted transactions that have a record in the scanned part of the log, each starting at the first such record.
   */
  readonly #seenAborted: AbortedRange[] = []
  #hasGap = false
  #isOutcomeLost = false

  constructor(base: Offset) {
    this.#base = base
  }

  note(producerId: number, offset: Offset, part: TransactionPart): void {
    if (part === null) return
    const first = this.#open.get(producerId)
    if (part === 'records') {
      if (first === undefined) this.#open.set(producerId, offset)
      return
    }
    const firstOffset = this.#ended.has(producerId) ? first : this.#base
    this.#open.delete(producerId)
    this.#ended.add(producerId)
    if (part.isCommit) return
    if (firstOffset !== undefined) this.#aborted.push({ producerId, firstOffset, lastOffset: offset })
    if (first !== undefined) this.#seenAborted.push({ producerId, firstOffset: first, lastOffset: offset })
  }

  /** Batches are missing or corrupt here. They may include the marker of any transaction that is open. */
  gap(): void {
    this.#hasGap = true
    if (this.#open.size > 0) this.#isOutcomeLost = true
    this.#open.clear()
  }

  /**
   * The transactions found by the scan. Null if missing batches may have included the marker of a transaction whose
   * records were scanned.
   */
  get found(): SegmentTransactions | null {
    if (this.#isOutcomeLost) return null
    return { aborted: this.#aborted, open: this.#openRanges, ended: this.#ended, hasGap: this.#hasGap }
  }

  /**
   * Whether the recorded transactions (`stated`) include every abort that the scan found and, if the scan reached the
   * segment's end, every transaction that is still open.
   */
  agreesWith(stated: SegmentTransactions, endsSegment: boolean): boolean {
    const firstByMarker = new Map(stated.aborted.map(range => [range.lastOffset, range.firstOffset]))
    const isAbortStated = ({ firstOffset, lastOffset }: AbortedRange) =>
      (firstByMarker.get(lastOffset) ?? Number.POSITIVE_INFINITY) <= firstOffset
    if (!this.#seenAborted.every(isAbortStated)) return false
    const statedOpen = new Set(stated.open.map(({ producerId }) => producerId))
    return !endsSegment || [...this.#open.keys()].every(producerId => statedOpen.has(producerId))
  }

  get #openRanges(): OpenRange[] {
    return Array.from(this.#open, ([producerId, firstOffset]) => ({ producerId, firstOffset }))
  }
}

/**
 * Adds the transactions that the preceding range leaves open to those `found` by a scan from `base`. The result has
 * `ended` only if `before` has it, meaning that it too was derived from its own batches alone.
 */
export function continuing(before: SegmentTransactions, base: Offset, found: SegmentTransactions): SegmentTransactions {
  const carried = [...before.open, ...before.aborted.filter(({ lastOffset }) => lastOffset >= base)]
  const firstOf = new Map(carried.map(one => [one.producerId, one.firstOffset]))
  const aborted = found.aborted.map(one =>
    one.firstOffset === base ? { ...one, firstOffset: firstOf.get(one.producerId) ?? base } : one,
  )
  for (const producerId of found.ended ?? []) firstOf.delete(producerId)
  const open = [
    ...Array.from(firstOf, ([producerId, firstOffset]) => ({ producerId, firstOffset })),
    ...found.open.filter(({ producerId }) => !firstOf.has(producerId)),
  ].sort((a, b) => a.firstOffset - b.firstOffset)
  return before.ended === undefined ? { aborted, open } : { ...found, aborted, open }
}
