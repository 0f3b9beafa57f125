/**
 * A queue whose items become ready in any order but are delivered in the order in which they were added. Used for a
 * partition's batches, of which only some need validation before they get their offsets.
 */
interface Entry<T> {
  readonly weight: number
  readonly handOn: (value: T) => void
  ready: { readonly value: T } | null
}

export class OrderedQueue<T> {
  #entries: Entry<T>[] = []
  #weight = 0

  get isEmpty(): boolean {
    return this.#entries.length === 0
  }

  /** The total weight of the queued items. */
  get weight(): number {
    return this.#weight
  }

  /** `value` may be a promise, which must not reject. A plain value is delivered immediately if the queue is empty. */
  add(weight: number, value: T | Promise<T>, handOn: (value: T) => void): void {
    if (!(value instanceof Promise) && this.isEmpty) {
      handOn(value)
      return
    }
    const entry: Entry<T> = { weight, handOn, ready: null }
    this.#entries.push(entry)
    this.#weight += weight
    if (!(value instanceof Promise)) entry.ready = { value }
    else {
      void value.then(settled => {
        entry.ready = { value: settled }
        this.#handOn()
      })
    }
  }

  /** Delivers `value` in place of every queued item. Results that arrive later are dropped. */
  end(value: T): void {
    for (const { handOn } of this.#take(this.#entries.length)) handOn(value)
  }

  #handOn(): void {
    for (let first = this.#entries[0]; first?.ready != null; first = this.#entries[0]) {
      this.#take(1)
      first.handOn(first.ready.value)
    }
  }

  #take(count: number): Entry<T>[] {
    const taken = this.#entries.splice(0, count)
    for (const { weight } of taken) this.#weight -= weight
    return taken
  }
}
