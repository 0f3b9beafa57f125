/** The half of the engine that serves handlers and coordinators. `engine.ts` starts and stops it. */

import { TidelogError } from '../base/errors.ts'
import type { NodeId, TopicId } from '../base/ids.ts'
import type { RaftStatus } from '../cluster/raft-status.ts'
import type { Node } from '../node/node.ts'
import type { KafkaErrorName } from '../wire/kafka-errors.ts'
import type { ChangeOutcome } from './api/change-outcome.ts'
import type { Holds } from './api/holds.ts'
import type { Sweeping } from './api/services.ts'
import type {
  Assignments,
  ChangedTopics,
  ClusterNode,
  CreateOutcome,
  Election,
  GrowOutcome,
  PartitionReassignment,
  Quorum,
  RemoteReplicas,
  Topic,
  TopicSpec,
} from './api/storage.ts'
import { CatchUps } from './catch-ups.ts'
import { NodeList } from './node-list.ts'
import type { OpenTopicRegistry } from './open-topics.ts'
import { quorumOf } from './quorum.ts'
import type { BackgroundServices } from './services.ts'
import type { EngineIo } from './settings.ts'
import type { TopicAdmin } from './topics.ts'

const producerIdBlock = 1000

export abstract class NodeStorage {
  abstract readonly nodeId: NodeId
  abstract readonly node: Node
  protected abstract readonly io: EngineIo
  protected abstract readonly services: BackgroundServices
  protected abstract readonly openTopics: OpenTopicRegistry
  protected abstract readonly admin: TopicAdmin
  readonly holds: Holds = { retention: new Map(), compaction: new Map() }
  protected readonly nodeList = new NodeList()
  readonly #listeners = new Set<(changed: ChangedTopics) => void>()
  readonly #catchUps = new CatchUps(() => this.node.catchUp())
  protected others: RemoteReplicas | null = null

  /** Null without an object store. */
  get tiering(): BackgroundServices['tiering'] {
    return this.services.tiering
  }

  get diskless(): BackgroundServices['diskless'] {
    return this.services.diskless
  }

  whyNotStored(): Promise<string | null> {
    return this.services.whyNotStored()
  }

  get isRetentionPaused(): boolean {
    return this.services.pause.isActive
  }

  get compactor(): BackgroundServices['compactor'] {
    return this.services.compactor
  }

  get integrity(): BackgroundServices['integrity'] {
    return this.services.integrity
  }

  get erasure(): BackgroundServices['erasure'] {
    return this.services.erasure
  }

  get backups(): BackgroundServices['backups'] {
    return this.services.backups
  }

  get health(): BackgroundServices['health'] {
    return this.services.health
  }

  nodes(): readonly ClusterNode[] {
    return this.nodeList.of(this.node.metadata.nodes)
  }

  get incarnation(): number {
    return this.node.peer.incarnation
  }

  get isLeased(): boolean {
    return this.node.isLeased
  }

  get isSick(): boolean {
    return this.node.isSick(this.node.peer.nodeId)
  }

  get leaselessMs(): number {
    const { chain, ports } = this.node
    return chain === null || chain.leaseUntilMs <= 0 ? 0 : Math.max(ports.clock.monotonicMs() - chain.leaseUntilMs, 0)
  }

  get isCutOff(): boolean {
    return this.node.isCutOff
  }

  async catchUp(): Promise<boolean> {
    // Even the Raft leader must catch up: it applies an entry only after its own disk write, so other nodes may be
    // ahead of it.
    return this.node.isAlone || this.#catchUps.run()
  }

  onChange(listener: (changed: ChangedTopics) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  topics(): readonly Topic[] {
    return this.openTopics.sorted()
  }

  topicByName(name: string): Topic | undefined {
    const id = this.node.metadata.byName.get(name)
    return id === undefined ? undefined : this.openTopics.byId(id)
  }

  collidingName(name: string): string | undefined {
    return this.openTopics.collidingName(name)
  }

  topicById(id: TopicId): Topic | undefined {
    return this.openTopics.byId(id)
  }

  createTopic(spec: TopicSpec): Promise<CreateOutcome> {
    return this.admin.createTopic(spec)
  }

  createPartitions(id: TopicId, total: number, given: Assignments = []): Promise<GrowOutcome> {
    return this.admin.createPartitions(id, total, given)
  }

  configureTopic(id: TopicId, version: number, configs: ReadonlyMap<string, string>) {
    return this.admin.configureTopic(id, version, configs)
  }

  deleteTopic(id: TopicId): Promise<KafkaErrorName> {
    return this.admin.deleteTopic(id)
  }

  reassign(id: TopicId, moves: readonly PartitionReassignment[]): Promise<readonly ChangeOutcome[]> {
    return this.admin.reassign(id, moves)
  }

  unassign(id: TopicId): Promise<ChangeOutcome> {
    return this.admin.unassign(id)
  }

  replicate(id: TopicId, factor: number): Promise<ChangeOutcome> {
    return this.admin.replicate(id, factor)
  }

  electLeaders(id: TopicId, elections: readonly Election[]): Promise<readonly ChangeOutcome[]> {
    return this.admin.electLeaders(id, elections)
  }

  async allocateProducerIds(count = producerIdBlock): Promise<{ readonly first: number; readonly count: number }> {
    const outcome = await this.node.propose({ do: 'allocateProducerIds', nodeId: this.nodeId, count })
    if (!outcome.ok) throw new TidelogError('REFUSED', outcome.message)
    return { first: outcome.value, count }
  }

  sweeping(): Sweeping | null {
    return this.tiering?.sweeping ?? null
  }

  readRemotely(others: RemoteReplicas): void {
    this.others = others
  }

  /** The status of the metadata Raft, as this node knows it. */
  get raft(): RaftStatus {
    return this.node.raft
  }

  quorum(): Quorum {
    return quorumOf(this.node, this.nodeId, this.io.clock.nowMs())
  }

  protected tellListeners(changed: ChangedTopics = null): void {
    for (const listener of this.#listeners) listener(changed)
  }
}
