/**
 * Decides whether the journal waits before it writes a group, so that more batches share the write, the sync and the
 * work that follows: responses, fetches and acknowledgements between nodes
 * (docs/internals/decisions/0070-a-busy-journal-commits-at-intervals.md).
 *
 * By default it waits only while the node is short of CPU time, or the disk of syncs.
 *
 * Bound: a group begins at most `intervalMs` after the previous one began.
 *
 * Waiting costs nothing for producers that send at their own rate, but slows those that wait for each response. So the
 * journal tries waiting, and compares the batch count of each period with that of the last period without waiting.
 * Periods are numbered by wall-clock time. All nodes of a cluster thus stop waiting together, and the waits of other
 * nodes do not distort a node's comparison.
 */
import type { Clock } from '../../io/clock.ts'

export interface CommitPaceSettings {
  readonly intervalMs: number
  readonly periodMs: number
  /**
   * The journal delays group commits only after a period with at least this many records and groups. With fewer, a
   * delay would save too little.
   */
  readonly recordsMin: number
  readonly groupsMin: number
  /** Once this many bytes are queued, the group is written without further waiting. */
  readonly bytesMax: number
  /** If given, the journal waits only while this returns true or the disk is saturated. Asked only under load. */
  readonly isCpuShort?: (() => boolean) | undefined
}

/** Undefined for an interval of 0. */
export function commitPaceSettings(intervalMs: number, isCpuShort?: () => boolean): CommitPaceSettings | undefined {
  if (intervalMs === 0) return undefined
  const periodMs = 100
  // Delay commits even at half the commit rate that the interval allows, because the node still saves network messages
  // and event loop ticks.
  const groupsMin = periodMs / intervalMs / 2
  return { intervalMs, periodMs, recordsMin: 150, groupsMin, bytesMax: 512 << 10, isCpuShort }
}

/**
 * In one period out of this many, group commits are not delayed. Its throughput is the baseline that shows whether
 * delays slow producers.
 */
const periodsPerComparison = 20
/**
 * After this many commit delays in a row with no new batch in their second half, assume that all producers are waiting
 * for their responses.
 */
const vainWaitsMax = 10
/**
 * For how many periods commit delays are suspended after they slowed producers. The number doubles each time that
 * happens in a row.
 */
const pausePeriodsMin = 2
const pausePeriodsMax = 256
/**
 * The disk is saturated if the journal was syncing for this share of the time, in each of its last few periods without
 * delays. A single slow sync therefore starts no delays.
 */
const saturatedShare = 0.9
const saturatedPeriodsMin = 5

export class GroupCommitPolicy {
  readonly #clock: Clock
  readonly #settings: CommitPaceSettings
  #period = 0
  /**
   * Counters for the current period. An overlap is a batch that arrived while other batches were being written; a
   * single producer causes none.
   */
  #batches = 0
  #records = 0
  #groups = 0
  #overlaps = 0
  #syncingMs = 0
  #saturatedPeriods = 0
  /**
   * The current trial of delayed group commits, or null while commits are not delayed. `before` is the batch count of
   * the period before the trial, and `batches` the total of the periods since.
   */
  #attempt: { readonly before: number; batches: number; periods: number } | null = null
  #loadedUntilMs = Number.NEGATIVE_INFINITY
  #vainWaits = 0
  #pausePeriods = pausePeriodsMin
  #pausedUntilMs = Number.NEGATIVE_INFINITY
  #isWritingBatches = false
  #beganMs = Number.NEGATIVE_INFINITY
  #arrivedMs = Number.NEGATIVE_INFINITY
  /** Bytes queued since the last group began. */
  #bytes = 0
  #isUrgent = false

  constructor(clock: Clock, settings: CommitPaceSettings) {
    this.#clock = clock
    this.#settings = settings
  }

  get isWaiting(): boolean {
    return this.#attempt !== null
  }

  /** Whether many records that may wait are arriving, even if the journal does not wait for them. */
  get isLoaded(): boolean {
    return this.#clock.monotonicMs() < this.#loadedUntilMs
  }

  /** Whether the queued entries must be written now. */
  get isDue(): boolean {
    return this.#isUrgent || this.#bytes >= this.#settings.bytesMax
  }

  /** Called when a batch is queued whose commit may be delayed. */
  noteBatch(records: number, bytes: number): void {
    this.#batches++
    this.#records += records
    this.#bytes += bytes
    if (this.#isWritingBatches) this.#overlaps++
    if (this.#attempt !== null) this.#arrivedMs = this.#clock.monotonicMs()
  }

  /** Called when an entry is queued whose commit must not be delayed. */
  noteUrgent(): void {
    this.#isUrgent = true
  }

  /** How long the next group should wait; 0 to write it at once. */
  waitMs(): number {
    const period = Math.floor(this.#clock.nowMs() / this.#settings.periodMs)
    if (period !== this.#period) this.#beginPeriod(period)
    if (this.#attempt === null || this.#bytes === 0 || this.isDue) return 0
    const leftMs = this.#beganMs + this.#settings.intervalMs - this.#clock.monotonicMs()
    // Timers count whole milliseconds.
    return Math.max(Math.round(leftMs), 0)
  }

  /** Called when a group commit was delayed for the full interval. */
  noteWaited(): void {
    const wasVain = this.#arrivedMs < this.#beganMs + this.#settings.intervalMs / 2
    this.#vainWaits = wasVain ? this.#vainWaits + 1 : 0
    if (this.#vainWaits >= vainWaitsMax) this.#pause()
  }

  /**
   * Called when a group begins. `isAll` is true if the group took all queued entries; otherwise the next group follows
   * at once.
   */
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
    if (this.#isWritingBatches) this.#syncingMs += this.#clock.monotonicMs() - this.#beganMs
    this.#isWritingBatches = false
  }

  #beginPeriod(period: number): void {
    const attempt = this.#attempt
    const { recordsMin, groupsMin, periodMs } = this.#settings
    if (period !== this.#period + 1) {
      this.#attempt = null
      this.#saturatedPeriods = 0
    } else if (attempt === null) {
      this.#saturatedPeriods = this.#syncingMs >= saturatedShare * periodMs ? this.#saturatedPeriods + 1 : 0
      const isBusy = this.#records >= recordsMin && this.#groups >= groupsMin && this.#overlaps > 1
      const mayTry = period % periodsPerComparison !== 0 && this.#clock.monotonicMs() >= this.#pausedUntilMs
      if (isBusy && mayTry && this.#isNeeded()) this.#attempt = { before: this.#batches, batches: 0, periods: 0 }
    } else {
      attempt.batches += this.#batches
      attempt.periods++
      if (attempt.batches / attempt.periods < lowestRate(attempt.before)) this.#pause()
      else if (period % periodsPerComparison === 0 || !this.#isNeeded()) this.#attempt = null
      if (attempt.periods >= periodsPerComparison / 4 && this.#attempt !== null) this.#pausePeriods = pausePeriodsMin
    }
    if (this.#records >= recordsMin) this.#loadedUntilMs = this.#clock.monotonicMs() + 2 * periodMs
    this.#period = period
    this.#batches = this.#records = this.#groups = this.#overlaps = this.#syncingMs = 0
  }

  #isNeeded(): boolean {
    return (this.#settings.isCpuShort?.() ?? true) || this.#saturatedPeriods >= saturatedPeriodsMin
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
