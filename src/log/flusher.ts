/**
 * Moves what is durable in the journal into the segment files, in the background, so that memory and journal can be let go.
 * One run at a time: write, sync, checkpoint. Which partition is next:
 *
 *   1. those that keep the oldest journal file, when the journal is longer than it should be or has no room;
 *   2. sealed segments, which wait for their seal file;
 *   3. the largest run, when it is worth a sync or memory is short;
 *   4. anything of some size that has been waiting for a while. Under a steady load runs grow for longer, and are written in fewer pieces.
 *
 * While nobody waits for it a run goes in pieces with rests, so that the journal has the disk. The rests become shorter as the journal comes near
 * its bound, where all producers would have to wait.
 *
 * A full disk blocks it, never fails it: it tries again, and `blocked` tells appends not to wait for memory. A failed sync
 * ends the process.
 */
import { isPassing, TidelogError } from '../base/errors.ts'
import type { Clock, Timer } from '../io/clock.ts'
import { BackgroundPace, Inflow, pieceBytes, restPerWork } from './background-pace.ts'
import type { PartitionFlush } from './partition-flush.ts'

export interface FlushSettings {
  /** A run this long is worth a sync of its own. */
  readonly runBytes: number
  /** At most so much is written before a sync. */
  readonly runBytesMax: number
  /** Shorter runs wait until memory or the journal asks for them. */
  readonly thinBytes: number
  /** How long a run that is not thin may wait. */
  readonly idleMs: number
}

export interface FlushJournal {
  /** The journal is longer than it should be, or appends wait for room in it. */
  isLong(): boolean
  /** Whether this partition keeps the oldest journal file. */
  holdsOldest(log: PartitionFlush): boolean
  /** What was written to it since the start. */
  bytesSoFar(): number
  /** 1 while it is short, less and less until it comes near its bound, where it is 0. */
  patience(): number
  /** Lets go of what nothing needs any more. True when something was freed. */
  trim(): Promise<boolean>
}

const retryMs = 250
const tickMs = 500
/** Of what a look at all partitions finds due, so much is flushed before the next look. */
const nextShare = 1 / 8
/** Above this share of the cache everything is flushed, the largest first. */
const urgentPressure = 0.75
/** While much is coming in, runs that have their size go as fast as the disk can above this share. */
const calmPressure = 1 / 16
/** Under a steady load a run may grow for so many times `idleMs`, while the cache is less full than this. */
const steadyIdleTimes = 5
const steadyPressure = 1 / 4
const steadyPieceBytes = 8 * pieceBytes
/** Who waits for room asks again, at the latest when this has passed. */
const hurryMs = 1500

export class Flusher {
  readonly #clock: Clock
  readonly #pace: BackgroundPace
  readonly #inflow: Inflow
  readonly #settings: FlushSettings
  readonly #journal: FlushJournal
  readonly #pressure: () => number
  readonly #onProgress: () => void
  readonly #onFailure: (error: TidelogError) => void
  readonly #onBlocked: (error: unknown) => void
  /** Partitions with something to flush or to seal, and since when. */
  readonly #dirty = new Map<PartitionFlush, number>()
  /** What the last look at all of them found, the most urgent last. */
  #next: PartitionFlush[] = []
  #running: Promise<void> | null = null
  #timer: Timer | null = null
  #again = false
  /** Somebody has waited for room: everything is worth flushing, until nothing is left. */
  #isHurried = false
  #hurriedAtMs = Number.NEGATIVE_INFINITY
  /** The last attempt was refused. */
  #blocked = false
  /** The next one comes by time. */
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
    this.#pace = new BackgroundPace(options.clock)
    this.#settings = options.settings
    this.#journal = options.journal
    this.#inflow = new Inflow(options.clock, () => options.journal.bytesSoFar())
    this.#pressure = options.pressure
    this.#onProgress = options.onProgress
    this.#onFailure = options.onFailure
    this.#onBlocked = options.onBlocked
  }

  /** The disk is full, or a file could not be opened; until an attempt gets through. */
  get blocked(): boolean {
    return this.#blocked
  }

  /** There is something new to flush or to seal in this partition. */
  add(log: PartitionFlush): void {
    if (!this.#dirty.has(log)) this.#dirty.set(log, this.#clock.monotonicMs())
    const isDue = log.awaitsSeal || log.unflushedBytes >= this.#settings.runBytes
    if (isDue) this.#next = []
    if (isDue || this.#isHurried || this.#pressure() >= urgentPressure || this.#journal.isLong()) this.kick()
    else this.#schedule(tickMs)
  }

  remove(log: PartitionFlush): void {
    this.#dirty.delete(log)
  }

  /** Looks again: memory, the journal or a segment's state has changed. */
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

  /** Somebody waits for memory. */
  hurry(): void {
    this.#isHurried = true
    this.freeJournal()
  }

  /** The journal waits for a file: what keeps the oldest goes without rests. To flush all that there is would take longer. */
  freeJournal(): void {
    this.#next = []
    this.#hurriedAtMs = this.#clock.monotonicMs()
    this.#pace.hurry()
    this.kick()
  }

  /** Finishes the run it is at, and stops. */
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
          await this.#flushOne(log)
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

  async #flushOne(log: PartitionFlush): Promise<void> {
    const beganMs = this.#clock.monotonicMs()
    const isCalm = this.#mayRest(log, beganMs)
    if (isCalm && !this.#stopped) this.#pace.relax()
    const { isSteady } = this.#inflow
    const calmBytes = isSteady ? steadyPieceBytes : pieceBytes
    const bytesMax = Math.min(isCalm ? calmBytes : Number.POSITIVE_INFINITY, this.#settings.runBytesMax)
    // What makes no progress is not picked again until something changes there, which may be in this very moment.
    const since = this.#dirty.get(log) ?? beganMs
    this.#dirty.delete(log)
    const didSomething = await log.flushNext(bytesMax, isCalm && !isSteady ? this.#pace : null).catch(error => {
      this.#dirty.set(log, since)
      throw error
    })
    // The rest of a run is due at once.
    if (didSomething && log.needsFlush)
      this.#dirty.set(log, log.unflushedBytes >= bytesMax ? Number.NEGATIVE_INFINITY : this.#clock.monotonicMs())
    if (isCalm && didSomething) await this.#pace.rest(beganMs, restPerWork * this.#journal.patience())
  }

  /** What much has left behind can wait, as long as nobody does: records that come one by one need the disk more. */
  #mayRest(log: PartitionFlush, nowMs: number): boolean {
    const isWaitedFor = nowMs - this.#hurriedAtMs < hurryMs
    const pressure = this.#pressure()
    if (isWaitedFor || pressure >= urgentPressure) return false
    if (!this.#inflow.isFlood) return true
    const isFull = log.unflushedBytes >= this.#settings.runBytes
    return !this.#isHurried && !this.#journal.isLong() && (!isFull || pressure < calmPressure)
  }

  /** Full disks and missing descriptors pass; anything else does not. */
  #refused(error: unknown): void {
    if (isPassing(error)) {
      if (!this.#blocked) this.#onBlocked(error)
      this.#blocked = true
      this.#pausing = true
      this.#onProgress()
      return
    }
    this.#stopped = true
    this.#onFailure(error instanceof TidelogError ? error : new TidelogError('DISK_FAILED', 'flushing failed', error))
  }

  /** Of many thousands one look finds the next ones, too, as looking at all before each would cost more than flushing. */
  #pick(): PartitionFlush | null {
    const scoreOf = this.#scoring()
    for (let next = this.#next.pop(); next !== undefined; next = this.#next.pop()) {
      const since = this.#dirty.get(next)
      if (since !== undefined && scoreOf(next, since) > 0) return next
    }
    const found: { readonly log: PartitionFlush; readonly score: number }[] = []
    for (const [log, since] of this.#dirty) {
      const score = scoreOf(log, since)
      if (score > 0) found.push({ log, score })
    }
    const first = found.sort((a, b) => b.score - a.score).slice(0, Math.max(1, Math.floor(found.length * nextShare)))
    this.#next = first.reverse().map(({ log }) => log)
    return this.#next.pop() ?? null
  }

  /** What is flushed before others, as things stand; 0 for what can wait. */
  #scoring(): (log: PartitionFlush, since: number) => number {
    const { runBytes, thinBytes, idleMs } = this.#settings
    const isLong = this.#journal.isLong()
    const isUrgent = this.#isHurried || this.#pressure() >= urgentPressure
    const mayGrow = this.#inflow.isSteady && this.#pressure() < steadyPressure
    const waitingBefore = this.#clock.monotonicMs() - (mayGrow ? steadyIdleTimes * idleMs : idleMs)
    return (log, since) => {
      const bytes = log.unflushedBytes
      const { awaitsSeal } = log
      if (bytes === 0 && !awaitsSeal) return 0
      if (isLong && this.#journal.holdsOldest(log)) return 4e15
      if (awaitsSeal) return 3e15
      return isUrgent || bytes >= runBytes || (bytes >= thinBytes && since <= waitingBefore) ? bytes : 0
    }
  }
}
