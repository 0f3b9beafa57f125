/**
 * What a leader remembers of the adds to one partition under one leader epoch. The log is the truth, and this is a
 * cache that knows how far back it is complete. For anything older, it reads the log.
 */
import { TidelogError } from '../../../base/errors.ts'
import type { IndexedRecordBatch } from '../../../broker/queues/queue-batch.ts'
import type { LinkState, TopicLink } from '../../../config/topic-link.ts'
import type { PartitionApi, Storage } from '../../../engine/api/storage.ts'
import type { Clock } from '../../../io/clock.ts'
import type { Compute } from '../../../io/compute.ts'
import { addedBatches } from './added-batches.ts'
import type { IdMap } from './id-map.ts'
import { idKeyIn, type Mark, markIn, ruleIn } from './marks.ts'

export interface AddCacheDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly compute: Compute
  readonly ids: IdMap
  /** Whether the node has capacity for an id that is in the log already. */
  readonly mayLoadId: () => boolean
  /** Called with the size of each batch's entry, so that the node can bound their sum. */
  readonly onNoted: (bytes: number) => void
}

/** A durable batch of a request. */
export interface StoredBatch {
  readonly base: number
  readonly count: number
  readonly indexes: string
}

class Period {
  readonly batches = new Map<string, StoredBatch[]>()
  newestMs = Number.NEGATIVE_INFINITY
}

const entryBytes = 256

export class AddCache {
  readonly partition: PartitionApi
  readonly owner: number
  readonly clock: Clock
  readonly compute: Compute
  readonly #deps: AddCacheDeps
  readonly #leaderEpoch: number
  readonly #windowMs: number | undefined
  readonly #linkState: LinkState | undefined
  #young = new Period()
  #old = new Period()
  /** The periods have every batch whose timestamp is at least `#readSinceMs` and above `#forgottenMs`. */
  #readSinceMs = Number.POSITIVE_INFINITY
  #forgottenMs = Number.NEGATIVE_INFINITY
  /** Counts the appends with an unknown outcome. A search proves nothing about those that end after it began. */
  #unknownOutcomes = 0
  /** The map has all ids if this equals `#unknownOutcomes`. Otherwise it has those below `#idsReadTo`. */
  #unknownOutcomesOfIds = -1
  #idsReadTo = 0
  /** Searches run one at a time, because the first usually reads what the others need. */
  #searching: Promise<unknown> = Promise.resolve()
  #loading: Promise<unknown> = Promise.resolve()
  #isRetired = false

  constructor(deps: AddCacheDeps, partition: PartitionApi, owner: number) {
    this.#deps = deps
    this.clock = deps.clock
    this.compute = deps.compute
    this.partition = partition
    this.owner = owner
    this.#leaderEpoch = partition.leaderEpoch
    this.#windowMs = this.#topicWindowMs
    this.#linkState = this.#link?.state
  }

  /** False for good once another node may have written to the partition, or the window has changed. */
  readonly isCurrent = (): boolean => {
    const { leader, leaderEpoch } = this.partition
    const isLed = leader === this.#deps.storage.nodeId && leaderEpoch === this.#leaderEpoch
    this.#isRetired ||= !isLed || this.#windowMs === undefined || this.#windowMs !== this.#topicWindowMs
    // A link appends batches without this cache.
    this.#isRetired ||= this.#linkState !== this.#link?.state
    return !this.#isRetired
  }

  retire(): void {
    this.#isRetired = true
  }

  get #topicWindowMs(): number | undefined {
    return this.#deps.storage.topicById(this.partition.topicId)?.settings.idWindowMs
  }

  get #link(): TopicLink | undefined {
    return this.#deps.storage.topicById(this.partition.topicId)?.settings.link
  }

  /** Returns the batches of a request, none of which has a timestamp below `sinceMs`. */
  batchesOf(token: string, sinceMs: number): readonly StoredBatch[] | Promise<readonly StoredBatch[]> {
    const known = this.#remembered(token, sinceMs)
    if (known !== null) return known
    const search = this.#searching.then(() => this.#remembered(token, sinceMs) ?? this.#search(token, sinceMs))
    this.#searching = search.catch(() => {})
    return search
  }

  /** Resolves when the node's map has this partition's ids, from all appends that ended before the call. */
  async loadIds(): Promise<void> {
    if (this.#unknownOutcomesOfIds === this.#unknownOutcomes) return
    const load = this.#loading.then(() => this.#loadIds())
    this.#loading = load.catch(() => {})
    await load
  }

  noteBatch(token: string, batch: StoredBatch, timestampMs: number): void {
    const young = this.#young
    const known = young.batches.get(token) ?? []
    if (known.some(({ base }) => base === batch.base)) return
    young.batches.set(token, [...known, batch])
    young.newestMs = Math.max(young.newestMs, timestampMs)
    this.#deps.onNoted(entryBytes + batch.indexes.length)
  }

  noteId(key: string, offset: number, timestampMs: number): void {
    const expiresMs = timestampMs + (this.#windowMs ?? 0)
    const nowMs = this.clock.nowMs()
    // The entry of a retired cache would replace its successor's.
    if (expiresMs > nowMs && !this.#isRetired) this.#deps.ids.set(key, { owner: this.owner, offset, expiresMs }, nowMs)
  }

  /** Notes that the log may have a batch at or after `from` that this cache lacks. */
  noteUnknownOutcome(from: number): void {
    this.#unknownOutcomes++
    this.#readSinceMs = Number.POSITIVE_INFINITY
    this.#idsReadTo = Math.min(this.#idsReadTo, from)
  }

  /** Forgets the batches that were noted before the previous call. */
  age(): void {
    this.#forgottenMs = Math.max(this.#forgottenMs, this.#old.newestMs)
    this.#old = this.#young
    this.#young = new Period()
  }

  #remembered(token: string, sinceMs: number): readonly StoredBatch[] | null {
    if (sinceMs < this.#readSinceMs || sinceMs <= this.#forgottenMs) return null
    return [...(this.#old.batches.get(token) ?? []), ...(this.#young.batches.get(token) ?? [])]
  }

  async #search(token: string, sinceMs: number): Promise<readonly StoredBatch[]> {
    const unknownOutcomes = this.#unknownOutcomes
    const found: StoredBatch[] = []
    for await (const batch of addedBatches(this, sinceMs)) {
      const mark = markOf(this.partition, this.#link, batch)
      if (mark === null) continue
      const stored = { base: batch.first, count: batch.end - batch.first, indexes: mark.indexes }
      if (mark.token === token) found.push(stored)
      const { maxTimestamp } = batch.header
      if (maxTimestamp > this.#forgottenMs && maxTimestamp < this.#readSinceMs)
        this.noteBatch(mark.token, stored, maxTimestamp)
    }
    if (unknownOutcomes === this.#unknownOutcomes) this.#readSinceMs = Math.min(this.#readSinceMs, sinceMs)
    return found
  }

  async #loadIds(): Promise<void> {
    const unknownOutcomes = this.#unknownOutcomes
    if (this.#unknownOutcomesOfIds === unknownOutcomes) return
    const { topicId, highWatermark } = this.partition
    const readTo = (offset: number) => {
      if (unknownOutcomes === this.#unknownOutcomes) this.#idsReadTo = Math.max(this.#idsReadTo, offset)
    }
    for await (const batch of addedBatches(this, this.clock.nowMs() - (this.#windowMs ?? 0), this.#idsReadTo)) {
      const isOurs = hasOwnIds(this.partition, this.#link, batch)
      for (const offset of (isOurs ? batch.offsets() : null) ?? []) {
        const record = batch.record(offset, true)
        const key = ruleIn(record) === undefined ? idKeyIn(topicId, record) : null
        if (key === null) continue
        if (!this.#deps.mayLoadId()) throw noCapacity()
        this.noteId(key, offset, batch.header.maxTimestamp)
      }
      readTo(batch.end)
    }
    readTo(highWatermark)
    this.#unknownOutcomesOfIds = unknownOutcomes
  }
}

/** An id counts only in a batch that was added here. Compaction may have removed the record with the mark. */
export function hasOwnIds(partition: PartitionApi, link: TopicLink | undefined, batch: IndexedRecordBatch): boolean {
  return batch.isSparse || markOf(partition, link, batch) !== null
}

/** A batch that a link has copied was added at the source, so its mark names the source's topic. */
function markOf({ topicId, index }: PartitionApi, link: TopicLink | undefined, batch: IndexedRecordBatch): Mark | null {
  const isCopy = link !== undefined && batch.first < (link.ends.get(index)?.offset ?? 0)
  const first = batch.record(batch.first, true)
  return markIn(topicId, first) ?? (isCopy ? markIn(link.topicId, first) : null)
}

const noCapacity = () =>
  new TidelogError(
    'OVERLOADED',
    "The leader has no capacity for its partitions' job ids until some expire (tidelog.ids.max).",
  )
