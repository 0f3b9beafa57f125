/**
 * An unordered collection for items that come and go all the time. A `Set` would replace its table again and again, and
 * each old table keeps its items alive until the next full collection.
 */
export class Bag<Item extends { slot: number }> {
  readonly #items: Item[] = []

  get size(): number {
    return this.#items.length
  }

  add(item: Item): void {
    item.slot = this.#items.push(item) - 1
  }

  delete(item: Item): boolean {
    if (this.#items[item.slot] !== item) return false
    const last = this.#items.pop() as Item
    last.slot = item.slot
    if (last !== item) this.#items[item.slot] = last
    return true
  }

  /** Goes through a copy, so the loop may delete items. */
  [Symbol.iterator](): Iterator<Item> {
    return this.#items.slice().values()
  }
}
