/**
 * Tracks the partitions of a coordinator's topic (such as `__consumer_offsets`) that this node leads. Each partition
 * has a shard of the coordinator's state, which lasts for one leader epoch:
 *
 *     this node leads → loading → loaded → the leader epoch changes → closed
 *
 * A closed shard responds to its pending requests with NOT_COORDINATOR and writes nothing more. The next leader
 * recovers from the log everything that the shard acknowledged.
 */
import type { NodeId, TopicId } from '../../base/ids.ts'
import type { PartitionApi, Storage, Topic } from '../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { OutdatedReplay } from './state-log.ts'

/** A shard: the groups or transactions that the leader of one partition coordinates. */
export interface StateShard {
  /** Rebuilds the state from the partition's log. */
  load(): Promise<void>
  /** Responds to all waiting requests with `error`. */
  close(error: KafkaErrorName): Promise<void>
}

export interface LedShard<P extends StateShard> {
  /** Whether this node has led the partition without interruption since the shard was created. */
  readonly isOurs: () => boolean
  readonly shard: P
  /** Resolves when the shard is loaded or closed. */
  readonly loading: { readonly promise: Promise<'settled'>; readonly resolve: (value: 'settled') => void }
}

export interface CoordinatorTopicPartitionsDeps<P extends StateShard> {
  readonly storage: Pick<Storage, 'nodeId' | 'nodes'>
  readonly newShard: (topic: Topic, index: number, isOurs: () => boolean) => P
  readonly fail: (error: unknown) => void
}

/** The number of partitions that are loaded concurrently. */
const loadConcurrency = 4

export class CoordinatorTopicPartitions<P extends StateShard> {
  readonly id: TopicId
  readonly #topic: Topic
  readonly #deps: CoordinatorTopicPartitionsDeps<P>
  readonly #led: (LedShard<P> | null)[]
  readonly #queue: LedShard<P>[] = []
  #loaders = 0
  #isClosed = false

  constructor(topic: Topic, deps: CoordinatorTopicPartitionsDeps<P>) {
    this.id = topic.id
    this.#topic = topic
    this.#deps = deps
    this.#led = topic.partitions.map(() => null)
    this.follow()
  }

  /** The topic's partition count. Each group or transactional id maps to one partition by its name. */
  get partitions(): number {
    return this.#led.length
  }

  /**
   * Loads the partitions that this node has begun to lead, and closes those it no longer leads. Call when leaders may
   * have changed.
   */
  follow(): void {
    for (let index = 0; index < this.#led.length; index++) this.led(index)
  }

  /** The shard of a partition that this node leads, created if necessary. Null if another node or no node leads it. */
  led(index: number): LedShard<P> | null {
    const partitionApi = this.#topic.partitions[index] as PartitionApi
    const led = this.#led[index] ?? null
    if (led?.isOurs() && !this.#isClosed) return led
    if (led !== null) this.#end(index, led)
    const leads = partitionApi.leader === this.#deps.storage.nodeId && !this.#isClosed
    return leads ? this.#begin(index, partitionApi) : null
  }

  leaderOf(index: number): NodeId {
    return (this.#topic.partitions[index] as PartitionApi).leader
  }

  epochOf(index: number): number {
    return (this.#topic.partitions[index] as PartitionApi).leaderEpoch
  }

  all(): readonly LedShard<P>[] {
    return this.#led.filter(led => led !== null)
  }

  /** Responds to all waiting requests. Waits for writes in progress until the log reports their outcome. */
  async close(): Promise<void> {
    this.#isClosed = true
    const all = this.all()
    for (const { loading } of all) loading.resolve('settled')
    await Promise.all(all.map(({ shard }) => shard.close('COORDINATOR_NOT_AVAILABLE')))
  }

  #begin(index: number, partitionApi: PartitionApi): LedShard<P> {
    const { storage } = this.#deps
    const { leaderEpoch } = partitionApi
    // A standalone broker may begin a new leader epoch while it runs. The shard stays valid, because no other node can
    // have written in between.
    const isSame = () => partitionApi.leaderEpoch === leaderEpoch || storage.nodes().length === 1
    const isOurs = () => partitionApi.leader === storage.nodeId && isSame()
    const shard = this.#deps.newShard(this.#topic, index, isOurs)
    const led = { isOurs, shard, loading: Promise.withResolvers<'settled'>() }
    this.#led[index] = led
    this.#queue.push(led)
    this.#load()
    return led
  }

  #end(index: number, { shard, loading }: LedShard<P>): void {
    this.#led[index] = null
    shard.close('NOT_COORDINATOR').catch(this.#deps.fail)
    loading.resolve('settled')
  }

  #load(): void {
    while (this.#loaders < loadConcurrency) {
      const led = this.#queue.shift()
      if (led === undefined) return
      this.#loaders++
      void this.#loadOne(led)
    }
  }

  async #loadOne(led: LedShard<P>): Promise<void> {
    try {
      await led.shard.load()
      led.loading.resolve('settled')
    } catch (error) {
      if (error instanceof OutdatedReplay) this.#replace(led)
      else this.#deps.fail(error)
    }
    this.#loaders--
    this.#load()
  }

  /** Closes a shard and loads a new one, unless its leader epoch has ended meanwhile. */
  #replace(led: LedShard<P>): void {
    const index = this.#led.indexOf(led)
    if (index === -1 || this.#isClosed) return
    this.#end(index, led)
    this.led(index)
  }
}
