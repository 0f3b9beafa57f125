/**
 * Time-slices CPU work on the event loop, so that it does not delay other work. All callers together block the loop for
 * one short slice, plus at most one piece of work, and then yield. They run in the order of their calls.
 *
 * A slice is as long as the other work took during the last yield, within limits. Light foreground work thus waits
 * little, and heavy foreground work does not starve these callers.
 */
import { type Clock, sleep } from './clock.ts'

const turnMsMin = 0.1
const turnMsMax = 1

export class TimeSlicer {
  readonly #clock: Clock
  readonly #letOthersGo: () => Promise<void>
  #heldMs = 0
  #turnMs = turnMsMin
  #pause: Promise<void> | null = null

  constructor(clock: Clock, letOthersGo = () => sleep(clock, 0)) {
    this.#clock = clock
    this.#letOthersGo = letOthersGo
  }

  async run<T>(piece: () => T): Promise<T> {
    while (this.#pause !== null) await this.#pause
    const beganMs = this.#clock.monotonicMs()
    try {
      return piece()
    } finally {
      this.#heldMs += this.#clock.monotonicMs() - beganMs
      if (this.#heldMs >= this.#turnMs) this.#pause = this.#rest()
    }
  }

  async #rest(): Promise<void> {
    const beganMs = this.#clock.monotonicMs()
    await this.#letOthersGo()
    this.#turnMs = Math.min(Math.max(this.#clock.monotonicMs() - beganMs, turnMsMin), turnMsMax)
    this.#heldMs = 0
    this.#pause = null
  }
}
