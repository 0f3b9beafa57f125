/**
 * Background writing leaves the disk to the journal, whose syncs producers wait for. A drive that is told to sync first stores
 * everything that it was given, whoever wrote it; so much is written in pieces, each synced by itself, with a rest after each.
 */
import { type Clock, sleep } from '../io/clock.ts'
import type { LogStore } from './log-store.ts'

/** Stored within a millisecond: a sync of the journal that meets a piece waits for it, and four times as long for 1 MiB. */
export const pieceBytes = 256 << 10
/** Rest for each millisecond of work: what is left of the disk for others is the larger part. */
export const restPerWork = 3
/** For reading and thinking, which leave a drive nothing to store before the next sync: half of the time is the producers'. */
export const restPerLightWork = 1
/** A disk that stood still once is not waited for again. */
const restMsMax = 50
/** Nor is a processor that others had: a thread's work on a piece takes about a millisecond. */
const threadRestMsMax = 5

/** More than that would soon fill memory, were it written at ease. */
const floodBytesPerMs = 32 * 1024
/** From here on the processor's time for many short writes counts more than the delay that a long one causes. */
const steadyBytesPerMs = 8 * 1024
const lookMs = 100

/** Whether much is coming in, of a count of bytes that only grows. */
export class Inflow {
  readonly #clock: Clock
  readonly #bytesSoFar: () => number
  #lookedAtMs = 0
  #bytesBefore = 0
  #bytesPerMs = 0

  constructor(clock: Clock, bytesSoFar: () => number) {
    this.#clock = clock
    this.#bytesSoFar = bytesSoFar
  }

  get isFlood(): boolean {
    return this.#rate() > floodBytesPerMs
  }

  /** A flood is steady, too. */
  get isSteady(): boolean {
    return this.#rate() > steadyBytesPerMs
  }

  #rate(): number {
    const nowMs = this.#clock.monotonicMs()
    const tookMs = nowMs - this.#lookedAtMs
    if (tookMs < lookMs) return this.#bytesPerMs
    const bytes = this.#bytesSoFar()
    this.#bytesPerMs = (bytes - this.#bytesBefore) / tookMs
    this.#bytesBefore = bytes
    this.#lookedAtMs = nowMs
    return this.#bytesPerMs
  }
}

export class BackgroundPace {
  readonly #clock: Clock
  #isHurried = false
  #restedAtMs = Number.NEGATIVE_INFINITY
  #wake: (() => void) | null = null

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get isHurried(): boolean {
    return this.#isHurried
  }

  /** Rests for as long as the work since `beganMs` has earned, or since the last rest if that ended later. `perWork`: for each millisecond of it. */
  async rest(beganMs: number, perWork = restPerWork): Promise<void> {
    const workMs = this.#clock.monotonicMs() - Math.max(beganMs, this.#restedAtMs)
    const restMs = Math.min(workMs * perWork, restMsMax)
    if (this.#isHurried || restMs <= 0) return
    await new Promise<void>(resolve => {
      const timer = this.#clock.setTimer(restMs, resolve)
      this.#wake = () => {
        timer.cancel()
        resolve()
      }
    })
    this.#wake = null
    this.#restedAtMs = this.#clock.monotonicMs()
  }

  /** Somebody waits for the work: no more rests, until it may `relax`. */
  hurry(): void {
    this.#isHurried = true
    this.#wake?.()
  }

  relax(): void {
    this.#isHurried = false
  }
}

/** For so long after somebody wrote to the journal, others are thought to wait for the disk. */
const busyMs = 100

/**
 * What compaction, backups and copies for other nodes read and write, a piece at a time: one after the other, whoever it is, with a rest behind each while
 * somebody produces. So together they take no more of the disk than one of them would, and each gets its turn.
 */
export class BackgroundTurns {
  readonly #clock: Clock
  readonly #journalGroups: () => number
  #groupsSeen = 0
  #busyToMs = Number.NEGATIVE_INFINITY
  /** When the last who came has had his turn and its rest. */
  #last: Promise<void> = Promise.resolve()

  /** `journalGroups`: a count that grows with each write to the journal. */
  constructor(clock: Clock, journalGroups: () => number) {
    this.#clock = clock
    this.#journalGroups = journalGroups
  }

  get isAnybodyWriting(): boolean {
    const nowMs = this.#clock.monotonicMs()
    const groups = this.#journalGroups()
    if (groups !== this.#groupsSeen) this.#busyToMs = nowMs + busyMs
    this.#groupsSeen = groups
    return nowMs < this.#busyToMs
  }

  /** Whoever takes it does not wait for the rest, but the next one does. `perWork`: for each millisecond of work. */
  async take<T>(work: () => Promise<T>, perWork = restPerWork): Promise<T> {
    const before = this.#last
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#last = promise
    await before
    const beganMs = this.#clock.monotonicMs()
    try {
      return await work()
    } finally {
      this.#rest((this.#clock.monotonicMs() - beganMs) * perWork, resolve)
    }
  }

  /**
   * A thread's work on a piece, and its rest. While somebody produces, the processors are left to him as the disk is: with few of them each
   * record would wait for one that the thread, or the collector behind it, has at that moment.
   */
  async think<T>(work: () => Promise<T>): Promise<T> {
    const beganMs = this.#clock.monotonicMs()
    const result = await work()
    const workMs = this.#clock.monotonicMs() - beganMs
    if (workMs > 0 && this.isAnybodyWriting)
      await sleep(this.#clock, Math.min(workMs * restPerLightWork, threadRestMsMax))
    return result
  }

  #rest(earnedMs: number, done: () => void): void {
    const restMs = this.isAnybodyWriting ? Math.min(earnedMs, restMsMax) : 0
    if (restMs > 0) this.#clock.setTimer(restMs, done)
    else done()
  }
}

const turns = new WeakMap<LogStore, BackgroundTurns>()

/** Those of a log's disk. */
export function turnsOf(store: LogStore): BackgroundTurns {
  const known = turns.get(store) ?? new BackgroundTurns(store.io.clock, () => store.journal.stats.groups)
  turns.set(store, known)
  return known
}
