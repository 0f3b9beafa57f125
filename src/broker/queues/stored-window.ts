/**
 * A long window of a rate limit, stored as a note of partition 0's queue. The note has the permits so far and a
 * reserve, and permits come only from a durable reserve. So a slow or failed write uses no permit, and the next leader
 * counts at least all that were given.
 */

import type { Clock } from '../../io/clock.ts'
import { within } from '../../io/waits.ts'
import { type Permit, type Rate, RateLimit } from '../../queues/rate-limit.ts'
import type { GrantedPermits } from '../../queues/types.ts'

/** Shorter windows are only in memory. They are over about as soon as a restart is. */
export const storedWindowMsMin = 10_000
/** A reserve has at least the permits of this time, so that a high limit does not write for each take. */
const spareMs = 100
/** How long a reserve can be used, including its write. */
const reserveMs = 5_000
const again: Permit = { count: 0, waitMs: 10 }

export class StoredWindow {
  readonly limit: RateLimit
  readonly #clock: Clock
  readonly #store: (permits: readonly GrantedPermits[]) => Promise<boolean>
  #reserve = { atMs: 0, count: 0 }
  #writing: Promise<'over'> | null = null

  constructor(
    stored: readonly GrantedPermits[],
    clock: Clock,
    store: (permits: readonly GrantedPermits[]) => Promise<boolean>,
  ) {
    this.limit = new RateLimit(stored)
    this.#clock = clock
    this.#store = store
  }

  /** Gives no permit after `untilMs`, in monotonic time. */
  async ask(partition: number, wanted: number, rate: Rate, untilMs: number): Promise<Permit> {
    const clock = this.#clock
    const offer = () => this.limit.offer(partition, wanted, rate, clock.nowMs(), clock.monotonicMs())
    let permit = offer()
    if (permit.count > this.#left) {
      this.#writing ??= this.#write(Math.max(permit.count, Math.floor((rate.max * spareMs) / rate.windowMs)))
      await within(clock, Math.max(untilMs - clock.monotonicMs(), 0), this.#writing)
      permit = offer()
    }
    if (permit.count === 0) return permit
    const count = Math.min(permit.count, this.#left)
    if (count === 0 || clock.monotonicMs() > untilMs) return again
    this.#reserve.count -= count
    this.limit.grant(partition, count, rate, clock.nowMs())
    return { count, waitMs: 0 }
  }

  get #left(): number {
    return this.#clock.nowMs() <= this.#reserve.atMs ? this.#reserve.count : 0
  }

  async #write(count: number): Promise<'over'> {
    const reserve = { atMs: this.#clock.nowMs() + reserveMs, count }
    this.#reserve.count = 0
    if (await this.#store([...this.limit.granted, reserve])) this.#reserve = { ...reserve }
    this.#writing = null
    return 'over'
  }
}
