/**
 * How much counters have risen lately, for estimates of cost. The mean since the start would hide a load that began an hour ago, and
 * keep one that has ended.
 *
 * The counters are copied now and then, and compared with the oldest of three copies. That is 10 to 15 minutes old. In a node's first
 * half hour it is younger, so that the requests of the start drop out after three minutes.
 */
import type { Clock } from '../../io/clock.ts'

export type Counts = ReadonlyMap<string, number>

const copiesMax = 3
const pauseMs = { min: 60_000, max: 300_000 }

export class RecentCounts {
  readonly #clock: Clock
  readonly #read: () => Counts
  readonly #startedMs: number
  /** The oldest first. */
  #copies: readonly { readonly atMs: number; readonly counts: Counts }[]

  constructor(clock: Clock, read: () => Counts) {
    this.#clock = clock
    this.#read = read
    this.#startedMs = clock.monotonicMs()
    this.#copies = [{ atMs: this.#startedMs, counts: new Map() }]
  }

  /** To be called every few seconds. */
  tick(): void {
    const nowMs = this.#clock.monotonicMs()
    const dueMs = Math.min(Math.max((nowMs - this.#startedMs) / 6, pauseMs.min), pauseMs.max)
    if (nowMs - (this.#copies.at(-1)?.atMs ?? 0) < dueMs) return
    this.#copies = [...this.#copies, { atMs: nowMs, counts: this.#read() }].slice(-copiesMax)
  }

  /** Without the counters that have not risen. */
  risen(): { readonly ms: number; readonly counts: Counts } {
    const [{ atMs = 0, counts: before = new Map<string, number>() } = {}] = this.#copies
    const all = Array.from(this.#read(), ([name, count]) => [name, count - (before.get(name) ?? 0)] as const)
    return { ms: this.#clock.monotonicMs() - atMs, counts: new Map(all.filter(([, count]) => count > 0)) }
  }
}
