/**
 * The real engine on a disk in memory, behind a wrapper with which a test records calls, or makes one fail or wait. A test may also
 * assign a member, such as a partition's `leader`, to show the broker a state that a standalone engine never has.
 */
import assert from 'node:assert/strict'
import { engineSettings, openEngine } from '../../assembly/node.ts'
import type { LeaderEpoch, NodeId, Offset, TopicId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { emptyRope, type Rope, ropeOf } from '../../base/rope.ts'
import { wholeHistory } from '../../cluster/redundancy.ts'
import { type BrokerConfigs, topicSettings } from '../../config/configs.ts'
import type {
  Acks,
  ActiveProducer,
  AppendOutcome,
  Assignments,
  Batch,
  CreateOutcome,
  FoundRecord,
  GrowOutcome,
  PartitionApi,
  ReadOutcome,
  ReadRequest,
  Refused,
  Storage,
  Topic,
  TopicSpec,
  TransactionMarker,
} from '../../engine/api/storage.ts'
import { endOfEpoch, epochOf } from '../../engine/partition/leader-epochs.ts'
import { nodeLogSettings } from '../../engine/settings.ts'
import type { Clock } from '../../io/clock.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { buildMarker } from '../../wire/control-batch.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { type BatchHeader, readBatchHeader, stampBatch } from '../../wire/record-batch.ts'
import { forwarding } from './forwarding.ts'
import { inlineCompute } from './inline-compute.ts'

const sizes = nodeLogSettings({
  journalBytes: 64 << 20,
  cacheBytes: 16 << 20,
  openFilesMax: 100,
  acceptDataLoss: false,
})
/** Small journal files keep a start cheap, because the journal fills them with zeros. */
const logSettings = { ...sizes, journal: { ...sizes.journal, firstFileBytes: 32 << 10, fileBytes: 64 << 10 } }

/**
 * The engine reads the test's time, but only its timers without a delay fire. So a test may skip days without paying for the engine's
 * ticks, counts only the broker's timers, and need not close the engine.
 */
function withoutDelays(clock: Clock): Clock {
  return {
    nowMs: () => clock.nowMs(),
    monotonicMs: () => clock.monotonicMs(),
    setTimer(delayMs, task) {
      let isDue = delayMs <= 0
      if (isDue) queueMicrotask(() => isDue && task())
      return {
        cancel() {
          isDue = false
        },
      }
    },
  }
}

export interface TestTopic extends Topic {
  readonly partitions: readonly TestPartition[]
}

export class TestStorage extends forwarding<Storage>() {
  /** `createTopic` and `createPartitions` wait for this, so that a test can act while they are in progress. */
  creating: Promise<void> = Promise.resolve()
  deleting: Promise<void> = Promise.resolve()
  /** If set, `createTopic` returns this instead of a topic. */
  createRefusal: Exclude<CreateOutcome, { error: 'NONE' }> | null = null
  created: TopicSpec[] = []
  /** If set, `createPartitions` and `configureTopic` return these instead of succeeding. */
  growRefusal: GrowOutcome | null = null
  configureRefusal: KafkaErrorName | 'STALE' | null = null
  /** Called before `configureTopic` reaches the engine, for tests of concurrent changes. */
  beforeConfigure: () => unknown = () => {}
  #stall = { until: Promise.resolve() }
  readonly #topics = new WeakMap<Topic, TestTopic>()
  readonly #partitions = new WeakMap<PartitionApi, TestPartition>()

  /** `isShared`: the engine holds the only replica for a scripted cluster, so it must not enforce `min.insync.replicas`. */
  static async open(clock: Clock, configs: BrokerConfigs, { isShared = false } = {}): Promise<TestStorage> {
    const stall = { until: Promise.resolve() }
    // All I/O ends within the current iteration of the event loop, so one `settle()` is enough for a write.
    const disk = new MemoryDisk({ schedule: (_operation, _stallMs, task) => void stall.until.then(task) })
    const settings = engineSettings(configs, logSettings)
    const ofOneReplica = (overrides: ReadonlyMap<string, string>) => ({
      ...topicSettings(configs, overrides),
      minInsyncReplicas: 1,
    })
    const engine = await openEngine({
      io: { disk, clock: withoutDelays(clock), random: new Prng(1000), compute: inlineCompute },
      configs,
      settings: isShared ? { ...settings, topicSettings: ofOneReplica } : settings,
      hooks: { report: () => {} },
      onFatal: error => assert.fail(error),
    })
    const storage = new TestStorage(engine)
    storage.#stall = stall
    return storage
  }

  /** No disk operation ends, and so no append becomes durable, until the test calls the returned function. */
  stallDisk(): () => void {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#stall.until = promise
    return resolve
  }

  /** Creates a topic directly in the engine. `created` does not list it. */
  async add(name: string, partitions = 1, configs: Readonly<Record<string, string>> = {}): Promise<TestTopic> {
    const spec = { name, partitions, replicationFactor: 1, configs: new Map(Object.entries(configs)) }
    const outcome = await this.real.createTopic(spec)
    if (outcome.error !== 'NONE') assert.fail(outcome.message)
    return this.#wrap(outcome.topic)
  }

  override topics(): readonly TestTopic[] {
    return this.real.topics().map(topic => this.#wrap(topic))
  }

  override topicByName(name: string): TestTopic | undefined {
    const topic = this.real.topicByName(name)
    return topic && this.#wrap(topic)
  }

  override topicById(id: TopicId): TestTopic | undefined {
    const topic = this.real.topicById(id)
    return topic && this.#wrap(topic)
  }

  override async createTopic(spec: TopicSpec): Promise<CreateOutcome> {
    this.created.push(spec)
    await this.creating
    const outcome = this.createRefusal ?? (await this.real.createTopic(spec))
    return outcome.error === 'NONE' ? { ...outcome, topic: this.#wrap(outcome.topic) } : outcome
  }

  override async createPartitions(id: TopicId, total: number, assignments?: Assignments): Promise<GrowOutcome> {
    await this.creating
    return this.growRefusal ?? this.real.createPartitions(id, total, assignments)
  }

  override async configureTopic(id: TopicId, version: number, configs: ReadonlyMap<string, string>) {
    await this.beforeConfigure()
    return this.configureRefusal ?? this.real.configureTopic(id, version, configs)
  }

  override async deleteTopic(id: TopicId): Promise<KafkaErrorName> {
    await this.deleting
    return this.real.deleteTopic(id)
  }

  #wrap(topic: Topic): TestTopic {
    const known = this.#topics.get(topic)
    if (known !== undefined) return known
    const partitions = topic.partitions.map(real => {
      const partition = this.#partitions.get(real) ?? new TestPartition(real)
      this.#partitions.set(real, partition)
      return partition
    })
    const wrapped = { ...topic, partitions }
    this.#topics.set(topic, wrapped)
    return wrapped
  }
}

export const movedAway: Refused = { error: 'NOT_LEADER_OR_FOLLOWER', message: 'Another node leads by now.' }

interface Appended {
  header: BatchHeader
  readonly bytes: Rope
}

interface HeldWrite {
  readonly write: () => Promise<AppendOutcome>
  readonly resolve: (outcome: AppendOutcome | Promise<AppendOutcome>) => void
  readonly forget: () => void
}

export class TestPartition extends forwarding<PartitionApi>() {
  declare leader: NodeId
  declare leaderEpoch: LeaderEpoch
  declare replicas: readonly NodeId[]
  declare inSyncReplicas: readonly NodeId[]
  declare move: PartitionApi['move']
  declare isReady: boolean
  declare logStartOffset: Offset
  declare highWatermark: Offset
  declare tiers: PartitionApi['tiers']
  /** Set by a scripted cluster. */
  replicationFactor = 1
  /** If set, appends return this instead of succeeding. */
  appendRefusal: Refused | null = null
  /** If set, `appendMarker` returns this instead of succeeding. */
  markerRefusal: Refused | null = null
  /** If set, `deleteRecords` returns this instead of succeeding. */
  deleteRefusal: KafkaErrorName | null = null
  /** If set, appends and reads throw this. */
  fault: Error | null = null
  readError: KafkaErrorName = 'NONE'
  /** Whether reads return a promise, as reads from a disk do. */
  cold = false
  /** This many reads report that the object store has not returned the records yet. */
  lateReads = 0
  /** False imitates a new leader that does not know yet which transactions are open. */
  knowsTransactions = true
  /** Where each leader epoch began, the oldest first. Empty for the engine's own epochs. */
  epochs: { readonly epoch: number; readonly start: number }[] = []
  /** Producers that are reported in addition to the engine's. */
  active: ActiveProducer[] = []
  /** Copies of the batches and markers that were appended or are being appended, as the broker passed them in. */
  readonly batches: Appended[] = []
  /** All markers in order of arrival, including refused ones. */
  markers: TransactionMarker[] = []
  reads: ReadRequest[] = []
  acks: Acks[] = []
  /** The number of reads whose records have not been released. */
  lent = 0
  readonly #listeners = new Set<() => void>()
  #held: HeldWrite[] | null = null

  constructor(real: PartitionApi) {
    super(real)
    real.onChange(() => this.#notify())
  }

  /**
   * Loses the committed batches from this offset on. No engine does that on request, so the earlier batches are copied
   * to `empty`, a partition of another engine, which takes the place of this one.
   */
  async loseFrom(from: number, empty: PartitionApi): Promise<void> {
    const kept = this.batches.filter(({ header }) => header.baseOffset < from)
    for (const { header, bytes } of kept) assert.equal((await empty.append({ header, bytes }, -1)).error, 'NONE')
    this.batches.length = kept.length
    Object.assign(this, { topicId: this.topicId, index: this.index, real: empty })
    empty.onChange(() => this.#notify())
  }

  /** Appends one batch directly to the engine, with a record for each value. */
  async add(values: readonly string[]): Promise<void> {
    const batch = buildBatch(values.map(value => ({ value })))
    assert.equal((await this.real.append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)).error, 'NONE')
  }

  /** Appends do not reach the engine until `release`. */
  hold(): void {
    this.#held ??= []
  }

  release(): void {
    for (const { write, resolve } of this.#takeHeld()) resolve(write())
  }

  /**
   * Changes the leader (-1 for none) and begins a new leader epoch. Held appends are refused. With `keepsTail` they are
   * written all the same; otherwise they are lost.
   */
  moveTo(leader: NodeId, keepsTail = true): void {
    const held = this.#takeHeld()
    for (const { write, forget, resolve } of held) {
      if (keepsTail) void write()
      else forget()
      resolve(movedAway)
    }
    const before = this.epochs.length > 0 ? this.epochs : [{ epoch: this.leaderEpoch, start: 0 }]
    this.leader = leader
    this.leaderEpoch = (this.leaderEpoch + 1) as LeaderEpoch
    this.epochs = [...before, { epoch: this.leaderEpoch, start: this.logEndOffset }]
    this.#awaitTail()
    this.#notify()
  }

  get listeners(): number {
    return this.#listeners.size
  }

  override get redundancy() {
    return wholeHistory(this.replicationFactor, this.inSyncReplicas)
  }

  override get lastStableOffset(): Offset | null {
    return this.knowsTransactions ? this.real.lastStableOffset : null
  }

  override producers(): readonly ActiveProducer[] {
    return this.knowsTransactions ? [...this.real.producers(), ...this.active] : []
  }

  override endOfEpoch(epoch: number) {
    return this.epochs.length === 0 ? this.real.endOfEpoch(epoch) : endOfEpoch(this.#scriptedEpochs, epoch)
  }

  override epochOf(at: Offset) {
    return this.epochs.length === 0 ? this.real.epochOf(at) : epochOf(this.#scriptedEpochs, at)
  }

  override async findByTime(timestampMs: number, within?: Offset) {
    return this.#withEpoch(await this.real.findByTime(timestampMs, within))
  }

  override async findMaxTimestamp(within?: Offset) {
    return this.#withEpoch(await this.real.findMaxTimestamp(within))
  }

  override async append(batch: Batch, acks: Acks): Promise<AppendOutcome> {
    this.acks.push(acks)
    return this.#write(Buffer.concat(batch.bytes.chunks), () => this.real.append(batch, acks))
  }

  override async appendMarker(marker: TransactionMarker): Promise<AppendOutcome> {
    this.markers.push(marker)
    return this.markerRefusal ?? this.#write(buildMarker(marker, marker, 0), () => this.real.appendMarker(marker))
  }

  override read(request: ReadRequest): ReadOutcome | Promise<ReadOutcome> {
    this.reads.push(request)
    if (this.fault !== null) throw this.fault
    const outcome = this.#refusedRead() ?? this.real.read(request)
    if (outcome instanceof Promise) return outcome.then(read => this.#lend(read))
    return this.cold ? Promise.resolve(this.#lend(outcome)) : this.#lend(outcome)
  }

  override async deleteRecords(before: Offset) {
    const { deleteRefusal: error, logStartOffset } = this
    return error === null ? this.real.deleteRecords(before) : { error, logStartOffset }
  }

  override onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  #withEpoch(found: FoundRecord | null): FoundRecord | null {
    if (found === null || this.epochs.length === 0) return found
    return { ...found, leaderEpoch: this.epochOf(found.offset) as LeaderEpoch }
  }

  get #scriptedEpochs() {
    const segments = this.epochs.map(({ epoch, start }, i) => ({
      base: start as Offset,
      end: (this.epochs[i + 1]?.start ?? null) as Offset | null,
      leaderEpoch: epoch as LeaderEpoch,
    }))
    return { segments, logStartOffset: this.logStartOffset, nextOffset: this.logEndOffset }
  }

  #write(copy: Buffer, append: () => Promise<AppendOutcome>): Promise<AppendOutcome> | AppendOutcome {
    if (this.fault !== null) throw this.fault
    if (this.appendRefusal !== null) return this.appendRefusal
    const appended = { header: readBatchHeader(copy), bytes: ropeOf(copy) }
    this.batches.push(appended)
    const forget = () => void this.batches.splice(this.batches.indexOf(appended), 1)
    const write = async () => {
      const end = this.logEndOffset
      const outcome = await append()
      // The engine answers a duplicate with the offset of the original.
      if (outcome.error !== 'NONE' || outcome.baseOffset < end) forget()
      else stampBatch(appended.bytes, outcome.baseOffset, this.leaderEpoch)
      appended.header = readBatchHeader(copy)
      return outcome
    }
    const held = this.#held
    return held === null ? write() : new Promise(resolve => held.push({ write, forget, resolve }))
  }

  #takeHeld(): HeldWrite[] {
    const held = this.#held ?? []
    this.#held = null
    return held
  }

  /** As in a cluster, a new leader is not ready until the records of its predecessor are committed. */
  #awaitTail(): void {
    const end = this.logEndOffset
    if (!this.isReady || this.real.highWatermark >= end) return
    this.isReady = false
    const stop = this.real.onChange(() => {
      if (this.real.highWatermark < end) return
      stop()
      this.isReady = true
      this.#notify()
    })
  }

  #refusedRead(): ReadOutcome | null {
    if (this.lateReads === 0 && this.readError === 'NONE') return null
    const nothing = { records: emptyRope, highWatermark: this.highWatermark, logStartOffset: this.logStartOffset }
    if (this.lateReads === 0) return { ...nothing, error: this.readError }
    this.lateReads--
    return { ...nothing, error: 'NONE', isLate: true }
  }

  #lend(outcome: ReadOutcome): ReadOutcome {
    if (outcome.records.length === 0) return outcome
    this.lent++
    const release = () => {
      this.lent--
      outcome.release?.()
    }
    return { ...outcome, release }
  }

  #notify(): void {
    for (const listener of [...this.#listeners]) listener()
  }
}
