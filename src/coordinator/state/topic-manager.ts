/**
 * Where a coordinator's state lives: its topic, made when it is first needed, with the replicas that it should have as soon as there are
 * nodes for them; and which part of it a name belongs to.
 *
 * Everything resolves: with a part, or after a bounded wait with an error that clients take for a reason to try again.
 */

import type { NodeId } from '../../base/ids.ts'
import { stayingStorageCount } from '../../cluster/eligibility.ts'
import { minInsyncConfig } from '../../config/min-insync.ts'
import { within } from '../../engine/api/deadline.ts'
import { isUndecided } from '../../engine/api/faults.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'
import { type Clock, mayDeleteByAge, type Timer } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { type StatePart, StateTopic } from './state-topic.ts'

export interface LoadedPart extends StatePart {
  readonly isLoaded: boolean
  readonly isClosed: boolean
  /** What nobody uses any more goes. */
  expire(): void
}

export interface StateHomeParts<P extends LoadedPart> {
  readonly storage: Storage
  readonly clock: Clock
  readonly topicName: string
  readonly partitions: number
  /** Where there are nodes enough; bounded by their number. */
  readonly replicationFactor: number
  /** Null: the default of all topics. */
  readonly minInsyncReplicas: number | null
  readonly configs: ReadonlyMap<string, string>
  readonly newPart: (topic: Topic, index: number, isOurs: () => boolean) => P
  /** How long a request waits for its part to be loaded, or for the topic. */
  readonly loadWaitMs: number
  /** Requests that wait for that at a time; beyond that they are sent away. */
  readonly waitingMax: number
  /** How often what has expired is looked for. */
  readonly expiryCheckMs: number
  readonly fail: (error: unknown) => void
}

export type Refusal = Exclude<KafkaErrorName, 'NONE'>

export class StateHome<P extends LoadedPart> {
  readonly #parts: StateHomeParts<P>
  readonly #unsubscribe: () => void
  #topic: StateTopic<P> | null = null
  #making: Promise<StateTopic<P> | null> | null = null
  #waiting = 0
  #expiryTimer: Timer | null = null
  #isFitting = false
  #hasChanged = false
  #isClosed = false

  /** Begins to load what there is. */
  constructor(parts: StateHomeParts<P>) {
    this.#parts = parts
    parts.storage.health?.expectReplicas(parts.topicName, parts.replicationFactor)
    this.#unsubscribe = parts.storage.onChange(() => this.follow())
    this.follow()
  }

  /** Whether anybody has such state yet, as far as this node knows. */
  get hasTopic(): boolean {
    return this.#topic !== null
  }

  /** The loaded part that a name belongs to; null where there is no topic and none is to be made. */
  async find(name: string, makesTopic: boolean): Promise<P | null | Refusal> {
    await this.#look()
    if (this.#topic === null && !makesTopic) return null
    const topic = await this.#need()
    return topic === null ? 'COORDINATOR_NOT_AVAILABLE' : this.#loaded(topic, partitionFor(name, topic.partitions))
  }

  /** The loaded part of one partition; null where there is none. */
  async partAt(partition: number): Promise<P | null | Refusal> {
    await this.#look()
    const topic = this.#topic
    return topic === null || partition >= topic.partitions ? null : this.#loaded(topic, partition)
  }

  /** The partition that a name belongs to. Makes the topic where there is none; null: not for the moment. */
  async partitionOf(name: string): Promise<number | null> {
    const topic = await this.#need()
    return topic === null ? null : partitionFor(name, topic.partitions)
  }

  /** The partition that a name belongs to, and its leader epoch: the coordinator's term. Null where there is none yet. */
  termOf(name: string): { readonly partition: number; readonly epoch: number } | null {
    const topic = this.#topic
    if (topic === null) return null
    const partition = partitionFor(name, topic.partitions)
    return { partition, epoch: topic.epochOf(partition) }
  }

  /** What came of `find`, at the moment in which it is used: leadership may have ended since. What is told then is the newest that there is. */
  current(found: P | null | Refusal): P | null | Refusal {
    if (typeof found === 'string') return found
    // What it remembers may be old: another node can have taken over without its hearing of that.
    if (this.#isClosed || !this.#parts.storage.isLeased) return 'COORDINATOR_NOT_AVAILABLE'
    if (found === null) return null
    if (found.isClosed) return 'NOT_COORDINATOR'
    return found.isLoaded ? found : 'COORDINATOR_LOAD_IN_PROGRESS'
  }

  /** Who coordinates what has that name; -1 where nobody does, or nobody has yet. */
  coordinatorOf(name: string): NodeId {
    const topic = this.#topic
    return topic === null ? (-1 as NodeId) : topic.leaderOf(partitionFor(name, topic.partitions))
  }

  all(): readonly P[] {
    return this.#topic?.all().map(({ part }) => part) ?? []
  }

  /** Waits until all parts that this node leads are loaded, as far as that is soon. */
  async untilLoaded(): Promise<void> {
    const loading = this.#topic?.all().map(each => each.loading.promise) ?? []
    await this.#patiently(Promise.all(loading).then(() => 'settled'))
  }

  /** The metadata changed: leaders may have moved, nodes come. */
  follow(): void {
    if (this.#isClosed) return
    const topic = this.#topic === null ? this.#parts.storage.topicByName(this.#parts.topicName) : undefined
    if (topic !== undefined) this.#open(topic)
    this.#topic?.follow()
    this.#fit().catch(this.#parts.fail)
  }

  /** Answers all that waits; what is being written is waited for, as far as the log answers. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#unsubscribe()
    this.#expiryTimer?.cancel()
    await this.#topic?.close()
  }

  /** Another node may have made it. */
  async #look(): Promise<void> {
    if (this.#topic !== null || this.#isClosed) return
    await this.#parts.storage.catchUp()
    this.follow()
  }

  async #need(): Promise<StateTopic<P> | null> {
    await this.#look()
    if (this.#isClosed) return null
    const topic = this.#topic ?? (await within(this.#parts.clock, this.#parts.loadWaitMs, this.#made()))
    return topic === 'nowhere' ? null : topic
  }

  async #loaded(topic: StateTopic<P>, partition: number): Promise<P | Refusal> {
    const led = topic.led(partition)
    if (led === null) return 'NOT_COORDINATOR'
    if (!led.part.isLoaded) await this.#patiently(led.loading.promise)
    return led.part
  }

  /**
   * Gives the topic the replicas, and then the condition on them, that there are nodes for now. The controller's node sees to it; what is
   * refused, or without a majority, is tried again when something changes.
   */
  async #fit(): Promise<void> {
    this.#hasChanged = true
    if (this.#isFitting) return
    this.#isFitting = true
    try {
      while (this.#hasChanged && !this.#isClosed) {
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
    const { storage, topicName } = this.#parts
    const topic = storage.topicByName(topicName)
    if (topic === undefined) return
    if (storage.nodes().length === 1) return this.#fitOneNode(topic)
    if (storage.quorum().leaderId !== storage.nodeId) return
    if (await this.#shrink(topic)) return
    const factor = this.#bounded(this.#parts.replicationFactor)
    if (topic.replicationFactor < factor) {
      await storage.replicate(topic.id, factor)
      return
    }
    const minInsync = this.#minInsyncOf(factor)
    if (minInsync === null) return
    const isLow = Number(topic.configs.get(minInsyncConfig) ?? 0) < minInsync
    const hasCopies = topic.partitions.every(({ redundancy }) => redundancy.acknowledging.length >= minInsync)
    if (!isLow || !hasCopies) return
    const configs = new Map(topic.configs).set(minInsyncConfig, String(minInsync))
    await storage.configureTopic(topic.id, topic.version, configs)
  }

  /**
   * One step towards no more replicas than the nodes that a drain leaves; false where there is none to take. Only a drain lowers them:
   * after a loss or a restore, the missing nodes are expected back.
   */
  async #shrink({ id, version, configs, settings, replicationFactor, partitions }: Topic): Promise<boolean> {
    const { storage, minInsyncReplicas } = this.#parts
    if (!storage.nodes().some(({ state }) => state === 'draining')) return false
    const left = stayingStorageCount(storage.nodes())
    // This goes first, or writes would be refused in between.
    if (minInsyncReplicas !== null && settings.isMinInsyncSet && settings.minInsyncReplicas > left) {
      await storage.configureTopic(id, version, new Map(configs).set(minInsyncConfig, String(left)))
    } else if (replicationFactor > left) await storage.replicate(id, left)
    else if (partitions.some(({ assignment = [] }) => assignment.length > left)) await storage.unassign?.(id)
    else return false
    return true
  }

  /** A cluster that is restored from its store has one node, on which the min.insync.replicas of several would refuse every write. */
  async #fitOneNode({ id, version, configs, replicationFactor }: Topic): Promise<void> {
    const { storage, minInsyncReplicas } = this.#parts
    if (minInsyncReplicas === null || replicationFactor === 1 || Number(configs.get(minInsyncConfig) ?? 1) === 1) return
    await storage.configureTopic(id, version, new Map([...configs].filter(([name]) => name !== minInsyncConfig)))
  }

  /** Null where the topic needs no config of its own. A 1 that was asked for needs one, or three replicas would make it 2. */
  #minInsyncOf(replicas: number): number | null {
    const wanted = this.#parts.minInsyncReplicas
    if (wanted === null || replicas < (wanted === 1 ? 3 : 2)) return null
    return Math.min(wanted, replicas)
  }

  #bounded(replicas: number): number {
    return Math.min(replicas, stayingStorageCount(this.#parts.storage.nodes()))
  }

  async #patiently(loading: Promise<string>): Promise<void> {
    if (this.#waiting >= this.#parts.waitingMax) return
    this.#waiting++
    try {
      await within(this.#parts.clock, this.#parts.loadWaitMs, loading)
    } finally {
      this.#waiting--
    }
  }

  /** Two who need the topic at once meet here. */
  #made(): Promise<StateTopic<P> | 'nowhere'> {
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

  async #make(): Promise<StateTopic<P> | null> {
    const { storage, topicName, partitions, configs } = this.#parts
    const replicationFactor = this.#bounded(this.#parts.replicationFactor)
    const minInsync = this.#minInsyncOf(replicationFactor)
    const all = new Map(configs)
    if (minInsync !== null) all.set(minInsyncConfig, String(minInsync))
    const outcome = await storage.createTopic({ name: topicName, partitions, replicationFactor, configs: all })
    if (outcome.error === 'TOPIC_ALREADY_EXISTS') await storage.catchUp()
    const topic = outcome.error === 'NONE' ? outcome.topic : storage.topicByName(topicName)
    if (topic === undefined || this.#isClosed) return null
    return this.#topic ?? this.#open(topic)
  }

  #open(topic: Topic): StateTopic<P> {
    const { storage, newPart, fail } = this.#parts
    this.#topic = new StateTopic(topic, { storage, newPart, fail })
    this.#scheduleExpiry()
    return this.#topic
  }

  #scheduleExpiry(): void {
    const { clock, expiryCheckMs, fail } = this.#parts
    this.#expiryTimer = clock.setTimer(expiryCheckMs, () => {
      try {
        this.follow()
        for (const part of this.all()) if (part.isLoaded && mayDeleteByAge(clock)) part.expire()
      } catch (error) {
        fail(error)
      }
      if (!this.#isClosed) this.#scheduleExpiry()
    })
  }
}

/** Which partition of a coordinator's topic a name belongs to: Kafka's rule, by the hash that Java gives a string. */
export function partitionFor(name: string, partitions: number): number {
  let hash = 0
  for (let i = 0; i < name.length; i++) hash = (Math.imul(31, hash) + name.charCodeAt(i)) | 0
  return (hash === intMin ? 0 : Math.abs(hash)) % partitions
}

/** It has no positive counterpart; Kafka takes 0 for it. */
const intMin = -(2 ** 31)
