/**
 * Every request to the object store passes through here. Background requests go through the `StoreRequestLimiter`. All requests
 * are counted, because they cost money and because a failing store must be visible. The meter sends no requests of its
 * own.
 */

import { TidelogError } from '../../base/errors.ts'
import { Histogram, latencyBoundsMs } from '../../base/histogram.ts'
import type { TopicId } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'
import { isDenied, isStoreError, type ObjectStore } from '../../io/object-store.ts'
import { topicOfKey } from '../../objects/keys.ts'
import { needsOperator } from '../../objects/retry.ts'
import { holdingBody } from '../../objects/upload-memory.ts'
import { StoreRequestLimiter, type StoreUse } from './request-limiter.ts'
import type { StoreNotes } from './store-notes.ts'

export type StoreOperation = 'put' | 'get' | 'list' | 'remove'

const operations: readonly StoreOperation[] = ['put', 'get', 'list', 'remove']
/** The store counts as down after failing for this long without a success. */
const awayMs = 60_000
const dayMs = 86_400_000

/** Counts are since the node's start. */
export interface StoreStats {
  /** By operation, then by purpose. */
  readonly requests: ReadonlyMap<StoreOperation, ReadonlyMap<StoreUse, number>>
  /** By operation, then by the topic of the object. Requests that concern no topic are left out. */
  readonly topicRequests: ReadonlyMap<StoreOperation, ReadonlyMap<TopicId, number>>
  /** By operation, then by the error's code. */
  readonly errors: ReadonlyMap<StoreOperation, ReadonlyMap<string, number>>
  readonly requestMs: ReadonlyMap<StoreOperation, Histogram>
  /** Objects that a delete left behind, counted at each attempt. */
  readonly failedDeletes: number
  readonly keepsVersions: boolean
  readonly sentBytes: number
  readonly receivedBytes: number
  /** Storage used over time: the sum over all stored bytes of the days for which each was stored. */
  readonly byteDays: number
  readonly isUp: boolean
}

type Topics = () => readonly { readonly id: TopicId }[]

export class ObjectStoreRequestMeter {
  readonly #store: ObjectStore
  readonly #clock: Clock
  readonly #lifetime: ServiceLifetime
  readonly #gate: StoreRequestLimiter
  readonly #requests = new Map(operations.map(operation => [operation, new Map<StoreUse, number>()]))
  readonly #topicRequests = new Map(operations.map(operation => [operation, new Map<TopicId, number>()]))
  readonly #errors = new Map(operations.map(operation => [operation, new Map<string, number>()]))
  readonly #requestMs = new Map(operations.map(operation => [operation, new Histogram(latencyBoundsMs)]))
  readonly #topics: Topics
  readonly #notes: StoreNotes | undefined
  /** Deleted topics are dropped when an operation has counts of more topics than this. */
  #topicsMax = 0
  #failedDeletes = 0
  #sentBytes = 0
  #receivedBytes = 0
  #byteDays = 0
  #room: { readonly bytes: number | null; readonly sinceMs: number }
  #failingSinceMs: number | null = null
  /**
   * The latest failure since the last success. `isRefusal` marks errors such as denied access, which unlike timeouts do
   * not clear up on their own.
   */
  #failure: { readonly why: string; readonly isRefusal: boolean } | null = null

  constructor(store: ObjectStore, clock: Clock, lifetime: ServiceLifetime, topics: Topics, notes?: StoreNotes) {
    this.#notes = notes
    this.#topics = topics
    this.#store = store
    this.#clock = clock
    this.#lifetime = lifetime
    this.#gate = new StoreRequestLimiter(lifetime)
    this.#room = { bytes: null, sinceMs: clock.monotonicMs() }
  }

  /**
   * Records the current size of the stored data for `byteDays`, because storage is billed by time. The size comes from
   * the caller, which sums up all partitions. Between two calls the size is taken as the mean of both values; before
   * the first call, as the first value.
   */
  noteRoom(bytes: number): void {
    const { bytes: before, sinceMs } = this.#room
    const nowMs = this.#clock.monotonicMs()
    this.#byteDays += ((((before ?? bytes) + bytes) / 2) * (nowMs - sinceMs)) / dayMs
    this.#room = { bytes, sinceMs: nowMs }
  }

  get figures(): StoreStats {
    const failingMs = this.#failingSinceMs === null ? 0 : this.#clock.monotonicMs() - this.#failingSinceMs
    return {
      requests: this.#requests,
      topicRequests: this.#topicRequests,
      errors: this.#errors,
      requestMs: this.#requestMs,
      failedDeletes: this.#failedDeletes,
      keepsVersions: this.#store.traits?.keepsVersions ?? false,
      sentBytes: this.#sentBytes,
      receivedBytes: this.#receivedBytes,
      byteDays: this.#byteDays,
      isUp: failingMs < awayMs,
    }
  }

  /**
   * A health warning about failing store requests: at once if the store refuses them, and after a minute of other
   * failures. Null again after a success.
   */
  get warning(): string | null {
    if (this.#failure === null || (!this.#failure.isRefusal && this.figures.isUp)) return null
    return `requests to the object store fail: ${this.#failure.why}`
  }

  storeFor(use: StoreUse): ObjectStore {
    const store = this.#store
    return {
      get traits() {
        return store.traits
      },
      put: async (key, body, crc32c, onlyNew, signal) => {
        const outcome = await holdingBody(body, () =>
          this.#ask('put', use, key, () => store.put(key, body, crc32c, onlyNew, signal)),
        )
        this.#sentBytes += body.length
        return outcome
      },
      get: async (key, range) => {
        const found = await this.#ask('get', use, key, () => store.get(key, range))
        this.#receivedBytes += found.bytes.length
        return found
      },
      list: (folder, start) => this.#ask('list', use, folder, () => store.list(folder, start)),
      remove: keys => this.#remove(use, keys),
      close: () => Promise.resolve(),
    }
  }

  async #remove(use: StoreUse, keys: readonly string[]): Promise<readonly string[]> {
    try {
      const left = await this.#ask('remove', use, keys[0] ?? '', () => this.#store.remove(keys))
      this.#failedDeletes += left.length
      return left
    } catch (error) {
      if (isDenied(error)) this.#failedDeletes += keys.length
      throw error
    }
  }

  #ask<T>(operation: StoreOperation, use: StoreUse, key: string, ask: () => Promise<T>): Promise<T> {
    const counted = () => this.#count(operation, use, key, ask)
    return use === 'read' || use === 'relay' || use === 'journal' ? counted() : this.#gate.run(use, counted)
  }

  #dropDeletedTopics(): void {
    const existing = new Set(this.#topics().map(({ id }) => id))
    for (const counts of this.#topicRequests.values())
      for (const id of counts.keys()) if (!existing.has(id)) counts.delete(id)
    this.#topicsMax = 2 * existing.size
  }

  async #count<T>(operation: StoreOperation, use: StoreUse, key: string, ask: () => Promise<T>): Promise<T> {
    add(this.#requests.get(operation), use)
    const topic = topicOfKey(key)
    const ofTopics = this.#topicRequests.get(operation)
    if ((ofTopics?.size ?? 0) > this.#topicsMax) this.#dropDeletedTopics()
    if (topic !== null) add(ofTopics, topic)
    const startedMs = this.#clock.monotonicMs()
    try {
      const answer = await this.#lifetime.within(ask)
      this.#failingSinceMs = null
      this.#failure = null
      this.#requestMs.get(operation)?.record(this.#clock.monotonicMs() - startedMs)
      if (operation === 'get') this.#notes?.noteRead(key, null)
      return answer
    } catch (error) {
      const code = error instanceof TidelogError ? error.code : 'OTHER'
      if (code === 'CLOSED') throw error
      add(this.#errors.get(operation), code)
      if (operation === 'get' && isStoreError(error) && (code === 'STORE_MISSING' || needsOperator(error)))
        this.#notes?.noteRead(key, code === 'STORE_MISSING' ? null : error.message)
      // A "no such object" response proves that the store is up.
      if (code === 'STORE_MISSING') this.#failingSinceMs = null
      else this.#failingSinceMs ??= startedMs
      if (code === 'STORE_MISSING') this.#failure = null
      // Failed deletes raise no health warning: they have their own log line and metric, and lose no data.
      else if (operation !== 'remove' && isStoreError(error)) {
        // `STORE_UNFIT` on a read may concern just one corrupt object.
        const isRefusal = code === 'STORE_DENIED' || (code === 'STORE_UNFIT' && operation !== 'get')
        this.#failure = { why: error.message, isRefusal }
      }
      throw error
    } finally {
      this.#notes?.checkCredentials()
    }
  }
}

function add<K>(counts: Map<K, number> | undefined, key: K): void {
  counts?.set(key, (counts.get(key) ?? 0) + 1)
}
