/**
 * A binary min-heap ordered by time. Each item stores its position, so it can be moved or removed without leaving a
 * stale entry.
 */

export interface Timed {
  timeMs: number
  /** -1 while the item is in no heap. */
  heapIndex: number
}

export class TimeHeap<T extends Timed> {
  readonly #items: T[] = []

  get first(): T | undefined {
    return this.#items[0]
  }

  /** Adds the item, or moves it to its new time. */
  set(item: T, timeMs: number): void {
    item.timeMs = timeMs
    this.#settle(item, item.heapIndex < 0 ? this.#items.push(item) - 1 : item.heapIndex)
  }

  delete(item: T): void {
    if (item.heapIndex < 0) return
    const last = this.#items.pop() as T
    if (last !== item) this.#settle(last, item.heapIndex)
    item.heapIndex = -1
  }

  #settle(item: T, start: number): void {
    const items = this.#items
    let at = start
    while (at > 0 && (items[(at - 1) >>> 1] as T).timeMs > item.timeMs) at = this.#move((at - 1) >>> 1, at)
    for (let child = at * 2 + 1; child < items.length; child = at * 2 + 1) {
      if (child + 1 < items.length && (items[child + 1] as T).timeMs < (items[child] as T).timeMs) child++
      if ((items[child] as T).timeMs >= item.timeMs) break
      at = this.#move(child, at)
    }
    items[at] = item
    item.heapIndex = at
  }

  /** Moves an item to another heap position, and returns the vacated position. */
  #move(from: number, to: number): number {
    const item = this.#items[from] as T
    this.#items[to] = item
    item.heapIndex = to
    return from
  }
}
