/**
 * How many batches of a node are unfolded at a time, over all its partitions. What is unfolded may be a thousand times what was
 * sent, so that the number bounds memory; the others wait here, in order, for a time. Then their producers are told to try again.
 */

import { withinBudget } from '../../base/memory-budget.ts'
import type { Clock, Timer } from '../../io/clock.ts'

export interface LookLimits {
  readonly atOnceMax: number
  /** Of the batches that wait or are looked into, as they were sent. */
  readonly bytesMax: number
  readonly waitMsMax: number
}

/** One is unfolded while the one before is packed again. */
export const defaultLookLimits: LookLimits = { atOnceMax: 2, bytesMax: 64 << 20, waitMsMax: 5000 }

interface Waiting {
  readonly until: number
  readonly begin: () => void
  readonly giveUp: () => void
}

export class LookGate {
  readonly #clock: Clock
  readonly #limits: LookLimits
  #underway = 0
  #bytes = 0
  #waiting: Waiting[] = []
  #timer: Timer | null = null
  #timerUntil = Number.POSITIVE_INFINITY

  constructor(clock: Clock, limits = defaultLookLimits) {
    this.#clock = clock
    this.#limits = limits
  }

  /**
   * What the task comes to once it is its turn; null when that did not come. `untilMs`: a batch whose memory is bounded elsewhere
   * waits until then, whatever the limits say.
   */
  async pass<T>(bytes: number, task: () => Promise<T>, untilMs: number | null = null): Promise<T | null> {
    // One that is too large by itself still goes, alone.
    if (untilMs === null && this.#bytes > 0 && this.#bytes + bytes > withinBudget('ceiling', this.#limits.bytesMax))
      return null
    this.#bytes += bytes
    try {
      if (!(await this.#turn(untilMs))) return null
      try {
        return await task()
      } finally {
        this.#underway--
        this.#next()
      }
    } finally {
      this.#bytes -= bytes
    }
  }

  /** Nobody's turn comes any more. */
  close(): void {
    this.#disarm()
    for (const { giveUp } of this.#waiting.splice(0)) giveUp()
  }

  /** Whether it came. */
  #turn(untilMs: number | null): Promise<boolean> {
    if (this.#underway < this.#limits.atOnceMax) {
      this.#underway++
      return Promise.resolve(true)
    }
    return new Promise(resolve => {
      const until = untilMs ?? this.#clock.monotonicMs() + this.#limits.waitMsMax
      this.#waiting.push({ until, begin: () => resolve(true), giveUp: () => resolve(false) })
      this.#arm(until)
    })
  }

  #next(): void {
    const next = this.#waiting.shift()
    if (next === undefined) return
    if (this.#waiting.length === 0) this.#disarm()
    this.#underway++
    next.begin()
  }

  #disarm(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#timerUntil = Number.POSITIVE_INFINITY
  }

  /** The timer is set for the earliest end of a wait. */
  #arm(until: number): void {
    if (until >= this.#timerUntil) return
    this.#disarm()
    this.#timerUntil = until
    this.#timer = this.#clock.setTimer(Math.max(until - this.#clock.monotonicMs(), 0), () => {
      this.#disarm()
      const at = this.#clock.monotonicMs()
      for (const waiting of this.#waiting.splice(0)) {
        if (waiting.until <= at) waiting.giveUp()
        else this.#waiting.push(waiting)
      }
      this.#arm(this.#waiting.reduce((first, each) => Math.min(first, each.until), Number.POSITIVE_INFINITY))
    })
  }
}
