/** Reads and locks the records of one queue, for one consumer at a time, and wakes the consumers that are waiting. */
import { nextBackoffMs } from '../../base/backoff.ts'
import type { ShareGroupConfig } from '../../config/group-configs.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import type { Starter } from '../../coordinator/groups/share/queue-storage.ts'
import { sleep } from '../../io/clock.ts'
import { receiptHolder } from '../../queues/handover.ts'
import type { SharePartitionQueue } from '../../queues/queue.ts'
import type { Permit } from '../../queues/rate-limit.ts'
import type { AcquireRequest, Acquisition, MemoryState } from '../../queues/types.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { ReadMiss } from './batch-cache.ts'
import type { CrashGuard } from './crash-guard.ts'
import type { DeadLetterDeps } from './dead-letters.ts'
import { retryRulesOf } from './job-headers.ts'
import type { BatchPiece, QueueReader, TakeLimits } from './queue-reader.ts'
import type { QueueToPersist, QueueWrites } from './queue-writes.ts'
import { ScanAhead } from './scan-ahead.ts'

export interface QueueTakesHost extends Pick<DeadLetterDeps, 'storage' | 'clock' | 'fail'> {
  readonly memory: { bytes: number; readonly bytesMax: number }
  /** Null unless a job may have crashed the previous process. */
  readonly crashGuard: CrashGuard | null
  /**
   * Requests permits for deliveries from the group's rate limit. Null if the node that grants them does not respond.
   */
  permit(queue: QueueForTakes, wanted: number): Promise<Permit | null>
  /** Schedules a call of `tick` no later than `atMs`, in monotonic time. */
  tickBy(atMs: number): void
}

interface QueueForTakes extends QueueToPersist {
  readonly starter: Starter
  readonly config: ShareGroupConfig
  readonly reader: QueueReader
  readonly writes: QueueWrites
  tickAtMs: number
  use(): void
  refresh(): void
}

export interface LockedRecords {
  readonly taken: Acquisition
  /** The batches that contain the locked records, each with its range of offsets. */
  readonly pieces: readonly BatchPiece[]
}

/** Time limit of one call's search for a deliverable record, which may lie behind a million delayed ones. */
export const searchMsMax = 2_000
const readAheadRecords = 10_000
const lateReadRetryMs = 5
/**
 * How long after notifying one node's watch the other watches are notified too. The first node may no longer have a
 * waiting take.
 */
const firstWatcherHeadStartMs = 25
/** Reading ahead of deliveries stops at this share of the memory for queues, so that it never stalls other queues. */
const readAheadMemoryShare = 0.75
const pauseMsMin = 20
const pauseMsMax = 1_000
const never = Number.POSITIVE_INFINITY

export function memoryStateOf({ bytes, bytesMax }: QueueTakesHost['memory']): MemoryState {
  return bytes > bytesMax ? 'full' : bytes > bytesMax * readAheadMemoryShare ? 'short' : 'free'
}

export class QueueTakes {
  readonly ahead: ScanAhead
  readonly #host: QueueTakesHost
  readonly #queue: QueueForTakes
  readonly #core: SharePartitionQueue
  readonly #reader: QueueReader
  /**
   * Callbacks of WatchQueues long polls, which lock no records. They are notified round-robin, because otherwise the
   * nearest node would get every record.
   */
  readonly watchers = new Set<() => void>()
  /**
   * Waiting share consumers. Only the first is notified when records are available; once it has locked its records, the
   * next one is.
   */
  readonly consumers = new Set<() => void>()
  /** Whether a worker of tidelog's own interfaces has asked for jobs, which must not get those of aborted transactions. */
  hasOwnWorker = false
  /** Serializes reading and locking, so that two consumers never read the same records. */
  #lastTask: Promise<unknown> | null = null
  #taskCount = 0
  /** The wait after a failed read or a refusal by the rate limit, or null. */
  #pause: {
    untilMs: number
    readonly lengthMs: number
    readonly waitMs?: number
    readonly error: KafkaErrorName
  } | null = null
  /** When the head start of the last notified watch ends. A call of `lock` ends it early. */
  #headStartEndMs = never

  constructor(host: QueueTakesHost, queue: QueueForTakes) {
    this.#host = host
    this.#queue = queue
    this.#core = queue.core
    this.#reader = queue.reader
    this.ahead = new ScanAhead(queue, end => this.canReadAhead(end), host.clock, host.fail)
  }

  get pauseEndMs(): number {
    return this.#isPaused ? (this.#pause?.untilMs ?? never) : never
  }

  /** Whether the queue may have deliverable records, so that a call of `lock` is worthwhile. */
  get hasRecords(): boolean {
    if (this.#queue.isRetired || this.#isPaused) return false
    return (this.#core.nextRead() ?? never) < this.#reader.end
  }

  /** The error of the last failed partition read while its backoff lasts, otherwise NONE. */
  get readError(): KafkaErrorName {
    return this.#isPaused ? (this.#pause?.error ?? 'NONE') : 'NONE'
  }

  /** Whether a consumer is asking for records, or waiting for some. */
  get hasConsumers(): boolean {
    return this.#taskCount + this.watchers.size + this.consumers.size > 0
  }

  /** Whether a call of `lock` would overtake no consumer, and would probably wait for no read, permit or write. */
  get canLockWithoutWait(): boolean {
    if (this.hasConsumers || this.#queue.config.rate !== null || this.#host.crashGuard !== null || !this.hasRecords)
      return false
    if (this.#core.reorders && (this.#core.scanFrom() ?? never) < this.#reader.end) return false
    return this.#reader.isCached(this.#core.nextRead() ?? never)
  }

  /** Whether the queue has records below `end` to read, and the memory for them. */
  canReadAhead(end: number): boolean {
    const from = this.#queue.isRetired ? never : (this.#core.scanFrom() ?? never)
    // A queue with keys checks the memory itself.
    const hasMemory = this.#core.hasKeys || memoryStateOf(this.#host.memory) === 'free'
    return from < end && (hasMemory || this.#core.stateOf(from) !== 'unread')
  }

  /** Locks records for a member. Returns null if none are available now, or if a read failed (see `readError`). */
  lock(member: string, wanted: TakeLimits): Promise<LockedRecords | null> {
    this.#headStartEndMs = never
    this.hasOwnWorker ||= member === receiptHolder
    return this.#runExclusive(() => this.#lock(member, wanted))
  }

  /**
   * Reads ahead for a short time to find out which records are ready, if that depends on their delay headers or keys.
   */
  async readAhead(): Promise<void> {
    const untilMs = this.#host.clock.monotonicMs() + searchMsMax / 4
    const isBehind = () => this.#core.decodesRecords && (this.#core.scanFrom() ?? never) < this.#reader.end
    const isEnough = () => this.#core.summary(0).ready >= readAheadRecords
    while (!this.#queue.isRetired && isBehind() && !isEnough() && this.#host.clock.monotonicMs() < untilMs) {
      if ((await this.#runExclusive(() => this.#reader.scan(readAheadRecords))) !== null) return
    }
  }

  /**
   * Reads for a short time until the frontier (the first unread offset) has passed `offset`. Returns whether it has.
   */
  reach(offset: number): Promise<boolean> {
    this.#core.need(offset)
    return this.#readWhile(offset, () => this.#core.stateOf(offset) === 'unread')
  }

  /** Like `reach`, but reads until the keys up to `offset` are known, or until the queue can hold no more keys. */
  readKeys(offset: number): Promise<boolean> {
    return this.#readWhile(offset, () => this.canReadAhead(Math.min(offset + 1, this.#reader.end)))
  }

  async #readWhile(offset: number, isBehind: () => boolean): Promise<boolean> {
    const { clock } = this.#host
    const untilMs = clock.monotonicMs() + searchMsMax
    while (isBehind()) {
      if (this.#queue.isRetired || clock.monotonicMs() >= untilMs) return false
      if (this.#core.scanFrom() === null && this.#core.lacksMemory(offset + 1)) return false
      const miss = await this.#runExclusive(() => this.#reader.scanTowards(offset))
      if (isBehind()) await sleep(clock, miss === null ? 0 : pauseMsMin)
    }
    return true
  }

  /**
   * The full length of the current pause if the rate limit caused it, 0 for any other pause, and Infinity if there is
   * none.
   */
  get ratePauseMs(): number {
    return this.#isPaused ? (this.#pause?.waitMs ?? 0) : never
  }

  /** Lets the next request ask the rate limit again. */
  endPause(): void {
    this.#pause = null
  }

  wake(): void {
    if (this.watchers.size + this.consumers.size === 0 || this.#taskCount > 0 || !this.hasRecords) return
    this.consumers.values().next().value?.()
    if (this.watchers.size === 0) return
    const nowMs = this.#host.clock.monotonicMs()
    if (this.#headStartEndMs === never) {
      this.#headStartEndMs = nowMs + firstWatcherHeadStartMs
      this.watchers.values().next().value?.()
    } else if (this.#headStartEndMs <= nowMs) {
      this.#headStartEndMs = never
      for (const watcher of this.watchers) watcher()
    }
    if (this.watchers.size === 0) return
    this.#queue.tickAtMs = Math.min(this.#queue.tickAtMs, this.#headStartEndMs)
    this.#host.tickBy(this.#queue.tickAtMs)
  }

  async #runExclusive<T>(work: () => Promise<T>): Promise<T> {
    this.#taskCount++
    try {
      const result = this.#lastTask?.then(work, work) ?? work()
      this.#lastTask = result
      return await result
    } finally {
      if (--this.#taskCount === 0) this.#lastTask = null
      this.#queue.settle()
    }
  }

  async #lock(member: string, wanted: TakeLimits): Promise<LockedRecords | null> {
    const { clock } = this.#host
    const untilMs = clock.monotonicMs() + searchMsMax
    for (this.#queue.use(); this.hasRecords && clock.monotonicMs() < untilMs; this.#queue.refresh()) {
      if (this.#core.reorders && !(await this.ahead.catchUp(untilMs))) return null
      const scanMiss = await this.#reader.scan(wanted.recordsMax)
      const hadReady = this.#core.firstReady() !== null
      const pieces = await this.#reader.pieces(wanted)
      if (this.#queue.isRetired) return null
      if (typeof pieces !== 'string' && pieces.length > 0) {
        const wholeBatches = wanted.as === 'batches'
        const request = {
          member,
          countMax: wanted.recordsMax,
          batches: pieces,
          wholeBatches,
          rulesOf: this.#retryRulesIn(pieces),
        }
        const guarded = this.#applyCrashGuard(request)
        const take =
          guarded === null || this.#queue.config.rate === null ? guarded : await this.#applyRateLimit(guarded)
        if (this.#queue.isRetired) return null
        if (take === null) continue
        const taken = this.#core.take(take)
        this.#pause = null
        if (taken !== null)
          return !take.storesCountFirst || (await this.#storeDeliveryCounts(take, taken)) ? { taken, pieces } : null
      }
      const miss = typeof pieces === 'string' ? pieces : scanMiss
      // Wait for a pending object store read only for gateway callers, which would mistake an empty result for an empty
      // queue. Kafka's share consumers simply fetch again.
      const mustWait = miss === 'late' && wanted.as === 'records'
      if (mustWait && clock.monotonicMs() + 2 * lateReadRetryMs < untilMs) await sleep(clock, lateReadRetryMs)
      else if (miss !== null) this.#pauseAfterReadMiss(mustWait ? 'KAFKA_STORAGE_ERROR' : miss)
      // The first ready record is larger than the space left in the response.
      else if (hadReady && !wanted.minOne) return null
    }
    return null
  }

  #retryRulesIn(pieces: readonly BatchPiece[]): AcquireRequest['rulesOf'] {
    if (!this.#reader.hasDelays || !pieces.some(({ batch }) => batch.mayHaveOwnRetryRules)) return undefined
    // Ignore the retry rules of a dead letter: its headers are those of its job, and do not limit how often the dead
    // letter is retried.
    if (this.#queue.groupId.startsWith(retryGroupPrefix)) return undefined
    return (offset, piece) => retryRulesOf((piece as BatchPiece).batch.peek(offset))
  }

  /**
   * Returns the take as the crash guard allows it, perhaps with delivery counts to be stored first. Null if the guard
   * has paused the queue, or has given up on the take's first record.
   */
  #applyCrashGuard(take: AcquireRequest): AcquireRequest | null {
    const { crashGuard, clock } = this.#host
    const verdict =
      crashGuard === null || this.#queue.groupId.startsWith(retryGroupPrefix)
        ? 'plain'
        : crashGuard.check(this.#queue, take)
    if (verdict === 'wait') this.#pause = { untilMs: clock.monotonicMs() + pauseMsMin, lengthMs: 0, error: 'NONE' }
    return verdict === 'plain' ? take : verdict === 'count' ? { ...take, storesCountFirst: true } : null
  }

  /**
   * Waits until the take's delivery counts are durable, and renews its locks. If either fails, undoes the take and
   * returns false.
   */
  async #storeDeliveryCounts(take: AcquireRequest, taken: Acquisition): Promise<boolean> {
    this.#host.crashGuard?.counted(this.#queue, take, taken)
    const renewals = taken.acquired.map(({ from, to }) => ({ from, to, type: 'renew' as const }))
    const isStored = (await this.#queue.writes.durable()) === 'NONE' && !this.#queue.isRetired
    if (isStored && renewals.every(one => this.#core.acknowledge(taken, [one]).outcome === 'ok')) return true
    this.#core.undoTake(taken)
    return false
  }

  /**
   * Limits the take to what the rate limit permits. Returns null, and pauses the queue, if it permits no delivery now.
   */
  async #applyRateLimit(take: AcquireRequest): Promise<AcquireRequest | null> {
    const { count: wanted } = this.#core.choose(take)
    if (wanted === 0) return { ...take, permitted: 0 }
    const permit = await this.#host.permit(this.#queue, wanted)
    if (permit === null) this.#pauseAfterReadMiss('late')
    else if (permit.count > 0) return { ...take, permitted: permit.count }
    else
      this.#pause = {
        untilMs: this.#host.clock.monotonicMs() + permit.waitMs,
        lengthMs: 0,
        waitMs: permit.waitMs,
        error: 'NONE',
      }
    return null
  }

  #pauseAfterReadMiss(miss: ReadMiss): void {
    // Retention has deleted the records, so no backoff is needed; the next step counts them as expired.
    if (miss === 'OFFSET_OUT_OF_RANGE' && (this.#core.nextRead() ?? never) < this.#queue.partition.logStartOffset)
      return
    const lengthMs = Math.max(nextBackoffMs(this.#pause?.lengthMs ?? 0, pauseMsMax), pauseMsMin)
    const isError = miss !== 'late' && miss !== 'empty' && miss !== 'OFFSET_NOT_AVAILABLE'
    const error = miss === 'OFFSET_OUT_OF_RANGE' ? 'KAFKA_STORAGE_ERROR' : isError ? miss : 'NONE'
    this.#pause = { untilMs: this.#host.clock.monotonicMs() + lengthMs, lengthMs, error }
  }

  get #isPaused(): boolean {
    return this.#pause !== null && this.#host.clock.monotonicMs() < this.#pause.untilMs
  }
}
