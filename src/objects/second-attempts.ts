/**
 * For requests that acknowledgements wait for. A connection that a NAT or a load balancer has dropped looks like a slow link, and the client
 * gives up an upload only after minutes. So a request that takes several times as long as the one before is sent again, beside the first:
 *
 *     first   ├──────────────────────────────────────────────►  the first response counts, and cancels the others
 *     second        ├─────────┤
 *     third                   ├─────────────────┤
 *
 * The first attempt is never cut short, and at most one more runs beside it. A slow link therefore carries a request twice at worst, and then
 * its duration is the usual one.
 *
 * A put may be done twice, so one that asks for a new object may find its own. Its body must stay unchanged after the response, since not every
 * store can cancel.
 */
import { nextBackoffMs } from '../base/backoff.ts'
import { TidelogError } from '../base/errors.ts'
import type { Clock, Timer } from '../io/clock.ts'
import type { ObjectStore } from '../io/object-store.ts'

const usualTimes = 4
/** Amazon S3 takes longer for fewer than one of a thousand small requests. */
const waitMsMin = 1000
/** The waits between further attempts double up to this, or stay as long as the first. */
const laterWaitMsMax = 8000
/** Below this size a request takes as long as an empty one. */
const smallBytes = 64 << 10
/** Until a request of a size has been timed. */
const assumedBytesPerMs = 10_000

export function withSecondAttempts(store: ObjectStore, clock: Clock): ObjectStore {
  const attempts = new SecondAttempts(clock)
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

class SecondAttempts {
  readonly #clock: Clock
  /** The latest request of each operation and size class. Failures count: a slow link may have let both attempts time out. */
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
          // A store may refuse a later attempt because of the first one.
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
