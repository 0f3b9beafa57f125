/**
 * One storage in memory, as several nodes see it. Tests move leaders, take nodes down and bring them back, and let a node's
 * metadata fall behind; records are there once, as if replication took no time.
 */

import { TidelogError } from '../../base/errors.ts'
import type { LeaderEpoch, NodeId, Offset, TopicId } from '../../base/ids.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import type { ChangeOutcome } from '../../engine/api/change-outcome.ts'
import type {
  Acks,
  AppendOutcome,
  Assignments,
  Batch,
  ClusterNode,
  CreateOutcome,
  Election,
  GrowOutcome,
  Move,
  PartitionStore,
  Quorum,
  ReadRequest,
  Storage,
  Topic,
  TopicSpec,
  TransactionMarker,
} from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import { type MemoryPartition, MemoryStorage, type MemoryTopic, movedAway } from './memory-storage.ts'

const nobody = -1 as NodeId
const done: ChangeOutcome = { error: 'NONE', message: null }

export class MemoryCluster {
  readonly shared: MemoryStorage
  readonly nodes = new Map<NodeId, MemoryNode>()
  /** Raft's leader. */
  controller = 1 as NodeId

  readonly clock: Clock

  constructor(clock: Clock, configs: BrokerConfigs, count: number) {
    this.clock = clock
    this.shared = new MemoryStorage(clock, configs)
    for (let id = 1; id <= count; id++) this.join(id)
  }

  join(id: number): MemoryNode {
    const node = new MemoryNode(this, id as NodeId)
    this.nodes.set(node.nodeId, node)
    this.changed()
    return node
  }

  node(id: number): MemoryNode {
    const node = this.nodes.get(id as NodeId)
    if (node === undefined) throw new Error(`there is no node ${id}`)
    return node
  }

  partition(topic: string, index: number): MemoryPartition {
    const partition = this.shared.topicByName(topic)?.partitions[index]
    if (partition === undefined) throw new Error(`there is no ${topic}-${index}`)
    return partition
  }

  /** Gives a partition another leader; -1 for none. */
  lead(topic: string, index: number, leader: number, keepsTail = true): void {
    this.partition(topic, index).moveTo(leader as NodeId, keepsTail)
    this.changed()
  }

  /** A node is down: what it led is led by another one that is up. */
  down(id: number, keepsTail = true): void {
    this.node(id).isUp = false
    const live = [...this.nodes.values()].filter(({ isUp }) => isUp).map(({ nodeId }) => nodeId)
    if (this.controller === id) this.controller = live[0] ?? nobody
    for (const partition of this.#partitions()) {
      partition.inSyncReplicas = partition.inSyncReplicas.filter(each => each !== id)
      if (partition.leader === id) partition.moveTo(partition.inSyncReplicas[0] ?? nobody, keepsTail)
    }
    this.changed()
  }

  /** It is back, and has caught up at once. */
  up(id: number): void {
    this.node(id).isUp = true
    for (const partition of this.#partitions()) {
      if (!partition.replicas.includes(id as NodeId)) continue
      partition.inSyncReplicas = [...partition.inSyncReplicas, id as NodeId]
      if (partition.leader === nobody) partition.moveTo(id as NodeId)
    }
    this.changed()
  }

  /** Puts a topic's partitions on the nodes in turn, or where they were assigned. */
  place(topic: MemoryTopic, from: number, factor: number, assignments?: Assignments): void {
    const ids = [...this.nodes.keys()]
    for (const partition of topic.partitions.slice(from)) {
      const { index } = partition
      const turn = ids.map((_, i) => ids[(index + i) % ids.length] as NodeId)
      this.#give(partition, assignments?.[index - from] ?? turn.slice(0, factor))
    }
  }

  reassign(partition: MemoryPartition, replicas: readonly NodeId[]): void {
    this.#give(partition, replicas)
    if (!replicas.includes(partition.leader)) partition.moveTo(partition.inSyncReplicas[0] ?? nobody)
    this.changed()
  }

  changed(): void {
    for (const node of this.nodes.values()) node.tell()
  }

  #give(partition: MemoryPartition, replicas: readonly NodeId[]): void {
    const isNew = partition.highWatermark === 0 && partition.leaderEpoch === 0
    partition.replicas = [...replicas]
    partition.inSyncReplicas = replicas.filter(id => this.node(id).isUp)
    if (isNew) partition.leader = partition.inSyncReplicas[0] ?? nobody
  }

  #partitions(): MemoryPartition[] {
    return this.shared.topics().flatMap(({ partitions }) => partitions)
  }
}

interface Seen {
  readonly topics: readonly Topic[]
  readonly leaders: ReadonlyMap<MemoryPartition, { readonly leader: NodeId; readonly leaderEpoch: LeaderEpoch }>
}

export class MemoryNode implements Storage {
  readonly nodeId: NodeId
  isUp = true
  incarnation = 0
  isLeased = true
  rack: string | null = null
  addresses: ClusterNode['addresses']
  /** How often it asked for newer metadata. */
  catchUps = 0
  /** Its metadata cannot be brought up to date, nor changed. */
  isCutOff = false
  readonly #cluster: MemoryCluster
  readonly #replicas = new WeakMap<MemoryPartition, MemoryReplica>()
  readonly #listeners = new Set<() => void>()
  #past: Seen | null = null

  constructor(cluster: MemoryCluster, nodeId: NodeId) {
    this.#cluster = cluster
    this.nodeId = nodeId
    this.addresses = [{ name: 'PLAINTEXT', host: `node-${nodeId}.example`, port: 19090 + nodeId }]
  }

  get brokerConfigs() {
    return this.#cluster.shared.brokerConfigs
  }

  get security() {
    return this.#cluster.shared.security
  }

  get clusterId(): string {
    return this.#cluster.shared.clusterId
  }

  /** From now on it sees what there is now, until it catches up. */
  fallBehind(): void {
    const partitions = this.#cluster.shared.topics().flatMap(topic => topic.partitions)
    const leaders = new Map(partitions.map(one => [one, { leader: one.leader, leaderEpoch: one.leaderEpoch }]))
    this.#past = { topics: this.topics(), leaders }
  }

  async catchUp(): Promise<boolean> {
    this.catchUps++
    await null
    if (this.isCutOff || !this.isLeased) return false
    if (this.#past !== null) {
      this.#past = null
      this.tell()
    }
    return true
  }

  tell(): void {
    if (this.#past === null) for (const listener of [...this.#listeners]) listener()
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  nodes(): readonly ClusterNode[] {
    return [...this.#cluster.nodes.values()].sort((a, b) => a.nodeId - b.nodeId)
  }

  topics(): readonly Topic[] {
    return this.#past?.topics ?? this.#cluster.shared.topics().map(topic => this.#view(topic))
  }

  topicByName(name: string): Topic | undefined {
    return this.topics().find(topic => topic.name === name)
  }

  topicById(id: TopicId): Topic | undefined {
    return this.topics().find(topic => topic.id === id)
  }

  /** Without a majority nobody decides. */
  async #decide(): Promise<void> {
    if (!this.isCutOff) return
    await sleep(this.#cluster.clock, 10_000)
    throw new TidelogError('TIMED_OUT', 'the cluster did not decide in time; the change may still be made')
  }

  async createTopic(spec: TopicSpec): Promise<CreateOutcome> {
    await this.#decide()
    const outcome = await this.#cluster.shared.createTopic(spec)
    if (outcome.error !== 'NONE') return outcome
    const topic = this.#cluster.shared.topicById(outcome.topic.id) as MemoryTopic
    this.#cluster.place(topic, 0, spec.replicationFactor, spec.assignments)
    this.#cluster.changed()
    return { error: 'NONE', topic: this.#view(topic) }
  }

  async createPartitions(id: TopicId, total: number, assignments?: Assignments): Promise<GrowOutcome> {
    const { shared } = this.#cluster
    const from = shared.topicById(id)?.partitions.length ?? 0
    const outcome = await shared.createPartitions(id, total)
    const topic = shared.topicById(id)
    if (topic !== undefined) this.#cluster.place(topic, from, topic.replicationFactor, assignments)
    this.#cluster.changed()
    return outcome
  }

  async reassign(id: TopicId, moves: readonly Move[]): Promise<readonly ChangeOutcome[]> {
    const partitions = this.#cluster.shared.topicById(id)?.partitions ?? []
    await null
    return moves.map(({ partition: index, replicas }) => {
      const partition = partitions[index] as MemoryPartition
      partition.move = null
      if (replicas !== null) this.#cluster.reassign(partition, replicas)
      return done
    })
  }

  async replicate(id: TopicId, factor: number): Promise<ChangeOutcome> {
    await this.#decide()
    const topic = this.#cluster.shared.replicateTo(id, factor)
    await null
    this.#cluster.place(topic, 0, factor)
    this.#cluster.changed()
    return done
  }

  async electLeaders(id: TopicId, elections: readonly Election[]): Promise<readonly ChangeOutcome[]> {
    const partitions = this.#cluster.shared.topicById(id)?.partitions ?? []
    await null
    for (const { partition, leader } of elections) partitions[partition]?.moveTo(leader)
    this.#cluster.changed()
    return elections.map(() => done)
  }

  async configureTopic(id: TopicId, version: number, configs: ReadonlyMap<string, string>) {
    return this.#cluster.shared.configureTopic(id, version, configs)
  }

  async deleteTopic(id: TopicId) {
    const error = await this.#cluster.shared.deleteTopic(id)
    this.#cluster.changed()
    return error
  }

  async allocateProducerIds() {
    await this.#decide()
    return this.#cluster.shared.allocateProducerIds()
  }

  logDirs() {
    return this.#cluster.shared.logDirs()
  }

  quorum(): Quorum {
    const { shared, controller } = this.#cluster
    const { voters, ...rest } = shared.quorum()
    const members = this.nodes().map(({ nodeId }) => ({ ...voters[0]!, nodeId }))
    return { ...rest, leaderId: controller, voters: members }
  }

  /** Null: as it is. */
  leaderSeen(partition: MemoryPartition) {
    return this.#past?.leaders.get(partition) ?? null
  }

  #view(topic: MemoryTopic): Topic {
    return { ...topic, partitions: topic.partitions.map(partition => this.#replica(partition)) }
  }

  #replica(partition: MemoryPartition): MemoryReplica {
    const replica = this.#replicas.get(partition) ?? new MemoryReplica(partition, this)
    this.#replicas.set(partition, replica)
    return replica
  }
}

/** A partition from one node's point of view. */
class MemoryReplica implements PartitionStore {
  readonly topicId: TopicId
  readonly index: number
  readonly #of: MemoryPartition
  readonly #node: MemoryNode

  constructor(of: MemoryPartition, node: MemoryNode) {
    this.topicId = of.topicId
    this.index = of.index
    this.#of = of
    this.#node = node
  }

  get leader(): NodeId {
    return (this.#node.leaderSeen(this.#of) ?? this.#of).leader
  }

  get leaderEpoch(): LeaderEpoch {
    return (this.#node.leaderSeen(this.#of) ?? this.#of).leaderEpoch
  }

  get replicas(): readonly NodeId[] {
    return this.#of.replicas
  }

  get inSyncReplicas(): readonly NodeId[] {
    return this.#of.inSyncReplicas
  }

  get redundancy() {
    return this.#of.redundancy
  }

  get move() {
    return this.#of.move
  }

  readonly isIrreplaceable = false

  get isReady(): boolean {
    return this.#of.isReady
  }

  get logStartOffset(): Offset {
    return this.#of.logStartOffset
  }

  /** Others hear of it late: here never. */
  get highWatermark(): Offset {
    return this.leader === this.#node.nodeId ? this.#of.highWatermark : this.#of.logStartOffset
  }

  get lastStableOffset(): Offset | null {
    return this.leader === this.#node.nodeId ? this.#of.lastStableOffset : this.#of.logStartOffset
  }

  openTransaction(producerId: number) {
    return this.#of.openTransaction(producerId)
  }

  mayHaveAborted() {
    return this.#of.mayHaveAborted()
  }

  transactionsIn() {
    return this.#of.transactionsIn()
  }

  abortedIn(from: Offset, to: Offset) {
    return this.#of.abortedIn(from, to)
  }

  async appendMarker(marker: TransactionMarker): Promise<AppendOutcome> {
    const isLeader = this.leader === this.#node.nodeId && this.#of.leader === this.leader
    return isLeader ? this.#of.appendMarker(marker) : movedAway
  }

  get logEndOffset(): Offset {
    return this.#of.logEndOffset
  }

  readonly tiers = null

  get storedBytes(): number {
    return this.leader === this.#node.nodeId ? this.#of.storedBytes : 0
  }

  get traffic() {
    return this.#of.traffic
  }

  segments() {
    return this.#of.segments()
  }

  timeOf(at: Offset) {
    return this.#of.timeOf(at)
  }

  endOfEpoch(epoch: number) {
    return this.#of.endOfEpoch(epoch)
  }

  epochOf(at: Offset) {
    return this.#of.epochOf(at)
  }

  producers() {
    return this.#of.producers()
  }

  /** A leader that is fenced and does not know it yet gets nothing acknowledged. */
  async append(batch: Batch, acks: Acks): Promise<AppendOutcome> {
    if (this.leader !== this.#node.nodeId) return movedAway
    const isFenced = this.#of.leader !== this.leader || this.#of.leaderEpoch !== this.leaderEpoch
    if (!isFenced) return this.#written(batch) ?? this.#of.append(batch, acks)
    await new Promise<void>(resolve => this.#node.onChange(resolve))
    return movedAway
  }

  /** What an idempotent producer sent before is there already. */
  #written({ header }: Batch): AppendOutcome | null {
    const { producerId, baseSequence } = header
    const isSame = (other: BatchHeader) => other.producerId === producerId && other.baseSequence === baseSequence
    const found =
      producerId < 0 || baseSequence < 0 ? undefined : this.#of.batches.find(stored => isSame(stored.header))
    if (found === undefined) return null
    const { logStartOffset } = this.#of
    return { error: 'NONE', baseOffset: found.header.baseOffset as Offset, logAppendTimeMs: -1, logStartOffset }
  }

  read(request: ReadRequest) {
    return this.#of.read(request)
  }

  findByTime(timestampMs: number) {
    return this.#of.findByTime(timestampMs)
  }

  findMaxTimestamp() {
    return this.#of.findMaxTimestamp()
  }

  deleteRecords(before: Offset) {
    return this.#of.deleteRecords(before)
  }

  /** It changes for this node also when the node learns of what has changed before. */
  onChange(listener: () => void): () => void {
    const unsubscribers = [this.#of.onChange(listener), this.#node.onChange(listener)]
    return () => {
      for (const unsubscribe of unsubscribers) unsubscribe()
    }
  }
}
