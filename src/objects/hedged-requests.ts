/**
 * Hedges the requests that acknowledgements wait for. A connection that a NAT or load balancer has dropped looks like a
 * slow link, and the store client abandons an upload only after minutes. So a request that takes several times as long
 * as the previous one is sent again, in parallel with the first attempt:
 *
 *     first   ├──────────────────────────────────────────────►  the first response counts, and cancels the others
 *     second        ├─────────┤
 *     third                   ├─────────────────┤
 *
 * The first attempt is never aborted early, and at most one other runs beside it. At worst, a slow link therefore
 * carries a request twice, and that duration then becomes the expected one.
 *
 * A put may be executed twice, so a conditional put may find its own object. Its body must stay unchanged even after
 * the response, because not every store can cancel a request (`holdingBody`).
 */
import { nextBackoffMs } from '../base/backoff.ts'
import { TidelogError } from '../base/errors.ts'
import type { Clock, Timer } from '../io/clock.ts'
import type { ObjectStore } from '../io/object-store.ts'

const usualTimes = 4
/** The minimum wait before a second attempt. On Amazon S3, fewer than one in a thousand small requests take longer. */
const waitMsMin = 1000
/** The waits between further attempts double up to this limit. A first wait that is already longer stays the same. */
const laterWaitMsMax = 8000
/** Below this size a request takes as long as an empty one. */
const smallBytes = 64 << 10
/** The throughput that is assumed until a request of a similar size has been timed. */
const assumedBytesPerMs = 10_000

export function withSecondAttempts(store: ObjectStore, clock: Clock): ObjectStore {
  const attempts = new HedgedRequests(clock)
  return {
    get traits() {
      return store.traits
    },
    put: (key, body, crc32c, onlyNew) =>
      attempts.run('put', body.length, signal => store.put(key, body, crc32c, onlyNew, signal)),
    get: (key, range) => attempts.run('get', 'last' in range ? range.last : range.length, () => store.get(key, range)),
    list: (folder, start) => attempts.run('list', 0, () => store.list(folder, start)),
    remove: keys => attempts.run('remove', keys.length * (smallBytes / 16), () => store.remove(keys)),
    close: () => store.close(),
  }
}

class HedgedRequests {
  readonly #clock: Clock
  /**
   * The size and duration of the latest request of each operation and size class. Failed requests count too, because a
   * slow link may have made both attempts time out.
   */
  readonly #latest = new Map<string, { readonly bytes: number; readonly ms: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  run<T>(operation: string, givenBytes: number, ask: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const clock = this.#clock
    const bytes = Math.max(givenBytes, smallBytes)
    const kind = `${operation} ${Math.ceil(Math.log2(bytes / smallBytes) / 2)}`
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    const first = new AbortController()
    let other: AbortController | null = null
    let timer: Timer | null = null
    let isOver = false
    const attempt = (own: AbortController) => {
      const beganMs = clock.monotonicMs()
      const end = (settle: () => void) => {
        if (isOver) return
        isOver = true
        timer?.cancel()
        this.#latest.set(kind, { bytes, ms: clock.monotonicMs() - beganMs })
        for (const one of [first, other]) if (one !== own) one?.abort()
        settle()
      }
      ask(own.signal).then(
        response => end(() => resolve(response)),
        error => {
          // Ignore most errors of later attempts, because a store may refuse them while the first attempt is in flight.
          const isMissing = error instanceof TidelogError && error.code === 'STORE_MISSING'
          if (own === first || isMissing) end(() => reject(error))
        },
      )
    }
    const againAfter = (waitMs: number) => {
      timer = clock.setTimer(waitMs, () => {
        other?.abort()
        other = new AbortController()
        againAfter(Math.max(waitMs, nextBackoffMs(waitMs, laterWaitMsMax)))
        attempt(other)
      })
    }
    againAfter(Math.max(waitMsMin, usualTimes * this.#usualMs(kind, bytes)))
    attempt(first)
    return promise
  }

  #usualMs(kind: string, bytes: number): number {
    const latest = this.#latest.get(kind)
    return latest === undefined ? bytes / assumedBytesPerMs : latest.ms * Math.max(1, bytes / latest.bytes)
  }
}
