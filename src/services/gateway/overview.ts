/**
 * A read-only view of the broker for operators and monitoring: topics, groups and their lag. It shows only what the
 * principal may describe. The caller passes the limits that bound its cost.
 */

import { type NodeId, noTopicId, type Offset } from '../../base/ids.ts'
import { accessRules, clusterResource, topicRules } from '../../broker/access/api-permissions.ts'
import { type ConfigSource, describeTopicConfigs } from '../../broker/admin/described-configs.ts'
import { metadataTopic } from '../../broker/handlers/describe-quorum.ts'
import { queueHealthApi, queueHealthNotes } from '../../broker/queues/queue-health.ts'
import type { LookupBudget, RecordTimestampCache } from '../../broker/records/record-timestamp-cache.ts'
import type { BrokerDeps } from '../../broker/request/context.ts'
import { type Handler, internalHandler } from '../../broker/request/handler.ts'
import { storageNodeCount } from '../../broker/request/replica-placement.ts'
import { type ShownMetrics, shownMetrics } from '../../config/shown-metrics.ts'
import { amazonsPrices, pricesOf, type StorePrices } from '../../config/store-prices.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { FirstOffsets } from '../../coordinator/groups/classic/queries.ts'
import type { GroupState, GroupType, ListedGroup } from '../../coordinator/groups/model/requests.ts'
import type { StateUsage } from '../../coordinator/state/state-memory.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { noNextRecord } from '../../engine/partition/next-record-time.ts'
import { apis } from '../../wire/api-keys.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { QueueSubsystem } from '../queues/node/node-queues.ts'
import type { ClusterRouting } from './cluster-routing.ts'
import {
  decodeView,
  encodeView,
  type GroupBounds,
  type GroupOffset,
  type GroupView,
  viewGroup,
  viewGroupApi,
} from './group-view.ts'
import { lagIn } from './lag.ts'
import { isKnown, type LeaderFacts, nothingToRead, type PartitionView, viewOf } from './leader-offsets.ts'
import type { Routing } from './routing.ts'

export interface TopicConfig {
  readonly value: string | null
  readonly source: 'topic' | 'broker' | 'default'
}

export interface BrokerOverviewDeps extends BrokerDeps {
  readonly routing: Routing
  readonly nodeQueues: Pick<QueueSubsystem, 'loaded' | 'service'>
  /** Reaches the groups and partitions of other nodes; null on a standalone node. */
  readonly cluster: ClusterRouting | null
}

export class BrokerOverview {
  readonly #deps: BrokerOverviewDeps
  readonly #times: RecordTimestampCache
  readonly #principal: string

  constructor(deps: BrokerOverviewDeps, times: RecordTimestampCache, principal: string) {
    this.#deps = deps
    this.#times = times
    this.#principal = principal
  }

  get shownMetrics(): ShownMetrics {
    return shownMetrics(this.#deps.configs)
  }

  get stateUsage(): Readonly<Record<'groups' | 'transactions', StateUsage>> {
    return { groups: this.#deps.groups.memory.usage, transactions: this.#deps.transactions.memory.usage }
  }

  get storePrices(): StorePrices {
    return pricesOf(this.#deps.configs.given.get('tidelog.store.prices') ?? amazonsPrices)
  }

  /** Returns the topics that the principal may describe, sorted by name. */
  topics(): readonly Topic[] {
    return this.#deps.storage.topics().filter(({ name }) => this.#maySee(name))
  }

  topic(name: string): Topic | null {
    const topic = this.#maySee(name) ? this.#deps.storage.topicByName(name) : undefined
    return topic ?? null
  }

  /** Returns the topic's configs sorted by name, or null if the principal lacks DESCRIBE_CONFIGS on the topic. */
  configsOf(topic: Topic): ReadonlyMap<string, TopicConfig> | null {
    if (!this.#deps.access.check(this.#principal, accessRules.describeConfigs, topic.name)) return null
    const described = describeTopicConfigs(this.#deps.configs, topic, storageNodeCount(this.#deps.storage))
    return new Map(described.map(({ name, value, source }) => [name, { value, source: sourceNames[source] }]))
  }

  /** Returns the leaders' views of the partitions, in the given order. */
  partitions(of: readonly PartitionApi[]): Promise<readonly PartitionView[]> {
    return this.#deps.routing.views(of)
  }

  /** Returns the other nodes that respond, and have no controller. */
  async nodesWithoutController(): Promise<NodeId[]> {
    const topics = [{ topicName: metadataTopic, partitions: [{ partitionIndex: 0 }] }]
    const responses = await this.#deps.forwarder.askOthers(apis.describeQuorum, { topics }, waitMs)
    return [...responses].flatMap(([nodeId, quorum]) =>
      quorum.topics[0]?.partitions[0]?.leaderId === -1 ? nodeId : [],
    )
  }

  /** Returns the groups that this node coordinates, sorted by name. The list is incomplete while groups are loading. */
  async groups(): Promise<Listed> {
    const { error, groups } = await this.#deps.groups.list()
    return { isComplete: error === 'NONE', groups: this.#seen(groups) }
  }

  /** Returns the groups of all nodes. Groups in the `leaderless` partitions of the offsets topic are missing. */
  async allGroups(): Promise<Listed & { readonly leaderless: readonly number[] }> {
    const before = this.#leaderless()
    const { isComplete, groups } = await this.#groupsOfNodes()
    const leaderless = before.length > 0 ? before : this.#leaderless()
    return { isComplete: isComplete && leaderless.length === 0, leaderless, groups }
  }

  #leaderless(): number[] {
    const { cluster, storage } = this.#deps
    if (cluster === null) return []
    const up = new Set(storage.nodes().flatMap(({ nodeId, isUp }) => (isUp ? nodeId : [])))
    const partitions = storage.topicByName(offsetsTopicName)?.partitions ?? []
    return partitions.flatMap(({ index, leader }) => (up.has(leader) ? [] : index))
  }

  async #groupsOfNodes(): Promise<Listed> {
    const { cluster, storage } = this.#deps
    const others = storage.nodes().filter(({ nodeId, isUp }) => isUp && nodeId !== storage.nodeId)
    const here = await this.groups()
    if (cluster === null || others.length === 0) return here
    const ask = ({ nodeId }: (typeof others)[number]) =>
      this.#deps.forwarder.askNode(nodeId, apis.listGroups, { statesFilter: [], typesFilter: [] }, waitMs)
    const responses = await Promise.all(others.map(ask))
    const all = new Map(here.groups.map(group => [group.groupId, group]))
    for (const { groupId, protocolType, groupState, groupType } of responses.flatMap(
      response => response?.groups ?? [],
    )) {
      all.set(groupId, { groupId, type: groupType as GroupType, protocolType, state: groupState as GroupState })
    }
    const isComplete = here.isComplete && responses.every(response => response?.errorCode === kafkaErrors.NONE)
    return { isComplete, groups: this.#seen([...all.values()]) }
  }

  /** Returns the problems that the responding nodes report for their queues. */
  async queueNotes(): Promise<readonly ClusterNote[]> {
    const { forwarder, storage, nodeQueues } = this.#deps
    const byNode = new Map([
      [storage.nodeId, nodeQueues.loaded.health()],
      ...(await forwarder.askOthers(queueHealthApi, {}, waitMs)),
    ])
    return queueHealthNotes(byNode, ({ groupId, topic }) => this.#maySeeGroup(groupId) && this.#mayDescribe(topic))
  }

  /** Names the tenants at their limit on bytes. A tenant's user learns only of its own. */
  tenantNotes(): ClusterNote[] {
    const { access, storage } = this.#deps
    const { tenants } = storage.security.state
    const own = access.tenantOf?.(this.#principal)?.name
    const seesAll = access.check(this.#principal, accessRules.describeAcls, clusterResource)
    const [first, ...others] = [...tenants.byName.values()].filter(
      tenant => (seesAll || tenant.name === own) && tenants.isFull(tenant),
    )
    if (first === undefined) return []
    const more = others.length === 0 ? '' : ` (and ${others.length} more)`
    const message = `the tenant ${first.name}${more} has reached its limit on bytes, so its topics refuse new records. Delete records, or have the limit raised; 'tidelog tenant ls' shows the usage.${tenants.tablesTextOf(first.name)}`
    return [{ code: 'TENANT_FULL', message }]
  }

  #seen(groups: readonly ListedGroup[]): readonly ListedGroup[] {
    const seen = groups.filter(({ groupId }) => this.#maySeeGroup(groupId))
    return seen.sort((a, b) => (a.groupId < b.groupId ? -1 : 1))
  }

  /**
   * Returns a group's view from its coordinator. Null if the group does not exist or the principal may not describe it.
   */
  async group(groupId: string, bounds: GroupBounds): Promise<GroupView | 'LOADING' | null> {
    if (!this.#maySeeGroup(groupId)) return null
    const { cluster } = this.#deps
    if (cluster === null || cluster.coordinates(groupId)) return this.groupHere(groupId, bounds)
    const { offsetsMax, lookups } = bounds
    const response = await viewGroup(this.#deps.forwarder, { groupId, offsetsMax, lookupsMax: lookups.left })
    const error = response === null ? 'COORDINATOR_NOT_AVAILABLE' : kafkaErrorName(response.errorCode)
    if (error === 'GROUP_ID_NOT_FOUND') return null
    if (response === null || error !== 'NONE') return 'LOADING'
    const view = decodeView(groupId, response)
    const offsets = view.offsets.filter(({ topic }) => this.#mayDescribe(topic))
    return { ...view, offsets }
  }

  /** Returns the view of a group that this node coordinates. */
  async groupHere(groupId: string, bounds: GroupBounds): Promise<GroupView | 'LOADING' | null> {
    const described = await this.#deps.groups.view(groupId)
    if (described.error === 'GROUP_ID_NOT_FOUND') return null
    if (described.error !== 'NONE') return 'LOADING'
    const maySee = (topic: string) => this.#mayDescribe(topic)
    const committed = await this.#deps.groups.firstOffsets(groupId, maySee, bounds.offsetsMax)
    if (typeof committed === 'string') return 'LOADING'
    const placed = committed.offsets.flatMap(one => this.#placed(one) ?? [])
    const facts = await this.#factsOf(placed, bounds.lookups)
    const offsets: GroupOffset[] = []
    for (const [i, one] of placed.entries()) offsets.push(await this.#behind(one, facts[i] ?? null, bounds.lookups))
    return { described, offsets, leftOut: committed.total - committed.offsets.length }
  }

  /** Pairs a committed offset with its partition. Returns null if the topic was deleted or recreated. */
  #placed(committed: Committed): Placed | null {
    const { topic, partition, value } = committed
    const log = this.#deps.storage.topicByName(topic)?.partitions[partition]
    const isSame = log !== undefined && (value.topicId === noTopicId || log.topicId === value.topicId)
    return isSame ? { committed, log } : null
  }

  /**
   * Requests the offset ranges and record timestamps of partitions that other nodes lead. Timestamps that are already
   * cached are not requested.
   */
  async #factsOf(placed: readonly Placed[], lookups: LookupBudget): Promise<readonly (LeaderFacts | null)[]> {
    const { cluster, storage } = this.#deps
    if (cluster === null) return []
    const asked = placed.map(({ log, committed }) => {
      const { offset } = committed.value
      const first = Math.max(offset, log.logStartOffset) as Offset
      const isWanted = log.leader !== storage.nodeId && !this.#times.has(log, first) && lookups.left > 0
      if (isWanted) lookups.left--
      return { partition: log, timeOf: isWanted ? offset : -1 }
    })
    const facts = await cluster.facts(asked)
    for (const [i, { partition, timeOf }] of asked.entries()) {
      const told = facts[i] ?? null
      if (told === null || told.writtenMs === -1) continue
      const time = told.writtenMs === nothingToRead ? noNextRecord : told.writtenMs
      this.#times.remember(partition, Math.max(timeOf, told.start) as Offset, viewOf(partition, told), time)
    }
    return facts
  }

  async #behind({ log, committed }: Placed, facts: LeaderFacts | null, lookups: LookupBudget): Promise<GroupOffset> {
    const { topic, partition, value } = committed
    const { offset, metadata } = value
    const view = viewOf(log, facts)
    const { highWatermark: end, logStartOffset } = view
    // As in Kafka's tools, the lag includes records that were deleted before the group read them.
    const lag = lagIn(view, offset, 'withDeleted')
    if (!isKnown(this.#deps.storage, log, view))
      return { topic, partition, offset, metadata, end, lag, lagSeconds: null, unknown: true }
    const first = Math.max(offset, logStartOffset) as Offset
    const writtenMs = first >= end ? noNextRecord : await this.#times.of(log, first, view, lookups)
    const lagSeconds = writtenMs === null ? null : Math.max(this.#deps.clock.nowMs() - writtenMs, 0) / 1000
    return { topic, partition, offset, metadata, end, lag, lagSeconds }
  }

  #maySee(topic: string): boolean {
    return this.#deps.access.check(this.#principal, accessRules.metadata, topic)
  }

  #mayDescribe(topic: string): boolean {
    return this.#deps.access.check(this.#principal, topicRules.describe, topic)
  }

  #maySeeGroup(groupId: string): boolean {
    return this.#deps.access.check(this.#principal, accessRules.describeGroups, groupId)
  }
}

/** Handles other nodes' requests for a group that this node coordinates. */
export function viewGroupHandler(overview: BrokerOverview): Handler {
  const nothing = (error: KafkaErrorName) => ({ ...failureOf(viewGroupApi, error), state: 'Dead' })
  return internalHandler(
    viewGroupApi,
    async ({ groupId, offsetsMax, lookupsMax }) => {
      const view = await overview.groupHere(groupId, { offsetsMax, lookups: { left: lookupsMax } })
      if (view === null) return nothing('GROUP_ID_NOT_FOUND')
      return view === 'LOADING' ? nothing('NOT_COORDINATOR') : encodeView(view)
    },
    nothing,
  )
}

type Committed = FirstOffsets['offsets'][number]

interface Placed {
  readonly committed: Committed
  readonly log: PartitionApi
}

interface Listed {
  readonly isComplete: boolean
  readonly groups: readonly ListedGroup[]
}

/** Timeout of requests to other nodes. */
const waitMs = 1_500

const sourceNames = { 1: 'topic', 2: 'broker', 3: 'broker', 4: 'broker', 5: 'default' } as const satisfies Record<
  ConfigSource,
  TopicConfig['source']
>
