/**
 * The transactions of one segment replica. Those in the segment file are tracked with its producer state, and stored
 * with it in checkpoints and the seal file. `ReplicaTransactionIndex` tracks the rest, up to the newest batch. It also
 * computes the offset from which records are unstable, because their transaction is open or its marker is not
 * committed.
 */
import type { Offset } from '../../base/ids.ts'
import type { TransactionPart } from '../../wire/control-batch.ts'
import type { ProducerState, ProducerStates } from './producers.ts'

export interface OpenRange {
  readonly producerId: number
  readonly firstOffset: Offset
}

export interface AbortedRange extends OpenRange {
  /** The offset of the abort marker, which may be in a later segment than the first record. */
  readonly lastOffset: Offset
}

export interface SegmentTransactions {
  /** The aborted transactions whose marker is in the segment, in marker order. */
  readonly aborted: readonly AbortedRange[]
  /** The transactions that are open at the segment's end, sorted by first offset. */
  readonly open: readonly OpenRange[]
  /**
   * The producers with a marker in this segment. Set only if `aborted` and `open` were derived from the batches alone
   * (`transaction-scan.ts`), and so lack the transactions that were open at the segment's start. Such a transaction is
   * still open unless its producer is in this set.
   */
  readonly ended?: ReadonlySet<number>
  /**
   * Set together with `ended`. True if batches are missing, which may include the marker of a transaction that was open
   * at the start.
   */
  readonly hasGap?: boolean
}

/** The value for a range that is known to have no aborted and no open transaction. */
export const noneKnown: SegmentTransactions = { aborted: [], open: [] }

export function openAmong(producers: Iterable<ProducerState>): OpenRange[] {
  const open: OpenRange[] = []
  for (const { producerId, transactionStart } of producers)
    if (transactionStart >= 0) open.push({ producerId, firstOffset: transactionStart as Offset })
  return open.sort(byFirstOffset)
}

/**
 * Returns the transaction that a batch aborts, based on the producer state before that batch. Null if it aborts none.
 */
export function abortedBy(
  producers: ProducerStates | null,
  { producerId, base, part }: { readonly producerId: number; readonly base: Offset; readonly part: TransactionPart },
): AbortedRange | null {
  if (part === null || part === 'records' || part.isCommit) return null
  const firstOffset = producers?.get(producerId)?.transactionStart ?? -1
  // If recovery sees a marker twice, the producer state may already show a later transaction.
  return firstOffset < 0 || firstOffset >= base
    ? null
    : { producerId, firstOffset: firstOffset as Offset, lastOffset: base }
}

const byFirstOffset = (a: OpenRange, b: OpenRange) => a.firstOffset - b.firstOffset

interface EndedRange extends AbortedRange {
  readonly isCommit: boolean
}

export class ReplicaTransactionIndex {
  /** The first offset of each producer's open transaction, in offset order. */
  #open: Map<number, Offset>
  /** Ended transactions whose marker may still be truncated, in marker order. */
  readonly #ended: EndedRange[] = []
  /** Aborted transactions whose marker is not in the file yet. */
  readonly #aborted: AbortedRange[] = []

  constructor(open: readonly OpenRange[]) {
    this.#open = mapOf(open)
  }

  get open(): readonly OpenRange[] {
    return Array.from(this.#open, ([producerId, firstOffset]) => ({ producerId, firstOffset }))
  }

  get aborted(): readonly AbortedRange[] {
    return this.#aborted
  }

  note(part: TransactionPart, producerId: number, base: Offset): void {
    const firstOffset = this.#open.get(producerId)
    if (part === 'records') {
      if (firstOffset === undefined) this.#open.set(producerId, base)
    } else if (part !== null && firstOffset !== undefined) {
      const { isCommit } = part
      this.#open.delete(producerId)
      this.#ended.push({ producerId, firstOffset, lastOffset: base, isCommit })
      if (!isCommit) this.#aborted.push({ producerId, firstOffset, lastOffset: base })
    }
  }

  /** Undoes the batches and markers at or after `end`, which are truncated. */
  cut(end: Offset): void {
    const open = this.open.filter(({ firstOffset }) => firstOffset < end)
    for (let last = this.#ended.at(-1); last !== undefined && last.lastOffset >= end; last = this.#ended.at(-1)) {
      this.#ended.pop()
      if (last.firstOffset < end) open.push(last)
    }
    while ((this.#aborted.at(-1)?.lastOffset ?? -1) >= end) this.#aborted.pop()
    this.#open = mapOf(open.sort(byFirstOffset))
  }

  /** Called when everything below `committed` is committed. */
  settleTo(committed: Offset): void {
    dropBelow(this.#ended, committed)
  }

  /** Called when everything below `end` is in the file and in the file's producer state. */
  flushedTo(end: Offset): void {
    dropBelow(this.#aborted, end)
  }

  /** The last stable offset, given that the log is committed up to `committed`. */
  stableEnd(committed: Offset): Offset {
    this.settleTo(committed)
    const [oldest] = this.#open.values()
    let end = Math.min(oldest ?? committed, committed)
    for (const { firstOffset } of this.#ended) end = Math.min(end, firstOffset)
    return end as Offset
  }
}

const mapOf = (open: readonly OpenRange[]) =>
  new Map(open.map(({ producerId, firstOffset }) => [producerId, firstOffset]))

function dropBelow(ranges: AbortedRange[], offset: Offset): void {
  let count = 0
  while (count < ranges.length && (ranges[count] as AbortedRange).lastOffset < offset) count++
  if (count > 0) ranges.splice(0, count)
}
