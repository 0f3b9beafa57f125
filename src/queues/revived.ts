/** The unfinished records of a queue that are delivered from their dead letters, and so do not expire (decision 81). */
import { OffsetSet } from './offset-set.ts'
import { uncovered } from './state.ts'
import type { Range, RevivedRecord } from './types.ts'

/** The most in one queue. They are stored as one list, which is written whenever it has grown. */
export const revivedMax = 10_000
const entryBytes = 200

export class RevivedRecords {
  readonly offsets = new OffsetSet()
  readonly #byOffset = new Map<number, RevivedRecord>()
  #hasGrown = false

  constructor(stored: readonly RevivedRecord[]) {
    for (const record of stored) this.add(record)
    this.#hasGrown = false
  }

  get memoryBytes(): number {
    return this.#byOffset.size * entryBytes
  }

  at(offset: number): RevivedRecord | undefined {
    return this.#byOffset.get(offset)
  }

  all(): RevivedRecord[] {
    return [...this.#byOffset.values()].sort((a, b) => a.offset - b.offset)
  }

  add(record: RevivedRecord): void {
    this.#byOffset.set(record.offset, record)
    this.offsets.add(record.offset, record.offset + 1)
    this.#hasGrown = true
  }

  delete(from: number, to: number): void {
    if (this.#byOffset.size === 0) return
    for (let at = this.offsets.next(from); at < to; at = this.offsets.next(at + 1)) this.#byOffset.delete(at)
    this.offsets.delete(from, to)
  }

  /** The parts of a range that are not revived. */
  outside(range: Range): Range[] {
    return uncovered(range, [...this.offsets.ranges(range.from, range.to)])
  }

  /**
   * Returns the list once after it has grown. It must be stored no later than the next change, or a new owner would
   * count those records as expired.
   */
  unwritten(): RevivedRecord[] | null {
    const list = this.#hasGrown ? this.all() : null
    this.#hasGrown = false
    return list
  }
}
