/**
 * GETs from the object store with retries. A slow, busy or unreachable store is retried for as long as a reader still
 * wants the result. Each reader sets its own timeout (`object-reader.ts`).
 *
 * At most `underWayMax` GETs are in flight, and the others queue. The first response after an outage ends the backoff
 * of all waiting GETs.
 */
import { TidelogError } from '../base/errors.ts'
import { type Clock, sleep } from '../io/clock.ts'
import type { ObjectBytes, ObjectRange, ObjectStore } from '../io/object-store.ts'
import { ByteRateLimiter } from './byte-rate-limiter.ts'
import { PercentileGetHedger } from './hedged-get.ts'
import { withRetries } from './retry.ts'

export interface GetRequest {
  readonly key: string
  readonly range: ObjectRange
  /** When a reader last asked for these bytes, in monotonic time. */
  readonly askedMs: () => number
}

const underWayMax = 16
const awayMsMin = 1000
/** A GET that no reader has asked for in this long is abandoned. */
const wantedMs = 60_000

export class RetryingStoreGets {
  readonly counts = { gets: 0, bytes: 0 }
  readonly #store: Pick<ObjectStore, 'get'>
  readonly #clock: Clock
  /** Delays GETs that would exceed the rate limit. */
  readonly #pace: ByteRateLimiter
  readonly #second: PercentileGetHedger
  readonly #turns: (() => void)[] = []
  readonly #sleepers = new Set<() => void>()
  #underWay = 0
  #awaySinceMs: number | null = null
  #isClosed = false

  constructor(store: Pick<ObjectStore, 'get'>, clock: Clock, bytesPerSecondMax = () => Number.POSITIVE_INFINITY) {
    this.#store = store
    this.#clock = clock
    this.#second = new PercentileGetHedger(clock)
    this.#pace = new ByteRateLimiter(clock, waitMs => sleep(clock, waitMs), bytesPerSecondMax)
  }

  /** For how long requests have been failing without any successful response. */
  get awayMs(): number {
    return this.#awaySinceMs === null ? 0 : this.#clock.monotonicMs() - this.#awaySinceMs
  }

  /** Whether a new GET would have to queue. */
  get isBusy(): boolean {
    return this.#underWay >= underWayMax
  }

  /** Rejects with STORE_MISSING, with OVERLOADED if no reader wants the result any more, or with CLOSED. */
  get(wanted: GetRequest): Promise<ObjectBytes> {
    let beganMs = 0
    const ask = () => {
      beganMs = this.#clock.monotonicMs()
      return this.#getOnce(wanted)
    }
    return withRetries(ask, async waitMs => {
      this.#awaySinceMs ??= beganMs
      // Jitter, so that GETs that failed together do not retry together.
      await this.#pause(waitMs * (0.75 + spreadOf(wanted) / 2))
      if (this.#clock.monotonicMs() - wanted.askedMs() > wantedMs)
        throw new TidelogError('OVERLOADED', 'the object store does not respond, and the read was abandoned')
    })
  }

  close(): void {
    this.#isClosed = true
    for (const wake of this.#sleepers) wake()
    for (const begin of this.#turns.splice(0)) begin()
  }

  async #getOnce({ key, range }: GetRequest): Promise<ObjectBytes> {
    // A waiting GET inherits the slot of one that has ended, so it does not raise the count.
    if (this.isBusy) await new Promise<void>(resolve => this.#turns.push(resolve))
    else this.#underWay++
    try {
      const bytes = 'last' in range ? range.last : range.length
      await this.#pace.take(bytes)
      if (this.#isClosed) throw new TidelogError('CLOSED', 'tiered storage is closed')
      const got = await this.#second.get(bytes, () => {
        this.counts.gets++
        return this.#store.get(key, range)
      })
      this.counts.bytes += got.bytes.length
      this.#answered()
      return got
    } catch (error) {
      if (error instanceof TidelogError && error.code === 'STORE_MISSING') this.#answered()
      throw error
    } finally {
      const next = this.#turns.shift()
      if (next === undefined) this.#underWay--
      else next()
    }
  }

  #answered(): void {
    // Wake the other retries only after a real outage. A store that fails one object but serves others must not get a
    // retry of that object after every response.
    const wasAway = this.awayMs >= awayMsMin
    this.#awaySinceMs = null
    if (wasAway) for (const wake of this.#sleepers) wake()
  }

  #pause(waitMs: number): Promise<void> {
    if (this.#isClosed) return Promise.resolve()
    return new Promise(resolve => {
      const wake = () => {
        timer.cancel()
        this.#sleepers.delete(wake)
        resolve()
      }
      const timer = this.#clock.setTimer(waitMs, wake)
      this.#sleepers.add(wake)
    })
  }
}

/** A pseudo-random number from 0 to 1 that depends only on the key and position. */
function spreadOf({ key, range }: GetRequest): number {
  const place = 'from' in range ? range.from : 0
  let sum = place % 1009
  for (let i = key.length - 20; i < key.length; i++) sum = (sum * 31 + (key.charCodeAt(i) || 0)) % 1009
  return sum / 1009
}
