/**
 * A token bucket rate limiter for HTTP requests. Waiting requests are served round-robin by source address, so a client
 * that polls in a tight loop does not starve the others. An expensive request is charged extra, which delays the
 * requests behind it. HTTP therefore takes a small, known share of the event loop, and producers keep theirs.
 *
 * Bounds: a request is refused after waiting `waitMsMax`. The queue's length is bounded by the limits on the
 * connections whose requests wait in it.
 */
import type { Clock, Timer } from '../../io/clock.ts'
import { isCatalogPath, isRegistryPath } from './problem.ts'

export interface RequestRateLimits {
  readonly perSecond: number
  readonly burst: number
  readonly waitMsMax: number
}

interface Waiting {
  readonly untilMs: number
  readonly go: () => void
  readonly refuse: () => void
  readonly isGone: () => boolean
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

  /**
   * Calls `go` when the request may proceed, possibly at once, or `refuse` if it has waited too long. Once
   * `isGone` is true, it calls neither.
   */
  enter(go: () => void, refuse: () => void, from = '', isGone = () => false): void {
    const nowMs = this.#refill()
    if (this.#queues.size === 0 && this.#tokens >= 1) {
      this.#tokens--
      go()
      return
    }
    const waiting = { untilMs: nowMs + this.#bounds.waitMsMax, go, refuse, isGone }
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
      for (const [from, all] of this.#queues) {
        // Clients that give up and connect again would otherwise fill the queue, and use up the turns.
        const queue = all.filter(({ isGone }) => !isGone())
        this.#queues.set(from, queue)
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

/**
 * Lookups are the reads of the schema registry and of the Iceberg catalog. Programs send them as they start, thousands
 * at once in a deploy, so they have a rate limit apart from that of the console and of monitoring.
 */
export const isLookup = (url: string | undefined): boolean => isRegistryPath(url) || isCatalogPath(url)

/** A whole fleet fits into the wait, which ends before the listener's timeout for a stalled connection. */
export const lookupRate = { perSecond: 2_000, burst: 200, waitMsMax: 20_000 }
/** A response counts as one more lookup for each of these. */
export const lookupBytes = 16 * 1024

const oneSchema = /^\/+(?:schemas\/(?:ids|guids)\/[^/]+|subjects\/[^/]+\/versions(?:\/[^/]+)?)(?:\/schema)?\/?$/
const oneSetting = /^\/+(?:config|mode|contexts|schemas\/types|iceberg\/v1\/config)(?:\/[^/]*)?$/
const oneTable = /^\/+iceberg\/v1\/namespaces\/[^/]+\/tables\/[^/]+$/

/**
 * What a request costs, in lookups of one schema. A table is read from the object store, and any other request may go
 * through all subjects or topics.
 */
export function lookupCost(path: string): number {
  if (oneSchema.test(path) || oneSetting.test(path)) return 1
  return oneTable.test(path) ? 4 : 20
}
