/**
 * The state of a queue (one share group on one partition), with a cache of its encoded pages. A page covers a fixed
 * range of offsets. Without the cache, a million delayed records would block the event loop at every rewrite of
 * `__consumer_offsets`, although most pages have not changed since the last one.
 */
import { ownCopy } from '../../../base/own-copy.ts'
import { decodeState, encodeHead, encodePage } from '../../../queues/encoding.ts'
import { pageSize } from '../../../queues/offset-set.ts'
import type { QueueState } from '../../../queues/state.ts'
import type { QueueStateChange, Range } from '../../../queues/types.ts'

export class EncodedQueueState {
  /** Callers must not modify it. */
  readonly state: QueueState
  readonly #pages = new Map<number, Buffer>()

  constructor(state: QueueState) {
    this.state = state
  }

  /** Throws as `decodeState` does. */
  static decode(parts: readonly Buffer[]): EncodedQueueState {
    const decoded = new EncodedQueueState(decodeState(parts))
    for (const [i, number] of decoded.state.pageNumbers().entries()) decoded.#pages.set(number, ownCopy(parts[i + 1]!))
    return decoded
  }

  apply(change: QueueStateChange): void {
    this.#forget({ from: this.state.frontier, to: change.frontier })
    for (const range of change.finished) this.#forget(range)
    for (const range of change.assigned) this.#forget(range)
    this.state.apply(change)
  }

  /** Truncates the state at `endOffset`. Returns true if the state changed. */
  cutBack(endOffset: number): boolean {
    this.#forget({ from: endOffset, to: this.state.frontier })
    return this.state.cutBack(endOffset)
  }

  page(number: number): Buffer {
    const page = this.#pages.get(number) ?? ownCopy(encodePage(this.state, number))
    this.#pages.set(number, page)
    return page
  }

  /** Returns the encoded state: its header, followed by one page for each range of offsets. */
  parts(): Buffer[] {
    return [encodeHead(this.state), ...this.state.pageNumbers().map(number => this.page(number))]
  }

  #forget({ from, to }: Range): void {
    if (from >= to || this.#pages.size === 0) return
    const first = Math.floor(from / pageSize)
    const last = Math.floor((to - 1) / pageSize)
    if (first === last) this.#pages.delete(first)
    else for (const number of this.#pages.keys()) if (number >= first && number <= last) this.#pages.delete(number)
  }
}
