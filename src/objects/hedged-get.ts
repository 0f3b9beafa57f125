/**
 * Hedged GETs: sends a second request when one takes longer than the 95th percentile of similar ones, because a store
 * sometimes stalls a single request for seconds. The first response wins. At most 5% of all GETs are hedged, so that a
 * store that is slow overall gets little extra load.
 */
import type { Clock } from '../io/clock.ts'

/** The percentile is computed over this many recent GETs. */
const timesKept = 100
const slowPlace = 95
const shareMax = 0.05
/** The latency of larger GETs depends on their size, so they have separate statistics. */
const shortBytesMax = 1 << 20

export class PercentileGetHedger {
  readonly #clock: Clock
  readonly #short = new RecentLatencies()
  readonly #long = new RecentLatencies()
  #asked = 0
  #askedTwice = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get<T>(bytes: number, ask: () => Promise<T>): Promise<T> {
    const times = bytes > shortBytesMax ? this.#long : this.#short
    const beganMs = this.#clock.monotonicMs()
    this.#asked++
    return new Promise((resolve, reject) => {
      let open = 0
      const begin = () => {
        open++
        ask().then(
          answer => {
            timer?.cancel()
            times.note(this.#clock.monotonicMs() - beganMs)
            resolve(answer)
          },
          error => {
            if (--open > 0) return
            timer?.cancel()
            reject(error)
          },
        )
      }
      const { slowMs } = times
      const second = () => {
        if (this.#askedTwice + 1 > this.#asked * shareMax) return
        this.#askedTwice++
        begin()
      }
      const timer = slowMs === null ? null : this.#clock.setTimer(slowMs + 1, second)
      begin()
    })
  }
}

class RecentLatencies {
  readonly #times: number[] = []
  #next = 0
  /** The 95th percentile. Null until there are enough samples. */
  slowMs: number | null = null

  note(ms: number): void {
    this.#times[this.#next] = ms
    this.#next = (this.#next + 1) % timesKept
    if (this.#next % 10 !== 0 || this.#times.length < timesKept) return
    this.slowMs = this.#times.toSorted((a, b) => a - b)[slowPlace] as number
  }
}
