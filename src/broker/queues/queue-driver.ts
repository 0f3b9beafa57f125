/**
 * Runs one queue: one share group on one partition that this node leads, under one owner epoch (the coordinator's
 * fencing token). It feeds the core, the queue's state machine, with reads, time and configs. After every step it
 * carries out the core's effects: it writes state, sets a timer, writes dead letters or wakes a waiting consumer.
 */

import type { TopicId } from '../../base/ids.ts'
import type { Prng } from '../../base/prng.ts'
import type { ShareGroupConfig } from '../../config/group-configs.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { LoadedQueue, Starter } from '../../coordinator/groups/share/queue-storage.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { SharePartitionQueue } from '../../queues/queue.ts'
import { RetriedRecords } from '../../queues/retried.ts'
import type { Acknowledgement, LockHolder, LostRecords, QueueConfig } from '../../queues/types.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { BatchCache } from './batch-cache.ts'
import { type DeadLetterDeps, DeadLetterWriter } from './dead-letters.ts'
import { JobErrors } from './job-errors.ts'
import { QueueReader } from './queue-reader.ts'
import { memoryStateOf, QueueTakes, type QueueTakesHost } from './queue-takes.ts'
import { QueueWrites, type QueueWritesHost } from './queue-writes.ts'
import { expiresByTime, isKeptFor, keptDelayMsMax, outlasts } from './retention.ts'
import { RevivedJobs, type RevivedJobsDeps } from './revived-jobs.ts'
import { StoredWindow } from './stored-window.ts'

/** Resources shared by all queues of a node. */
export interface QueueHost extends DeadLetterDeps, RevivedJobsDeps, QueueTakesHost, QueueWritesHost {
  readonly prng: () => Prng
  readonly cache: BatchCache
  readonly errorMemory: { bytes: number }
  /** The queues that the timer ticks. A queue without jobs leaves this set until it is used or its partition changes. */
  readonly awake: Set<QueueDriver>
  configOf(groupId: string): ShareGroupConfig
  reportLostJobs(queue: QueueDriver, lost: readonly LostRecords[]): void
  /**
   * Removes a retired queue from the node's loaded queues. The next request loads it again from the coordinator,
   * once its last write is over.
   */
  forget(queue: QueueDriver, lastWrite: Promise<unknown>): void
}

/** Counters for metrics, shared by the loaded queues of a group. */
export class QueueCounters {
  deliveries = 0
  badDelayHeaders = 0
  readonly acknowledgements = { accept: 0, release: 0, reject: 0, renew: 0 }
}

/** Estimated memory of an empty queue. */
const emptyQueueBytes = 4096
const never = Number.POSITIVE_INFINITY

export class QueueDriver {
  readonly groupId: string
  readonly partition: PartitionApi
  readonly leaderEpoch: number
  readonly ownerEpoch: number
  readonly starter: Starter
  readonly core: SharePartitionQueue
  readonly reader: QueueReader
  readonly letters: DeadLetterWriter
  readonly errors: JobErrors
  readonly revived: RevivedJobs
  readonly retried: RetriedRecords
  readonly takes: QueueTakes
  readonly writes: QueueWrites
  /** The rate limit's stored window. Used only for partition 0. */
  readonly window: StoredWindow
  readonly activity: QueueCounters
  /** Returns the earliest time at which a job's delay or backoff ends. */
  readonly earliestDueMs: () => number
  /** Time of the last use, in monotonic time. */
  usedAtMs: number
  tickAtMs = never
  /** Callbacks for an index that is kept outside the queue and must follow its changes. */
  observer: { requeued(offsets: readonly number[]): void; written(): void; retired(): void } | null = null
  readonly #host: QueueHost
  readonly #unsubscribe: () => void
  #config: ShareGroupConfig
  #settings: TopicSettings
  #countedMemoryBytes = 0
  #isRetired = false

  constructor(
    host: QueueHost,
    groupId: string,
    topic: Topic,
    partition: PartitionApi,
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
    const before = { expired: state.totals.expired, skipped: loaded.skipped }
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
    this.writes = new QueueWrites(host, this, before)
    this.takes = new QueueTakes(host, this)
    this.window = new StoredWindow(loaded.permits, clock, permits => this.writes.storePermits(permits))
    this.#unsubscribe = partition.onChange(() => this.#partitionChanged())
    this.refresh()
  }

  get config(): ShareGroupConfig {
    return this.#config
  }

  get isRetired(): boolean {
    return this.#isRetired
  }

  /** Whether retention by time waits for this queue's unfinished jobs. */
  get isKept(): boolean {
    const settings = this.#host.storage.topicById(this.partition.topicId)?.settings ?? this.#settings
    return this.#isOfKafka ? settings.keptFor.includes(this.groupId) : isKeptFor(settings, this.groupId)
  }

  /** Whether retention by time waits for this queue's letters in that topic. */
  keepsLettersIn({ settings }: Topic): boolean {
    return settings.queueHolds.letters && !this.#isOfKafka
  }

  /** Whether the group has Kafka's defaults. */
  get #isOfKafka(): boolean {
    return this.starter === 'kafka' && !this.#host.storage.groupConfigs.isQueue(this.groupId)
  }

  /** Whether a lack of memory for queues keeps this queue from reading more jobs from its partition. */
  get isMemoryFull(): boolean {
    return this.core.lacksMemory(this.reader.end)
  }

  /** Whether the queue can be unloaded without losing state or disturbing a consumer. */
  get isIdle(): boolean {
    if (this.takes.hasConsumers || !this.writes.isIdle) return false
    const { locked, deadLettersPending } = this.core.summary(this.reader.end)
    return locked + deadLettersPending === 0
  }

  /**
   * Checks the delay with which a locked job is released. Returns null if retention is sure to keep the job's record
   * until the delay ends, and otherwise the error.
   */
  async validateDelay(offset: number, delayMs: number): Promise<KafkaErrorName | null> {
    const { storage, clock } = this.#host
    const letterTopicId = this.core.revived.at(offset)?.letterTopicId as TopicId | undefined
    const settings = storage.topicById(letterTopicId ?? this.partition.topicId)?.settings
    if (settings === undefined || !expiresByTime(settings) || this.core.stateOf(offset) !== 'locked') return null
    const isKept = letterTopicId === undefined ? this.isKept : settings.queueHolds.letters && !this.#isOfKafka
    const exists = letterTopicId !== undefined || offset >= this.partition.logStartOffset
    if (isKept && exists && delayMs <= keptDelayMsMax) return null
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
   * Applies the acknowledgements atomically. Call `durable` to wait until they are stored. With `mayWait`, their write
   * may wait a moment for more of them.
   */
  acknowledge(holder: LockHolder, acknowledgements: readonly Acknowledgement[], mayWait = false): KafkaErrorName {
    const { version } = this.core
    const { outcome } = this.core.acknowledge(holder, acknowledgements)
    // Delay the write only if more jobs are ready, and never with key order, where the next job waits for the write.
    if (mayWait && outcome === 'ok') this.writes.hold(version, this.takes.hasRecords && this.#config.order !== 'key')
    for (const { type, from, to } of outcome === 'ok' ? acknowledgements : [])
      if (type !== 'gap' && type !== 'giveBack')
        this.activity.acknowledgements[type === 'postpone' ? 'release' : type] += to - from
    return outcome === 'ok' ? 'NONE' : outcome === 'invalid' ? 'INVALID_REQUEST' : 'INVALID_RECORD_STATE'
  }

  /**
   * Marks the queue as used, and applies config changes, retention and expired locks. Call it before serving a request.
   */
  use(): void {
    this.usedAtMs = this.#host.clock.monotonicMs()
    this.#resumeTicks()
    this.refresh()
    // The timer may be late. Tick now, so that an expired lock can neither be acknowledged nor keep its record from
    // being delivered.
    if (this.tickAtMs <= this.usedAtMs) this.tick()
  }

  tick(): void {
    this.refresh()
    this.core.tick()
    this.settle()
  }

  /**
   * Carries out the pending effects of the queue's state machine (`core`). Call it after every step of that machine.
   */
  settle(): void {
    const { core } = this
    const { clock } = this.#host
    if (core.lost.length > 0) this.#host.reportLostJobs(this, core.lost.splice(0))
    this.writes.start()
    if (this.#isRetired) return
    this.#resumeTicks()
    this.#updateMemoryCount()
    this.tickAtMs = Math.min(clock.monotonicMs() + (core.nextTickInMs() ?? never), this.takes.pauseEndMs)
    this.#host.tickBy(this.tickAtMs)
    this.letters.start()
    this.takes.wake()
  }

  /** Stops the ticks of a queue without jobs, because timers, retention and config changes have no effect on it. */
  sleepIfEmpty(): void {
    if (this.tickAtMs !== never || !this.writes.isIdle) return
    if (this.core.nextUnfinished(0) < this.partition.highWatermark) return
    this.#host.awake.delete(this)
  }

  #resumeTicks(): void {
    if (!this.#isRetired) this.#host.awake.add(this)
  }

  #partitionChanged(): void {
    // The configs may have changed since the last tick, and they decide whether a new record is deliverable.
    if (!this.#host.awake.has(this)) this.refresh()
    this.#resumeTicks()
    this.takes.wake()
  }

  /**
   * Unloads the queue. Its locks, and the acknowledgements that were already applied, are still sent to the
   * coordinator; they take effect unless the next owner loads the queue first.
   */
  retire(): void {
    if (this.#isRetired) return
    this.#isRetired = true
    this.#unsubscribe()
    this.#host.awake.delete(this)
    this.#updateMemoryCount()
    this.errors.retire()
    this.#host.crashGuard?.forget(this)
    this.observer?.retired()
    this.writes.handOver()
    this.#host.forget(this, this.writes.durable())
    for (const listener of [...this.takes.watchers, ...this.takes.consumers]) listener()
  }

  refresh(): void {
    const { storage } = this.#host
    const config = this.#host.configOf(this.groupId)
    const settings = storage.topicById(this.partition.topicId)?.settings ?? this.#settings
    if (config !== this.#config || settings !== this.#settings) {
      this.#config = config
      this.#settings = settings
      this.core.configure(coreConfig(config, settings))
    }
    this.reader.isCommitted =
      config.readsCommitted ??
      (this.starter === 'tidelog' || this.takes.hasOwnWorker || storage.groupConfigs.isQueue(this.groupId))
    this.reader.hasDelays = settings.allowsDelays
    // Count the memory here too, because a take may read for seconds before `settle` is called.
    this.#updateMemoryCount()
    this.revived.followLogStart()
  }

  #updateMemoryCount(): void {
    const { memory } = this.#host
    const bytes = this.#isRetired ? 0 : this.core.memoryBytes + this.retried.memoryBytes + emptyQueueBytes
    memory.bytes += bytes - this.#countedMemoryBytes
    this.#countedMemoryBytes = bytes
    this.core.setMemory(memoryStateOf(memory))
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
    keyConcurrency: config.keyConcurrency,
    delays: settings.allowsDelays,
    deadLetters: deadLetters !== null,
    isPaused: config.isPaused,
    priorities: settings.allowsPriorities,
    storesFinalStates: settings.keepResultsMs > 0,
  }
}
