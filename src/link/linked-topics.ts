/** The topics of a link: finds them at the source, has the target create or update their copies, and finds the leaders. */
import { noTopicId, type TopicId } from '../base/ids.ts'
import { resourceTypes } from '../broker/admin/config-resources.ts'
import { isNeverLinked } from '../config/topic-names.ts'
import type { Clock } from '../io/clock.ts'
import { linkTopicsApi } from '../services/links/messages.ts'
import { apis } from '../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrorName } from '../wire/kafka-errors.ts'
import type { Body } from '../wire/messages/schema.ts'
import { type CopiedTopic, PartitionCopy } from './partition-copy.ts'
import { type ClusterMetadata, errorText, type RemoteCluster } from './remote-cluster.ts'
import { type Config, copiedConfigs, deleteRetentionIn, inheritsRetentionIn } from './source-configs.ts'

export interface LinkedTopicsDeps {
  readonly source: RemoteCluster
  readonly target: RemoteCluster
  readonly clock: Clock
  hasTopic(name: string): boolean
  /** How missing copies are created. If null, a topic without a copy is refused. */
  readonly creation: { readonly replicationFactor: number; readonly configs: readonly Config[] } | null
  report(text: string): void
}

export interface LinkedTopic extends CopiedTopic {
  /**
   * `waiting` may end by itself, and `refused` needs an operator. `promoted` includes a promotion that has only begun.
   */
  state: 'waiting' | 'copying' | 'refused' | 'promoted'
  /** Why the topic is waiting or refused. */
  reason: string
  readonly partitions: PartitionCopy[]
}

type SourceTopic = ClusterMetadata['topics'][number] & { readonly name: string }
type LinkResult = Body<typeof linkTopicsApi.response>['topics'][number]

const topicsAtOnce = 100
const refusals: ReadonlySet<KafkaErrorName> = new Set([
  'POLICY_VIOLATION',
  'TOPIC_AUTHORIZATION_FAILED',
  'UNKNOWN_TOPIC_OR_PARTITION',
  'INVALID_CONFIG',
  'INVALID_REPLICATION_FACTOR',
  'INVALID_TOPIC_EXCEPTION',
])

export function* slices<T>(all: readonly T[], size: number): Generator<readonly T[]> {
  for (let at = 0; at < all.length; at += size) yield all.slice(at, at + size)
}

export class LinkedTopics {
  readonly byName = new Map<string, LinkedTopic>()
  /** Known from the configs of its topics, because tidelog does not advertise its own APIs. */
  isSourceTidelog = false
  readonly #deps: LinkedTopicsDeps
  /** The remarks that were reported, by topic. */
  readonly #skipped = new WeakMap<LinkedTopic, string>()
  readonly #failures = new WeakMap<LinkedTopic, string>()

  constructor(deps: LinkedTopicsDeps) {
    this.#deps = deps
  }

  get copying(): LinkedTopic[] {
    return [...this.byName.values()].filter(({ state }) => state === 'copying')
  }

  /** Finds the leaders. With `isFull`, it first copies new topics, partition counts and configs. */
  async refresh(isFull: boolean): Promise<void> {
    const { source, target, hasTopic } = this.#deps
    const isWanted = ({ name, isInternal }: ClusterMetadata['topics'][number]) =>
      name !== null && !isInternal && !isNeverLinked(name) && hasTopic(name)
    const found = (await source.metadata(null)).topics.filter(isWanted) as SourceTopic[]
    const atSource = new Map(found.map(one => [one.name, one]))
    for (const topic of this.byName.values()) {
      if (!atSource.has(topic.name) && topic.state !== 'promoted')
        this.#set(topic, 'waiting', 'the source does not list it any more; its copy is kept')
    }
    if (isFull) for (const some of slices(found, topicsAtOnce)) await this.#link(some)
    const { copying } = this
    const copies = (await target.metadata(copying.map(({ name }) => name))).topics
    const atTarget = new Map(copies.map(one => [one.name, one]))
    for (const topic of copying) {
      const ofSource = atSource.get(topic.name)
      const isSame = topic.sourceId === noTopicId || ofSource?.topicId === topic.sourceId
      const [from, to] = [isSame ? ofSource : undefined, atTarget.get(topic.name)].map(
        one => new Map(one?.partitions.map(partition => [partition.partitionIndex, partition])),
      )
      for (const one of topic.partitions) {
        const { leaderId = -1, leaderEpoch = -1 } = from?.get(one.index) ?? {}
        one.follow(leaderId, leaderEpoch, to?.get(one.index)?.leaderId ?? -1)
      }
    }
  }

  async #link(found: readonly SourceTopic[]): Promise<void> {
    const { source, target, creation, clock } = this.#deps
    const resources = found.map(({ name }) => ({
      resourceType: resourceTypes.topic,
      resourceName: name,
      configurationKeys: null,
    }))
    const { results } = await source.ask(null, apis.describeConfigs, { resources })
    const described = new Map(results.map(one => [one.resourceName, one]))
    const sentMs = clock.nowMs()
    const topics = found.flatMap(({ name, topicId: sourceTopicId, partitions, errorCode }) => {
      const result = described.get(name) ?? { errorCode: -1, configs: [] }
      // A copy without its configs could delete records that the source keeps.
      if (errorCode !== 0 || result.errorCode !== 0) {
        const topic = this.byName.get(name) ?? this.#topic(name, sourceTopicId, noTopicId)
        const reason = `the source does not describe it: ${errorText(errorCode === 0 ? result : { errorCode })}`
        if (topic.state === 'waiting') this.#set(topic, 'waiting', reason)
        else this.#deps.report(`${name}: ${reason}`)
        return []
      }
      this.isSourceTidelog = result.configs.some(one => one.name.startsWith('tidelog.'))
      const configs = copiedConfigs(result.configs)
      const deleteRetentionMs = deleteRetentionIn(result.configs)
      const known = this.byName.get(name)?.partitions.map(({ tombstones }) => tombstones.completion) ?? []
      // A longer retention does not bring back what a shorter one has removed.
      const isValid = known.length > 0 && known.every(({ retentionMs }) => retentionMs === deleteRetentionMs)
      const completeAgeMs = isValid ? known.reduce((ms, { atMs }) => Math.max(ms, Math.ceil(sentMs - atMs)), 0) : -1
      const retention = { deleteRetentionMs, completeAgeMs, inheritsRetention: inheritsRetentionIn(result.configs) }
      return [{ name, sourceTopicId, partitions: partitions.length, configs, ...retention }]
    })
    const response = await target.ask(null, linkTopicsApi, {
      sourceClusterId: source.clusterId ?? '',
      creates: creation !== null,
      replicationFactor: creation?.replicationFactor ?? -1,
      ownConfigs: creation?.configs ?? [],
      topics,
    })
    for (const [i, asked] of topics.entries()) this.#apply(asked, response.topics[i] as LinkResult, sentMs)
  }

  #apply(asked: Body<typeof linkTopicsApi.request>['topics'][number], result: LinkResult, sentMs: number): void {
    const { name, sourceTopicId, partitions, deleteRetentionMs } = asked
    const isRefused = refusals.has(kafkaErrorName(result.errorCode))
    if (result.errorCode !== 0 && !isRefused) {
      const topic = this.byName.get(name) ?? this.#topic(name, sourceTopicId, noTopicId)
      const failure = errorText(result)
      if (topic.state === 'waiting') topic.reason = failure
      // One failure is usually a race with another copier, or an election.
      if (this.#failures.get(topic) === failure) this.#deps.report(`${name}: the target refuses: ${failure}; retrying`)
      this.#failures.set(topic, failure)
      this.#deps.target.rotate()
      return
    }
    const topic = this.#topic(name, sourceTopicId, result.topicId)
    this.#failures.delete(topic)
    topic.isCompacted ||= deleteRetentionMs >= 0
    const count = result.state === 'linked' ? partitions : 0
    while (topic.partitions.length < count) topic.partitions.push(new PartitionCopy(topic, topic.partitions.length))
    const stored = { atMs: sentMs - result.completeAgeMs, retentionMs: result.deleteRetentionMs }
    for (const one of topic.partitions)
      one.tombstones.update(deleteRetentionMs, result.completeAgeMs < 0 ? null : stored)
    if (isRefused) this.#set(topic, 'refused', result.errorMessage ?? errorText(result))
    else this.#set(topic, result.state === 'linked' ? 'copying' : 'promoted', '')
    const skipped = result.skipped.join(' ')
    if (skipped !== '' && skipped !== this.#skipped.get(topic))
      this.#deps.report(`${name}: not all of its configs are copied. ${skipped}`)
    this.#skipped.set(topic, skipped)
  }

  /** Returns the entry of the topic. A topic that either cluster has created again gets a new one. */
  #topic(name: string, sourceId: TopicId, targetId: TopicId): LinkedTopic {
    const known = this.byName.get(name)
    if (known?.sourceId === sourceId && known.targetId === targetId) return known
    for (const one of known?.partitions ?? []) one.cursor = null
    const topic: LinkedTopic = {
      name,
      sourceId,
      targetId,
      isCompacted: false,
      state: 'waiting',
      reason: '',
      partitions: [],
    }
    this.byName.set(name, topic)
    return topic
  }

  #set(topic: LinkedTopic, state: LinkedTopic['state'], reason: string): void {
    if (reason !== '' && reason !== topic.reason) this.#deps.report(`${topic.name} is not copied: ${reason}`)
    if (state !== 'copying') for (const one of topic.partitions) one.cursor = null
    Object.assign(topic, { state, reason })
  }
}
