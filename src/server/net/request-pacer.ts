/**
 * Limits the time that all connections spend on starting requests and on closing in one event loop iteration. When
 * thousands of clients send at once, as after a restart, Node reads all their sockets before it runs any timer, and
 * leases would expire.
 */
import type { Clock } from '../../io/clock.ts'
import { setImmediate } from '../../platform/real-time.ts'

/** The time in each iteration for requests that have just arrived, and again for postponed ones. */
export const shareMsMax = 20
/** An iteration is timed only after this much work, so that a single request schedules nothing. */
const untimedMsMax = 1

export class RequestPacer {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** In order of arrival, with at most one request and one close for each connection. */
  readonly #postponed = new Set<() => void>()
  #untimedMs = 0
  #endMs = Number.POSITIVE_INFINITY
  #isResuming = false

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /** Whether a request that arrives now must be postponed. */
  mustPostpone(nowMs: number): boolean {
    return nowMs >= this.#endMs
  }

  /** Counts the time that a connection took to start its requests. */
  count(beganMs: number, nowMs: number): void {
    if (this.#endMs !== Number.POSITIVE_INFINITY) return
    this.#untimedMs += nowMs - beganMs
    if (this.#untimedMs < untimedMsMax) return
    this.#untimedMs = 0
    this.#endMs = beganMs + shareMsMax
    setImmediate(() => {
      this.#endMs = Number.POSITIVE_INFINITY
    })
  }

  /** Calls `resume` in a later iteration. */
  postpone(resume: () => void): void {
    this.#postponed.add(resume)
    if (this.#isResuming) return
    this.#isResuming = true
    // The first immediate still runs in this iteration, before the timers.
    setImmediate(() => setImmediate(() => void this.#resumeSome()))
  }

  async #resumeSome(): Promise<void> {
    const endMs = this.#clock.monotonicMs() + shareMsMax
    for (const resume of this.#postponed) {
      this.#postponed.delete(resume)
      resume()
      // The handlers continue meanwhile, so their time counts too.
      await undefined
      if (this.#clock.monotonicMs() >= endMs) break
    }
    this.#isResuming = this.#postponed.size > 0
    if (this.#isResuming) setImmediate(() => void this.#resumeSome())
  }
}
