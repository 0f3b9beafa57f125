/**
 * A rate limiter in bytes per second, shared by all its callers. Each caller waits until the rate has allowed all bytes
 * that were requested before its own.
 */
import type { Clock } from '../io/clock.ts'

/** A long wait is split into short sleeps, so that a changed rate applies to it too. */
const sleepMsMax = 1000

export class ByteRateLimiter {
  readonly #clock: Clock
  readonly #sleep: (waitMs: number) => Promise<void>
  readonly #bytesPerSecond: () => number
  #takenBytes = 0
  /** How many of the taken bytes the rate had allowed as of `#paidAtMs`. */
  #paidBytes = 0
  #paidAtMs = 0

  constructor(clock: Clock, sleep: (waitMs: number) => Promise<void>, bytesPerSecond: () => number) {
    this.#clock = clock
    this.#sleep = sleep
    this.#bytesPerSecond = bytesPerSecond
  }

  /** Takes `bytes`, and waits until the rate has allowed all bytes that were taken earlier. */
  async take(bytes: number): Promise<void> {
    const before = this.#takenBytes
    let waitMs = this.#msUntilPaid(before)
    this.#takenBytes += bytes
    for (; waitMs >= 1; waitMs = this.#msUntilPaid(before)) await this.#sleep(Math.min(waitMs, sleepMsMax))
  }

  #msUntilPaid(bytes: number): number {
    const nowMs = this.#clock.monotonicMs()
    const bytesPerMs = this.#bytesPerSecond() / 1000
    const earned = Number.isFinite(bytesPerMs) ? (nowMs - this.#paidAtMs) * bytesPerMs : bytesPerMs
    this.#paidBytes = Math.min(this.#takenBytes, this.#paidBytes + earned)
    this.#paidAtMs = nowMs
    return (bytes - this.#paidBytes) / bytesPerMs
  }
}
