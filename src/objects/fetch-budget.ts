/** What the reads of one fetch may take from the object store together: one wait, and a limited number of GETs. */
import { blockBytesMax } from './object-format.ts'

export class FetchBudget {
  /** True if the fetch has several partitions, which compete for the block cache. */
  readonly isShared: boolean
  /** How many of the fetch's reads went to the store or its cache. */
  reads = 0
  #untilMs: number | null = null
  #lateGetsLeft: number
  #hasAskedForBlock = false

  /** `bytesMax` is the size limit of the response. */
  constructor(bytesMax: number, partitions: number) {
    this.isShared = partitions > 1
    this.#lateGetsLeft = Math.max(Math.ceil(bytesMax / blockBytesMax), 1)
  }

  /** Counts a read, and returns how long it may wait. The fetch's `waitMs` begin with its first read. */
  beginRead(nowMs: number, waitMs: number): number {
    this.reads++
    this.#untilMs ??= nowMs + waitMs
    return Math.max(this.#untilMs - nowMs, 0)
  }

  /**
   * Whether a read may start a GET, which is then counted. After the wait, GETs serve only the next fetch, so they stop
   * at the size of one response. The first block needs no space in the cache, so that other consumers cannot stop this one.
   */
  takeGet(of: 'directory' | 'block', hasSpace: boolean, nowMs: number): boolean {
    if (!hasSpace && this.#hasAskedForBlock) return false
    if (nowMs >= (this.#untilMs ?? nowMs) && this.#lateGetsLeft-- <= 0) return false
    this.#hasAskedForBlock ||= of === 'block'
    return true
  }
}
