/**
 * The topic and partition objects of this node. Every node creates, updates and closes them as the metadata changes.
 */

import type { TopicId } from '../base/ids.ts'
import type { PartitionId } from '../chain/segment.ts'
import { transactionTopicName } from '../cluster/commands.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { Topic as TopicRecord } from '../cluster/state/topics.ts'
import { type DynamicConfigs, noDynamicConfigs } from '../config/configs.ts'
import { topicDefaultsIn } from '../config/dynamic-configs.ts'
import { canCollide, collisionKey, isForeignAuditTopic, isInternalTopic } from '../config/topic-names.ts'
import type { TopicSettings } from '../config/topic-settings.ts'
import type { Clock } from '../io/clock.ts'
import { within } from '../io/waits.ts'
import type { LocalReplicas, ReplicaSettings } from '../node/local-replicas.ts'
import type { Node } from '../node/node.ts'
import { listOf } from '../restore/missing-records.ts'
import { noTenants, type Tenants } from '../security/tenants.ts'
import type { BrokerEvent } from './api/events.ts'
import type { Topic } from './api/storage.ts'
import { Partition } from './partition/partition.ts'
import type { PartitionDeps } from './partition/state.ts'
import { isTieredTopic } from './tiering/upload-queue.ts'

export interface OpenTopicRegistryDeps {
  readonly node: () => Node
  /** Returns null during crash recovery, before the `Node` exists. */
  readonly metadata: () => Metadata | null
  /** Computes a topic's settings from its config overrides. */
  readonly settingsOf: (configs: Configs) => TopicSettings
  /** The dynamic broker configs. Returns a new object when they have changed. */
  readonly dynamic: () => DynamicConfigs
  /** The dependencies that all partitions of the node share. */
  readonly partitionDeps: () => Omit<PartitionDeps, 'settings'>
}

type Configs = ReadonlyMap<string, string>

const noConfigs: Configs = new Map()

export class OpenTopicRegistry {
  readonly #deps: OpenTopicRegistryDeps
  readonly #topics = new Map<TopicId, OpenTopic>()
  /**
   * Caches topic settings, because startup requests the settings of thousands of partitions before their topics are
   * open.
   */
  #known = { dynamic: noDynamicConfigs, defaults: noConfigs, settings: new WeakMap<Configs, TopicSettings>() }
  /** The dynamic broker configs from which the open topics have their defaults. */
  #followed = noDynamicConfigs
  #followedTenants = noTenants
  /** The last result of `sorted`, and the topics that have been opened since. */
  #sorted = { topics: [] as readonly OpenTopic[], added: new Set<TopicId>(), isCurrent: true }
  /** Concurrent requests can create colliding names, so a key may have several. */
  readonly #namesByCollisionKey = new Map<string, readonly string[]>()

  constructor(deps: OpenTopicRegistryDeps) {
    this.#deps = deps
  }

  settingsOf(configs: Configs = noConfigs): TopicSettings {
    const dynamic = this.#deps.dynamic()
    if (dynamic !== this.#known.dynamic) {
      const defaults = new Map([...topicDefaultsIn(dynamic)].map(([name, { value }]) => [name, value]))
      this.#known = { dynamic, defaults, settings: new WeakMap() }
    }
    const { defaults, settings: known } = this.#known
    const settings = known.get(configs) ?? this.#withDefaults(configs, defaults)
    known.set(configs, settings)
    return settings
  }

  /**
   * A dynamic default ranks below the topic's own configs and above everything else, so it can be passed in as if it
   * were a topic config. But only a retention of the topic's own ends the holds of queues.
   */
  #withDefaults(configs: Configs, defaults: Configs): TopicSettings {
    const own = this.#deps.settingsOf(configs)
    if (defaults.size === 0) return own
    return { ...this.#deps.settingsOf(new Map([...defaults, ...configs])), queueHolds: own.queueHolds }
  }

  /** Whether dynamic broker configs or tenants have changed since the last `follow`. */
  get hasNewDefaults(): boolean {
    return this.#deps.dynamic() !== this.#followed || this.#tenants.byName !== this.#followedTenants
  }

  get #tenants() {
    return this.#deps.node().metadata.security.tenants
  }

  /** The log settings of a topic; the defaults if this node does not know the topic yet. */
  logSettings(id: TopicId): ReplicaSettings {
    const record = this.#deps.metadata()?.topics.get(id)
    const settings = this.#topics.get(id)?.settings ?? this.settingsOf(record?.configs)
    return {
      indexIntervalBytes: settings.indexIntervalBytes,
      // After a crash, replication assumes that a replica has all acknowledged records unless the metadata says
      // `relaxed`. So the log keeps syncing until the metadata has that setting. The transaction log always syncs,
      // because an outcome must not be lost once a partition has its marker.
      isRelaxed:
        settings.flush === 'relaxed' && record?.replication.flush === 'relaxed' && record.name !== transactionTopicName,
      hasCommits: record !== undefined && isInternalTopic(record.name),
      fileDeleteDelayMs: settings.fileDeleteDelayMs,
    }
  }

  /** In order of name. */
  sorted(): readonly OpenTopic[] {
    const { topics: former, added, isCurrent } = this.#sorted
    if (isCurrent) return former
    // The former order comes first, because a list that is almost in order is sorted in linear time.
    const topics = [...former.map(({ id }) => id).filter(id => !added.has(id)), ...added]
      .map(id => this.#topics.get(id))
      .filter(topic => topic !== undefined)
      .sort((a, b) => (a.name < b.name ? -1 : 1))
    this.#sorted = { topics, added: new Set(), isCurrent: true }
    return topics
  }

  collidingName(name: string): string | undefined {
    return this.#namesByCollisionKey.get(collisionKey(name))?.find(other => other !== name)
  }

  byId(id: TopicId): OpenTopic | undefined {
    return this.#topics.get(id)
  }

  all(): OpenTopic[] {
    return [...this.#topics.values()]
  }

  /** The topic's metadata, or undefined if the topic is unknown or being deleted. */
  recordOf(id: TopicId): TopicRecord | undefined {
    const record = this.#deps.node().metadata.topics.get(id)
    return record?.isDeleting === false ? record : undefined
  }

  /**
   * Opens, updates or closes the `changed` topics to match the metadata. Null means that any topic may have changed.
   * Returns the topics that it has followed, in the same form.
   */
  follow(changed: ReadonlySet<TopicId> | null): ReadonlySet<TopicId> | null {
    const { topics } = this.#deps.node().metadata
    const { hasNewDefaults } = this
    this.#followed = this.#deps.dynamic()
    this.#followedTenants = this.#tenants.byName
    const followed = hasNewDefaults ? null : changed
    for (const id of followed ?? new Set([...topics.keys(), ...this.#topics.keys()]))
      this.#followOne(id, hasNewDefaults)
    return followed
  }

  #followOne(id: TopicId, hasNewDefaults: boolean): void {
    const record = this.recordOf(id)
    const before = this.#topics.get(id)
    const partitions = [...(before?.partitions ?? [])]
    const dropped = partitions.splice(record?.partitions.length ?? 0)
    if (record === undefined && before !== undefined) this.#remove(before)
    // A topic loses single partitions when the cluster's metadata replaces that of a newer backup.
    for (const partition of dropped) {
      partition.close()
      this.#deps.partitionDeps().replicas.forget(partition)
    }
    if (record === undefined) return
    const current = before?.current ?? { settings: this.#settingsOfTopic(record) }
    const isChanged = before !== undefined && (hasNewDefaults || before.configs !== record.configs)
    if (isChanged) current.settings = this.#settingsOfTopic(record)
    // The settings must be current by now, because new partitions may read them as soon as they are created.
    for (let index = partitions.length; index < record.partitions.length; index++) {
      const deps = { ...this.#deps.partitionDeps(), settings: () => current.settings }
      partitions.push(new Partition({ topicId: id, index }, deps))
    }
    // Groups compare the list of topics by identity, so a new leader or segment must not replace it.
    if (isChanged || before?.version !== record.version || before.partitions.length !== partitions.length)
      this.#put(openTopic(record, current, partitions, () => this.#tenants))
    for (const partition of partitions) partition.recordChanged()
    if (isChanged) for (const partition of partitions) partition.settingsChanged()
  }

  #put(topic: OpenTopic): void {
    const { id, name } = topic
    const isNew = !this.#topics.has(id)
    this.#topics.set(id, topic)
    this.#sorted.isCurrent = false
    if (isNew) this.#sorted.added.add(id)
    if (!isNew || !canCollide(name)) return
    const key = collisionKey(name)
    this.#namesByCollisionKey.set(key, [...(this.#namesByCollisionKey.get(key) ?? []), name])
  }

  #remove({ id, name }: OpenTopic): void {
    this.#topics.delete(id)
    this.#sorted.isCurrent = false
    this.#sorted.added.delete(id)
    const key = collisionKey(name)
    const names = this.#namesByCollisionKey.get(key) ?? []
    // Remove only one entry: a name is listed twice if a new topic of that name was opened before this removal.
    if (names.length > 1) this.#namesByCollisionKey.set(key, names.toSpliced(names.indexOf(name), 1))
    else this.#namesByCollisionKey.delete(key)
  }

  /**
   * A tiered topic rolls its segments at least as often as tiered storage requires, because until the roll its records
   * are only on disks. A tenant's limit on bytes caps the size of its segments.
   */
  #settingsOfTopic({ name, configs }: TopicRecord): TopicSettings {
    const configured = this.settingsOf(configs)
    const share = this.#tenants.segmentBytesMaxOf(name)
    // Only sealed segments are compacted, so a single roll must not fill the tenant.
    const quarter = Math.max(Math.floor(share / 4), configured.maxMessageBytes)
    const segmentBytes = configured.compacts ? Math.min(share, quarter) : share
    const settings = segmentBytes < configured.segmentBytes ? { ...configured, segmentBytes } : configured
    const rollMs = this.#deps.partitionDeps().tiering?.deps.settings.rollMs ?? -1
    if (rollMs < 0 || !isTieredTopic({ internal: isInternalTopic(name), settings })) return settings
    return { ...settings, segmentMs: Math.min(settings.segmentMs, rollMs) }
  }
}

export interface OpenTopic extends Topic {
  readonly partitions: readonly Partition[]
  /** The settings that the partitions use. Changed in place, so that they see a change immediately. */
  readonly current: { settings: TopicSettings }
}

function openTopic(
  { id, name, version, configs, replication }: TopicRecord,
  current: { settings: TopicSettings },
  partitions: readonly Partition[],
  tenants: () => Tenants,
): OpenTopic {
  return {
    id,
    name,
    version,
    internal: isInternalTopic(name) && !isForeignAuditTopic(name, configs),
    configs,
    settings: current.settings,
    replicationFactor: replication.replicas,
    partitions,
    current,
    whyFull: () => tenants().whyNoRecords(name),
    fullness: () => tenants().fullnessOf(name),
  }
}

/**
 * Logs how much data a node deletes at startup because the cluster does not know the topics. Without this message the
 * deletion would be unexplained, as no client requested it from this node.
 */
export function reportUnknown(
  partitions: readonly PartitionId[],
  replicas: Pick<LocalReplicas, 'logOf'>,
  onEvent: ((event: BrokerEvent) => void) | undefined,
): void {
  const topics = new Map<TopicId, { partitions: number; records: number; bytes: number; ranges: string[] }>()
  for (const partition of partitions) {
    const topic = topics.get(partition.topicId) ?? { partitions: 0, records: 0, bytes: 0, ranges: [] }
    topics.set(partition.topicId, topic)
    topic.partitions += 1
    const held: { readonly from: number; to: number }[] = []
    for (const { base, nextOffset, bytes } of replicas.logOf(partition).replicas) {
      topic.records += nextOffset - base
      topic.bytes += bytes
      const last = held.at(-1)
      if (last?.to === base) last.to = nextOffset
      else if (nextOffset > base) held.push({ from: base, to: nextOffset })
    }
    for (const { from, to } of held) topic.ranges.push(`${from} to ${to - 1} of partition ${partition.index}`)
  }
  for (const [topicId, { ranges, ...amount }] of topics)
    onEvent?.({ event: 'topic unknown', topicId, ...amount, offsets: listOf(ranges) })
}

const takeoverMsMax = 5000

/**
 * Waits for diskless partitions, which have no leader until their journal is taken over. An unreachable object store
 * delays the other topics by at most `takeoverMsMax`.
 */
export async function whenTakenOver(clock: Clock, topics: OpenTopicRegistry): Promise<void> {
  const waiting = topics.all().flatMap(topic => topic.partitions.filter(one => one.isStored && !one.isReady))
  if (waiting.length > 0) await within(clock, takeoverMsMax, Promise.all(waiting.map(one => one.whenReady())))
}
