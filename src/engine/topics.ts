/** Topic administration: each change is a command to the metadata, and its outcome is reported in Kafka's terms. */

import type { NodeId, TopicId } from '../base/ids.ts'
import type { ReplicationConfig } from '../chain/segment.ts'
import { type PlacementView, placeTopic } from '../cluster/control/placement.ts'
import { randomId } from '../cluster/identity.ts'
import type { Outcome } from '../cluster/outcome.ts'
import type { Topic } from '../cluster/state/topics.ts'
import { clusterSizeOf, replicationFor } from '../config/min-insync.ts'
import { notStoredText } from '../config/tiering-rules.ts'
import type { Random } from '../io/random.ts'
import type { KafkaErrorName } from '../wire/kafka-errors.ts'
import type { ChangeOutcome } from './api/change-outcome.ts'
import { type Proposer, proposeAtLevel } from './api/propose-at-level.ts'
import type {
  Assignments,
  CreateOutcome,
  Election,
  GrowOutcome,
  PartitionReassignment,
  TopicSpec,
} from './api/storage.ts'
import type { OpenTopicRegistry } from './open-topics.ts'
import { electLeader, kafkaError, type ReplicaMovesDeps, reassign, unassign } from './reassignments.ts'

export interface TopicAdminDeps extends ReplicaMovesDeps {
  readonly random: Random
  readonly topics: OpenTopicRegistry
  readonly isClosing: () => boolean
  readonly whyNotStored: () => Promise<string | null>
}

/**
 * The maximum number of attempts to choose the replicas of a new topic. After that the client gets a retriable error.
 */
const placementsMax = 5

export class TopicAdmin {
  formerId: ((name: string) => TopicId | undefined) | null = null
  readonly #deps: TopicAdminDeps

  constructor(deps: TopicAdminDeps) {
    this.#deps = deps
  }

  async createTopic(spec: TopicSpec): Promise<CreateOutcome> {
    if (this.#deps.isClosing()) return { error: 'KAFKA_STORAGE_ERROR', message: 'the broker is stopping' }
    const topicId = spec.id ?? this.formerId?.(spec.name) ?? randomId(this.#deps.random)
    const { partitions, assignments = [] } = spec
    const replication = this.#replication(spec.replicationFactor, spec)
    const unfit = replication.flush === 'store' ? await this.#deps.whyNotStored() : null
    if (unfit !== null) return { error: 'INVALID_CONFIG', message: notStoredText(unfit) }
    const propose = () =>
      this.#deps.propose({
        do: 'createTopic',
        topicId,
        name: spec.name,
        partitions,
        configs: listOf(spec.configs),
        replication,
        placements: placeTopic(this.#view, { topicId, partitions, replication, assignments }),
        nowMs: this.#deps.clock.nowMs(),
        assignments: assignments.map((nodes, partition) => ({ partition, nodes })),
      })
    let outcome = await propose()
    // STALE: a node that was chosen for a replica has restarted or left meanwhile, so choose again.
    for (let left = placementsMax; --left > 0 && !outcome.ok && outcome.error === 'STALE'; ) outcome = await propose()
    if (!outcome.ok) return { error: kafkaError(outcome), message: outcome.message }
    const topic = this.#deps.topics.byId(topicId)
    return topic === undefined
      ? { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: 'deleted meanwhile' }
      : { error: 'NONE', topic }
  }

  async createPartitions(id: TopicId, total: number, given: Assignments = []): Promise<GrowOutcome> {
    if (this.#deps.isClosing()) return { error: 'KAFKA_STORAGE_ERROR', message: 'the broker is stopping' }
    for (;;) {
      const record = this.#deps.topics.recordOf(id)
      if (record === undefined) return topicIsGone
      const { replication, version } = record
      const count = record.partitions.length
      if (total <= count) return { error: 'INVALID_PARTITIONS', message: `the topic has ${count} partitions` }
      const added = { topicId: id, first: count, partitions: total, replication, assignments: given }
      const placements = placeTopic(this.#view, added)
      const assignments = given.map((nodes, i) => ({ partition: count + i, nodes }))
      const nowMs = this.#deps.clock.nowMs()
      const about = { topicId: id, version, total, placements, nowMs, assignments }
      const outcome = await this.#deps.propose({ do: 'createPartitions', ...about })
      if (outcome.ok) return this.#deps.topics.byId(id) !== undefined ? { error: 'NONE', message: null } : topicIsGone
      // `STALE` means that another request changed the topic meanwhile, so retry.
      if (outcome.error !== 'STALE') return { error: kafkaError(outcome), message: outcome.message }
    }
  }

  async configureTopic(id: TopicId, version: number, configs: ReadonlyMap<string, string>) {
    if (this.#deps.isClosing()) return 'KAFKA_STORAGE_ERROR'
    const record = this.#deps.topics.recordOf(id)
    if (record === undefined) return 'UNKNOWN_TOPIC_ID'
    const replication = this.#replication(record.replication.replicas, { ...record, configs })
    const becomesStored = replication.flush === 'store' && record.replication.flush !== 'store'
    if (becomesStored && (await this.#deps.whyNotStored()) !== null) return 'INVALID_CONFIG'
    const outcome = await proposeConfigs(this.#deps.node(), { id, version, configs }, replication)
    if (outcome.ok) return 'NONE'
    return outcome.error === 'STALE' ? 'STALE' : outcome.error === 'UNKNOWN' ? 'UNKNOWN_TOPIC_ID' : kafkaError(outcome)
  }

  async deleteTopic(id: TopicId): Promise<KafkaErrorName> {
    const outcome = await this.#deps.node().propose({ do: 'deleteTopic', topicId: id })
    return outcome.ok ? 'NONE' : 'UNKNOWN_TOPIC_ID'
  }

  reassign(id: TopicId, moves: readonly PartitionReassignment[]): Promise<readonly ChangeOutcome[]> {
    return reassign(this.#deps, id, moves)
  }

  unassign(id: TopicId): Promise<ChangeOutcome> {
    return unassign(this.#deps, id)
  }

  async replicate(id: TopicId, factor: number): Promise<ChangeOutcome> {
    for (;;) {
      const record = this.#deps.topics.recordOf(id)
      if (record === undefined) return topicIsGone
      const outcome = await proposeConfigs(this.#deps.node(), record, this.#replication(factor, record))
      if (outcome.ok) return { error: 'NONE', message: null }
      if (outcome.error !== 'STALE') return { error: kafkaError(outcome), message: outcome.message }
    }
  }

  electLeaders(id: TopicId, elections: readonly Election[]): Promise<readonly ChangeOutcome[]> {
    return Promise.all(elections.map(election => electLeader(this.#deps, id, election)))
  }

  #replication(replicas: number, { configs }: Pick<Topic, 'configs'>) {
    const { topics, node } = this.#deps
    const settings = topics.settingsOf(configs)
    return replicationFor({ configs, settings }, replicas, clusterSizeOf(node()))
  }

  get #view(): PlacementView {
    const { metadata, freeSpaceOf, lacksStore, isSick, conditions } = this.#deps.node()
    const isLive = (nodeId: NodeId) => metadata.nodes.get(nodeId)?.isUp === true
    return { metadata, isLive, freeSpaceOf, lacksStore, isSick, isRelapsing: conditions.isRelapsing }
  }
}

const topicIsGone: GrowOutcome = { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: 'the topic is gone' }

type Configs = ReadonlyMap<string, string>

export async function proposeConfigs(
  node: Proposer,
  { id, version, configs }: Pick<Topic, 'id' | 'version' | 'configs'>,
  replication: ReplicationConfig,
): Promise<Outcome> {
  return proposeAtLevel(node, { do: 'configureTopic', topicId: id, version, configs: listOf(configs), replication })
}

const listOf = (configs: Configs) => [...configs].map(([name, value]) => ({ name, value }))
