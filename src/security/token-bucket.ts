/**
 * A token bucket for expensive operations, like Kafka's quota on topic changes (`controller_mutation_rate`). A client
 * accumulates tokens for up to the length of all sample windows, and may overdraw once. It is then throttled until the
 * balance is back at zero.
 */
import type { Meter, MeterSettings } from './rate-meter.ts'

export class TokenBucket implements Meter {
  readonly #savingMs: number
  /** The token balance at time `#thenMs`. It may be negative, and never counts for more than the bucket's capacity. */
  #tokens = Number.POSITIVE_INFINITY
  #thenMs = 0
  /** By this time any overdraft is repaid and the bucket is full. */
  #fullAtMs = 0

  constructor({ samples, sampleMs }: MeterSettings) {
    this.#savingMs = samples * sampleMs
  }

  note(amount: number, nowMs: number, perSecond: number): void {
    this.#tokens = this.#tokensAt(nowMs, perSecond) - amount
    this.#thenMs = nowMs
    this.#fullAtMs = nowMs + this.excessMs(perSecond, nowMs) + this.#savingMs
  }

  excessMs(perSecond: number, nowMs: number): number {
    return Math.max(0, Math.ceil((-this.#tokensAt(nowMs, perSecond) / perSecond) * 1000))
  }

  isIdle(nowMs: number): boolean {
    return nowMs >= this.#fullAtMs
  }

  #tokensAt(nowMs: number, perSecond: number): number {
    const most = (this.#savingMs / 1000) * perSecond
    return Math.min(most, this.#tokens + ((nowMs - this.#thenMs) / 1000) * perSecond)
  }
}
