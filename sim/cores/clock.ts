/**
 * A simulated node's clocks. The monotonic clock drifts, and jumps ahead as on a machine that counts its time in
 * suspend. The wall clock jumps in both directions. Only timing may depend on the monotonic clock, and only information
 * for users on the wall clock.
 */
import type { Timeline } from './timeline.ts'

export class NodeClock {
  /** 1.001 means that the clock runs 0.1% fast. */
  rate = 1
  wallJumpMs = 0
  /** When the clock last changed its rate or jumped. Measurements that span that moment are invalid. */
  disturbedAtMs = Number.NEGATIVE_INFINITY
  #aheadMs = 0
  #fromMs = 0
  #baseMs = 0
  readonly #timeline: Timeline

  constructor(timeline: Timeline, offsetMs: number) {
    this.#timeline = timeline
    this.#baseMs = offsetMs
  }

  get monotonicMs(): number {
    return this.#baseMs + (this.#timeline.nowMs - this.#fromMs) * this.rate + this.#aheadMs
  }

  get wallMs(): number {
    return Math.max(0, Math.floor(1_600_000_000_000 + this.#timeline.nowMs + this.wallJumpMs))
  }

  /** Changes the clock's rate from now on, without a jump. */
  drift(rate: number): void {
    this.#baseMs = this.monotonicMs - this.#aheadMs
    this.#fromMs = this.#timeline.nowMs
    this.rate = rate
    this.disturbedAtMs = this.#timeline.nowMs
  }

  /** Advances the monotonic clock, as after the machine was suspended. */
  jumpAhead(byMs: number): void {
    this.#aheadMs += byMs
    this.disturbedAtMs = this.#timeline.nowMs
  }
}
