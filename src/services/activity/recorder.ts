/**
 * Records one node's traffic and lag of the last hour, and responds to the requests in `messages.ts`. A timer fires
 * once per ten-second slot. While nothing is written or read, the recorder scans no partitions and sends no requests.
 */

import type { NodeId, TopicId } from '../../base/ids.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import type { Engine } from '../../engine/engine.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { CounterDeltaWindow } from './counter-window.ts'
import { type LagDeps, measureLag, rangeHere } from './measure-lag.ts'
import type { historyApi } from './messages.ts'
import { type Members, NodeEventLog } from './node-events.ts'
import { LagSample, MetricsHistoryBuffer, noTraffic, RateSample, slotMs, sumTraffic } from './ring.ts'
import { TopicRateMeters } from './topic-meters.ts'

/** Facts about the process, supplied by the program that hosts the broker. */
export interface ProcessFacts {
  readonly version: () => string
  readonly memoryBytes: () => number
}

export interface NodeMetricsRecorderDeps extends Pick<LagDeps, 'groups' | 'askEnds'> {
  readonly engine: Engine
  readonly clock: Clock
  readonly facts: ProcessFacts
  readonly onFault: (error: unknown) => void
}

const idleRates = new RateSample([])

export class NodeMetricsRecorder {
  readonly events: NodeEventLog
  readonly #lifetime: ServiceLifetime
  readonly #deps: NodeMetricsRecorderDeps
  readonly #ring = new MetricsHistoryBuffer()
  readonly #meters: TopicRateMeters
  readonly #storeUse: CounterDeltaWindow
  readonly #startedMs: number
  /** Detects idle periods: a sum of counters that changes with every append, read and metadata command on this node. */
  #changes = -1
  /** Number of consecutive ten-second slots without activity on this node, and in the whole cluster. */
  readonly #quietSlots = { node: 0, cluster: 0 }
  #lag: LagSample | null = null
  #isMeasuringLag = false

  constructor(deps: NodeMetricsRecorderDeps) {
    const { engine, clock } = deps
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(clock, engine.health.failureSources)
    this.#meters = new TopicRateMeters(clock)
    this.#storeUse = new CounterDeltaWindow(clock, () => storeCountsOf(engine))
    this.#startedMs = clock.monotonicMs()
    this.events = new NodeEventLog(engine.nodeId, membersOf(engine), clock.nowMs())
    this.#lifetime.onEnd(engine.onChange(() => this.#noteMembers()))
    this.#schedule(0)
  }

  stop(): void {
    this.#lifetime.end()
  }

  topicActivity(topicIds: readonly TopicId[]) {
    const topics = topicIds.map(id => {
      const topic = this.#deps.engine.topicById(id)
      if (topic === undefined) return { ...noTraffic, lastWriteMs: -1 }
      return { ...this.#meters.current(topic), lastWriteMs: this.#lastWriteMs(topic) }
    })
    return { topics }
  }

  history({ firstSlot, topicIds, groupIds }: Body<(typeof historyApi)['request']>) {
    const topics = topicIds === null ? null : new Set(topicIds)
    return {
      startedAtMs: this.#deps.clock.nowMs() - this.#uptimeMs,
      current: this.#current(topics),
      points: this.#ring.points(firstSlot, { topics, groups: groupIds === null ? null : new Set(groupIds) }),
      groupIds: this.#ring.groupIds(),
    }
  }

  partitionEnds(partitions: readonly Pick<PartitionApi, 'topicId' | 'index'>[]) {
    const { engine } = this.#deps
    return {
      ranges: partitions.map(({ topicId, index }) => rangeHere(engine, engine.topicById(topicId)?.partitions[index])),
    }
  }

  async nodeFacts() {
    const { engine, facts } = this.#deps
    const [{ totalBytes = 0, usableBytes: freeBytes = 0 } = {}] = await engine.logDirs()
    let storedBytes = 0
    for (const { partitions } of engine.topics())
      for (const partition of partitions) storedBytes += partition.storedBytes
    return {
      version: facts.version(),
      uptimeMs: this.#uptimeMs,
      memoryBytes: facts.memoryBytes(),
      disk: { totalBytes, freeBytes, storedBytes, isFull: engine.figures().isDiskFull },
      current: this.#current(null),
    }
  }

  nodeEvents() {
    this.#noteMembers()
    return { events: this.events.all }
  }

  /** Returns this node's object store requests of the last few minutes. */
  storeUse() {
    const { ms, counts } = this.#storeUse.risen()
    const rows = (wanted: StoreCount) =>
      [...counts].flatMap(([name, count]) => {
        const [kind, operation = '', of = ''] = name.split(' ')
        return kind === wanted ? { operation, of, count } : []
      })
    return {
      measuredMs: ms,
      producedBytes: rows('produced').reduce((sum, { count }) => sum + count, 0),
      requests: rows('use').map(({ of: purpose, ...row }) => ({ ...row, purpose })),
      topicRequests: rows('topic').map(({ of, ...row }) => ({ ...row, topicId: of as TopicId })),
    }
  }

  get #uptimeMs(): number {
    return this.#deps.clock.monotonicMs() - this.#startedMs
  }

  #current(selected: ReadonlySet<TopicId> | null) {
    const topics = this.#deps.engine.topics().filter(({ id, internal }) => selected?.has(id) ?? !internal)
    return sumTraffic(topics.map(topic => this.#meters.current(topic)))
  }

  /**
   * Estimates the time of the topic's last write from two sources. The newest record timestamp is exact unless the
   * producer set a different time. The time at which this node observed the write may be up to ten seconds late.
   */
  #lastWriteMs(topic: Topic): number {
    const newestMs = this.#newestMs(topic)
    const observedMs = this.#meters.writtenAtMs(topic) ?? newestMs
    return observedMs - newestMs > slotMs ? observedMs : Math.min(newestMs, observedMs)
  }

  /**
   * Returns the newest timestamp in the partitions that this node leads, or -1. It is capped at the current time,
   * because producers can set future timestamps.
   */
  #newestMs({ partitions }: Topic): number {
    const { engine, clock } = this.#deps
    let newestMs = -1
    for (const partition of partitions) {
      if (partition.leader !== engine.nodeId || partition.highWatermark === 0) continue
      const timed = (countMax?: number) => partition.segments(countMax).findLast(one => one.maxTimestamp >= 0)
      newestMs = Math.max(newestMs, (timed(2) ?? timed())?.maxTimestamp ?? -1)
    }
    return Math.min(newestMs, clock.nowMs())
  }

  #noteMembers(): void {
    this.events.update(membersOf(this.#deps.engine), this.#deps.clock.nowMs())
  }

  /**
   * Sets the timer for the end of the current time slot. `marginMs` keeps a timer that fired slightly early from ending
   * the same slot twice.
   */
  #schedule(marginMs: number): void {
    const { clock } = this.#deps
    const nowMs = clock.nowMs()
    const endMs = (Math.floor((nowMs + marginMs) / slotMs) + 1) * slotMs
    this.#lifetime.schedule(endMs - nowMs, () => {
      this.#schedule(slotMs / 2)
      this.#lifetime.watch('activity recorder', this.#endSlot(Math.round(clock.nowMs() / slotMs) - 1)).catch(error => {
        if (!this.#lifetime.isOver) this.#deps.onFault(error)
      })
    })
  }

  async #endSlot(number: number): Promise<void> {
    const { engine } = this.#deps
    this.#noteMembers()
    this.#storeUse.tick()
    this.#countQuietSlots()
    // The first idle slot is still sampled, which brings the current rates to zero.
    const isIdle = this.#quietSlots.node > 1
    if (isIdle) this.#meters.skip()
    const slot = this.#ring.add(number, isIdle ? idleRates : new RateSample(this.#meters.sample(engine.topics())))
    if (this.#isMeasuringLag) return
    if (this.#lag === null || this.#quietSlots.cluster <= 1) await this.#measureLag()
    slot.lag = this.#lag
  }

  #countQuietSlots(): void {
    const { engine } = this.#deps
    const { appended, cache } = engine.figures()
    const changes = appended.bytes + cache.hitBytes + cache.missBytes + cache.remoteBytes + engine.node.applied
    const quiet = this.#quietSlots
    quiet.node = changes === this.#changes ? quiet.node + 1 : 0
    this.#changes = changes
    // An empty load report proves that the other nodes were idle: the controller's report lists every node with
    // traffic, and even one batch keeps a node listed for longer than a time slot.
    const areOthersQuiet = engine.node.isAlone || engine.node.load.status?.loads.length === 0
    quiet.cluster = quiet.node > 0 && areOthersQuiet ? quiet.cluster + 1 : 0
  }

  async #measureLag(): Promise<void> {
    this.#isMeasuringLag = true
    this.#lag = null
    try {
      const lags = await measureLag({ ...this.#deps, storage: this.#deps.engine })
      if (lags !== null) this.#lag = new LagSample(lags)
    } finally {
      this.#isMeasuringLag = false
    }
  }
}

type StoreCount = 'use' | 'topic' | 'produced'

function storeCountsOf(engine: Engine): Map<`${StoreCount} ${string} ${string}`, number> {
  const counts: ReturnType<typeof storeCountsOf> = new Map()
  if (engine.tiering === null) return counts
  const { requests, topicRequests } = engine.tiering.store
  for (const [operation, byUse] of requests)
    for (const [use, count] of byUse) counts.set(`use ${operation} ${use}`, count)
  for (const [operation, byTopic] of topicRequests)
    for (const [id, count] of byTopic) counts.set(`topic ${operation} ${id}`, count)
  for (const { id, partitions } of engine.topics()) {
    const bytes = partitions.reduce((sum, { traffic }) => sum + traffic.bytesIn, 0)
    if (bytes > 0) counts.set(`produced bytes ${id}`, bytes)
  }
  return counts
}

function membersOf({ node }: Engine): Members {
  return { nodes: node.metadata.nodes, controller: node.leader ?? (-1 as NodeId), term: node.raft.term }
}
