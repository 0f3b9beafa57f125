/**
 * Finds records of a partition by id, at its leader. The log is the truth, and this is a cache that knows up to which
 * offset it is complete. It has the records that its source calls unfinished, and those of the last `keepMs`.
 */

import { canWait } from '../../../base/faults.ts'
import type { IndexedRecordBatch } from '../../../broker/queues/queue-batch.ts'
import type { BrokerConfigs } from '../../../config/configs.ts'
import { failure, type Refused } from '../../../engine/api/refusals.ts'
import type { PartitionApi, Storage } from '../../../engine/api/storage.ts'
import type { Clock } from '../../../io/clock.ts'
import type { Compute } from '../../../io/compute.ts'
import { ServiceLifetime } from '../../../io/lifetime.ts'
import { within } from '../../../io/waits.ts'
import { none } from '../../../queues/offset-set.ts'
import type { BatchHeader } from '../../../wire/record-batch.ts'
import { takeoverFactor } from '../dedup/add-caches.ts'
import { batchesIn } from '../dedup/added-batches.ts'
import { OffsetsByKey, shardCount } from './offsets-by-key.ts'

export interface IdIndexDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly compute: Compute
  readonly configs: BrokerConfigs
  fail(error: unknown): void
}

export interface IdSource {
  readonly partition: PartitionApi
  readonly keepMs: number
  /** The index ends as soon as this is false. */
  isCurrent(): boolean
  nextUnfinished(from: number): number
  countUnfinished(): number
  mayHaveIds(header: BatchHeader): boolean
  /** Returns a function that gives the keys of a record, or null if the batch's ids do not count. */
  keysIn(batch: IndexedRecordBatch): ((offset: number) => readonly (string | null)[]) | null
}

/** How long a request waits for the index. The reading goes on, and the next request waits for the same. */
const catchUpMsMax = 8_000
const sweepMs = 1_000
const idleMs = 3_600_000

export const leaderChanged = failure('NOT_LEADER_OR_FOLLOWER', 'The partition has no leader at the moment; try again.')
export const stillReading = failure('REQUEST_TIMED_OUT', "The leader is still reading the jobs' ids; try again.")
export const unreadable = failure('KAFKA_STORAGE_ERROR', 'The leader cannot read the jobs at the moment; try again.')

/** The indexes of a node, and the bounds on their sum. Without an index it has no timer. */
export class IdIndexes {
  readonly deps: IdIndexDeps
  entries = 0
  readonly #lifetime: ServiceLifetime
  readonly #byPartition = new Map<PartitionApi, Map<object, IdIndex>>()
  #nextShard = 0
  #fullAtMs = Number.NEGATIVE_INFINITY

  constructor(deps: IdIndexDeps) {
    this.deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
  }

  get idsMax(): number {
    return this.deps.configs.settings.idsMax
  }

  /** Frees the entries of finished jobs before it says yes, but at most once a second if that helps little. */
  isFull(): boolean {
    const isOver = () => this.entries > takeoverFactor * this.idsMax
    if (!isOver()) return false
    const nowMs = this.deps.clock.monotonicMs()
    if (nowMs - this.#fullAtMs < sweepMs) return true
    for (const index of this.#all())
      for (let shard = 0; shard < shardCount && index.isCurrent(); shard++) index.sweep(shard)
    if (this.entries > (takeoverFactor - 1) * this.idsMax) this.#fullAtMs = nowMs
    return isOver()
  }

  /** Returns the owner's index, which is a new one if it had none that is current. */
  of(partition: PartitionApi, owner: object, source: () => IdSource): IdIndex {
    const indexes = this.#byPartition.get(partition) ?? new Map<object, IdIndex>()
    const known = indexes.get(owner)
    const index = known?.isCurrent() === true ? known : new IdIndex(this, source())
    this.#byPartition.set(partition, indexes.set(owner, index))
    index.usedAtMs = this.deps.clock.monotonicMs()
    this.#arm()
    return index
  }

  /** Saves the indexes of queues the read of a durable batch. `idKeys` is empty if it has no ids. */
  noteAppend(partition: PartitionApi, base: number, count: number, idKeys: readonly (string | null)[]): void {
    for (const [owner, index] of this.#byPartition.get(partition) ?? [])
      if (owner !== partition) index.noteAppend(base, count, idKeys)
  }

  /** Whether so many more jobs with ids may be unfinished. */
  hasCapacityFor(ids: number): boolean {
    if (this.entries + ids <= this.idsMax) return true
    return this.#all().reduce((sum, index) => sum + index.unfinishedMax, ids) <= this.idsMax
  }

  close(): void {
    this.#lifetime.end()
    for (const index of this.#all()) index.retire()
  }

  #all(): IdIndex[] {
    return [...this.#byPartition.values()].flatMap(indexes => [...indexes.values()])
  }

  #arm(): void {
    if (this.#byPartition.size === 0) return
    this.#lifetime.schedule(sweepMs, () => {
      this.#nextShard = (this.#nextShard + 1) % shardCount
      for (const [partition, indexes] of this.#byPartition) {
        for (const [owner, index] of indexes) {
          if (this.deps.clock.monotonicMs() - index.usedAtMs > idleMs) index.retire()
          if (index.isCurrent()) index.sweep(this.#nextShard)
          else indexes.delete(owner)
        }
        if (indexes.size === 0) this.#byPartition.delete(partition)
      }
      this.#arm()
    })
  }
}

export class IdIndex {
  usedAtMs = 0
  readonly #node: IdIndexes
  readonly #source: IdSource
  readonly #map: OffsetsByKey
  #readTo = 0
  /** Finished records are wanted from this offset on. It only rises, because nothing is read twice. */
  #recentFrom: number
  #reading: Promise<Refused | 'read'> | null = null
  #isRetired = false

  constructor(node: IdIndexes, source: IdSource) {
    this.#node = node
    this.#source = source
    this.#map = new OffsetsByKey(this, node)
    this.#recentFrom = source.keepMs > 0 ? 0 : none
  }

  readonly isCurrent = (): boolean => {
    if (!this.#source.isCurrent()) this.retire()
    return !this.#isRetired
  }

  retire(): void {
    this.#isRetired = true
    this.#map.clear()
  }

  get unfinishedMax(): number {
    return this.isCurrent() ? Math.min(this.#map.size, this.#source.countUnfinished()) : 0
  }

  isWanted(offset: number): boolean {
    return offset >= this.#recentFrom || this.isPreferred(offset)
  }

  isPreferred(offset: number): boolean {
    return this.#source.nextUnfinished(offset) === offset
  }

  /** Newest first. The list proves nothing unless `catchUp` has succeeded and the index is still current. */
  offsetsOf(key: string): number[] {
    return this.#map.get(key)
  }

  add(key: string | null, offset: number): void {
    if (key !== null && !this.#isRetired) this.#map.add(key, offset)
  }

  noteAppend(base: number, count: number, idKeys: readonly (string | null)[]): void {
    if (!this.isCurrent() || this.#node.isFull()) return
    // Also beyond a gap: a lookup that sees a job cancelled must see the job that replaced it.
    for (const [at, key] of idKeys.entries()) this.add(key, base + at)
    if (this.#readTo === base) this.#readTo += count
  }

  /** Resolves with null when the index has all records that were committed before the call. */
  async catchUp(): Promise<Refused | null> {
    const { highWatermark } = this.#source.partition
    while (this.isCurrent() && this.#readTo < highWatermark) {
      this.#reading ??= this.#read()
        .catch(error => this.#failed(error))
        .finally(() => {
          this.#reading = null
        })
      const outcome = (await within(this.#node.deps.clock, catchUpMsMax, this.#reading)) ?? stillReading
      if (outcome !== 'read') return outcome
    }
    return this.isCurrent() ? null : leaderChanged
  }

  sweep(shard: number): void {
    this.#map.sweep(shard)
    if (shard === 0) this.#findRecent().catch(error => this.#failed(error))
  }

  async #read(): Promise<Refused | 'read'> {
    const source = this.#source
    const { partition, mayHaveIds } = source
    if (this.#readTo === 0) await this.#findRecent()
    const search = { ...this.#node.deps, partition, isCurrent: this.isCurrent }
    const range = { from: this.#readTo, to: partition.highWatermark }
    const nextWanted = (from: number) => Math.min(source.nextUnfinished(from), Math.max(from, this.#recentFrom))
    const isWanted = (header: BatchHeader) =>
      mayHaveIds(header) && nextWanted(header.baseOffset) <= header.baseOffset + header.lastOffsetDelta
    for await (const batch of batchesIn(search, range, isWanted, nextWanted)) {
      const keysAt = source.keysIn(batch)
      if (keysAt !== null)
        for (const offset of batch.offsets() ?? [])
          if (this.isWanted(offset)) for (const key of keysAt(offset)) this.add(key, offset)
      if (this.#node.isFull()) return this.#giveUp()
      this.#readTo = Math.max(this.#readTo, batch.end)
    }
    this.#readTo = Math.max(this.#readTo, range.to)
    return 'read'
  }

  /** A topic's partitions share the limit, so that one busy topic cannot fill the node with finished jobs. */
  async #findRecent(): Promise<void> {
    const { partition, keepMs } = this.#source
    if (keepMs === 0) return
    const { clock, storage } = this.#node.deps
    const end = partition.highWatermark
    const share = Math.ceil(this.#node.idsMax / (storage.topicById(partition.topicId)?.partitions.length ?? 1))
    const byTime = (await partition.offsetNearTime(Math.max(Math.floor(clock.nowMs()) - keepMs, 0))) ?? end
    this.#recentFrom = Math.max(this.#recentFrom, byTime, end - share)
  }

  /** An incomplete index answers nothing, so its memory goes to the others. */
  #giveUp(): Refused {
    this.retire()
    const { deps, idsMax } = this.#node
    const limit = `Node ${deps.storage.nodeId} finds at most ${takeoverFactor * idsMax} jobs and results by id`
    return failure('POLICY_VIOLATION', `${limit}. Raise tidelog.ids.max, or wait until jobs finish and results expire.`)
  }

  #failed(error: unknown): Refused {
    if (!canWait(error)) this.#node.deps.fail(error)
    return unreadable
  }
}
