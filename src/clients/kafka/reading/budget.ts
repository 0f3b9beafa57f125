/**
 * The memory of one reader or consumer, whatever the number of its partitions. Each limit is checked before a step, so
 * a batch of any size gets through.
 *
 *     in flight ──► fetched ──► open (decompressed, partly taken) ──► decoded (taken, not yet handled)
 */
import type { Cursor } from './cursor.ts'

const bytesMax = { inFlight: 16 << 20, fetched: 40 << 20, open: 32 << 20, decoded: 16 << 20 }
const responseBytesMax = 8 << 20
const cursorBytes = { min: 64 << 10, max: 1 << 20 }

export class Budget {
  /** In all cursors together, which keep these sums current. */
  fetchedBytes = 0
  openBytes = 0
  readonly #cursors: ReadonlySet<Cursor>
  #batchBytes = 0
  /** Where the cursors were held up at the last `stuck`. */
  readonly #heldAt = new WeakMap<Cursor, number | null>()

  constructor(cursors: ReadonlySet<Cursor>) {
    this.#cursors = cursors
  }

  get mayFetch(): boolean {
    return this.fetchedBytes < bytesMax.fetched
  }

  get mayOpen(): boolean {
    return this.openBytes < bytesMax.open
  }

  /** A cursor is fetched while it has less than this. It may then get as much again, and all should still fit. */
  get cursorBytes(): number {
    const share = Math.floor((0.4 * bytesMax.fetched) / this.#cursors.size)
    return Math.min(Math.max(share, cursorBytes.min), cursorBytes.max)
  }

  /** What a fetch asks of each partition. Of the batches above this limit, a response has only one. */
  get partitionBytes(): number {
    return Math.min(Math.max(this.cursorBytes, this.#batchBytes), cursorBytes.max)
  }

  /** What each cursor of a consumer may decode at once. */
  get sliceBytes(): number {
    return bytesMax.decoded / this.#cursors.size
  }

  responseBytes(brokers: number): number {
    return Math.min(Math.ceil(bytesMax.inFlight / brokers), responseBytesMax)
  }

  /** It rounds up, because each change must be sent for all partitions of a session. */
  noteBatch(bytes: number): void {
    if (bytes > this.#batchBytes) this.#batchBytes = Math.ceil(1.25 * bytes)
  }

  /** Whether a part of a response may stay in place, and so keep all of the response in memory. */
  mayPin(partBytes: number, responseBytes: number): boolean {
    return 2 * partBytes >= responseBytes || responseBytes * this.#cursors.size <= 2 * bytesMax.fetched
  }

  /** The cursors with batches whose handlers have got no further since the last call. */
  stuck(): Cursor[] {
    return [...this.#cursors].filter(cursor => {
      const before = this.#heldAt.get(cursor)
      const offset = cursor.hasBatches ? (cursor.heldAt?.() ?? null) : null
      this.#heldAt.set(cursor, offset)
      return offset !== null && offset === before
    })
  }
}
