/**
 * The driver of one queue: one share group on one partition that this node leads, under one owner epoch. It feeds the core with reads,
 * time and configs, and after every step passes on what the core wants: a write, a timer, dead letters, a waiting consumer.
 */
import { nextBackoffMs } from '../../base/backoff.ts'
import type { Prng } from '../../base/prng.ts'
import type { ShareGroupConfig } from '../../config/group-configs.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { LoadedQueue, QueueWrite, Starter } from '../../coordinator/groups/share/queue-store.ts'
import type { PartitionStore, Storage, Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { encodeChange } from '../../queues/encoding.ts'
import { Queue } from '../../queues/queue.ts'
import type { Acknowledgement, Holder, QueueConfig, Taken } from '../../queues/types.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { BatchCache, ReadMiss } from './batch-cache.ts'
import { type DeadLetterParts, DeadLetterWriter } from './dead-letters.ts'
import { type Piece, QueueReader, type Wanted } from './queue-reader.ts'
import type { Changing, Rounds } from './rounds.ts'

/** What the queues of a node share. */
export interface QueueHost extends DeadLetterParts {
  readonly storage: Storage
  readonly clock: Clock
  readonly prng: () => Prng
  readonly cache: BatchCache
  readonly rounds: Rounds
  readonly memory: { bytes: number; readonly bytesMax: number }
  configOf(groupId: string): ShareGroupConfig
  /** Has `tick` called no later than then, by the monotonic clock. */
  tickBy(atMs: number): void
  /** The queue gives nothing out any more; the next request loads a new one. */
  forget(queue: LedQueue): void
}

export interface Locked {
  readonly taken: Taken
  /** They hold every acquired offset. */
  readonly pieces: readonly Piece[]
}

/** Counters for metrics, shared by the loaded queues of a group. */
export class QueueActivity {
  deliveries = 0
  badDelayHeaders = 0
  readonly acknowledgements = { accept: 0, release: 0, reject: 0, renew: 0 }
}

interface Durability {
  readonly version: number
  readonly untilMs: number
  readonly done: PromiseWithResolvers<KafkaErrorName>
}

/** After that an acknowledgement fails with REQUEST_TIMED_OUT; it may still become durable. */
export const durableMsMax = 20_000
/** How long one call looks for a record that can be given out, as behind a million delayed ones. */
export const searchMsMax = 2_000
const lookAheadRecords = 10_000
const lateAgainMs = 5
const pauseMsMin = 20
const pauseMsMax = 1_000
/** An estimate for a queue without records. */
const ownBytes = 4096
const never = Number.POSITIVE_INFINITY

export class LedQueue implements Changing {
  readonly groupId: string
  readonly partition: PartitionStore
  readonly leaderEpoch: number
  readonly ownerEpoch: number
  readonly starter: Starter
  readonly core: Queue
  readonly reader: QueueReader
  readonly letters: DeadLetterWriter
  readonly activity: QueueActivity
  /** All are called when there are records. They lock none. */
  readonly watchers = new Set<() => void>()
  /** Only the first is called when there are records; its take passes that on. */
  readonly consumers = new Set<() => void>()
  /** By the monotonic clock. */
  usedAtMs: number
  tickAtMs = never
  readonly #host: QueueHost
  readonly #unsubscribe: () => void
  #config: ShareGroupConfig
  #settings: TopicSettings
  /** In order of version. */
  #waiting: Durability[] = []
  /** Reads and takes run one at a time, so that two consumers never read for the same records. */
  #line: Promise<unknown> = Promise.resolve()
  #inLine = 0
  /** After a failed read. */
  #pause: { untilMs: number; readonly lengthMs: number; readonly error: KafkaErrorName } | null = null
  #bytes = 0
  #isRetired = false
  #isRefused = false

  constructor(
    host: QueueHost,
    groupId: string,
    topic: Topic,
    partition: PartitionStore,
    loaded: LoadedQueue,
    activity: QueueActivity,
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
    this.core = new Queue(loaded.state, coreConfig(this.#config, this.#settings), clock, prng())
    this.reader = new QueueReader({ core: this.core, partition, cache, clock, activity })
    this.letters = new DeadLetterWriter(host, this, topic.name)
    this.#unsubscribe = partition.onChange(() => this.wake())
    this.#refresh()
  }

  get config(): ShareGroupConfig {
    return this.#config
  }

  get isRetired(): boolean {
    return this.#isRetired
  }

  /** Whether `lock` is worth a call. */
  get hasRecords(): boolean {
    if (this.#isRetired || this.#isPaused) return false
    return (this.core.nextRead() ?? never) < this.reader.end
  }

  /** The error of a read that failed a moment ago. */
  get readError(): KafkaErrorName {
    return this.#isPaused ? (this.#pause?.error ?? 'NONE') : 'NONE'
  }

  /** Unloading it now loses nothing, and disturbs no consumer. */
  get isIdle(): boolean {
    if (this.#inLine + this.watchers.size + this.consumers.size + this.#waiting.length > 0) return false
    const { locked, deadLettersPending } = this.core.summary(this.reader.end)
    return locked + deadLettersPending === 0 && this.core.durableVersion >= this.core.version
  }

  /** Null if there is nothing to give out now, or a read failed: see `readError`. */
  lock(member: string, wanted: Wanted): Promise<Locked | null> {
    return this.#inTurn(() => this.#lock(member, wanted))
  }

  /** Reads on for a moment where only the records tell whether they are ready. */
  async lookAhead(): Promise<void> {
    const untilMs = this.#host.clock.monotonicMs() + searchMsMax / 4
    const isBehind = () => this.core.opensBatches && (this.core.scanFrom() ?? never) < this.reader.end
    const isEnough = () => this.core.summary(0).ready >= lookAheadRecords
    while (!this.#isRetired && isBehind() && !isEnough() && this.#host.clock.monotonicMs() < untilMs) {
      if ((await this.#inTurn(() => this.reader.scan(lookAheadRecords))) !== null) return
    }
  }

  /** Applies all or none. `durable` then tells when they are stored. */
  acknowledge(holder: Holder, acknowledgements: readonly Acknowledgement[]): KafkaErrorName {
    const { outcome } = this.core.acknowledge(holder, acknowledgements)
    for (const { type, from, to } of outcome === 'ok' ? acknowledgements : [])
      if (type !== 'gap' && type !== 'giveBack') this.activity.acknowledgements[type] += to - from
    return outcome === 'ok' ? 'NONE' : outcome === 'invalid' ? 'INVALID_REQUEST' : 'INVALID_RECORD_STATE'
  }

  /** Resolves when every change so far is durable; with NOT_LEADER_OR_FOLLOWER if the queue has another owner. */
  durable(): Promise<KafkaErrorName> {
    const { version, durableVersion } = this.core
    this.settle()
    if (durableVersion >= version) return Promise.resolve('NONE')
    if (this.#isRefused) return Promise.resolve('NOT_LEADER_OR_FOLLOWER')
    const last = this.#waiting.at(-1)
    if (last?.version === version) return last.done.promise
    const done = Promise.withResolvers<KafkaErrorName>()
    this.#waiting.push({ version, done, untilMs: this.#host.clock.monotonicMs() + durableMsMax })
    return done.promise
  }

  /** To be called before a request uses the core. */
  use(): void {
    this.usedAtMs = this.#host.clock.monotonicMs()
    this.#refresh()
    // The timer may be late, and a lock that has ended must not be acknowledged or withheld.
    if (this.tickAtMs <= this.usedAtMs) this.tick()
  }

  tick(): void {
    this.#refresh()
    this.core.tick()
    this.settle()
  }

  /** To be called after a step of the core. */
  settle(): void {
    const { core } = this
    const { rounds, memory, clock } = this.#host
    if (core.hasChange && !this.#isRefused) rounds.add(this.groupId, this)
    if (this.#isRetired) return
    const bytes = core.memoryBytes + ownBytes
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
    for (const watcher of this.watchers) watcher()
  }

  /** Voids its locks. Acknowledgements that it has applied are still sent: they count unless the next owner loads the queue first. */
  retire(): void {
    if (this.#isRetired) return
    this.#isRetired = true
    this.#unsubscribe()
    this.#host.memory.bytes -= this.#bytes
    this.#host.forget(this)
    for (const listener of [...this.watchers, ...this.consumers]) listener()
  }

  nextWrite(): QueueWrite | null {
    const change = this.#isRefused ? null : this.core.nextChange()
    if (change === null) return null
    const { topicId, index: partition } = this.partition
    return { topicId, partition, ownerEpoch: this.ownerEpoch, change: encodeChange(change) }
  }

  written(): void {
    this.core.written()
    const { durableVersion } = this.core
    this.#respond('NONE', ({ version }) => version <= durableVersion)
    this.settle()
  }

  delayed(): boolean {
    const nowMs = this.#host.clock.monotonicMs()
    this.#respond('REQUEST_TIMED_OUT', ({ untilMs }) => untilMs <= nowMs)
    return !this.#isRefused && (!this.#isRetired || this.#waiting.length > 0)
  }

  /** Retires it, and writes nothing more. */
  refused(): void {
    this.#isRefused = true
    this.retire()
    this.#respond('NOT_LEADER_OR_FOLLOWER', () => true)
  }

  #respond(error: KafkaErrorName, isOver: (waiting: Durability) => boolean): void {
    const count = this.#waiting.findIndex(one => !isOver(one))
    for (const { done } of this.#waiting.splice(0, count < 0 ? this.#waiting.length : count)) done.resolve(error)
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#inLine++ === 0 ? work() : this.#line.then(work)
    const next = () => {
      this.#inLine--
    }
    this.#line = result.then(next, next)
    return result.finally(() => this.settle())
  }

  async #lock(member: string, wanted: Wanted): Promise<Locked | null> {
    const { clock } = this.#host
    const untilMs = clock.monotonicMs() + searchMsMax
    for (this.use(); this.hasRecords && clock.monotonicMs() < untilMs; this.#refresh()) {
      const scanMiss = await this.reader.scan(wanted.recordsMax)
      const hadReady = this.core.firstReady() !== null
      const pieces = await this.reader.pieces(wanted)
      if (this.#isRetired) return null
      if (typeof pieces !== 'string' && pieces.length > 0) {
        const wholeBatches = wanted.as === 'batches'
        const taken = this.core.take({ member, countMax: wanted.recordsMax, batches: pieces, wholeBatches })
        this.#pause = null
        if (taken !== null) return { taken, pieces }
      }
      const miss = typeof pieces === 'string' ? pieces : scanMiss
      // Kafka's consumers fetch again by themselves; to other callers, no records would mean an empty queue.
      const mustWait = miss === 'late' && wanted.as === 'records'
      if (mustWait && clock.monotonicMs() + 2 * lateAgainMs < untilMs) await sleep(clock, lateAgainMs)
      else if (miss !== null) this.#pauseAfter(mustWait ? 'KAFKA_STORAGE_ERROR' : miss)
      // The first ready record is larger than what is left of the response.
      else if (hadReady && !wanted.minOne) return null
    }
    return null
  }

  #pauseAfter(miss: ReadMiss): void {
    // Retention came first; the next step counts the records as expired.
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
    this.core.expireBelow(this.partition.logStartOffset)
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
  }
}
