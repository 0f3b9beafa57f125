/**
 * The queues (one per share group and partition) that this node has in memory. A queue is loaded when a request first
 * needs it. It is unloaded when this node no longer leads its partition, when the coordinator has reset or deleted it,
 * or when it is idle. One timer serves all queues.
 */

import { bytesText } from '../../base/bytes-text.ts'
import { canWait } from '../../base/faults.ts'
import type { Offset } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { Prng } from '../../base/prng.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import type { ShareGroupConfig, ShareOffsetReset } from '../../config/group-configs.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import type { FencedQueue, QueueId, QueueStorage } from '../../coordinator/groups/share/queue-storage.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import { groupConfigOf } from '../../engine/api/group-configs.ts'
import { isLed, LedPartitions } from '../../engine/api/led-partitions.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import { failure } from '../../engine/api/refusals.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { Random } from '../../io/random.ts'
import { within } from '../../io/waits.ts'
import { BatchCache } from './batch-cache.ts'
import { CrashGuard } from './crash-guard.ts'
import type { DeadLetterDeps } from './dead-letters.ts'
import { handOverApi } from './messages.ts'
import { QueueCounters, QueueDriver, type QueueHost } from './queue-driver.ts'
import { listedQueuesMax, memoryFullText, type QueueHealth } from './queue-health.ts'
import { memoryStateOf, searchMsMax } from './queue-takes.ts'
import { ExpiredJobs, HeldBytes } from './retention.ts'
import { QueueStateBatcher } from './state-batcher.ts'

export interface LoadedQueuesDeps extends DeadLetterDeps, Pick<QueueHost, 'permit' | 'readLetter'> {
  readonly configs: BrokerConfigs
  readonly random: Random
  readonly compute: Compute
  readonly queueStorage: QueueStorage
  readonly forwarder: RequestForwarder
  /** Overrides the memory limit, for tests. Above the limit, queues do not read new records. */
  readonly memoryBytesMax?: number | undefined
  /** True if workers run in this process and its last stop was not clean, so a job may have crashed it. */
  readonly mayJobHaveCrashed?: boolean | undefined
  /** Whether this node has recently refused jobs with new ids. It is reported with the health of the queues. */
  readonly hasRefusedIds?: () => boolean
}

/**
 * Where a queue without state starts if the group has no `share.auto.offset.reset`. With null, such a queue is not
 * started. Kafka's share consumers use `latest`, and tidelog's own interfaces use `earliest`. `unused` is `earliest`
 * for a caller that is not a worker.
 */
export type DefaultStart = 'earliest' | 'latest' | 'unused' | null

interface LoadedGroup {
  readonly queues: Map<PartitionApi, QueueDriver>
  readonly activity: QueueCounters
  /** When to next ask the coordinator whether it has reset or fenced any of the group's queues. */
  checkAtMs: number
}

const memoryBytesMaxDefault = 256 << 20
const queuesMax = 50_000
const maintenanceIntervalMs = 1_000
const ownershipCheckMs = 5_000
const idleMs = 300_000
/** The interval of the check for idle queues while the node is below its limits for queues. */
const unloadMs = 10_000
const idleWhenFullMs = 10_000
const reportFullMs = 300_000
const flushMsMax = 2_000
const never = Number.POSITIVE_INFINITY

const starterOf = (defaultStart: DefaultStart) =>
  defaultStart === 'earliest' ? 'tidelog' : defaultStart === 'latest' ? 'kafka' : 'nobody'

const notLeader = failure('NOT_LEADER_OR_FOLLOWER', 'The partition has no leader at the moment; try again.')
const tooManyQueues = failure(
  'KAFKA_STORAGE_ERROR',
  `The leader has ${queuesMax} queues in use already; try again later.`,
)
const memoryReserved = failure('KAFKA_STORAGE_ERROR', 'The leader keeps its memory for queues that are in use.')

export class LoadedQueues {
  readonly lostJobListeners: QueueHost['reportLostJobs'][] = []
  readonly held: HeldBytes
  readonly #lifetime: ServiceLifetime
  readonly #deps: LoadedQueuesDeps
  readonly #host: QueueHost
  readonly #groups = new Map<string, LoadedGroup>()
  readonly #led: LedPartitions<QueueDriver>
  readonly #loading = new Map<string, Promise<QueueDriver | Refused>>()
  /** The final writes of retired queues that are still in flight. */
  readonly #lastWrites = new WeakMap<PartitionApi, Set<Promise<unknown>>>()
  /** For each partition, this node's request to the former leader to hand over its queues. */
  readonly #takeovers = new WeakMap<PartitionApi, { readonly leaderEpoch: number; readonly done: Promise<unknown> }>()
  #count = 0
  #prng: Prng | null = null
  #isTicking = false
  #maintenanceAtMs = 0
  #unloadAtMs = 0
  #reportFullAtMs = 0
  #isStopping = false

  constructor(deps: LoadedQueuesDeps) {
    const { storage, queueStorage, clock, compute, fail } = deps
    this.#deps = deps
    this.held = new HeldBytes(storage)
    this.#lifetime = new ServiceLifetime(clock)
    this.#host = {
      ...deps,
      // Seeded on first use, so that a node without queues draws no random numbers for them.
      prng: () => (this.#prng ??= new Prng(deps.random.bytes(4).readUInt32BE())),
      cache: new BatchCache(clock, compute),
      stateBatcher: new QueueStateBatcher({ queueStorage, clock, fail }),
      memory: { bytes: 0, bytesMax: deps.memoryBytesMax ?? withinBudget('ceiling', memoryBytesMaxDefault) },
      crashGuard: deps.mayJobHaveCrashed === true ? new CrashGuard(storage, clock) : null,
      awake: new Set(),
      errorMemory: { bytes: 0 },
      expired: new ExpiredJobs(),
      configOf: groupId => this.configOf(groupId),
      reportLostJobs: (queue, lost) => {
        for (const listener of this.lostJobListeners) listener(queue, lost)
      },
      tickBy: atMs => this.#scheduleTimer(atMs),
      forget: (queue, lastWrite) => this.#forget(queue, lastWrite),
    }
    this.#led = new LedPartitions(storage, this.#lifetime)
    this.#lifetime.onEnd(queueStorage.onFenced((groupId, queues) => this.#fence(groupId, queues)))
  }

  get cache(): BatchCache {
    return this.#host.cache
  }

  get size(): number {
    return this.#count
  }

  get memoryBytes(): number {
    return this.#host.memory.bytes
  }

  get isLoading(): boolean {
    return this.#loading.size > 0
  }

  get isStopping(): boolean {
    return this.#isStopping
  }

  get memoryBytesMax(): number {
    return this.#host.memory.bytesMax
  }

  /** Returns the activity counters by group. They restart from zero after all queues of a group have been unloaded. */
  activity(): (readonly [groupId: string, QueueCounters])[] {
    const all = Array.from(this.#groups, ([groupId, { activity }]) => [groupId, activity] as const)
    return all.filter(([groupId]) => !groupId.startsWith(retryGroupPrefix))
  }

  health(): QueueHealth {
    const stuck = this.all().filter(({ letters }) => letters.problem !== null)
    return {
      isMemoryFull: this.#isMemoryFull,
      hasRefusedIds: this.#deps.hasRefusedIds?.() ?? false,
      holding: this.held.large(),
      stuckLetters: stuck.reduce((sum, { core }) => sum + core.summary(0).deadLettersPending, 0),
      expiring: this.#host.expired
        .recent(this.#deps.clock.monotonicMs())
        .filter(({ topic }) => this.#deps.storage.topicByName(topic) !== undefined),
      stuck: stuck.slice(0, listedQueuesMax).map(({ groupId, partition, letters }) => ({
        groupId,
        topic: this.#deps.storage.topicById(partition.topicId)?.name ?? '',
        partition: partition.index,
        problem: letters.problem ?? '',
      })),
    }
  }

  /** Whether a lack of memory stops any queue from reading. Queues with keys stop before the limit is reached. */
  get #isMemoryFull(): boolean {
    const state = memoryStateOf(this.#host.memory)
    return state === 'full' || (state === 'short' && this.all().some(queue => queue.isMemoryFull))
  }

  configOf(groupId: string): ShareGroupConfig {
    const { share } = groupConfigOf(this.#deps, groupId)
    // The internal group that retries dead letters has no delivery limit, so that a dead letter whose retry fails stays
    // available for the next retry.
    return groupId.startsWith(retryGroupPrefix) ? { ...share, deliveryCountLimit: Number.MAX_SAFE_INTEGER } : share
  }

  settingsOf({ topicId }: PartitionApi): TopicSettings | undefined {
    return this.#deps.storage.topicById(topicId)?.settings
  }

  async learnConfigs(groupId: string): Promise<void> {
    await this.#deps.storage.catchUp()
    for (const queue of this.of(groupId)) queue.tick()
  }

  /** Returns the partition if this node leads it, otherwise a failure. */
  led(id: QueueId): PartitionApi | Refused {
    const { storage, forwarder } = this.#deps
    const partition = this.known(id)
    // This node's metadata may be behind, as after a start. The caller's retry finds out whether the topic is deleted.
    if ('error' in partition) return forwarder.isStandalone ? partition : notLeader
    return partition.leader === storage.nodeId && !this.#lifetime.isOver ? partition : notLeader
  }

  /** Returns the partition if this node's metadata has it, otherwise Kafka's error for an unknown one. */
  known({ topicId, partition: index }: QueueId): PartitionApi | Refused {
    const topic = this.#deps.storage.topicById(topicId)
    if (topic === undefined) return failure('UNKNOWN_TOPIC_ID', 'The topic was deleted.')
    return (
      topic.partitions[index] ??
      failure('UNKNOWN_TOPIC_OR_PARTITION', `The topic ${topic.name} has no partition ${index}.`)
    )
  }

  /** Returns the queue if it is loaded. */
  find(groupId: string, partition: PartitionApi): QueueDriver | undefined {
    const queue = this.#groups.get(groupId)?.queues.get(partition)
    if (queue !== undefined && !isLed(this.#deps.storage, queue)) queue.retire()
    return queue?.isRetired === false ? queue : undefined
  }

  of(groupId: string): Iterable<QueueDriver> {
    return this.#groups.get(groupId)?.queues.values() ?? []
  }

  /**
   * Returns a queue that may deliver records, synchronously if it is already loaded. Fails with OFFSET_NOT_AVAILABLE if
   * the queue has no stored state and `defaultStart`, its default start position, is null.
   */
  open(
    groupId: string,
    id: QueueId,
    defaultStart: DefaultStart,
  ): QueueDriver | Refused | Promise<QueueDriver | Refused> {
    const partition = this.#servablePartition(id)
    if ('error' in partition) return partition
    const queue = this.find(groupId, partition)
    if (queue === undefined) return this.#loadOnce(groupId, partition, defaultStart)
    if (queue.starter === 'nobody' && starterOf(defaultStart) !== 'nobody') {
      // The queue was loaded only to count its jobs, so it has no locks. Reload it, so that the coordinator stores
      // whether a Kafka client or a tidelog client started the group.
      queue.retire()
      return this.#loadOnce(groupId, partition, defaultStart)
    }
    queue.use()
    return queue
  }

  /** Returns the queue if it is loaded and can serve a worker. Unlike `open`, it never loads one. */
  opened(groupId: string, id: QueueId): QueueDriver | undefined {
    const partition = this.#servablePartition(id)
    const queue = 'error' in partition ? undefined : this.find(groupId, partition)
    return queue?.starter === 'nobody' ? undefined : queue
  }

  #servablePartition(id: QueueId): PartitionApi | Refused {
    const partition = this.led(id)
    if ('error' in partition) return partition
    // Without a lease, another node may already lead and deliver the same records.
    const isCurrent = partition.isReady && (this.#deps.storage.isLeased || partition.isIrreplaceable)
    return isCurrent && !this.#isStopping ? partition : notLeader
  }

  /**
   * Like `open`, for metrics. Once half of the node's limit on queue memory or queue count is used, this call neither
   * loads a queue nor keeps an idle one loaded.
   */
  observe(groupId: string, id: QueueId): ReturnType<LoadedQueues['open']> {
    const hasCapacity = this.memoryBytes <= this.memoryBytesMax / 2 && this.#count + this.#loading.size < queuesMax / 2
    if (hasCapacity) return this.open(groupId, id, null)
    const partition = this.led(id)
    return 'error' in partition ? partition : (this.find(groupId, partition) ?? memoryReserved)
  }

  /** The offset at which a queue without state would begin now. */
  async startOf(groupId: string, partition: PartitionApi, defaultStart: NonNullable<DefaultStart>): Promise<Offset> {
    const reset = this.#resetOf(groupId, defaultStart)
    if (reset.to !== 'duration') return reset.to === 'earliest' ? partition.logStartOffset : partition.highWatermark
    // Read the end offset before the search, so that records which arrive during the search are not skipped.
    const end = partition.highWatermark
    return (await partition.findByTime(Math.max(this.#deps.clock.nowMs() - reset.durationMs, 0)))?.offset ?? end
  }

  /** Stops delivering records, and stores locks and pending acknowledgements. New acknowledgements are still accepted. */
  async handOver(): Promise<void> {
    // Store the locks now too, because no coordinator may be left when the partitions move.
    if (!this.#isStopping) for (const queue of this.all()) queue.writes.handOver()
    this.#isStopping = true
    if (this.#host.stateBatcher.isBusy) await within(this.#deps.clock, flushMsMax, this.#host.stateBatcher.flushed())
  }

  /** Resolves when this node has written out its queues of the partition from before `leaderEpoch`. */
  async handOverPartition({
    topicId,
    partition: index,
    leaderEpoch,
  }: QueueId & { leaderEpoch: number }): Promise<void> {
    const { storage } = this.#deps
    const partition = storage.topicById(topicId)?.partitions[index]
    if (partition === undefined) return
    if (partition.leader === storage.nodeId && partition.leaderEpoch < leaderEpoch) await storage.catchUp()
    for (const groupId of [...this.#groups.keys()]) this.find(groupId, partition)
    await this.#waitForLastWrites(partition)
  }

  async #waitForLastWrites(partition: PartitionApi): Promise<void> {
    const writes = [...(this.#lastWrites.get(partition) ?? [])]
    if (writes.length > 0) await within(this.#deps.clock, flushMsMax, Promise.all(writes))
  }

  /**
   * Waits until the partition's former leader has handed over its queues, because loading a queue would fence that
   * leader's last write. The request goes to all nodes, once for each leader epoch, because the metadata does not
   * record a leader that appended nothing.
   */
  #waitForHandover(partition: PartitionApi): Promise<unknown> {
    const { forwarder } = this.#deps
    const { topicId, index, leaderEpoch } = partition
    const known = this.#takeovers.get(partition)
    if (known?.leaderEpoch === leaderEpoch) return known.done
    const request = { topicId, partition: index, leaderEpoch }
    const done = leaderEpoch > 0 ? forwarder.askOthers(handOverApi, request, flushMsMax) : Promise.resolve()
    this.#takeovers.set(partition, { leaderEpoch, done })
    return done
  }

  async close(): Promise<void> {
    if (this.#lifetime.isOver) return
    this.#lifetime.end()
    await this.handOver()
    this.#host.stateBatcher.close()
  }

  async #loadOnce(
    groupId: string,
    partition: PartitionApi,
    defaultStart: DefaultStart,
  ): Promise<QueueDriver | Refused> {
    const { topicId, index } = partition
    const key = `${topicId} ${index} ${groupId}`
    const other = this.#loading.get(key)
    if (other !== undefined) {
      const outcome = await other
      const didNotBegin = 'error' in outcome ? outcome.error === 'OFFSET_NOT_AVAILABLE' : outcome.starter === 'nobody'
      return didNotBegin && defaultStart !== null
        ? this.open(groupId, { topicId, partition: index }, defaultStart)
        : outcome
    }
    if (this.#count + this.#loading.size >= queuesMax) return tooManyQueues
    const loading = this.#load(groupId, partition, defaultStart).finally(() => this.#loading.delete(key))
    this.#loading.set(key, loading)
    return loading
  }

  async #load(groupId: string, partition: PartitionApi, defaultStart: DefaultStart): Promise<QueueDriver | Refused> {
    const { queueStorage, storage, clock } = this.#deps
    const { topicId, index, leaderEpoch } = partition
    const starter = starterOf(defaultStart)
    const load = (start: Offset | null) =>
      queueStorage.load(groupId, { topicId, partition: index, leaderEpoch, start, starter })
    // Wait until the former leader's lease has expired. Locking a record writes nothing and so cannot be fenced: until
    // then the former leader could deliver records that this node's consumers have already accepted.
    if (partition.mayHaveRival) return notLeader
    // Catch up with the metadata: the group's configs decide where a new queue begins, and may just have been set
    // through another node.
    if (!(await storage.catchUp())) return notLeader
    await Promise.all([this.#waitForHandover(partition), this.#waitForLastWrites(partition)])
    // Finding a start offset by time may need the object store, so first check whether the queue has stored state.
    const mayBeStored = defaultStart === null || this.#resetOf(groupId, defaultStart).to === 'duration'
    let loaded = mayBeStored ? await load(null) : null
    if (defaultStart !== null && (loaded === null || loaded.error === 'OFFSET_NOT_AVAILABLE')) {
      const start = await this.startOf(groupId, partition, defaultStart).catch(error => {
        if (canWait(error)) return null
        throw error
      })
      if (start === null) return failure('KAFKA_STORAGE_ERROR', "The queue's start offset was not found; try again.")
      loaded = await load(start)
    }
    const topic = storage.topicById(topicId)
    const isStillLeader = isLed(storage, { partition, leaderEpoch }) && !this.#lifetime.isOver
    if (loaded === null || topic === undefined || !isStillLeader || loaded.error === 'FENCED_LEADER_EPOCH')
      return notLeader
    if (loaded.error !== 'NONE')
      return failure(loaded.error, loaded.message ?? `The state of group ${groupId} was not loaded: ${loaded.error}.`)
    const group = this.#groups.get(groupId) ?? {
      queues: new Map(),
      activity: new QueueCounters(),
      checkAtMs: clock.monotonicMs() + ownershipCheckMs,
    }
    const queue = new QueueDriver(this.#host, groupId, topic, partition, loaded, group.activity)
    this.#groups.set(groupId, group)
    group.queues.set(partition, queue)
    this.#led.add(queue)
    if (this.#count++ === 0) this.#maintenanceAtMs = clock.monotonicMs() + maintenanceIntervalMs
    this.#scheduleTimer(this.#maintenanceAtMs)
    queue.settle()
    // The queue's state machine indexes a large stored state over several steps, and does not know which records are
    // ready until it is done. Wait for that.
    const untilMs = clock.monotonicMs() + searchMsMax
    while (!queue.isRetired && queue.core.nextTickInMs() === 0 && clock.monotonicMs() < untilMs) await sleep(clock, 1)
    return queue
  }

  #resetOf(groupId: string, defaultStart: NonNullable<DefaultStart>): ShareOffsetReset {
    const isSet = this.#deps.storage.groupConfigs.overrides(groupId).has('share.auto.offset.reset')
    return isSet ? this.configOf(groupId).offsetReset : { to: defaultStart === 'latest' ? 'latest' : 'earliest' }
  }

  #fence(groupId: string, fenced: readonly FencedQueue[]): void {
    for (const { topicId, partition: index, ownerEpoch } of fenced) {
      const topic = this.#deps.storage.topicById(topicId)
      if (topic !== undefined) this.#host.expired.forget(groupId, topic.name)
      const partition = topic?.partitions[index]
      const queue = partition === undefined ? undefined : this.find(groupId, partition)
      if (queue !== undefined && queue.ownerEpoch < ownerEpoch) queue.writes.refused()
    }
  }

  /**
   * Unloads the group's queues that the coordinator has reset or fenced, as shown by a higher owner epoch. The
   * coordinator's notification can be lost, and a queue that writes nothing would otherwise never notice.
   */
  async #checkOwnership(groupId: string, group: LoadedGroup): Promise<void> {
    const checkedQueues = [...group.queues.values()]
    group.checkAtMs = never
    const { error, queues } = await this.#deps.queueStorage.summaries(groupId)
    group.checkAtMs = this.#deps.clock.monotonicMs() + ownershipCheckMs
    if (error !== 'NONE' && error !== 'GROUP_ID_NOT_FOUND') return
    const epochs = new Map(queues.map(one => [`${one.topicId} ${one.partition}`, one.ownerEpoch]))
    for (const queue of checkedQueues) {
      const epoch = epochs.get(`${queue.partition.topicId} ${queue.partition.index}`) ?? never
      if (epoch > queue.ownerEpoch) queue.writes.refused()
    }
  }

  #forget(queue: QueueDriver, lastWrite: Promise<unknown>): void {
    const { groupId, partition } = queue
    this.#led.delete(queue)
    const writes = this.#lastWrites.get(partition) ?? new Set()
    this.#lastWrites.set(partition, writes.add(lastWrite))
    void lastWrite.then(() => writes.delete(lastWrite))
    const group = this.#groups.get(groupId)
    if (group?.queues.delete(partition) === true) this.#count--
    if (group?.queues.size === 0) this.#groups.delete(groupId)
  }

  all(): QueueDriver[] {
    return [...this.#groups.values()].flatMap(({ queues }) => [...queues.values()])
  }

  #scheduleTimer(atMs: number): void {
    if (this.#isTicking) return
    this.#lifetime.scheduleBy(atMs, () => {
      try {
        this.#onTimer()
      } catch (error) {
        this.#deps.fail(error)
      }
    })
  }

  #onTimer(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    const isMaintenanceDue = nowMs >= this.#maintenanceAtMs
    // Block re-arming of the timer until all queues have been ticked.
    this.#isTicking = true
    if (isMaintenanceDue) this.#runMaintenance(nowMs)
    let nextMs = this.#count > 0 || !this.#host.cache.isEmpty ? this.#maintenanceAtMs : never
    for (const queue of this.#host.awake) {
      // The periodic maintenance ticks a queue whether or not it is due, to detect changed configs, retention, freed
      // memory and jumps of the wall clock.
      if (isMaintenanceDue || queue.tickAtMs <= nowMs) queue.tick()
      if (isMaintenanceDue) queue.sleepIfEmpty()
      nextMs = Math.min(nextMs, queue.tickAtMs)
    }
    this.#isTicking = false
    this.#scheduleTimer(nextMs)
  }

  #runMaintenance(nowMs: number): void {
    const { cache, memory } = this.#host
    this.#maintenanceAtMs = nowMs + maintenanceIntervalMs
    cache.trim()
    if (nowMs >= this.#reportFullAtMs && this.#isMemoryFull) {
      this.#reportFullAtMs = nowMs + reportFullMs
      const { groupId, partition, core } = this.all().reduce((a, b) =>
        a.core.memoryBytes < b.core.memoryBytes ? b : a,
      )
      const largest = `group ${groupId} on ${this.#deps.storage.topicById(partition.topicId)?.name}-${partition.index}`
      this.#deps.report(
        `the ${bytesText(memory.bytesMax)} for queues are full on this node: ${memoryFullText}. The largest is ${largest}, with ${bytesText(core.memoryBytes)}.`,
      )
    }
    const isFull = memory.bytes > memory.bytesMax || this.#count >= queuesMax
    const unusedSinceMs = nowMs - (isFull ? idleWhenFullMs : idleMs)
    if (nowMs >= this.#unloadAtMs || isFull) {
      this.#unloadAtMs = nowMs + unloadMs
      for (const queue of this.all()) if (queue.usedAtMs <= unusedSinceMs && queue.isIdle) queue.retire()
    }
    for (const [groupId, group] of this.#groups)
      if (group.checkAtMs <= nowMs) this.#checkOwnership(groupId, group).catch(this.#deps.fail)
  }
}
