/**
 * Measures the recent increase of counters, for cost estimates. An average since startup would hide a load that began
 * an hour ago, and would still show one that has ended.
 *
 * The counters are snapshotted periodically and compared with the oldest of three snapshots, which is 10 to 15 minutes
 * old. In a node's first half hour the snapshots are more frequent, so that startup requests drop out after three
 * minutes.
 */
import type { Clock } from '../../io/clock.ts'

export type Counts = ReadonlyMap<string, number>

const copiesMax = 3
const pauseMs = { min: 60_000, max: 300_000 }

export class CounterDeltaWindow {
  readonly #clock: Clock
  readonly #read: () => Counts
  readonly #startedMs: number
  /** Snapshots of the counters, oldest first. */
  #copies: readonly { readonly atMs: number; readonly counts: Counts }[]

  constructor(clock: Clock, read: () => Counts) {
    this.#clock = clock
    this.#read = read
    this.#startedMs = clock.monotonicMs()
    this.#copies = [{ atMs: this.#startedMs, counts: new Map() }]
  }

  /** Takes a snapshot if one is due. Call it every few seconds. */
  tick(): void {
    const nowMs = this.#clock.monotonicMs()
    const dueMs = Math.min(Math.max((nowMs - this.#startedMs) / 6, pauseMs.min), pauseMs.max)
    if (nowMs - (this.#copies.at(-1)?.atMs ?? 0) < dueMs) return
    this.#copies = [...this.#copies, { atMs: nowMs, counts: this.#read() }].slice(-copiesMax)
  }

  /** Returns each counter's increase since the oldest snapshot, and the elapsed time. Omits unchanged counters. */
  risen(): { readonly ms: number; readonly counts: Counts } {
    const [{ atMs = 0, counts: before = new Map<string, number>() } = {}] = this.#copies
    const all = Array.from(this.#read(), ([name, count]) => [name, count - (before.get(name) ?? 0)] as const)
    return { ms: this.#clock.monotonicMs() - atMs, counts: new Map(all.filter(([, count]) => count > 0)) }
  }
}
