/**
 * Runs one queue: one share group on one partition that this node leads, under one owner epoch (the coordinator's
 * fencing token). It feeds the core, the queue's state machine, with reads, time and configs. After every step it
 * carries out the core's effects: it writes state, sets a timer, writes dead letters or wakes a waiting consumer.
 */
import { nextBackoffMs } from '../../base/backoff.ts'
import type { TopicId } from '../../base/ids.ts'
import type { Prng } from '../../base/prng.ts'
import type { ShareGroupConfig } from '../../config/group-configs.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import type { LoadedQueue, QueueWrite, Starter } from '../../coordinator/groups/share/queue-store.ts'
import type { PartitionStore, Storage, Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import {
  encodeChange,
  encodeHandover,
  encodeJobError,
  encodePermits,
  encodeRetried,
  encodeRevived,
  encodeSkipped,
} from '../../queues/encoding.ts'
import { SharePartitionQueue } from '../../queues/queue.ts'
import type { Permit } from '../../queues/rate-limit.ts'
import { RetriedRecords } from '../../queues/retried.ts'
import type { Acknowledgement, Handover, Holder, QueueConfig, Take, Taken } from '../../queues/types.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { BatchCache, ReadMiss } from './batch-cache.ts'
import type { CrashGuard } from './crash-guard.ts'
import { type DeadLetterDeps, DeadLetterWriter } from './dead-letters.ts'
import { JobErrors } from './job-errors.ts'
import { retryRulesOf } from './job-headers.ts'
import { jobControls, jobOptions } from './messages.ts'
import { PriorityScan } from './priority-scan.ts'
import { type Piece, QueueReader, type TakeLimits } from './queue-reader.ts'
import { type ExpiredJobs, expiresByTime, keptDelayMsMax, outlasts } from './retention.ts'
import { type NamedLetter, RevivedJobs, type RevivedJobsDeps } from './revived-jobs.ts'
import type { ChangeSource, QueueStateBatcher } from './rounds.ts'
import { StoredWindow } from './stored-window.ts'

/** Resources shared by all queues of a node. */
export interface QueueHost extends DeadLetterDeps, RevivedJobsDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly prng: () => Prng
  readonly cache: BatchCache
  readonly rounds: QueueStateBatcher
  readonly memory: { bytes: number; readonly bytesMax: number }
  readonly errorMemory: { bytes: number }
  readonly expired: ExpiredJobs
  /** Null unless a job may have ended the previous process. */
  readonly crashGuard: CrashGuard | null
  configOf(groupId: string): ShareGroupConfig
  /** Asks the group's rate limit for deliveries. Null if its node does not respond. */
  permit(queue: QueueDriver, wanted: number): Promise<Permit | null>
  /** Schedules a call of `tick` no later than `atMs`, in monotonic time. */
  tickBy(atMs: number): void
  /**
   * Removes a retired queue from the node's loaded queues. The next request loads it again from the coordinator,
   * once its last write is over.
   */
  forget(queue: QueueDriver, lastWrite: Promise<unknown>): void
}

export interface Locked {
  readonly taken: Taken
  /** The batches that contain the locked records, each with its range of offsets. */
  readonly pieces: readonly Piece[]
}

/** Counters for metrics, shared by the loaded queues of a group. */
export class QueueCounters {
  deliveries = 0
  badDelayHeaders = 0
  readonly acknowledgements = { accept: 0, release: 0, reject: 0, renew: 0 }
}

interface Durability {
  readonly version: number
  readonly untilMs: number
  readonly done: PromiseWithResolvers<KafkaErrorName>
}

/**
 * Time limit for an acknowledgement to become durable. After it the acknowledgement fails with REQUEST_TIMED_OUT, but
 * may still become durable.
 */
export const durableMsMax = 20_000
/** Time limit of one call's search for a deliverable record, which may lie behind a million delayed ones. */
export const searchMsMax = 2_000
const readAheadRecords = 10_000
const lateAgainMs = 5
/** How long the other nodes' watches wait for the node whose turn it is, which may have no waiting take any more. */
const turnMs = 25
/** Reading ahead of deliveries stops at this share of the memory for queues, so that it never stalls other queues. */
const aheadMemoryShare = 0.75
const pauseMsMin = 20
const pauseMsMax = 1_000
/** Estimated memory of an empty queue. */
const ownBytes = 4096
const never = Number.POSITIVE_INFINITY

export class QueueDriver implements ChangeSource {
  readonly groupId: string
  readonly partition: PartitionStore
  readonly leaderEpoch: number
  readonly ownerEpoch: number
  readonly starter: Starter
  readonly core: SharePartitionQueue
  readonly reader: QueueReader
  readonly letters: DeadLetterWriter
  readonly errors: JobErrors
  readonly revived: RevivedJobs
  readonly retried: RetriedRecords
  readonly priorities: PriorityScan
  /** Used only for partition 0. */
  readonly window: StoredWindow
  readonly activity: QueueCounters
  /** When the first delay or backoff ends. */
  readonly earliestDueMs: () => number
  /**
   * Callbacks of WatchQueues long polls, which lock no records. They are notified in turn, because otherwise the nearest
   * node would get every record.
   */
  readonly watchers = new Set<() => void>()
  /**
   * Waiting share consumers. Only the first is notified when records are available; once it has locked its records, the
   * next one is.
   */
  readonly consumers = new Set<() => void>()
  /** Time of the last use, in monotonic time. */
  usedAtMs: number
  tickAtMs = never
  /** For an index that is kept beside the queue. */
  observer: { requeued(offsets: readonly number[]): void; written(): void; retired(): void } | null = null
  readonly #host: QueueHost
  readonly #unsubscribe: () => void
  #config: ShareGroupConfig
  #settings: TopicSettings
  /** Callers that wait for a version of the queue's state to become durable, in version order. */
  #waiting: Durability[] = []
  /** Serializes reading and locking, so that two consumers never read the same records. */
  #line: Promise<unknown> | null = null
  #inLine = 0
  /** The wait after a failed read or a refusal by the rate limit, or null. */
  #pause: {
    untilMs: number
    readonly lengthMs: number
    readonly waitMs?: number
    readonly error: KafkaErrorName
  } | null = null
  /** When the turn of the watch that was notified last ends, unless records are locked before. */
  #turnEndMs = never
  #isHandingOver = false
  /** The version that is not written yet because all who wait for it have agreed to that. */
  #heldVersion = never
  /** The total of expired records in the last change. */
  #expired: number
  readonly #skippedBefore: number
  #skippedWritten = 0
  #unwrittenPermits: Buffer | null = null
  #bytes = 0
  #isRetired = false
  #isRefused = false

  constructor(
    host: QueueHost,
    groupId: string,
    topic: Topic,
    partition: PartitionStore,
    loaded: LoadedQueue,
    activity: QueueCounters,
  ) {
    const { clock, cache, prng } = host
    this.#host = host
    this.groupId = groupId
    this.activity = activity
    this.partition = partition
    this.leaderEpoch = partition.leaderEpoch
    this.ownerEpoch = loaded.ownerEpoch
    this.starter = loaded.starter
    this.usedAtMs = clock.monotonicMs()
    this.#config = host.configOf(groupId)
    this.#settings = topic.settings
    const { state, handover, lastError, revived } = loaded
    this.#expired = state.totals.expired
    this.earliestDueMs = () => state.details.earliestDueMs
    this.core = new SharePartitionQueue(
      state,
      coreConfig(this.#config, this.#settings),
      clock,
      prng(),
      handover,
      revived,
    )
    this.errors = new JobErrors(host.errorMemory, lastError, handover?.errors ?? [])
    this.revived = new RevivedJobs(host, groupId, partition, this.core)
    this.retried = new RetriedRecords(loaded.retried, loaded.ownerEpoch)
    const revivedBatch = (offset: number) => this.revived.batch(offset)
    this.reader = new QueueReader({ core: this.core, partition, cache, clock, activity, revivedBatch })
    this.letters = new DeadLetterWriter(host, this, topic.name)
    this.#skippedBefore = loaded.skipped
    this.priorities = new PriorityScan(this, clock, host.fail)
    this.window = new StoredWindow(loaded.permits, clock, async permits => {
      this.#unwrittenPermits = encodePermits(permits)
      this.core.touch()
      return (await this.durable()) === 'NONE'
    })
    this.#unsubscribe = partition.onChange(() => this.wake())
    this.#refresh()
  }

  get config(): ShareGroupConfig {
    return this.#config
  }

  get isRetired(): boolean {
    return this.#isRetired
  }

  /** Whether the queue may have deliverable records, so that a call of `lock` is worthwhile. */
  get hasRecords(): boolean {
    if (this.#isRetired || this.#isPaused) return false
    return (this.core.nextRead() ?? never) < this.reader.end
  }

  /** The error of the last failed partition read while its backoff lasts, otherwise NONE. */
  get readError(): KafkaErrorName {
    return this.#isPaused ? (this.#pause?.error ?? 'NONE') : 'NONE'
  }

  /** Whether a consumer is asking for records, or waiting for some. */
  get isAsked(): boolean {
    return this.#inLine + this.watchers.size + this.consumers.size > 0
  }

  /** Whether a call of `lock` would overtake no consumer, and would probably wait for no read, permit or write. */
  get hasRecordAtHand(): boolean {
    if (this.isAsked || this.#config.rate !== null || this.#host.crashGuard !== null || !this.hasRecords) return false
    if (this.core.hasPriorities && (this.core.scanFrom() ?? never) < this.reader.end) return false
    return this.reader.isCached(this.core.nextRead() ?? never)
  }

  /** Whether the queue can be unloaded without losing state or disturbing a consumer. */
  get isIdle(): boolean {
    if (this.isAsked || this.#waiting.length > 0) return false
    const { locked, deadLettersPending } = this.core.summary(this.reader.end)
    return locked + deadLettersPending === 0 && this.core.durableVersion >= this.core.version
  }

  get completed(): number {
    return Math.max(this.core.completed(this.#skippedBefore), 0)
  }

  /** Whether the queue has records below `end` to read, and the memory for them. */
  canReadAhead(end: number): boolean {
    const { bytes, bytesMax } = this.#host.memory
    const from = this.#isRetired ? never : (this.core.scanFrom() ?? never)
    return from < end && (bytes <= bytesMax * aheadMemoryShare || this.core.stateOf(from) !== 'unread')
  }

  /** Locks records for a member. Returns null if none are available now, or if a read failed (see `readError`). */
  lock(member: string, wanted: TakeLimits): Promise<Locked | null> {
    this.#turnEndMs = never
    return this.#inTurn(() => this.#lock(member, wanted))
  }

  /**
   * Reads ahead for a short time to find out which records are ready, if that depends on their delay headers or keys.
   */
  async readAhead(): Promise<void> {
    const untilMs = this.#host.clock.monotonicMs() + searchMsMax / 4
    const isBehind = () => this.core.opensBatches && (this.core.scanFrom() ?? never) < this.reader.end
    const isEnough = () => this.core.summary(0).ready >= readAheadRecords
    while (!this.#isRetired && isBehind() && !isEnough() && this.#host.clock.monotonicMs() < untilMs) {
      if ((await this.#inTurn(() => this.reader.scan(readAheadRecords))) !== null) return
    }
  }

  /** Reads for a short time until the frontier has passed `offset`. Returns whether it has. */
  async reach(offset: number): Promise<boolean> {
    const { clock } = this.#host
    const untilMs = clock.monotonicMs() + searchMsMax
    while (this.core.stateOf(offset) === 'unread') {
      if (this.#isRetired || clock.monotonicMs() >= untilMs) return false
      const miss = await this.#inTurn(() => this.reader.scanTowards(offset))
      if (this.core.stateOf(offset) === 'unread') await sleep(clock, miss === null ? 0 : pauseMsMin)
    }
    return true
  }

  /** The error for the release of a locked job with this delay, or null if the job's record is sure to outlast it. */
  async refuseDelay(offset: number, delayMs: number): Promise<KafkaErrorName | null> {
    const { storage, clock } = this.#host
    const letterTopicId = this.core.revived.at(offset)?.letterTopicId as TopicId | undefined
    const settings = storage.topicById(letterTopicId ?? this.partition.topicId)?.settings
    if (settings === undefined || !expiresByTime(settings) || this.core.stateOf(offset) !== 'locked') return null
    const isKept = letterTopicId === undefined && settings.keptFor.includes(this.groupId)
    if (isKept && offset >= this.partition.logStartOffset && delayMs <= keptDelayMsMax) return null
    const record = await this.reader.record(offset)
    if (typeof record === 'string') return 'KAFKA_STORAGE_ERROR'
    if (record === null) return 'POLICY_VIOLATION'
    const arrivalMs = letterTopicId === undefined ? clock.calendar?.arrivalMs(this.partition, offset) : null
    const sinceMs = arrivalMs ?? record.timestampMs
    // A record without a timestamp ages from the end of its segment.
    const ageMs = sinceMs < 0 ? 0 : Math.max(clock.nowMs() - sinceMs, 0)
    return outlasts(settings, isKept, ageMs, delayMs) ? null : 'POLICY_VIOLATION'
  }

  /**
   * Requeues the jobs of dead letters, except those that were requeued since their letter was written. Returns how many.
   * `letterEpochs` has the owner epoch of each offset's letter, or -1 if that is unknown.
   */
  retry(offsets: readonly number[], letterEpochs: readonly number[], letters: readonly NamedLetter[]): number {
    const { core, retried } = this
    const dead = offsets.filter((offset, i) => {
      const epoch = letterEpochs[i] ?? -1
      return !core.isUnfinished(offset) && (epoch < 0 || !retried.has(offset, epoch))
    })
    const count = this.revived.retry(dead, letters)
    // A coordinator of an earlier release would drop the write that removes an entry.
    if (this.#host.storage.features.isSupported(jobControls))
      for (const offset of dead) if (core.isUnfinished(offset)) retried.add(offset)
    this.observer?.requeued(dead.filter(offset => core.isUnfinished(offset)))
    return count
  }

  /**
   * Applies the acknowledgements atomically. Call `durable` to wait until they are stored. With `mayWait`, their write
   * may wait a moment for more of them.
   */
  acknowledge(holder: Holder, acknowledgements: readonly Acknowledgement[], mayWait = false): KafkaErrorName {
    const { version } = this.core
    const { outcome } = this.core.acknowledge(holder, acknowledgements)
    // A version that has other changes already may have a caller who is in a hurry.
    if (mayWait && outcome === 'ok' && (version < this.core.version || version === this.#heldVersion)) this.#hold()
    for (const { type, from, to } of outcome === 'ok' ? acknowledgements : [])
      if (type !== 'gap' && type !== 'giveBack') this.activity.acknowledgements[type] += to - from
    return outcome === 'ok' ? 'NONE' : outcome === 'invalid' ? 'INVALID_REQUEST' : 'INVALID_RECORD_STATE'
  }

  /** Without further jobs there is nothing to wait for, and a key's next job waits for the write. */
  #hold(): void {
    const isUseful = this.hasRecords && this.#config.order !== 'key' && !this.#isHandingOver
    this.#heldVersion = isUseful ? this.core.version : never
    if (isUseful) this.#host.rounds.hold(this.groupId, this)
  }

  endHold(): void {
    this.#heldVersion = never
    this.settle()
  }

  /**
   * Resolves when all changes so far are durable, or with NOT_LEADER_OR_FOLLOWER if the queue has another owner. Changes
   * that are held are written now, unless the caller may wait.
   */
  durable(mayWait = false): Promise<KafkaErrorName> {
    const { version, durableVersion } = this.core
    if (!mayWait) this.#heldVersion = never
    this.settle()
    if (durableVersion >= version) return Promise.resolve('NONE')
    if (this.#isRefused) return Promise.resolve('NOT_LEADER_OR_FOLLOWER')
    const last = this.#waiting.at(-1)
    if (last?.version === version) return last.done.promise
    const done = Promise.withResolvers<KafkaErrorName>()
    this.#waiting.push({ version, done, untilMs: this.#host.clock.monotonicMs() + durableMsMax })
    return done.promise
  }

  /**
   * Marks the queue as used, and applies config changes, retention and expired locks. Call it before serving a request.
   */
  use(): void {
    this.usedAtMs = this.#host.clock.monotonicMs()
    this.#refresh()
    // The timer may be late. Tick now, so that an expired lock can neither be acknowledged nor keep its record from
    // being delivered.
    if (this.tickAtMs <= this.usedAtMs) this.tick()
  }

  /** The whole length of the rate limit's pause, 0 in a pause after a failure, and Infinity outside a pause. */
  get ratePauseMs(): number {
    return this.#isPaused ? (this.#pause?.waitMs ?? 0) : never
  }

  /** Lets the next request ask the rate limit again. */
  endPause(): void {
    this.#pause = null
  }

  tick(): void {
    this.#refresh()
    this.core.tick()
    this.settle()
  }

  /**
   * Carries out the pending effects of the queue's state machine (`core`). Call it after every step of that machine.
   */
  settle(): void {
    const { core } = this
    const { rounds, memory, clock } = this.#host
    const isHeld = this.#heldVersion === core.durableVersion + 1
    if (core.hasChange && !isHeld && !this.#isRefused) rounds.add(this.groupId, this)
    if (this.#isRetired) return
    const bytes = core.memoryBytes + this.retried.memoryBytes + ownBytes
    memory.bytes += bytes - this.#bytes
    this.#bytes = bytes
    const pauseEndMs = this.#isPaused ? (this.#pause?.untilMs ?? never) : never
    this.tickAtMs = Math.min(clock.monotonicMs() + (core.nextTickInMs() ?? never), pauseEndMs)
    this.#host.tickBy(this.tickAtMs)
    this.letters.start()
    this.wake()
  }

  wake(): void {
    if (this.watchers.size + this.consumers.size === 0 || this.#inLine > 0 || !this.hasRecords) return
    this.consumers.values().next().value?.()
    if (this.watchers.size === 0) return
    const nowMs = this.#host.clock.monotonicMs()
    if (this.#turnEndMs === never) {
      this.#turnEndMs = nowMs + turnMs
      this.watchers.values().next().value?.()
    } else if (this.#turnEndMs <= nowMs) {
      this.#turnEndMs = never
      for (const watcher of this.watchers) watcher()
    }
    if (this.watchers.size === 0) return
    this.tickAtMs = Math.min(this.tickAtMs, this.#turnEndMs)
    this.#host.tickBy(this.tickAtMs)
  }

  /** Stores the locks and errors for the next owner, now and with every later change. */
  handOver(): void {
    this.#isHandingOver = !this.#isRefused && this.#host.storage.features.isSupported(jobControls)
    this.core.uncountLocks()
    if (this.#handover() !== null) this.core.touch()
    this.endHold()
  }

  #handover(): Handover | null {
    if (!this.#isHandingOver) return null
    const locks = this.core.passedLocks(this.ownerEpoch)
    const errors = this.errors.passed(offset => this.core.isUnfinished(offset))
    return locks.length + errors.length === 0 ? null : { atMs: Math.ceil(this.#host.clock.nowMs()), locks, errors }
  }

  /**
   * Unloads the queue. Its locks, and the acknowledgements that were already applied, are still sent to the
   * coordinator; they take effect unless the next owner loads the queue first.
   */
  retire(): void {
    if (this.#isRetired) return
    this.#isRetired = true
    this.#unsubscribe()
    this.#host.memory.bytes -= this.#bytes
    this.errors.retire()
    this.#host.crashGuard?.forget(this)
    this.observer?.retired()
    this.handOver()
    this.#host.forget(this, this.durable())
    for (const listener of [...this.watchers, ...this.consumers]) listener()
  }

  nextWrite(): QueueWrite | null {
    const change = this.#isRefused ? null : this.core.nextChange()
    if (change === null) return null
    const { topicId, index: partition } = this.partition
    this.#noteExpired(change.totals.expired)
    const [handover, lastError, revived] = [this.#handover(), this.errors.unwritten(), this.core.revived.unwritten()]
    const retried = this.retried.after(change)
    const { skipped } = this.core
    const notes = {
      handover: handover && encodeHandover(handover),
      lastError: lastError && encodeJobError(lastError),
      revived: revived && encodeRevived(revived),
      retried: retried && encodeRetried(retried),
      skipped: skipped === this.#skippedWritten ? null : encodeSkipped(this.#skippedBefore + skipped),
      permits: this.#unwrittenPermits,
    }
    this.#skippedWritten = skipped
    this.#unwrittenPermits = null
    return { topicId, partition, ownerEpoch: this.ownerEpoch, change: encodeChange(change), ...notes }
  }

  #noteExpired(total: number): void {
    const { storage, expired, clock } = this.#host
    const topic = total > this.#expired ? storage.topicById(this.partition.topicId) : undefined
    if (topic !== undefined && !this.groupId.startsWith(retryGroupPrefix))
      expired.note(this.groupId, topic.name, clock.monotonicMs())
    this.#expired = total
  }

  written(): void {
    this.core.written()
    this.observer?.written()
    const { durableVersion } = this.core
    this.#respond('NONE', ({ version }) => version <= durableVersion)
    this.settle()
  }

  delayed(): boolean {
    const nowMs = this.#host.clock.monotonicMs()
    this.#respond('REQUEST_TIMED_OUT', ({ untilMs }) => untilMs <= nowMs)
    return !this.#isRefused && (!this.#isRetired || this.#waiting.length > 0)
  }

  /** Retires the queue and stops its writes, because the coordinator has fenced it. */
  refused(): void {
    this.#isRefused = true
    this.retire()
    this.#respond('NOT_LEADER_OR_FOLLOWER', () => true)
  }

  #respond(error: KafkaErrorName, isOver: (waiting: Durability) => boolean): void {
    const count = this.#waiting.findIndex(one => !isOver(one))
    for (const { done } of this.#waiting.splice(0, count < 0 ? this.#waiting.length : count)) done.resolve(error)
  }

  async #inTurn<T>(work: () => Promise<T>): Promise<T> {
    this.#inLine++
    try {
      const result = this.#line?.then(work, work) ?? work()
      this.#line = result
      return await result
    } finally {
      if (--this.#inLine === 0) this.#line = null
      this.settle()
    }
  }

  async #lock(member: string, wanted: TakeLimits): Promise<Locked | null> {
    const { clock } = this.#host
    const untilMs = clock.monotonicMs() + searchMsMax
    for (this.use(); this.hasRecords && clock.monotonicMs() < untilMs; this.#refresh()) {
      if (this.core.hasPriorities && !(await this.priorities.catchUp(untilMs))) return null
      const scanMiss = await this.reader.scan(wanted.recordsMax)
      const hadReady = this.core.firstReady() !== null
      const pieces = await this.reader.pieces(wanted)
      if (this.#isRetired) return null
      if (typeof pieces !== 'string' && pieces.length > 0) {
        const wholeBatches = wanted.as === 'batches'
        const asked = {
          member,
          countMax: wanted.recordsMax,
          batches: pieces,
          wholeBatches,
          rulesOf: this.#rulesIn(pieces),
        }
        const guarded = this.#guarded(asked)
        const take = guarded === null || this.#config.rate === null ? guarded : await this.#withPermit(guarded)
        if (this.#isRetired) return null
        if (take === null) continue
        const taken = this.core.take(take)
        this.#pause = null
        if (taken !== null)
          return !take.countsAhead || (await this.#storeCounts(take, taken)) ? { taken, pieces } : null
      }
      const miss = typeof pieces === 'string' ? pieces : scanMiss
      // Wait for a pending object store read only for gateway callers, which would mistake an empty result for an empty
      // queue. Kafka's share consumers simply fetch again.
      const mustWait = miss === 'late' && wanted.as === 'records'
      if (mustWait && clock.monotonicMs() + 2 * lateAgainMs < untilMs) await sleep(clock, lateAgainMs)
      else if (miss !== null) this.#pauseAfter(mustWait ? 'KAFKA_STORAGE_ERROR' : miss)
      // The first ready record is larger than the space left in the response.
      else if (hadReady && !wanted.minOne) return null
    }
    return null
  }

  #rulesIn(pieces: readonly Piece[]): Take['rulesOf'] {
    if (!this.reader.hasDelays || !pieces.some(({ batch }) => batch.mayHaveRules)) return undefined
    // A dead letter has its job's headers, which do not limit the retries of letters.
    if (this.groupId.startsWith(retryGroupPrefix) || !this.#host.storage.features.isSupported(jobOptions))
      return undefined
    return (offset, piece) => retryRulesOf((piece as Piece).batch.peek(offset))
  }

  /** Returns null if the crash guard has paused the queue, or has given up on the take's first record. */
  #guarded(take: Take): Take | null {
    const { crashGuard, clock } = this.#host
    const verdict =
      crashGuard === null || this.groupId.startsWith(retryGroupPrefix) ? 'plain' : crashGuard.check(this, take)
    if (verdict === 'wait') this.#pause = { untilMs: clock.monotonicMs() + pauseMsMin, lengthMs: 0, error: 'NONE' }
    return verdict === 'plain' ? take : verdict === 'count' ? { ...take, countsAhead: true } : null
  }

  /** Waits until the take's delivery counts are durable, and restarts its locks. Undoes the take if that fails. */
  async #storeCounts(take: Take, taken: Taken): Promise<boolean> {
    this.#host.crashGuard?.counted(this, take, taken)
    const renewals = taken.acquired.map(({ from, to }) => ({ from, to, type: 'renew' as const }))
    const isStored = (await this.durable()) === 'NONE' && !this.#isRetired
    if (isStored && renewals.every(one => this.core.acknowledge(taken, [one]).outcome === 'ok')) return true
    this.core.undoTake(taken)
    return false
  }

  /** Returns null, and pauses the queue, if the rate limit allows no delivery now. */
  async #withPermit(take: Take): Promise<Take | null> {
    const { count: wanted } = this.core.choose(take)
    if (wanted === 0) return { ...take, permitted: 0 }
    const permit = await this.#host.permit(this, wanted)
    if (permit === null) this.#pauseAfter('late')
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

  #pauseAfter(miss: ReadMiss): void {
    // Retention has deleted the records, so no backoff is needed; the next step counts them as expired.
    if (miss === 'OFFSET_OUT_OF_RANGE' && (this.core.nextRead() ?? never) < this.partition.logStartOffset) return
    const lengthMs = Math.max(nextBackoffMs(this.#pause?.lengthMs ?? 0, pauseMsMax), pauseMsMin)
    const isError = miss !== 'late' && miss !== 'empty' && miss !== 'OFFSET_NOT_AVAILABLE'
    const error = miss === 'OFFSET_OUT_OF_RANGE' ? 'KAFKA_STORAGE_ERROR' : isError ? miss : 'NONE'
    this.#pause = { untilMs: this.#host.clock.monotonicMs() + lengthMs, lengthMs, error }
  }

  get #isPaused(): boolean {
    return this.#pause !== null && this.#host.clock.monotonicMs() < this.#pause.untilMs
  }

  #refresh(): void {
    const { storage, memory } = this.#host
    const config = this.#host.configOf(this.groupId)
    const settings = storage.topicById(this.partition.topicId)?.settings ?? this.#settings
    if (config !== this.#config || settings !== this.#settings) {
      this.#config = config
      this.#settings = settings
      this.core.configure(coreConfig(config, settings))
    }
    this.reader.isCommitted = config.readsCommitted ?? this.starter === 'tidelog'
    this.reader.hasDelays = settings.allowsDelays
    this.core.setMemoryFull(memory.bytes > memory.bytesMax)
    this.revived.followLogStart()
  }
}

function coreConfig(config: ShareGroupConfig, settings: TopicSettings): QueueConfig {
  const { deliveryCountLimit, lockDurationMs, locksMax, backoffMs, backoffMsMax, order, deadLetters } = config
  return {
    deliveryLimit: deliveryCountLimit,
    lockMs: lockDurationMs,
    locksMax,
    backoffMs,
    backoffMsMax,
    order,
    delays: settings.allowsDelays,
    deadLetters: deadLetters !== null,
    isPaused: config.isPaused,
    priorities: settings.allowsPriorities,
  }
}
