/**
 * The rate limit of one group on one topic (decision 80): a sliding window of permits, for which the partitions'
 * leaders ask. Refused partitions form a line, or the nearest leader would get every permit.
 */
import type { GrantedPermits } from './types.ts'

export interface Rate {
  readonly max: number
  readonly windowMs: number
}

export interface Permit {
  readonly count: number
  /** With a count of 0: when to ask again. */
  readonly waitMs: number
}

/** Permits expire in this many steps of a window, which bounds the memory and lengthens the window by up to one step. */
const steps = 100
/** A leader asks again at least this often, so that it notices a changed limit. */
const waitMsMax = 1_000
/** The wait while the free permits are kept for partitions further ahead. */
const behindMs = 20
/** How long a partition keeps its place in the line after it should have asked again. */
const placeKeptMs = 250

export class RateLimit {
  /** Oldest first. */
  readonly #granted: { firstMs: number; atMs: number; count: number }[]
  readonly #line = new Map<number, { readonly wanted: number; readonly untilMs: number }>()
  /** From this time on, the object holds nothing that matters. */
  idleAtMs = 0
  /** When the window that caused the last refusal has room again. */
  opensAtMs = 0

  constructor(stored: readonly GrantedPermits[] = []) {
    this.#granted = stored.map(one => ({ ...one, firstMs: one.atMs }))
    // Each restart can add an entry. Beyond the bound, the oldest permits last as long as the next ones.
    for (const { count } of this.#granted.splice(0, stored.length - 2 * steps)) this.#granted[0]!.count += count
  }

  get granted(): readonly GrantedPermits[] {
    return this.#granted
  }

  /** How many permits `grant` may give now. The window counts by `nowMs`, and the line by `monotonicMs`. */
  offer(partition: number, wanted: number, { max, windowMs }: Rate, nowMs: number, monotonicMs: number): Permit {
    const granted = this.#granted
    const stepMs = windowMs / steps
    // A stored reserve, or a clock that was set back, must not close the window for longer than its length.
    for (const one of granted) if (one.atMs > nowMs) one.atMs = one.firstMs = nowMs
    const endOf = (first = granted[0]) => (first === undefined ? Number.POSITIVE_INFINITY : first.atMs + windowMs)
    while (endOf() <= nowMs) granted.shift()
    this.idleAtMs = nowMs + windowMs + stepMs + waitMsMax + placeKeptMs
    const free = max - granted.reduce((sum, { count }) => sum + count, 0)
    const count = Math.min(wanted, free - this.#wantedAhead(partition, monotonicMs))
    if (count <= 0) {
      const waitMs = Math.ceil(Math.min(endOf() - nowMs, free > 0 ? behindMs : waitMsMax))
      this.opensAtMs = endOf()
      this.#line.set(partition, { wanted, untilMs: monotonicMs + waitMs + placeKeptMs })
      return { count: 0, waitMs }
    }
    return { count, waitMs: 0 }
  }

  grant(partition: number, count: number, { windowMs }: Rate, nowMs: number): void {
    this.#line.delete(partition)
    const last = this.#granted.at(-1)
    if (last !== undefined && last.firstMs + windowMs / steps >= nowMs) {
      last.count += count
      last.atMs = nowMs
    } else this.#granted.push({ firstMs: nowMs, atMs: nowMs, count })
  }

  #wantedAhead(partition: number, nowMs: number): number {
    let sum = 0
    for (const [other, { wanted, untilMs }] of this.#line) {
      if (other === partition) break
      if (untilMs < nowMs) this.#line.delete(other)
      else sum += wanted
    }
    return sum
  }
}
