/**
 * One real engine, as several nodes see it. The engine has the topics, records, producers and transactions; the test scripts what
 * Raft and the controller would decide. It moves leaders, takes nodes down and lets a node's metadata fall behind, each at an exact
 * moment and without an election. Tests of replication itself use `engine-cluster.ts`.
 */

import { TidelogError } from '../../base/errors.ts'
import type { DiskId, LeaderEpoch, NodeId, Offset, TopicId } from '../../base/ids.ts'
import { type BrokerConfigs, topicSettings } from '../../config/configs.ts'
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
  PartitionApi,
  PartitionReassignment,
  Quorum,
  Storage,
  Topic,
  TopicSpec,
  TransactionMarker,
} from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { forwarding } from './forwarding.ts'
import { movedAway, type TestPartition, TestStorage, type TestTopic } from './test-storage.ts'

const none = -1 as NodeId
const done: ChangeOutcome = { error: 'NONE', message: null }

export class ScriptedCluster {
  readonly shared: TestStorage
  readonly nodes = new Map<NodeId, ScriptedNode>()
  /** Raft's leader. */
  controller = 1 as NodeId

  readonly clock: Clock

  readonly configs: BrokerConfigs

  private constructor(clock: Clock, configs: BrokerConfigs, shared: TestStorage) {
    this.clock = clock
    this.configs = configs
    this.shared = shared
  }

  static async open(clock: Clock, configs: BrokerConfigs, count: number): Promise<ScriptedCluster> {
    const cluster = new ScriptedCluster(clock, configs, await TestStorage.open(clock, configs, { isShared: true }))
    for (let id = 1; id <= count; id++) cluster.join(id)
    return cluster
  }

  join(id: number): ScriptedNode {
    const node = new ScriptedNode(this, id as NodeId)
    this.nodes.set(node.nodeId, node)
    this.changed()
    return node
  }

  node(id: number): ScriptedNode {
    const node = this.nodes.get(id as NodeId)
    if (node === undefined) throw new Error(`there is no node ${id}`)
    return node
  }

  partition(topic: string, index: number): TestPartition {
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
    if (this.controller === id) this.controller = live[0] ?? none
    for (const partition of this.#partitions()) {
      partition.inSyncReplicas = partition.inSyncReplicas.filter(each => each !== id)
      if (partition.leader === id) partition.moveTo(partition.inSyncReplicas[0] ?? none, keepsTail)
    }
    this.changed()
  }

  /** It is back, and has caught up at once. */
  up(id: number): void {
    this.node(id).isUp = true
    for (const partition of this.#partitions()) {
      if (!partition.replicas.includes(id as NodeId)) continue
      partition.inSyncReplicas = [...partition.inSyncReplicas, id as NodeId]
      if (partition.leader === none) partition.moveTo(id as NodeId)
    }
    this.changed()
  }

  /** Puts a topic's partitions on the nodes in turn, or where they were assigned. */
  place(topic: TestTopic, from: number, factor: number, assignments?: Assignments): void {
    const ids = [...this.nodes.keys()]
    for (const partition of topic.partitions.slice(from)) {
      const { index } = partition
      partition.replicationFactor = factor
      const turn = ids.map((_, i) => ids[(index + i) % ids.length] as NodeId)
      this.#give(partition, assignments?.[index - from] ?? turn.slice(0, factor))
    }
  }

  reassign(partition: TestPartition, replicas: readonly NodeId[]): void {
    this.#give(partition, replicas)
    if (!replicas.includes(partition.leader)) partition.moveTo(partition.inSyncReplicas[0] ?? none)
    this.changed()
  }

  changed(): void {
    for (const node of this.nodes.values()) node.tell()
  }

  #give(partition: TestPartition, replicas: readonly NodeId[]): void {
    const isNew = partition.highWatermark === 0 && partition.leaderEpoch === 0
    partition.replicas = [...replicas]
    partition.inSyncReplicas = replicas.filter(id => this.node(id).isUp)
    if (isNew) partition.leader = partition.inSyncReplicas[0] ?? none
  }

  #partitions(): TestPartition[] {
    return this.shared.topics().flatMap(({ partitions }) => partitions)
  }
}

const factorOf = ({ partitions }: TestTopic) => partitions[0]?.replicationFactor ?? 1

interface Seen {
  readonly topics: readonly Topic[]
  readonly leaders: ReadonlyMap<TestPartition, { readonly leader: NodeId; readonly leaderEpoch: LeaderEpoch }>
}

export class ScriptedNode extends forwarding<Storage>() {
  override readonly nodeId: NodeId
  isUp = true
  override incarnation = 0
  override isLeased = true
  rack: string | null = null
  addresses: ClusterNode['addresses']
  readonly diskId: DiskId
  /** How often it asked for newer metadata. */
  catchUps = 0
  /** Its metadata cannot be brought up to date, nor changed. */
  override isCutOff = false
  readonly #cluster: ScriptedCluster
  readonly #replicas = new WeakMap<TestPartition, ScriptedReplica>()
  readonly #views = new WeakMap<TestTopic, Topic>()
  readonly #listeners = new Set<(changed: null) => void>()
  #past: Seen | null = null

  constructor(cluster: ScriptedCluster, nodeId: NodeId) {
    super(cluster.shared)
    this.#cluster = cluster
    const [engine] = cluster.shared.nodes() as [ClusterNode]
    this.nodeId = nodeId
    this.diskId = engine.diskId
    this.addresses = [{ name: 'PLAINTEXT', host: `node-${nodeId}.example`, port: 19090 + nodeId }]
  }

  /** From now on it sees what there is now, until it catches up. */
  fallBehind(): void {
    const partitions = this.#cluster.shared.topics().flatMap(topic => topic.partitions)
    const leaders = new Map(partitions.map(one => [one, { leader: one.leader, leaderEpoch: one.leaderEpoch }]))
    this.#past = { topics: this.topics(), leaders }
  }

  override async catchUp(): Promise<boolean> {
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
    if (this.#past === null) for (const listener of [...this.#listeners]) listener(null)
  }

  override onChange(listener: (changed: null) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  override nodes(): readonly ClusterNode[] {
    return [...this.#cluster.nodes.values()].sort((a, b) => a.nodeId - b.nodeId)
  }

  override topics(): readonly Topic[] {
    return this.#past?.topics ?? this.#cluster.shared.topics().map(topic => this.#view(topic))
  }

  override topicByName(name: string): Topic | undefined {
    if (this.#past !== null) return this.#past.topics.find(topic => topic.name === name)
    const topic = this.#cluster.shared.topicByName(name)
    return topic && this.#view(topic)
  }

  override topicById(id: TopicId): Topic | undefined {
    return this.topics().find(topic => topic.id === id)
  }

  /** Without a majority nobody decides. */
  async #decide(): Promise<void> {
    if (!this.isCutOff) return
    await sleep(this.#cluster.clock, 10_000)
    throw new TidelogError('TIMED_OUT', 'the cluster did not decide in time; the change may still be made')
  }

  override async createTopic(spec: TopicSpec): Promise<CreateOutcome> {
    await this.#decide()
    const outcome = await this.#cluster.shared.createTopic({ ...spec, replicationFactor: 1, assignments: [] })
    if (outcome.error !== 'NONE') return outcome
    const topic = this.#cluster.shared.topicById(outcome.topic.id) as TestTopic
    this.#cluster.place(topic, 0, spec.replicationFactor, spec.assignments)
    this.#cluster.changed()
    return { error: 'NONE', topic: this.#view(topic) }
  }

  override async createPartitions(id: TopicId, total: number, assignments?: Assignments): Promise<GrowOutcome> {
    const { shared } = this.#cluster
    const from = shared.topicById(id)?.partitions.length ?? 0
    const outcome = await shared.createPartitions(id, total)
    const topic = shared.topicById(id)
    if (topic !== undefined) this.#cluster.place(topic, from, factorOf(topic), assignments)
    this.#cluster.changed()
    return outcome
  }

  override async reassign(id: TopicId, moves: readonly PartitionReassignment[]): Promise<readonly ChangeOutcome[]> {
    const partitions = this.#cluster.shared.topicById(id)?.partitions ?? []
    await null
    return moves.map(({ partition: index, replicas }) => {
      const partition = partitions[index] as TestPartition
      partition.move = null
      if (replicas !== null) this.#cluster.reassign(partition, replicas)
      return done
    })
  }

  override async replicate(id: TopicId, factor: number): Promise<ChangeOutcome> {
    await this.#decide()
    this.#cluster.place(this.#cluster.shared.topicById(id) as TestTopic, 0, factor)
    this.#cluster.changed()
    return done
  }

  override async electLeaders(id: TopicId, elections: readonly Election[]): Promise<readonly ChangeOutcome[]> {
    const partitions = this.#cluster.shared.topicById(id)?.partitions ?? []
    await null
    for (const { partition, leader } of elections) partitions[partition]?.moveTo(leader)
    this.#cluster.changed()
    return elections.map(() => done)
  }

  override async deleteTopic(id: TopicId) {
    const error = await this.#cluster.shared.deleteTopic(id)
    this.#cluster.changed()
    return error
  }

  override async allocateProducerIds() {
    await this.#decide()
    return this.#cluster.shared.allocateProducerIds()
  }

  override quorum(): Quorum {
    const { shared, controller } = this.#cluster
    const { voters, ...rest } = shared.quorum()
    const members = this.nodes().map(({ nodeId }) => ({ ...voters[0]!, nodeId }))
    return { ...rest, leaderId: controller, voters: members }
  }

  /** Null: as it is. */
  leaderSeen(partition: TestPartition) {
    return this.#past?.leaders.get(partition) ?? null
  }

  #view(topic: TestTopic): Topic {
    const known = this.#views.get(topic)
    const replicationFactor = factorOf(topic)
    if (known?.replicationFactor === replicationFactor) return known
    const { minInsyncReplicas } = topicSettings(this.#cluster.configs, topic.configs)
    const partitions = topic.partitions.map(partition => this.#replica(partition))
    const view = { ...topic, settings: { ...topic.settings, minInsyncReplicas }, replicationFactor, partitions }
    this.#views.set(topic, view)
    return view
  }

  #replica(partition: TestPartition): ScriptedReplica {
    const replica = this.#replicas.get(partition) ?? new ScriptedReplica(partition, this)
    this.#replicas.set(partition, replica)
    return replica
  }
}

/** A partition from one node's point of view. */
class ScriptedReplica extends forwarding<PartitionApi>() {
  override readonly isIrreplaceable = false
  readonly #of: TestPartition
  readonly #node: ScriptedNode

  constructor(of: TestPartition, node: ScriptedNode) {
    super(of)
    this.#of = of
    this.#node = node
  }

  override get leader(): NodeId {
    return (this.#node.leaderSeen(this.#of) ?? this.#of).leader
  }

  override get leaderEpoch(): LeaderEpoch {
    return (this.#node.leaderSeen(this.#of) ?? this.#of).leaderEpoch
  }

  /** Others hear of it late: here never. */
  override get highWatermark(): Offset {
    return this.leader === this.#node.nodeId ? this.#of.highWatermark : this.#of.logStartOffset
  }

  override get lastStableOffset(): Offset | null {
    return this.leader === this.#node.nodeId ? this.#of.lastStableOffset : this.#of.logStartOffset
  }

  override async appendMarker(marker: TransactionMarker): Promise<AppendOutcome> {
    const isLeader = this.leader === this.#node.nodeId && this.#of.leader === this.leader
    return isLeader ? this.#of.appendMarker(marker) : movedAway
  }

  override get storedBytes(): number {
    return this.leader === this.#node.nodeId ? this.#of.storedBytes : 0
  }

  /** A leader that is fenced and does not know it yet gets nothing acknowledged. */
  override async append(batch: Batch, acks: Acks): Promise<AppendOutcome> {
    if (this.leader !== this.#node.nodeId) return movedAway
    const isFenced = this.#of.leader !== this.leader || this.#of.leaderEpoch !== this.leaderEpoch
    if (!isFenced) return this.#of.append(batch, acks)
    await new Promise<void>(resolve => this.#node.onChange(() => resolve()))
    return movedAway
  }

  /** It changes for this node also when the node learns of what has changed before. */
  override onChange(listener: () => void): () => void {
    const unsubscribers = [this.#of.onChange(listener), this.#node.onChange(listener)]
    return () => {
      for (const unsubscribe of unsubscribers) unsubscribe()
    }
  }
}
