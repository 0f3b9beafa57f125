/**
 * The linked topics on one node: the partitions that it leads, their part in the health report, and promotions.
 *
 *     linked ──PromoteTopic──► promoting ──every leader has reported its end──► promoted
 *
 * Both steps are changes of the metadata. The leader of a topic's first partition finishes a promotion that it finds
 * begun, so a promotion survives the loss of the command and of any node.
 */

import { isClosed } from '../../base/errors.ts'
import { canWait } from '../../base/faults.ts'
import type { LeaderEpoch, NodeId, Offset, TopicId } from '../../base/ids.ts'
import { asPromoted, asPromoting, isLinked } from '../../config/topic-link.ts'
import { atNodes } from '../../engine/api/at-nodes.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import { LedPartitions, type PartitionWork } from '../../engine/api/led-partitions.ts'
import type { PartitionApi, Storage, Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'
import { LinkedPartition } from './linked-partition.ts'
import {
  describeLinksApi,
  type FinishResult,
  failure,
  finishCopyApi,
  type LinkStatus,
  type PartitionStatus,
} from './messages.ts'

export interface NodeLinksDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly forwarder: RequestForwarder
  readonly onFatal: (error: unknown) => void
}

/** A copier reports every five seconds, so this silence outlasts a restart of the copier or a failover of the source. */
export const silentMsMax = 60_000
const scanMs = 1000
const finishMsMax = 3000
const responseMsMax = 2000
const retryMs = 100

export class NodeLinks {
  readonly #lifetime: ServiceLifetime
  readonly #deps: NodeLinksDeps
  readonly #partitions = new WeakMap<PartitionApi, LinkedPartition>()
  readonly #led: LedPartitions<PartitionWork>
  readonly #finishing = new Map<TopicId, Promise<void>>()

  constructor(deps: NodeLinksDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    deps.storage.health.addNotes(() => this.#notes())
    this.#led = new LedPartitions(deps.storage, this.#lifetime)
    const isWanted = () => this.#led.topics().length > 0
    this.#led.run({
      wanted: ({ settings, partitions }) => (isLinked(settings) ? partitions : []),
      start: (_topic, partition) => ({ partition }),
      onChange: () => this.#lifetime.repeat(scanMs, () => this.#scan(), isWanted),
    })
  }

  stop(): void {
    this.#lifetime.end()
  }

  partition(store: PartitionApi): LinkedPartition {
    const known = this.#partitions.get(store) ?? new LinkedPartition(store, this.#deps.storage, this.#deps.clock)
    this.#partitions.set(store, known)
    return known
  }

  /** The linked topics of which this node leads partitions, with those partitions. */
  led(topics = this.#deps.storage.topics()): LinkStatus[] {
    return topics.flatMap(topic => {
      const partitions = this.#ledOf(topic).map(store => this.partition(store).status())
      return partitions.length === 0 ? [] : { ...headOf(topic), partitions }
    })
  }

  /** Describes those of the topics that are or were linked, as their leaders see them. */
  async describe(topics: readonly Topic[]): Promise<LinkStatus[]> {
    const { storage, forwarder } = this.#deps
    const linked = topics.filter(({ settings }) => isLinked(settings))
    const names = linked.map(({ name }) => name)
    const leaders = new Set(linked.flatMap(({ partitions }) => partitions.map(({ leader }) => leader)))
    const others = [...leaders].filter(nodeId => nodeId >= 0 && nodeId !== storage.nodeId)
    const asked = others.map(nodeId => forwarder.askNode(nodeId, describeLinksApi, { names }, responseMsMax))
    const told = [...(await Promise.all(asked)).flatMap(response => response?.topics ?? []), ...this.led(linked)]
    const known = new Map(
      told.flatMap(({ name, partitions }) => partitions.map(one => [`${name} ${one.partition}`, one])),
    )
    return topics.flatMap(topic => {
      const { link } = topic.settings
      if (link === undefined) return []
      const partitions = topic.partitions.map(({ index: partition }): PartitionStatus => {
        const end = link.state === 'promoted' ? (link.ends.get(partition)?.offset ?? 0) : -1
        const unknown = { partition, end, lag: -1, silentMs: -1, problem: null, openProducers: [] }
        return known.get(`${topic.name} ${partition}`) ?? unknown
      })
      return { ...headOf(topic), partitions }
    })
  }

  /** Returns whether the topic is promoted by `untilMs`. */
  async promote(topicId: TopicId, untilMs: number): Promise<boolean> {
    const { storage, clock } = this.#deps
    const stateNow = () => storage.topicById(topicId)?.settings.link?.state
    while (!this.#lifetime.isOver && clock.monotonicMs() < untilMs) {
      const topic = storage.topicById(topicId)
      const state = stateNow()
      if (topic === undefined || state === 'promoted') break
      if (state === 'linked') await storage.configureTopic(topicId, topic.version, asPromoting(topic.configs))
      else await this.#finish(topic)
      if (stateNow() === state) await sleep(clock, retryMs)
    }
    return stateNow() === 'promoted'
  }

  finishHere(store: PartitionApi): Promise<FinishResult> {
    return this.partition(store).finish(this.#deps.clock.monotonicMs() + finishMsMax)
  }

  /** One attempt to finish a promotion. */
  #finish(topic: Topic): Promise<void> {
    const attempt =
      this.#finishing.get(topic.id) ??
      this.#collectEnds(topic)
        .catch(error => {
          if (!canWait(error) && !isClosed(error)) throw error
        })
        .finally(() => this.#finishing.delete(topic.id))
    this.#finishing.set(topic.id, attempt)
    return attempt
  }

  async #collectEnds({ id: topicId, version, configs, partitions }: Topic): Promise<void> {
    const { storage, forwarder } = this.#deps
    const results = await atNodes<PartitionApi, FinishResult>(partitions, {
      self: storage.nodeId,
      nodeOf: ({ leader }) => leader,
      here: store => this.finishHere(store),
      there: async (nodeId: NodeId, stores) => {
        const request = { topicId, partitions: stores.map(({ index }) => index) }
        return (await forwarder.askNode(nodeId, finishCopyApi, request, finishMsMax + responseMsMax))?.partitions
      },
      unreachable: failure('LEADER_NOT_AVAILABLE'),
    })
    if (this.#lifetime.isOver || results.some(({ errorCode = 0 }) => errorCode !== 0)) return
    const ends = results.map(one => ({ offset: one.offset as Offset, leaderEpoch: one.leaderEpoch as LeaderEpoch }))
    await storage.configureTopic(topicId, version, asPromoted(configs, ends))
  }

  #scan(): void {
    for (const topic of this.#led.topics()) {
      const led = this.#ledOf(topic)
      // Starts the count of each silence, even if no copier ever reaches this leader.
      for (const store of led) this.partition(store).news()
      if (topic.settings.link?.state === 'promoting' && led[0]?.index === 0)
        this.#finish(topic).catch(this.#deps.onFatal)
    }
  }

  #ledOf({ settings, partitions }: Topic): PartitionApi[] {
    return isLinked(settings) ? partitions.filter(({ isReady }) => isReady) : []
  }

  /** The notes name no topic, because they are shown without a check of the topics' ACLs. */
  #notes(): ClusterNote[] {
    const all = this.led(this.#led.topics()).flatMap(({ state, partitions }) => (state === 'linked' ? partitions : []))
    const stopped = all.filter(({ problem }) => problem !== null)
    const silent = all.filter(({ problem, silentMs }) => problem === null && silentMs > silentMsMax)
    const some = ({ length }: readonly unknown[]) =>
      `${length} linked ${length === 1 ? 'partition' : 'partitions'} at node ${this.#deps.storage.nodeId}`
    const notes: ClusterNote[] = []
    if (stopped.length > 0) {
      const message = `the link has stopped copying ${some(stopped)}; 'tidelog link ls' shows the reason`
      notes.push({ code: 'LINK_STOPPED', message })
    }
    if (silent.length > 0) {
      const minutes = Math.floor(silent.reduce((max, { silentMs }) => Math.max(max, silentMs), 0) / 60_000)
      const message = `nothing was copied to ${some(silent)} for ${minutes} min; check that 'tidelog link copy' runs and reaches the source. 'tidelog link ls' shows the topics`
      notes.push({ code: 'LINK_SILENT', message })
    }
    return notes
  }
}

function headOf({ name, settings: { link } }: Topic) {
  return { name, state: link?.state ?? '', sourceClusterId: link?.clusterId ?? '' }
}
