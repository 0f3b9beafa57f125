/**
 * Storage in memory for the handlers' tests: keeps batches as they come, durable at once unless told otherwise, and fails
 * where a test wants it to. It knows transactions, and nothing of producers' sequences, segments or retention.
 */

import {
  type DiskId,
  type LeaderEpoch,
  type NodeId,
  noTopicId,
  type Offset,
  offset,
  type TopicId,
} from '../../base/ids.ts'
import { concatRopes, emptyRope, flattenRope, type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import { decodeCommand, dynamicConfigs, encodeCommand } from '../../cluster/commands.ts'
import { Metadata } from '../../cluster/metadata.ts'
import { wholeHistory } from '../../cluster/redundancy.ts'
import { SecurityState } from '../../cluster/security-state.ts'
import { type BrokerConfigs, topicSettings } from '../../config/configs.ts'
import { isInternalTopic } from '../../config/topic-names.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import { BrokerConfigStore } from '../../engine/api/broker-config-store.ts'
import type { ChangeOutcome } from '../../engine/api/change-outcome.ts'
import { SecurityStore } from '../../engine/api/security-store.ts'
import type {
  AbortedTransaction,
  Acks,
  ActiveProducer,
  AppendOutcome,
  Batch,
  ClusterNode,
  CreateOutcome,
  Election,
  EpochEnd,
  FoundRecord,
  GrowOutcome,
  LogDir,
  Move,
  OpenTransaction,
  PartitionStore,
  Quorum,
  ReadOutcome,
  ReadRequest,
  SegmentFacts,
  Storage,
  Tiers,
  Topic,
  TopicSpec,
  TransactionMarker,
} from '../../engine/api/storage.ts'
import { nextRecordTime } from '../../engine/partition/next-record-time.ts'
import type { Clock } from '../../io/clock.ts'
import { sealBatch } from '../../wire/build-batch.ts'
import { buildMarker } from '../../wire/control-batch.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  controlBit,
  logAppendTimeBit,
  readBatchHeader,
  stampBatch,
  transactionalBit,
  writeInt64,
} from '../../wire/record-batch.ts'
import { type TimedOffset, walkRecords } from '../../wire/records.ts'

const onlyNode = 1 as NodeId

/** The metadata's own part, by itself. */
export function securityInMemory(): SecurityStore {
  const state = new SecurityState(() => {})
  return new SecurityStore(
    () => state,
    async command => {
      const read = decodeCommand(encodeCommand(command, noTopicId))
      if (!('command' in read)) throw new Error(`${command.do} cannot be read`)
      return state.change(read.command as never)
    },
  )
}

function brokerConfigsInMemory(): BrokerConfigStore {
  const metadata = new Metadata()
  metadata.featureLevel = dynamicConfigs
  return new BrokerConfigStore({
    metadata: () => metadata,
    propose: async command => metadata.apply(command, metadata.applied.toString(16).padStart(32, '0') as TopicId),
  })
}

export interface MemoryTopic extends Topic {
  readonly partitions: readonly MemoryPartition[]
}

interface Current {
  topic: MemoryTopic
}

export class MemoryStorage implements Storage {
  readonly clusterId = 'testing-cluster-00000A'
  readonly nodeId = onlyNode
  readonly incarnation = 1
  readonly isLeased = true
  readonly security = securityInMemory()
  /** They are stored and described; only the engine's topics follow them. */
  readonly brokerConfigs = brokerConfigsInMemory()
  readonly #clock: Clock
  readonly #configs: BrokerConfigs
  readonly #topics = new Map<string, Current>()
  /** What `createTopic` waits for, for tests of topics in the making. */
  creating: Promise<void> = Promise.resolve()
  deleting: Promise<void> = Promise.resolve()
  /** What the next `createTopic` comes to, instead of a topic. */
  createRefusal: Exclude<CreateOutcome, { error: 'NONE' }> | null = null
  created: TopicSpec[] = []
  /** What the next `createPartitions` and `configureTopic` come to, instead of success. */
  growRefusal: GrowOutcome | null = null
  configureRefusal: KafkaErrorName | 'STALE' | null = null
  /** Called before the metadata is looked at, for tests of changes that meet. */
  beforeConfigure: () => void = () => {}
  directories: LogDir[] = [{ path: 'memory', totalBytes: 1 << 30, usableBytes: 1 << 29 }]
  producerIdsPerBlock = 3
  blocks = 0
  #lastId = 0

  constructor(clock: Clock, configs: BrokerConfigs) {
    this.#clock = clock
    this.#configs = configs
  }

  nodes(): readonly ClusterNode[] {
    return [{ nodeId: this.nodeId, isUp: true, incarnation: 1, rack: null, addresses: [] }]
  }

  async catchUp(): Promise<boolean> {
    return true
  }

  onChange(): () => void {
    return () => {}
  }

  async reassign(_id: TopicId, moves: readonly Move[]): Promise<readonly ChangeOutcome[]> {
    return moves.map(() => ({ error: 'NONE', message: null }))
  }

  /** Only notes it. */
  replicateTo(id: TopicId, replicationFactor: number): MemoryTopic {
    const current = this.#current(id)
    if (current === undefined) throw new Error(`there is no topic ${id}`)
    current.topic = { ...current.topic, replicationFactor }
    return current.topic
  }

  async replicate(): Promise<ChangeOutcome> {
    return { error: 'NONE', message: null }
  }

  async electLeaders(_id: TopicId, elections: readonly Election[]): Promise<readonly ChangeOutcome[]> {
    return elections.map(() => ({ error: 'NONE', message: null }))
  }

  topics(): readonly MemoryTopic[] {
    return [...this.#topics.values()].map(({ topic }) => topic).sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  topicByName(name: string): MemoryTopic | undefined {
    return this.#topics.get(name)?.topic
  }

  topicById(id: TopicId): MemoryTopic | undefined {
    return this.topics().find(topic => topic.id === id)
  }

  async createTopic(spec: TopicSpec): Promise<CreateOutcome> {
    this.created.push(spec)
    await this.creating
    if (this.createRefusal !== null) return this.createRefusal
    if (this.#topics.has(spec.name)) return { error: 'TOPIC_ALREADY_EXISTS', message: 'there is one' }
    const { name, partitions, configs, replicationFactor } = spec
    const { id } = this.#put(name, partitions, configs, {})
    return { error: 'NONE', topic: this.replicateTo(id, replicationFactor) }
  }

  async createPartitions(id: TopicId, total: number): Promise<GrowOutcome> {
    await this.creating
    if (this.growRefusal !== null) return this.growRefusal
    const current = this.#current(id)
    if (current === undefined) return { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: 'it is gone' }
    const { topic } = current
    const count = topic.partitions.length
    if (total <= count) return { error: 'INVALID_PARTITIONS', message: `there are ${count}` }
    const added = Array.from({ length: total - count }, (_, i) => this.#partition(current, count + i))
    current.topic = { ...topic, version: topic.version + 1, partitions: [...topic.partitions, ...added] }
    return { error: 'NONE', message: null }
  }

  async configureTopic(id: TopicId, version: number, configs: ReadonlyMap<string, string>) {
    this.beforeConfigure()
    await null
    if (this.configureRefusal !== null) return this.configureRefusal
    const current = this.#current(id)
    if (current === undefined) return 'UNKNOWN_TOPIC_ID'
    const { topic } = current
    if (topic.version !== version) return 'STALE'
    const settings = topicSettings(this.#configs, configs)
    current.topic = { ...topic, version: version + 1, configs: new Map(configs), settings }
    return 'NONE'
  }

  async logDirs(): Promise<readonly LogDir[]> {
    return this.directories
  }

  quorum(): Quorum {
    const now = this.#clock.nowMs()
    const directoryId = 'd'.repeat(32) as DiskId
    const self = { nodeId: this.nodeId, directoryId, logEndOffset: 12, lastFetchMs: now, lastCaughtUpMs: now }
    return { leaderId: this.nodeId, leaderEpoch: 3, highWatermark: 12, voters: [self], observers: [] }
  }

  async deleteTopic(id: TopicId): Promise<KafkaErrorName> {
    await this.deleting
    const topic = this.topicById(id)
    if (topic === undefined) return 'UNKNOWN_TOPIC_ID'
    this.#topics.delete(topic.name)
    for (const partition of topic.partitions) partition.vanish()
    return 'NONE'
  }

  async allocateProducerIds() {
    await null
    const first = this.blocks++ * this.producerIdsPerBlock
    return { first, count: this.producerIdsPerBlock }
  }

  /** Puts a topic there without anybody asking. */
  add(name: string, partitions = 1, settings: Partial<TopicSettings> = {}): MemoryTopic {
    return this.#put(name, partitions, new Map(), settings)
  }

  #put(name: string, count: number, configs: ReadonlyMap<string, string>, settings: Partial<TopicSettings>) {
    const id = (++this.#lastId).toString(16).padStart(32, 'a') as TopicId
    const topic: MemoryTopic = {
      id,
      name,
      version: 0,
      internal: isInternalTopic(name),
      configs: new Map(configs),
      settings: { ...topicSettings(this.#configs, configs), ...settings },
      replicationFactor: 1,
      partitions: [],
    }
    const current: Current = { topic }
    const partitions = Array.from({ length: count }, (_, index) => this.#partition(current, index))
    current.topic = { ...topic, partitions }
    this.#topics.set(name, current)
    return current.topic
  }

  #partition(current: Current, index: number): MemoryPartition {
    const partition = new MemoryPartition(current.topic.id, index, this.#clock, () => current.topic.settings)
    partition.replicationFactor = () => current.topic.replicationFactor
    return partition
  }

  #current(id: TopicId): Current | undefined {
    return [...this.#topics.values()].find(({ topic }) => topic.id === id)
  }
}

interface Stored {
  readonly header: BatchHeader
  readonly bytes: Rope
}

export const movedAway: AppendOutcome = { error: 'NOT_LEADER_OR_FOLLOWER', message: 'Another node leads by now.' }

export class MemoryPartition implements PartitionStore {
  readonly topicId: TopicId
  readonly index: number
  leader = onlyNode
  leaderEpoch = 0 as LeaderEpoch
  replicas: NodeId[] = [onlyNode]
  inSyncReplicas: NodeId[] = [onlyNode]
  replicationFactor = () => 1
  move: PartitionStore['move'] = null
  isReady = true
  readonly isIrreplaceable = false
  logStartOffset = offset(0)
  highWatermark = offset(0)
  /** What the next appends come to, instead of success. */
  appendRefusal: Exclude<AppendOutcome, { error: 'NONE' }> | null = null
  /** What the next appends and reads throw. */
  fault: Error | null = null
  readError: KafkaErrorName = 'NONE'
  /** Whether reads answer with a promise, as from a disk. */
  cold = false
  /** Where each leader epoch of the past began, the oldest first; the current one follows them. */
  epochs: { readonly epoch: number; readonly start: number }[] = []
  active: ActiveProducer[] = []
  /** What the next deletions of records come to, instead of success. */
  deleteRefusal: KafkaErrorName | null = null
  reads: ReadRequest[] = []
  acks: Acks[] = []
  /** Reads with records that were not given back. */
  lent = 0
  readonly #clock: Clock
  readonly #settings: () => TopicSettings
  readonly #listeners = new Set<() => void>()
  readonly #stored: Stored[] = []
  readonly #open = new Map<number, OpenTransaction>()
  readonly #aborted: (AbortedTransaction & { readonly lastOffset: Offset })[] = []
  /** False: it leads since a moment ago, and asks others which transactions are open. */
  knowsTransactions = true
  /** Markers as they came, refused ones too. */
  markers: TransactionMarker[] = []
  /** What the next markers come to, instead of success. */
  markerRefusal: Exclude<AppendOutcome, { error: 'NONE' }> | null = null
  readonly #waiting: { readonly end: Offset; readonly resolve: (isDurable: boolean) => void }[] = []
  readonly traffic = { recordsIn: 0, bytesIn: 0, bytesOut: 0 }
  #end = offset(0)
  #held = false
  #gone = false

  constructor(topicId: TopicId, index: number, clock: Clock, settings: () => TopicSettings) {
    this.topicId = topicId
    this.index = index
    this.#clock = clock
    this.#settings = settings
  }

  /** Appends are not durable until `release`. */
  hold(): void {
    this.#held = true
  }

  release(): void {
    this.#held = false
    this.#commit()
  }

  get redundancy() {
    return wholeHistory(this.replicationFactor(), this.inSyncReplicas)
  }

  get logEndOffset(): Offset {
    return this.#end
  }

  /** As a test wants it. */
  tiers: Tiers | null = null
  /** So many reads find that the object store has not given the records yet. */
  lateReads = 0

  get storedBytes(): number {
    let bytes = 0
    for (const stored of this.#stored) bytes += stored.bytes.length
    return bytes
  }

  endOfEpoch(epoch: number): EpochEnd {
    const all = this.#epochs()
    const last = all.findLast(one => one.epoch <= epoch)
    const next = all.find(one => one.epoch > epoch)
    if (epoch < 0 || (next === undefined && last?.epoch !== epoch)) return { epoch: -1, endOffset: -1 }
    return { epoch: last?.epoch ?? epoch, endOffset: next?.start ?? this.#end }
  }

  epochOf(at: Offset): LeaderEpoch | -1 {
    if (at < this.logStartOffset || at > this.#end) return -1
    return (this.#epochs().findLast(one => one.start <= at)?.epoch ?? -1) as LeaderEpoch | -1
  }

  /** Those that have records, and the current one. */
  #epochs() {
    const latest = this.epochs.at(-1)
    const current = { epoch: this.leaderEpoch, start: latest === undefined ? 0 : this.#end }
    return latest?.epoch === this.leaderEpoch ? this.epochs : [...this.epochs, current]
  }

  producers(): readonly ActiveProducer[] {
    return this.knowsTransactions ? this.active : []
  }

  segments(): readonly SegmentFacts[] {
    return []
  }

  async timeOf(at: Offset): Promise<number | null> {
    return at < this.highWatermark ? nextRecordTime(this, at) : null
  }

  get listeners(): number {
    return this.#listeners.size
  }

  get batches(): readonly Stored[] {
    return this.#stored
  }

  async append({ header, bytes }: Batch, acks: Acks): Promise<AppendOutcome> {
    this.acks.push(acks)
    if (this.fault !== null) throw this.fault
    if (this.appendRefusal !== null) return this.appendRefusal
    const baseOffset = this.#end
    const logAppendTimeMs = this.#settings().timestampType === 'LogAppendTime' ? this.#clock.nowMs() : -1
    const batch = flattenRope(bytes)
    stampBatch(ropeOf(batch), baseOffset, this.leaderEpoch)
    if (logAppendTimeMs >= 0) {
      batch.writeInt16BE(header.attributes | logAppendTimeBit, 21)
      writeInt64(batch, logAppendTimeMs, 35)
      sealBatch(batch)
    }
    this.#stored.push({ header: readBatchHeader(batch), bytes: ropeOf(batch) })
    const { attributes, producerId, producerEpoch } = header
    const isInTransaction = (attributes & transactionalBit) !== 0 && (attributes & controlBit) === 0
    if (isInTransaction && !this.#open.has(producerId))
      this.#open.set(producerId, { producerEpoch, firstOffset: baseOffset })
    this.#end = offset(baseOffset + header.recordCount)
    const end = this.#end
    if (!this.#held) this.#commit()
    if (acks !== 0 && !(await this.#durable(end))) return movedAway
    return { error: 'NONE', baseOffset, logAppendTimeMs, logStartOffset: this.logStartOffset }
  }

  get lastStableOffset(): Offset | null {
    if (!this.knowsTransactions) return null
    const first = [...this.#open.values()][0]?.firstOffset ?? this.highWatermark
    return offset(Math.min(first, this.highWatermark))
  }

  openTransaction(producerId: number): OpenTransaction | null {
    return this.#open.get(producerId) ?? null
  }

  mayHaveAborted(): boolean {
    return this.#aborted.length > 0
  }

  async transactionsIn() {
    const open = Array.from(this.#open, ([producerId, { firstOffset }]) => ({ producerId, firstOffset }))
    return { aborted: this.#aborted, open }
  }

  async abortedIn(from: Offset, to: Offset): Promise<readonly AbortedTransaction[]> {
    const found = this.#aborted.filter(({ firstOffset, lastOffset }) => firstOffset < to && lastOffset >= from)
    return found
      .sort((a, b) => a.firstOffset - b.firstOffset)
      .map(({ producerId, firstOffset }) => ({ producerId, firstOffset }))
  }

  async appendMarker(marker: TransactionMarker): Promise<AppendOutcome> {
    this.markers.push(marker)
    if (this.markerRefusal !== null) return this.markerRefusal
    const { producerId, producerEpoch, isCommit } = marker
    const open = this.#open.get(producerId)
    if (open !== undefined && producerEpoch < open.producerEpoch) {
      return { error: 'INVALID_PRODUCER_EPOCH', message: `its epoch is ${open.producerEpoch}` }
    }
    this.#open.delete(producerId)
    const lastOffset = this.#end
    if (open !== undefined && !isCommit) this.#aborted.push({ producerId, firstOffset: open.firstOffset, lastOffset })
    const bytes = buildMarker(marker, marker, this.#clock.nowMs())
    return this.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
  }

  read(request: ReadRequest): ReadOutcome | Promise<ReadOutcome> {
    this.reads.push(request)
    if (this.fault !== null) throw this.fault
    const outcome = this.lateReads > 0 ? this.#lateRead() : this.#read(request)
    return this.cold ? Promise.resolve(outcome) : outcome
  }

  async findByTime(timestampMs: number): Promise<FoundRecord | null> {
    return this.#find((found, record) => found === null && record.timestampMs >= timestampMs)
  }

  async findMaxTimestamp(): Promise<FoundRecord | null> {
    return this.#find((found, record) => found === null || record.timestampMs > found.timestampMs)
  }

  async deleteRecords(before: Offset) {
    const error = this.deleteRefusal ?? (before > this.highWatermark ? 'OFFSET_OUT_OF_RANGE' : 'NONE')
    if (error === 'NONE') {
      const start = before === -1 ? this.highWatermark : before
      this.logStartOffset = offset(Math.max(start, this.logStartOffset))
      this.#notify()
    }
    return { error, logStartOffset: this.logStartOffset }
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /**
   * Another leader, or none: a new leader epoch begins. What was not durable yet is refused, and kept all the same or lost with its
   * writer.
   */
  moveTo(leader: NodeId, keepsTail = true): void {
    const before = this.#epochs()
    if (!keepsTail) {
      while ((this.#stored.at(-1)?.header.baseOffset ?? -1) >= this.highWatermark) this.#stored.pop()
      this.#end = this.highWatermark
    }
    this.highWatermark = this.#end
    this.#held = false
    this.leader = leader
    this.leaderEpoch = (this.leaderEpoch + 1) as LeaderEpoch
    this.epochs = [...before, { epoch: this.leaderEpoch, start: this.#end }]
    for (const { resolve } of this.#waiting.splice(0)) resolve(false)
    this.#notify()
  }

  vanish(): void {
    this.#gone = true
    this.#notify()
  }

  #lateRead(): ReadOutcome {
    this.lateReads--
    const { highWatermark, logStartOffset } = this
    return { error: 'NONE', records: emptyRope, highWatermark, logStartOffset, isLate: true }
  }

  #read({ from, to, bytesMax, minOne }: ReadRequest): ReadOutcome {
    const { highWatermark, logStartOffset } = this
    const nothing = { records: emptyRope, highWatermark, logStartOffset }
    if (this.#gone) return { error: 'UNKNOWN_TOPIC_OR_PARTITION', ...nothing }
    if (this.readError !== 'NONE') return { error: this.readError, ...nothing }
    if (from < logStartOffset || from > this.#end) return { error: 'OFFSET_OUT_OF_RANGE', ...nothing }
    const batches: Rope[] = []
    let left = bytesMax
    for (const { header, bytes } of this.#stored) {
      const end = header.baseOffset + header.recordCount
      if (end <= from || end > Math.min(highWatermark, to ?? highWatermark)) continue
      if (bytes.length > left && !(minOne && batches.length === 0)) break
      batches.push(bytes)
      left -= bytes.length
    }
    if (batches.length === 0) return { ...nothing, error: 'NONE' }
    this.lent++
    return { ...nothing, error: 'NONE', records: concatRopes(batches), release: () => this.lent-- }
  }

  #find(better: (found: FoundRecord | null, record: TimedOffset) => boolean): FoundRecord | null {
    let found: FoundRecord | null = null
    for (const { header, bytes } of this.#stored) {
      if (header.baseOffset + header.recordCount > this.highWatermark) continue
      walkRecords(header, sliceRope(bytes, batchHeaderBytes, bytes.length), (at, timestampMs) => {
        const record = { offset: at, timestampMs }
        if (at >= this.logStartOffset && better(found, record)) found = { ...record, leaderEpoch: header.leaderEpoch }
        return true
      })
    }
    return found
  }

  #durable(end: Offset): Promise<boolean> {
    if (this.highWatermark >= end) return Promise.resolve(true)
    return new Promise(resolve => this.#waiting.push({ end, resolve }))
  }

  #commit(): void {
    this.highWatermark = this.#end
    for (const { resolve } of this.#waiting.splice(0)) resolve(true)
    this.#notify()
  }

  #notify(): void {
    for (const listener of [...this.#listeners]) listener()
  }
}
