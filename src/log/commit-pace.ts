/**
 * Decides whether the journal waits before it writes a group, so that more batches share the write, the sync and all that follows them:
 * responses, fetches and acknowledgements between nodes (docs/internals/decisions/0070-a-busy-journal-commits-at-intervals.md).
 *
 * Bound: a group begins at most `intervalMs` after the one before began.
 *
 * Waiting is free for producers that send at their own rate, and slows those that wait for each response. So the journal tries it, and compares
 * the batches of each period with those of the last period without waiting. Periods are numbered by the time of day: the nodes of a cluster then
 * stop waiting together, and no node's comparison is hidden by the waits of the others.
 */
import type { Clock } from '../io/clock.ts'

export interface CommitPaceSettings {
  readonly intervalMs: number
  readonly periodMs: number
  /** A period with fewer records, or fewer groups, has too little to save. */
  readonly recordsMin: number
  readonly groupsMin: number
  /** So many waiting bytes are worth a write of their own. */
  readonly bytesMax: number
}

/** Undefined for an interval of 0. */
export function commitPaceSettings(intervalMs: number): CommitPaceSettings | undefined {
  if (intervalMs === 0) return undefined
  const periodMs = 100
  // Also somewhat fewer groups than the interval allows: the node still saves messages and ticks.
  const groupsMin = periodMs / intervalMs / 2
  return { intervalMs, periodMs, recordsMin: 150, groupsMin, bytesMax: 512 << 10 }
}

/** One period in so many has no waits. */
const periodsPerComparison = 20
/** After so many waits in a row with no batch in their second half, all producers are waiting for their responses. */
const vainWaitsMax = 10
/** Periods without waits after an attempt that slowed producers; they double with each such attempt in a row. */
const pausePeriodsMin = 2
const pausePeriodsMax = 256

export class CommitPace {
  readonly #clock: Clock
  readonly #settings: CommitPaceSettings
  #period = 0
  /** Counts of this period. An overlap is a batch that came while other batches were being written: a lone producer has none. */
  #batches = 0
  #records = 0
  #groups = 0
  #overlaps = 0
  /** Null while the journal does not wait. Else the batches of the period before it began to, and those of the periods since. */
  #attempt: { readonly before: number; batches: number; periods: number } | null = null
  #vainWaits = 0
  #pausePeriods = pausePeriodsMin
  #pausedUntilMs = Number.NEGATIVE_INFINITY
  #isWritingBatches = false
  #beganMs = Number.NEGATIVE_INFINITY
  #arrivedMs = Number.NEGATIVE_INFINITY
  /** Of what was queued since the last group began. */
  #bytes = 0
  #isUrgent = false

  constructor(clock: Clock, settings: CommitPaceSettings) {
    this.#clock = clock
    this.#settings = settings
  }

  get isWaiting(): boolean {
    return this.#attempt !== null
  }

  /** What is queued must not wait any longer. */
  get isDue(): boolean {
    return this.#isUrgent || this.#bytes >= this.#settings.bytesMax
  }

  /** A batch that may wait was queued. */
  noteBatch(records: number, bytes: number): void {
    this.#batches++
    this.#records += records
    this.#bytes += bytes
    if (this.#isWritingBatches) this.#overlaps++
    if (this.#attempt !== null) this.#arrivedMs = this.#clock.monotonicMs()
  }

  /** An entry that must not wait was queued. */
  noteUrgent(): void {
    this.#isUrgent = true
  }

  /** How long the next group waits; 0 for not at all. */
  waitMs(): number {
    const period = Math.floor(this.#clock.nowMs() / this.#settings.periodMs)
    if (period !== this.#period) this.#beginPeriod(period)
    if (this.#attempt === null || this.#bytes === 0 || this.isDue) return 0
    const leftMs = this.#beganMs + this.#settings.intervalMs - this.#clock.monotonicMs()
    // Timers count whole milliseconds.
    return Math.max(Math.round(leftMs), 0)
  }

  /** A wait has run its whole time. */
  noteWaited(): void {
    const wasVain = this.#arrivedMs < this.#beganMs + this.#settings.intervalMs / 2
    this.#vainWaits = wasVain ? this.#vainWaits + 1 : 0
    if (this.#vainWaits >= vainWaitsMax) this.#pause()
  }

  /** `isAll`: the group has taken all that was queued. Otherwise the rest follows at once. */
  noteBegun(isAll: boolean): void {
    this.#isWritingBatches = this.#bytes > 0
    if (this.#isWritingBatches) {
      this.#groups++
      this.#beganMs = this.#clock.monotonicMs()
    }
    this.#bytes = 0
    this.#isUrgent = !isAll
  }

  noteSynced(): void {
    this.#isWritingBatches = false
  }

  #beginPeriod(period: number): void {
    const attempt = this.#attempt
    const { recordsMin, groupsMin } = this.#settings
    if (period !== this.#period + 1) this.#attempt = null
    else if (attempt === null) {
      const isBusy = this.#records >= recordsMin && this.#groups >= groupsMin && this.#overlaps > 1
      const mayTry = period % periodsPerComparison !== 0 && this.#clock.monotonicMs() >= this.#pausedUntilMs
      if (isBusy && mayTry) this.#attempt = { before: this.#batches, batches: 0, periods: 0 }
    } else {
      attempt.batches += this.#batches
      attempt.periods++
      if (attempt.batches / attempt.periods < lowestRate(attempt.before)) this.#pause()
      else if (period % periodsPerComparison === 0) this.#attempt = null
      if (attempt.periods >= periodsPerComparison / 4 && this.#attempt !== null) this.#pausePeriods = pausePeriodsMin
    }
    this.#period = period
    this.#batches = this.#records = this.#groups = this.#overlaps = 0
  }

  #pause(): void {
    this.#attempt = null
    this.#vainWaits = 0
    this.#pausedUntilMs = this.#clock.monotonicMs() + this.#pausePeriods * this.#settings.periodMs
    this.#pausePeriods = Math.min(2 * this.#pausePeriods, pausePeriodsMax)
  }
}

/** The fewest batches in a period that still count as the same rate: a count of independent arrivals varies by its square root. */
const lowestRate = (batches: number): number => 0.95 * batches - 2 * Math.sqrt(batches)
