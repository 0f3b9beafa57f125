/** The caches of the partitions that this node leads, and the bounds on their sum. */

import type { TopicId } from '../../../base/ids.ts'
import { withinBudget } from '../../../base/memory-budget.ts'
import type { BrokerConfigs } from '../../../config/configs.ts'
import type { PartitionApi, Storage } from '../../../engine/api/storage.ts'
import type { Clock } from '../../../io/clock.ts'
import type { Compute } from '../../../io/compute.ts'
import { ServiceLifetime } from '../../../io/lifetime.ts'
import type { RecordPlace } from '../../gateway/add-records.ts'
import { AddCache, type AddCacheDeps } from './add-cache.ts'
import { IdMap } from './id-map.ts'

export interface AddCachesDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly compute: Compute
  readonly configs: BrokerConfigs
  /** Overrides the size of a period of requests, for tests. */
  readonly requestBytesMax?: number | undefined
}

/** Requests are remembered in two periods. One ends at this size or age. */
const periodBytesMax = 8 << 20
const periodMs = 64_000
/** Each tick sweeps a few of the map's shards, and all of them in a period's time. */
const tickMs = 1_000
const shards = 256
/** A node that takes over partitions loads their ids even beyond its limit, up to this multiple of it. */
export const takeoverFactor = 4
/** How long a refusal stays in the health notes. */
const notedMs = 60_000

export class AddCaches {
  readonly #lifetime: ServiceLifetime
  readonly #deps: AddCachesDeps
  readonly #shared: AddCacheDeps
  readonly #byPartition = new Map<PartitionApi, AddCache>()
  readonly #byOwner = new Map<number, AddCache>()
  readonly #ids = new IdMap(this.#byOwner)
  #lastOwner = 0
  #youngBytes = 0
  #oldBytes = 0
  #nextShard = 0
  #sweptMs = Number.NEGATIVE_INFINITY
  #refusedMs = Number.NEGATIVE_INFINITY

  constructor(deps: AddCachesDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#shared = {
      ...deps,
      ids: this.#ids,
      mayLoadId: () => this.#hasCapacity(1, takeoverFactor * this.idsMax),
      onNoted: bytes => {
        this.#youngBytes += bytes
        if (this.#youngBytes > (deps.requestBytesMax ?? withinBudget('gateway', periodBytesMax))) this.#age()
      },
    }
  }

  get idsMax(): number {
    return this.#deps.configs.settings.idsMax
  }

  /** Returns null unless this node leads the partition and knows its end. */
  of(topicId: TopicId, index: number): AddCache | null {
    const { storage } = this.#deps
    const partition = storage.topicById(topicId)?.partitions[index]
    if (partition?.leader !== storage.nodeId || !partition.isReady || this.#lifetime.isOver) return null
    this.#arm()
    const known = this.#byPartition.get(partition)
    if (known?.isCurrent() === true) return known
    if (known !== undefined) this.#drop(known)
    const cache = new AddCache(this.#shared, partition, ++this.#lastOwner)
    this.#byPartition.set(partition, cache)
    this.#byOwner.set(cache.owner, cache)
    return cache
  }

  /** Passes an append's unknown outcome to whichever cache the partition has by now. */
  noteUnknownOutcome(partition: PartitionApi, from: number): void {
    this.#byPartition.get(partition)?.noteUnknownOutcome(from)
  }

  placeOf(idKey: string): RecordPlace | null {
    const entry = this.#ids.get(idKey, this.#deps.clock.nowMs())
    const cache = this.#byOwner.get(entry?.owner ?? 0)
    return entry !== null && cache?.isCurrent() === true
      ? { partition: cache.partition.index, offset: entry.offset }
      : null
  }

  get hasRefusedIds(): boolean {
    return this.#deps.clock.monotonicMs() - this.#refusedMs < notedMs
  }

  noteRefusal(): void {
    this.#refusedMs = this.#deps.clock.monotonicMs()
  }

  hasCapacityFor(ids: number): boolean {
    return this.#hasCapacity(ids, this.idsMax)
  }

  close(): void {
    this.#lifetime.end()
    for (const cache of this.#byOwner.values()) this.#drop(cache)
  }

  #hasCapacity(ids: number, limit: number): boolean {
    if (this.#ids.size + ids <= limit) return true
    const nowMs = this.#deps.clock.monotonicMs()
    if (nowMs - this.#sweptMs >= tickMs) {
      this.#sweptMs = nowMs
      this.#sweep(shards)
      if (this.#ids.size + ids <= limit) return true
    }
    this.#refusedMs = nowMs
    return false
  }

  #arm(): void {
    this.#lifetime.schedule(tickMs, () => {
      const count = (shards * tickMs) / periodMs
      this.#sweep(count)
      if (this.#nextShard < count) this.#age()
      if (this.#ids.size + this.#youngBytes + this.#oldBytes > 0) this.#arm()
    })
  }

  #sweep(count: number): void {
    for (const cache of this.#byOwner.values()) if (!cache.isCurrent()) this.#drop(cache)
    for (let i = 0; i < count; i++) {
      this.#ids.sweep(this.#nextShard, this.#deps.clock.nowMs())
      this.#nextShard = (this.#nextShard + 1) % shards
    }
  }

  #age(): void {
    for (const cache of this.#byOwner.values()) cache.age()
    this.#oldBytes = this.#youngBytes
    this.#youngBytes = 0
  }

  #drop(cache: AddCache): void {
    cache.retire()
    this.#byPartition.delete(cache.partition)
    this.#byOwner.delete(cache.owner)
  }
}
