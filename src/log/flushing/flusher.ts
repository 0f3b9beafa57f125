/**
 * Writes batches that are durable in the journal to their segment files in the background, so that memory and journal
 * files can be freed. The unit is a run (a partition's consecutive unflushed batches): write, sync,
 * checkpoint. Partitions are chosen in this order:
 *
 * 1. those that pin the oldest journal file, if the journal is over its target size or full;
 * 2. those with sealed segments that wait for their seal file;
 * 3. the largest run, if it is worth a sync or memory is short;
 * 4. any run of some size that has waited for a while. While batches keep arriving, runs may grow for longer.
 *
 * While the flusher keeps up, it writes one run at a time, in pieces with pauses, which leaves the disk to the journal.
 * As the journal or the log cache fills, the pauses shrink, and short runs of several partitions are flushed side by
 * side. Their syncs are most of their cost, and a volume takes many at once.
 *
 * A full disk blocks the flusher but never fails it. It retries, and `blocked` signals to appends that they should not
 * wait for memory. A failed sync ends the process.
 */
import { isTransient, TidelogError } from '../../base/errors.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { BackgroundWriteThrottle, IngestRate, pieceBytes, restPerWork, slackOf } from '../disk/background-throttle.ts'
import type { PartitionFlusher } from './partition-flush.ts'

export interface FlushSettings {
  /** A partition's unflushed batches are worth a sync of their own once they total this many bytes. */
  readonly runBytes: number
  /** The most bytes written before a sync. */
  readonly runBytesMax: number
  /** A partition with fewer unflushed bytes is flushed only when memory or journal space is needed. */
  readonly thinBytes: number
  /** How long a partition with at least `thinBytes` unflushed may wait for its flush. */
  readonly idleMs: number
}

export interface FlushJournal {
  /** Whether the journal is over its target size, or appends are waiting for journal space. */
  isLong(): boolean
  /** Whether this partition pins the oldest journal file. */
  holdsOldest(log: PartitionFlusher): boolean
  /** Bytes appended since the start, through the journal or past it. */
  bytesSoFar(): number
  /** A factor for the flusher's pauses: 1 while the journal is short, falling to 0 as it nears its size limit. */
  flushSlack(): number
  /** Frees journal files that are no longer needed. Resolves to true if any was freed. */
  trim(): Promise<boolean>
}

/** The most partitions that are flushed at once. As many small sealed segments are at most two pieces. */
const togetherMax = 16
const isSmallSeal = (log: PartitionFlusher) => log.awaitsSeal && log.unflushedBytes <= (2 * pieceBytes) / togetherMax

const retryMs = 250
const tickMs = 500
/** The fraction of the partitions due for a flush that one scan selects. They are flushed before the next scan. */
const nextShare = 1 / 8
/** When unflushed batches exceed this share of the log cache, all partitions are flushed, the largest backlog first. */
const urgentPressure = 0.75
/** The journal leaves this much slack at half of its size limit. */
const behindSlack = 0.5
/**
 * Under very heavy ingest, partitions with `runBytes` to flush are flushed without pauses once unflushed batches exceed
 * this share of the log cache.
 */
const calmPressure = 1 / 16
/**
 * While batches keep arriving, a flush may be delayed this many times `idleMs`, as long as cache pressure is below
 * `steadyPressure`.
 */
const steadyIdleTimes = 5
const steadyPressure = 1 / 4
const steadyPieceBytes = 8 * pieceBytes
/** After this long without new batches, short pieces and pauses would protect no producer. */
const quietMs = 500
/**
 * How long the flusher works without pauses after an append has requested memory or journal space. An append that still
 * waits repeats its request within this time.
 */
const hurryMs = 1500

export class Flusher {
  readonly #clock: Clock
  readonly #pace: BackgroundWriteThrottle
  readonly #inflow: IngestRate
  readonly #settings: FlushSettings
  readonly #journal: FlushJournal
  readonly #pressure: () => number
  readonly #onProgress: () => void
  readonly #onFailure: (error: TidelogError) => void
  readonly #onBlocked: (error: unknown) => void
  /** Partitions with something to flush or seal, each with the time since when it has waited. */
  readonly #dirty = new Map<PartitionFlusher, number>()
  /** The partitions that the last scan selected for flushing, the most urgent last. */
  #next: PartitionFlusher[] = []
  #running: Promise<void> | null = null
  #timer: Timer | null = null
  #again = false
  #addedAtMs = 0
  /**
   * Set when an append has waited for memory. Every partition is then flushed, however small its backlog, until none is
   * left.
   */
  #isHurried = false
  #hurriedAtMs = Number.NEGATIVE_INFINITY
  /** True if the last flush failed with a transient error. */
  #blocked = false
  /** True while waiting for the retry timer; `kick` does nothing meanwhile. */
  #pausing = false
  #stopped = false

  constructor(options: {
    clock: Clock
    settings: FlushSettings
    journal: FlushJournal
    pressure: () => number
    onProgress: () => void
    onFailure: (error: TidelogError) => void
    onBlocked: (error: unknown) => void
  }) {
    this.#clock = options.clock
    this.#pace = new BackgroundWriteThrottle(options.clock)
    this.#settings = options.settings
    this.#journal = options.journal
    this.#inflow = new IngestRate(options.clock, () => options.journal.bytesSoFar())
    this.#pressure = options.pressure
    this.#onProgress = options.onProgress
    this.#onFailure = options.onFailure
    this.#onBlocked = options.onBlocked
  }

  /** True after the disk was full or a file could not be opened, until an attempt succeeds. */
  get blocked(): boolean {
    return this.#blocked
  }

  /** While it is, repairs leave the journal and the log cache to producers. */
  get isBehind(): boolean {
    return this.#journal.flushSlack() < behindSlack || this.#pressure() > urgentPressure
  }

  /** Whether the journal or memory is short. Checkpoints are then written at once. */
  get isPressed(): boolean {
    return this.#journal.isLong() || this.#isShortOfMemory
  }

  /** Notifies the flusher that this partition has something new to flush or seal. */
  add(log: PartitionFlusher): void {
    this.#addedAtMs = this.#clock.monotonicMs()
    if (!this.#dirty.has(log)) this.#dirty.set(log, this.#addedAtMs)
    const isDue = log.awaitsSeal || log.unflushedBytes >= this.#settings.runBytes
    // Force a new scan, unless the next partition waits for its seal file and so would come first anyway.
    if (isDue && this.#next.at(-1)?.awaitsSeal !== true) this.#next = []
    if (isDue || this.#isShortOfMemory || this.#journal.isLong()) this.kick()
    else this.#schedule(tickMs)
  }

  remove(log: PartitionFlusher): void {
    this.#dirty.delete(log)
  }

  /** Checks for work again, after a change in memory, the journal or a segment's state. */
  kick(): void {
    if (this.#stopped || this.#pausing) return
    if (this.#running !== null) {
      this.#again = true
      return
    }
    this.#running = this.#run().finally(() => {
      this.#running = null
      const again = this.#again
      this.#again = false
      if (this.#pausing) this.#schedule(retryMs)
      else if (again) this.kick()
      else if (this.#dirty.size > 0) this.#schedule(tickMs)
    })
  }

  /** Resolves when the flusher has found nothing more to do, is blocked or is stopped. */
  async drain(): Promise<void> {
    await this.#running
    this.kick()
    await this.#running
  }

  /** Called when an append is waiting for memory. */
  hurry(): void {
    this.#isHurried = true
    this.skipPauses()
  }

  /**
   * Called when the journal is out of files, or a repair is behind. Flushes what is due without pauses, first the
   * batches that keep the oldest journal file from being reused; flushing everything would take longer.
   */
  skipPauses(): void {
    this.#next = []
    this.#hurriedAtMs = this.#clock.monotonicMs()
    this.#pace.hurry()
    this.kick()
  }

  /** Finishes the flush in progress and stops. */
  async stop(): Promise<void> {
    this.#stopped = true
    this.#timer?.cancel()
    this.#pace.hurry()
    await this.#running
  }

  #schedule(delayMs: number): void {
    if (this.#timer !== null || this.#stopped) return
    this.#timer = this.#clock.setTimer(delayMs, () => {
      this.#timer = null
      this.#pausing = false
      this.kick()
    })
  }

  async #run(): Promise<void> {
    try {
      for (let log = this.#pick(); !this.#stopped; log = this.#pick()) {
        if (log !== null) {
          await this.#flushWithOthers(log)
          if (this.#dirty.size === 0) this.#isHurried = false
        }
        const trimmed = await this.#journal.trim()
        const wasBlocked = this.#blocked
        this.#blocked = false
        if (log === null && !trimmed && !wasBlocked) return
        this.#onProgress()
      }
    } catch (error) {
      this.#refused(error)
    }
  }

  /** Flushes a partition, side by side with the next ones if their syncs can overlap. */
  async #flushWithOthers(log: PartitionFlusher): Promise<void> {
    const beganMs = this.#clock.monotonicMs()
    const isCalm = this.#mayRest(log, beganMs)
    if (isCalm && !this.#stopped) this.#pace.relax()
    const isQuiet = beganMs - this.#addedAtMs >= quietMs
    // Diskless batches come in bursts, one for each put, so the rate of the moment says little about them.
    const isLong = this.#inflow.isSteady || isQuiet || log.isCacheNext
    const calmBytes = isLong ? steadyPieceBytes : pieceBytes
    const bytesMax = Math.min(isCalm ? calmBytes : Number.POSITIVE_INFINITY, this.#settings.runBytesMax)
    const logs = this.#withOthers(log, isCalm ? this.#slack() : 0)
    const pace = isCalm && !isLong && logs.length === 1 ? this.#pace : null
    const transient: unknown[] = []
    // A fatal error does not wait for the other flushes, because the node must stop at once after a failed sync.
    const keep = (error: unknown) => (isTransient(error) ? void transient.push(error) : Promise.reject(error))
    const results = await Promise.all(logs.map(one => this.#flushRun(one, bytesMax, pace).catch(keep)))
    if (transient.length > 0) throw transient[0]
    if (isCalm && !isQuiet && results.includes(true)) await this.#pace.rest(beganMs, restPerWork * this.#slack())
  }

  /**
   * The partitions to flush together with `log`: the less slack, the more. They have no more than `runBytes` in all, so
   * they take no more time and space on the disk than one run. Small sealed segments always go together, because a node
   * that stops or returns seals thousands of them.
   */
  #withOthers(log: PartitionFlusher, slack: number): PartitionFlusher[] {
    const logs = [log]
    const countMax = 1 + Math.floor((1 - slack) * (togetherMax - 1))
    // Unless memory is short, the journal moves the shortest runs on (`forwarding.ts`), which costs no sync.
    const bytesMin = this.#isShortOfMemory ? 0 : this.#settings.thinBytes
    let bytes = log.unflushedBytes
    for (let next = this.#next.at(-1); next !== undefined && logs.length < togetherMax; next = this.#next.at(-1)) {
      const nextBytes = next.unflushedBytes
      bytes += nextBytes
      const fits = logs.length < countMax && nextBytes >= bytesMin && bytes <= this.#settings.runBytes
      if (!this.#dirty.has(next) || !(fits || (isSmallSeal(log) && isSmallSeal(next)))) break
      logs.push(this.#next.pop() as PartitionFlusher)
    }
    return logs
  }

  get #isShortOfMemory(): boolean {
    return this.#isHurried || this.#pressure() >= urgentPressure
  }

  /** The backlog is the fuller of the journal and the log cache. */
  #slack(): number {
    return Math.min(this.#journal.flushSlack(), slackOf(this.#pressure(), steadyPressure, urgentPressure))
  }

  /** Resolves to whether there was anything to flush. */
  async #flushRun(log: PartitionFlusher, bytesMax: number, pace: BackgroundWriteThrottle | null): Promise<boolean> {
    // Remove the partition from `#dirty` first. If the flush makes no progress, the partition is picked again only
    // after a change, and that change may arrive during the flush.
    const since = this.#dirty.get(log) ?? this.#clock.monotonicMs()
    this.#dirty.delete(log)
    const didSomething = await log.flushNext(bytesMax, pace).catch(error => {
      this.#dirty.set(log, since)
      throw error
    })
    // If the size limit left some batches unflushed, they are due at once.
    if (didSomething && log.needsFlush)
      this.#dirty.set(log, log.unflushedBytes >= bytesMax ? Number.NEGATIVE_INFINITY : this.#clock.monotonicMs())
    return didSomething
  }

  /**
   * Whether to flush in pieces with pauses. The backlog of a burst can wait unless appends need its memory or journal
   * space, because low-latency produce requests need the disk more.
   */
  #mayRest(log: PartitionFlusher, nowMs: number): boolean {
    const isWaitedFor = nowMs - this.#hurriedAtMs < hurryMs
    const pressure = this.#pressure()
    if (isWaitedFor || pressure >= urgentPressure) return false
    if (!this.#inflow.isFlood) return true
    const isFull = log.unflushedBytes >= this.#settings.runBytes
    return !this.#isHurried && !this.#journal.isLong() && (!isFull || pressure < calmPressure)
  }

  /** A full disk and a lack of file descriptors are transient, and are retried. Any other error is fatal. */
  #refused(error: unknown): void {
    if (isTransient(error)) {
      if (!this.#blocked) this.#onBlocked(error)
      this.#blocked = true
      this.#pausing = true
      this.#onProgress()
      return
    }
    this.#stopped = true
    this.#onFailure(error instanceof TidelogError ? error : new TidelogError('DISK_FAILED', 'flushing failed', error))
  }

  /**
   * Returns the next partition to flush. One scan selects several, because with many thousands of partitions a scan
   * before each flush would cost more than the flush.
   */
  #pick(): PartitionFlusher | null {
    const scoreOf = this.#scoring()
    for (let next = this.#next.pop(); next !== undefined; next = this.#next.pop()) {
      const since = this.#dirty.get(next)
      if (since !== undefined && scoreOf(next, since) > 0) return next
    }
    const found: { readonly log: PartitionFlusher; readonly score: number }[] = []
    for (const [log, since] of this.#dirty) {
      const score = scoreOf(log, since)
      if (score > 0) found.push({ log, score })
    }
    const short = found.filter(({ log }) => log.awaitsSeal || 2 * log.unflushedBytes <= this.#settings.runBytes)
    const count = Math.max(1, Math.min(short.length, togetherMax), Math.floor(found.length * nextShare))
    const first = found.sort((a, b) => b.score - a.score).slice(0, count)
    this.#next = first.reverse().map(({ log }) => log)
    return this.#next.pop() ?? null
  }

  /**
   * Returns a function that gives a partition's flush priority under the current conditions. 0 means that it can wait.
   */
  #scoring(): (log: PartitionFlusher, since: number) => number {
    const { runBytes, thinBytes, idleMs } = this.#settings
    const isLong = this.#journal.isLong()
    const isUrgent = this.#isShortOfMemory
    const nowMs = this.#clock.monotonicMs()
    const isFed = this.#inflow.isSteady || nowMs - this.#addedAtMs < quietMs
    const mayGrow = isFed && this.#pressure() < steadyPressure
    const waitingBefore = nowMs - (mayGrow ? steadyIdleTimes * idleMs : idleMs)
    return (log, since) => {
      const { awaitsSeal } = log
      // Counting the bytes visits every unflushed replica, and a partition may have thousands that wait for seal files.
      const bytes = awaitsSeal ? 0 : log.unflushedBytes
      if (bytes === 0 && !awaitsSeal) return 0
      if (isLong && this.#journal.holdsOldest(log)) return 4e15
      if (awaitsSeal) return 3e15
      return isUrgent || bytes >= runBytes || (bytes >= thinBytes && since <= waitingBefore) ? bytes : 0
    }
  }
}
