/**
 * Manages a coordinator's state topic. It creates the topic on first use, raises the replication factor to the
 * configured one as nodes become available, and maps each name (a group id or transactional id) to its shard.
 *
 * Every lookup resolves, either with a shard or, after a bounded wait, with an error that clients retry.
 */

import { isUndecided } from '../../base/faults.ts'
import type { NodeId } from '../../base/ids.ts'
import { stayingStorageCount } from '../../cluster/eligibility.ts'
import { minInsyncConfig } from '../../config/min-insync.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'
import type { Pending, Stop } from '../../io/calendar.ts'
import { type Clock, mayDeleteByAge } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { within } from '../../io/waits.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { CoordinatorTopicPartitions, type StateShard } from './state-topic.ts'

export interface LoadableShard extends StateShard {
  readonly isLoaded: boolean
  readonly isClosed: boolean
  /** Deletes state that has been unused for longer than its retention. */
  expire?(): void
  /** See `CalendarFollower`. */
  catchUp?(): Pending | Promise<Pending>
  stops?(): Iterable<Stop>
}

export interface StateTopicManagerDeps<P extends LoadableShard> {
  readonly storage: Storage
  readonly clock: Clock
  readonly topicName: string
  readonly partitions: number
  /** The desired replication factor. The actual one is limited by the number of nodes. */
  readonly replicationFactor: number
  /** Null to use the default for all topics. */
  readonly minInsyncReplicas: number | null
  readonly configs: ReadonlyMap<string, string>
  readonly newShard: (topic: Topic, index: number, isOurs: () => boolean) => P
  /** How long a request waits for its shard to load, or for the topic to be created. */
  readonly loadWaitMs: number
  /** The maximum number of requests that wait for a shard to load. Further requests fail without waiting. */
  readonly waitingMax: number
  /** The interval between checks for expired state. Null if nothing expires. */
  readonly expiryCheckMs: number | null
  readonly fail: (error: unknown) => void
}

export type Refusal = Exclude<KafkaErrorName, 'NONE'>

export class StateTopicManager<P extends LoadableShard> {
  readonly #lifetime: ServiceLifetime
  readonly #deps: StateTopicManagerDeps<P>
  #topic: CoordinatorTopicPartitions<P> | null = null
  #making: Promise<CoordinatorTopicPartitions<P> | null> | null = null
  #waiting = 0
  #isFitting = false
  #hasChanged = false

  /** Starts loading the partitions that this node leads, if the topic exists. */
  constructor(deps: StateTopicManagerDeps<P>) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    deps.storage.health.expectReplicas(deps.topicName, deps.replicationFactor)
    this.#lifetime.onEnd(deps.storage.onChange(() => this.follow()))
    const unfollow = deps.clock.calendar?.follow({
      prepare: () => this.untilLoaded(),
      catchUp: () => this.#catchUp(),
      stops: () => this.all().flatMap(shard => [...(shard.stops?.() ?? [])]),
    })
    this.#lifetime.onEnd(unfollow)
    this.follow()
  }

  /** Whether the topic exists, as far as this node knows. */
  get hasTopic(): boolean {
    return this.#topic !== null
  }

  /** The loaded shard that holds `name`. Null if the topic does not exist and `makesTopic` is false. */
  async find(name: string, makesTopic: boolean): Promise<P | null | Refusal> {
    await this.#check()
    if (this.#topic === null && !makesTopic) return null
    const topic = await this.#need()
    return topic === null ? 'COORDINATOR_NOT_AVAILABLE' : this.#loaded(topic, partitionFor(name, topic.partitions))
  }

  /** The loaded shard of one partition. Null if the partition does not exist. */
  async partAt(partition: number): Promise<P | null | Refusal> {
    await this.#check()
    const topic = this.#topic
    return topic === null || partition >= topic.partitions ? null : this.#loaded(topic, partition)
  }

  /** The partition that `name` maps to. Creates the topic if needed. Returns null if the topic is not available yet. */
  async partitionOf(name: string): Promise<number | null> {
    const topic = await this.#need()
    return topic === null ? null : partitionFor(name, topic.partitions)
  }

  /**
   * The partition that `name` maps to, and its leader epoch, which is the coordinator epoch. Null if the topic does not
   * exist yet.
   */
  termOf(name: string): { readonly partition: number; readonly epoch: number } | null {
    const topic = this.#topic
    if (topic === null) return null
    const partition = partitionFor(name, topic.partitions)
    return { partition, epoch: topic.epochOf(partition) }
  }

  /**
   * Revalidates a shard (one partition's coordinator state) that `find` returned, because this node may have lost the
   * leadership since. Returns the shard only if its state is still the latest, and otherwise an error.
   */
  current(found: P | null | Refusal): P | null | Refusal {
    if (typeof found === 'string') return found
    // Without a lease the shard's state may be stale: another node may have taken over without this node knowing.
    if (this.#lifetime.isOver || !this.#deps.storage.isLeased) return 'COORDINATOR_NOT_AVAILABLE'
    if (found === null) return null
    if (found.isClosed) return 'NOT_COORDINATOR'
    return found.isLoaded ? found : 'COORDINATOR_LOAD_IN_PROGRESS'
  }

  /** The node that coordinates `name`, or -1 if there is no coordinator at present. */
  coordinatorOf(name: string): NodeId {
    const topic = this.#topic
    return topic === null ? (-1 as NodeId) : topic.leaderOf(partitionFor(name, topic.partitions))
  }

  all(): readonly P[] {
    return this.#topic?.all().map(({ shard }) => shard) ?? []
  }

  /** Waits up to `loadWaitMs` until all shards that this node leads are loaded. */
  async untilLoaded(): Promise<void> {
    const loading = this.#topic?.all().map(each => each.loading.promise) ?? []
    await this.#awaitLoading(Promise.all(loading).then(() => 'settled'))
  }

  /** Handles a metadata change: leaders may have moved, or nodes may have joined. */
  follow(): void {
    if (this.#lifetime.isOver) return
    const topic = this.#deps.storage.topicByName(this.#deps.topicName)
    if (this.#topic !== null && this.#topic.id !== topic?.id) this.#drop(this.#topic)
    if (this.#topic === null && topic !== undefined) this.#open(topic)
    this.#topic?.follow()
    this.#fit().catch(this.#deps.fail)
  }

  /** Responds to all waiting requests. Waits for writes in progress until the log reports their outcome. */
  async close(): Promise<void> {
    this.#lifetime.end()
    await this.#topic?.close()
  }

  /** Catches up on the metadata if the topic is unknown here, because another node may have created it. */
  async #check(): Promise<void> {
    if (this.#topic !== null || this.#lifetime.isOver) return
    await this.#deps.storage.catchUp()
    this.follow()
  }

  async #need(): Promise<CoordinatorTopicPartitions<P> | null> {
    await this.#check()
    if (this.#lifetime.isOver) return null
    const topic = this.#topic ?? (await within(this.#deps.clock, this.#deps.loadWaitMs, this.#made()))
    return topic === 'nowhere' ? null : topic
  }

  async #loaded(topic: CoordinatorTopicPartitions<P>, partition: number): Promise<P | Refusal> {
    const led = topic.led(partition)
    if (led === null) return 'NOT_COORDINATOR'
    if (!led.shard.isLoaded) await this.#awaitLoading(led.loading.promise)
    return led.shard
  }

  /**
   * Raises the topic's replication factor, and then its `min.insync.replicas`, as far as the current nodes allow. Only
   * the controller's node does this. A change that is refused or finds no quorum is retried at the next metadata
   * change.
   */
  async #fit(): Promise<void> {
    this.#hasChanged = true
    if (this.#isFitting) return
    this.#isFitting = true
    try {
      while (this.#hasChanged && !this.#lifetime.isOver) {
        this.#hasChanged = false
        await this.#fitOnce()
      }
    } catch (error) {
      if (!isUndecided(error)) throw error
    } finally {
      this.#isFitting = false
    }
  }

  async #fitOnce(): Promise<void> {
    const { storage, topicName } = this.#deps
    const topic = storage.topicByName(topicName)
    if (topic === undefined) return
    if (storage.nodes().length === 1) return this.#fitOneNode(topic)
    if (storage.quorum().leaderId !== storage.nodeId) return
    if (await this.#shrink(topic)) return
    const factor = this.#bounded(this.#deps.replicationFactor)
    if (topic.replicationFactor < factor) {
      await storage.replicate(topic.id, factor)
      return
    }
    const minInsync = this.#minInsyncOf(factor)
    if (minInsync === null) return
    const isLow = Number(topic.configs.get(minInsyncConfig) ?? 0) < minInsync
    const hasReplicas = topic.partitions.every(({ redundancy }) => redundancy.acknowledging.length >= minInsync)
    if (!isLow || !hasReplicas) return
    const configs = new Map(topic.configs).set(minInsyncConfig, String(minInsync))
    await storage.configureTopic(topic.id, topic.version, configs)
  }

  /**
   * While nodes are being drained, takes one step towards a replica count that the remaining nodes can hold. Returns
   * false if no step is needed. Only a drain lowers the topic's replication factor: after a node loss or a restore, the
   * missing nodes are expected to return.
   */
  async #shrink({ id, version, configs, settings, replicationFactor, partitions }: Topic): Promise<boolean> {
    const { storage, minInsyncReplicas } = this.#deps
    if (!storage.nodes().some(({ state }) => state === 'draining')) return false
    const left = stayingStorageCount(storage.nodes())
    // Lower `min.insync.replicas` first, or writes would be refused between the two changes.
    if (minInsyncReplicas !== null && settings.isMinInsyncSet && settings.minInsyncReplicas > left) {
      await storage.configureTopic(id, version, new Map(configs).set(minInsyncConfig, String(left)))
    } else if (replicationFactor > left) await storage.replicate(id, left)
    else if (partitions.some(({ assignment }) => assignment.length > left)) await storage.unassign(id)
    else return false
    return true
  }

  /**
   * Removes the topic's `min.insync.replicas`. A cluster restored from the object store has one node, on which a value
   * above 1 would refuse every write.
   */
  async #fitOneNode({ id, version, configs, replicationFactor }: Topic): Promise<void> {
    const { storage, minInsyncReplicas } = this.#deps
    if (minInsyncReplicas === null || replicationFactor === 1 || Number(configs.get(minInsyncConfig) ?? 1) === 1) return
    await storage.configureTopic(id, version, new Map([...configs].filter(([name]) => name !== minInsyncConfig)))
  }

  /**
   * The `min.insync.replicas` to set on the topic, or null if the default fits. A configured 1 must be set explicitly,
   * because with three replicas the default is 2.
   */
  #minInsyncOf(replicas: number): number | null {
    const wanted = this.#deps.minInsyncReplicas
    if (wanted === null || replicas < (wanted === 1 ? 3 : 2)) return null
    return Math.min(wanted, replicas)
  }

  #bounded(replicas: number): number {
    return Math.min(replicas, stayingStorageCount(this.#deps.storage.nodes()))
  }

  async #awaitLoading(loading: Promise<string>): Promise<void> {
    if (this.#waiting >= this.#deps.waitingMax) return
    this.#waiting++
    try {
      await within(this.#deps.clock, this.#deps.loadWaitMs, loading)
    } finally {
      this.#waiting--
    }
  }

  /** Creates the topic. Concurrent callers share one attempt. */
  #made(): Promise<CoordinatorTopicPartitions<P> | 'nowhere'> {
    this.#making ??= this.#make()
      .catch(error => {
        if (isUndecided(error)) return null
        throw error
      })
      .finally(() => {
        this.#making = null
      })
    return this.#making.then(topic => topic ?? 'nowhere')
  }

  async #make(): Promise<CoordinatorTopicPartitions<P> | null> {
    const { storage, topicName, partitions, configs } = this.#deps
    const replicationFactor = this.#bounded(this.#deps.replicationFactor)
    const minInsync = this.#minInsyncOf(replicationFactor)
    const all = new Map(configs)
    if (minInsync !== null) all.set(minInsyncConfig, String(minInsync))
    const outcome = await storage.createTopic({ name: topicName, partitions, replicationFactor, configs: all })
    if (outcome.error === 'TOPIC_ALREADY_EXISTS') await storage.catchUp()
    const topic = outcome.error === 'NONE' ? outcome.topic : storage.topicByName(topicName)
    if (topic === undefined || this.#lifetime.isOver) return null
    return this.#topic ?? this.#open(topic)
  }

  #open(topic: Topic): CoordinatorTopicPartitions<P> {
    const { storage, newShard, fail } = this.#deps
    this.#topic = new CoordinatorTopicPartitions(topic, { storage, newShard, fail })
    this.#scheduleExpiry()
    return this.#topic
  }

  /**
   * The cluster's metadata has replaced that of this node's newer backup. The topic may return, but its present
   * partitions stay closed, and would be replayed as empty.
   */
  #drop(topic: CoordinatorTopicPartitions<P>): void {
    this.#topic = null
    topic.close().catch(this.#deps.fail)
  }

  async #catchUp(): Promise<Pending> {
    const loading = `the coordinator of ${this.#deps.topicName}`
    const all = await Promise.all(this.all().map(shard => (shard.isLoaded ? shard.catchUp?.() : loading)))
    return all.find(pending => pending != null) ?? null
  }

  #scheduleExpiry(): void {
    const { clock, expiryCheckMs, fail } = this.#deps
    if (expiryCheckMs === null) return
    this.#lifetime.unschedule()
    this.#lifetime.schedule(expiryCheckMs, () => {
      try {
        this.follow()
        for (const shard of this.all()) if (shard.isLoaded && mayDeleteByAge(clock)) shard.expire?.()
      } catch (error) {
        fail(error)
      }
      this.#scheduleExpiry()
    })
  }
}

/** Maps a name to a partition of a coordinator's topic as Kafka does, by Java's `String.hashCode`. */
export function partitionFor(name: string, partitions: number): number {
  let hash = 0
  for (let i = 0; i < name.length; i++) hash = (Math.imul(31, hash) + name.charCodeAt(i)) | 0
  return (hash === intMin ? 0 : Math.abs(hash)) % partitions
}

/** The lowest int32 has no positive counterpart; Kafka uses 0 as its absolute value. */
const intMin = -(2 ** 31)
