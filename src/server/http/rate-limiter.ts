/**
 * A token bucket rate limiter for HTTP requests. Waiting requests are served round-robin by source address, so a client
 * that polls in a tight loop does not starve the others. An expensive request is charged extra, which delays the
 * requests behind it. HTTP therefore takes a small, known share of the event loop, and producers keep theirs.
 *
 * Bounds: a request is refused after waiting `waitMsMax`. The queue's length is bounded by the limits on the
 * connections whose requests wait in it.
 */
import type { Clock, Timer } from '../../io/clock.ts'

export interface RequestRateLimits {
  readonly perSecond: number
  readonly burst: number
  readonly waitMsMax: number
}

interface Waiting {
  readonly untilMs: number
  readonly go: () => void
  readonly refuse: () => void
}

const tickMs = 20

export class RequestRateLimiter {
  readonly #bounds: RequestRateLimits
  readonly #clock: Clock
  /** The token balance. Negative after an extra charge for expensive work, which delays later requests. */
  #tokens: number
  #refilledAtMs: number
  /** Waiting requests by source address. The map's first address is served next. */
  readonly #queues = new Map<string, Waiting[]>()
  #timer: Timer | null = null

  constructor(bounds: RequestRateLimits, clock: Clock) {
    this.#bounds = bounds
    this.#clock = clock
    this.#tokens = bounds.burst
    this.#refilledAtMs = clock.monotonicMs()
  }

  /** Calls `go` when the request may proceed, possibly at once, or `refuse` if it has waited too long. */
  enter(go: () => void, refuse: () => void, from = ''): void {
    const nowMs = this.#refill()
    if (this.#queues.size === 0 && this.#tokens >= 1) {
      this.#tokens--
      go()
      return
    }
    const waiting = { untilMs: nowMs + this.#bounds.waitMsMax, go, refuse }
    const queue = this.#queues.get(from)
    if (queue === undefined) this.#queues.set(from, [waiting])
    else queue.push(waiting)
    this.#timer ??= this.#tickLater()
  }

  /** Charges for expensive work, counted in ordinary requests. */
  charge(cost: number): void {
    this.#tokens -= cost
  }

  /** Drops the waiting requests without a response. */
  close(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#queues.clear()
  }

  #tickLater(): Timer {
    return this.#clock.setTimer(tickMs, () => {
      this.#timer = null
      const nowMs = this.#refill()
      for (const [from, queue] of this.#queues) {
        const late = queue.findIndex(({ untilMs }) => untilMs > nowMs)
        for (const { refuse } of queue.splice(0, late < 0 ? queue.length : late)) refuse()
        if (queue.length === 0) this.#queues.delete(from)
      }
      while (this.#tokens >= 1 && this.#queues.size > 0) this.#letNextGo()
      if (this.#queues.size > 0) this.#timer ??= this.#tickLater()
    })
  }

  #letNextGo(): void {
    for (const [from, queue] of this.#queues) {
      this.#queues.delete(from)
      const next = queue.shift()
      if (queue.length > 0) this.#queues.set(from, queue)
      this.#tokens--
      next?.go()
      return
    }
  }

  #refill(): number {
    const { perSecond, burst } = this.#bounds
    const nowMs = this.#clock.monotonicMs()
    this.#tokens = Math.min(this.#tokens + ((nowMs - this.#refilledAtMs) / 1000) * perSecond, burst)
    this.#refilledAtMs = nowMs
    return nowMs
  }
}
