/**
 * Throttles background writes so that they do not delay the journal's syncs, which producers wait for. On a sync, a
 * drive first persists all pending writes, whatever their origin. Large background writes are therefore split into
 * pieces, each synced separately and followed by a pause.
 */
import { type Clock, sleep } from '../../io/clock.ts'

/**
 * A drive persists a piece of this size within a millisecond. A journal sync that coincides with a piece waits that
 * long, and would wait four times as long for 1 MiB.
 */
export const pieceBytes = 256 << 10
/** Milliseconds of pause per millisecond of work, so that foreground work gets most of the disk's time. */
export const restPerWork = 3
/**
 * The pause ratio for reads and CPU work, which leave the drive nothing to persist before the next sync. Producers get
 * half of the time.
 */
export const restPerLightWork = 1
/** Caps the pause, so that one disk stall does not also cause a long pause. */
const restMsMax = 50
/**
 * Caps the pause after CPU work, in case the worker thread was descheduled and so seemed slow. One piece normally takes
 * about a millisecond.
 */
const threadRestMsMax = 5

/**
 * How far background work can afford to yield to producers: 1 while `backlog` is at most `keepsUp`, falling evenly to 0
 * at `behind`. Flushing, compaction and repair multiply their pauses by it, each with its own measure of backlog.
 */
export function slackOf(backlog: number, keepsUp: number, behind: number): number {
  if (backlog <= keepsUp) return 1
  return backlog >= behind ? 0 : (behind - backlog) / (behind - keepsUp)
}

/** Above this ingest rate, throttled flushing would soon fill memory. */
const floodBytesPerMs = 32 * 1024
/** Above this ingest rate, the CPU cost of many short writes outweighs the latency that one long write causes. */
const steadyBytesPerMs = 8 * 1024
const checkMs = 100

/** Measures the ingest rate from a byte counter that only grows. */
export class IngestRate {
  readonly #clock: Clock
  readonly #bytesSoFar: () => number
  #checkedAtMs = 0
  #bytesBefore = 0
  #bytesPerMs = 0

  constructor(clock: Clock, bytesSoFar: () => number) {
    this.#clock = clock
    this.#bytesSoFar = bytesSoFar
  }

  get isFlood(): boolean {
    return this.#rate() > floodBytesPerMs
  }

  /** Whether the ingest rate is above `steadyBytesPerMs`. Also true whenever `isFlood` is. */
  get isSteady(): boolean {
    return this.#rate() > steadyBytesPerMs
  }

  #rate(): number {
    const nowMs = this.#clock.monotonicMs()
    const tookMs = nowMs - this.#checkedAtMs
    if (tookMs < checkMs) return this.#bytesPerMs
    const bytes = this.#bytesSoFar()
    this.#bytesPerMs = (bytes - this.#bytesBefore) / tookMs
    this.#bytesBefore = bytes
    this.#checkedAtMs = nowMs
    return this.#bytesPerMs
  }
}

export class BackgroundWriteThrottle {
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

  /**
   * Pauses for `perWork` milliseconds per millisecond of work done since `beganMs`, or since the last pause if that
   * ended later.
   */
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

  /** Ends the current pause and skips further pauses until `relax`, because a caller is waiting for the work. */
  hurry(): void {
    this.#isHurried = true
    this.#wake?.()
  }

  relax(): void {
    this.#isHurried = false
  }
}

/** For this long after a journal write, producers are assumed to be waiting for the disk. */
const busyMs = 100

/**
 * Serializes the disk I/O of compaction, backups, repair, erasure and other background jobs. They run one read or write
 * at a time, in order of arrival, with a pause after each while clients are producing. Together they use no more of the
 * disk than one job would. A job that is behind shortens only its own pauses, so none is starved.
 */
export class BackgroundIoQueue {
  readonly #clock: Clock
  readonly #journalGroups: () => number
  #groupsSeen = 0
  #busyToMs = Number.NEGATIVE_INFINITY
  /** Resolves when the last queued piece of work and its pause have ended. */
  #last: Promise<void> = Promise.resolve()

  /** `journalGroups`: a count that grows with each write to the journal. */
  constructor(clock: Clock, journalGroups: () => number) {
    this.#clock = clock
    this.#journalGroups = journalGroups
  }

  get hasRecentWrites(): boolean {
    const nowMs = this.#clock.monotonicMs()
    const groups = this.#journalGroups()
    if (groups !== this.#groupsSeen) this.#busyToMs = nowMs + busyMs
    this.#groupsSeen = groups
    return nowMs < this.#busyToMs
  }

  /**
   * Runs `work` after all earlier work. The pause that follows delays the next caller, not this one. `perWork` is the
   * pause per millisecond of work.
   */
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
   * Runs one piece of a worker thread's CPU work, and then pauses while clients are producing. The pause leaves CPU
   * time to producers: with few cores, each record would otherwise wait for a core that the thread or its garbage
   * collector occupies.
   */
  async think<T>(work: () => Promise<T>, perWork = restPerLightWork): Promise<T> {
    const beganMs = this.#clock.monotonicMs()
    const result = await work()
    const restMs = Math.min(this.#clock.monotonicMs() - beganMs, threadRestMsMax) * perWork
    if (restMs > 0 && this.hasRecentWrites) await sleep(this.#clock, restMs)
    return result
  }

  #rest(earnedMs: number, done: () => void): void {
    const restMs = this.hasRecentWrites ? Math.min(earnedMs, restMsMax) : 0
    if (restMs > 0) this.#clock.setTimer(restMs, done)
    else done()
  }
}

/**
 * What background I/O needs of the log manager. The count of the journal's groups shows whether producers are writing.
 */
export interface BackgroundIoHost {
  readonly io: { readonly clock: Clock }
  readonly journal: { readonly stats: { readonly groups: number } }
}

const turns = new WeakMap<BackgroundIoHost, BackgroundIoQueue>()

/** Returns the one `BackgroundIoQueue` of this log manager's disk. */
export function backgroundIoOf(logManager: BackgroundIoHost): BackgroundIoQueue {
  const known =
    turns.get(logManager) ?? new BackgroundIoQueue(logManager.io.clock, () => logManager.journal.stats.groups)
  turns.set(logManager, known)
  return known
}
