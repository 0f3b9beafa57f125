/**
 * Virtual time for a whole cluster: a heap of events that run one at a time, in order of their due time. Nothing awaits
 * a promise, because the cores are synchronous functions. A simulated second therefore costs only the CPU time of its
 * events. (The single-node simulator runs drivers, which do await: see `sim/testing/scheduler.ts`.)
 */

/** The owner of scheduled events. Once it is gone, its events are skipped, as when a process dies. */
export interface Owner {
  readonly isGone: boolean
}

interface Event {
  readonly dueMs: number
  /** Breaks ties: events that are due at the same time run in the order in which they were scheduled. */
  readonly tie: number
  readonly owner: Owner | null
  readonly run: () => void
}

export class Timeline {
  #nowMs = 0
  #sequence = 0
  #events = 0
  #hash = 0x811c9dc5
  /** A binary heap, the next event first. */
  readonly #heap: Event[] = []

  get nowMs(): number {
    return this.#nowMs
  }

  /** How many events have happened. */
  get events(): number {
    return this.#events
  }

  /** How many events are pending. */
  get waiting(): number {
    return this.#heap.length
  }

  /** A hash of all values passed to `mix`. Two runs with the same seed have the same hash. */
  get hash(): string {
    return (this.#hash >>> 0).toString(16).padStart(8, '0')
  }

  mix(value: number): void {
    this.#hash = Math.imul(this.#hash ^ (value & 0xffff_ffff), 0x0100_0193) ^ (this.#hash >>> 15)
  }

  after(delayMs: number, owner: Owner | null, run: () => void): void {
    const event = { dueMs: this.#nowMs + Math.max(0, delayMs), tie: this.#sequence++, owner, run }
    const heap = this.#heap
    let at = heap.length
    while (at > 0) {
      const parent = (at - 1) >> 1
      const above = heap[parent] as Event
      if (!isBefore(event, above)) break
      heap[at] = above
      at = parent
    }
    heap[at] = event
  }

  /** Runs the next event. If none is due by `untilMs`, advances the time to `untilMs` and returns false. */
  step(untilMs: number): boolean {
    const next = this.#heap[0]
    if (next === undefined || next.dueMs > untilMs) {
      this.#nowMs = Math.max(this.#nowMs, untilMs)
      return false
    }
    this.#removeFirst()
    this.#nowMs = next.dueMs
    if (next.owner?.isGone === true) return true
    this.#events += 1
    this.mix(next.dueMs * 1024)
    next.run()
    return true
  }

  /** Removes the heap's root: moves the last event there and sifts it down. */
  #removeFirst(): void {
    const heap = this.#heap
    const event = heap.pop() as Event
    const { length } = heap
    if (length === 0) return
    let at = 0
    for (;;) {
      let child = 2 * at + 1
      if (child >= length) break
      if (child + 1 < length && isBefore(heap[child + 1] as Event, heap[child] as Event)) child += 1
      const below = heap[child] as Event
      if (!isBefore(below, event)) break
      heap[at] = below
      at = child
    }
    heap[at] = event
  }
}

function isBefore(a: Event, b: Event): boolean {
  return a.dueMs < b.dueMs || (a.dueMs === b.dueMs && a.tie < b.tie)
}
