/**
 * Reads partitions for queues and caches the batches for a few seconds. Workers take a batch's records one by one, and
 * should not each read and decompress the whole batch. All groups share the cache. Committed batches change only if the
 * end of a partition's log is lost, so entries from an earlier leader epoch are not used.
 */
import type { Offset } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { PartitionStore } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { batchHeaderBytes, controlBit, readBatchHeader } from '../../wire/record-batch.ts'
import { hiddenBy } from '../records/decode-records.ts'
import { type ReadResult, readInOrder, wantedFrom } from '../records/fetch-read.ts'
import { firstWhere, IndexedRecordBatch } from './queue-batch.ts'

/**
 * The offset range that one read covered. Offsets in it that are outside `batches` hold no record: they are markers,
 * aborted transactions or gaps from compaction.
 */
export interface BatchRange {
  readonly from: number
  readonly to: number
  readonly batches: readonly IndexedRecordBatch[]
}

/**
 * Why a read returned no batches. `late`: the object store has not delivered them yet. `empty`: the partition returned
 * neither records nor an error.
 */
export type ReadMiss = Exclude<KafkaErrorName, 'NONE'> | 'late' | 'empty'

interface Entry extends BatchRange {
  /** All cache entries of the same partition and isolation level, ascending and disjoint. */
  readonly siblings: Entry[]
  readonly readAtMs: number
  bytes: number
}

interface EpochEntries {
  readonly leaderEpoch: number
  readonly entries: Entry[]
}

const bytesMax = 32 << 20
const keepMs = 5_000
/** Estimated memory overhead, in addition to the stored bytes. */
const entryBytes = 1024
const batchBytes = 400
const recordBytes = 16

export class BatchCache {
  readonly #clock: Clock
  readonly #compute: Compute
  readonly #uncommitted = new WeakMap<PartitionStore, EpochEntries>()
  readonly #committed = new WeakMap<PartitionStore, EpochEntries>()
  /** All entries, oldest first. */
  readonly #entries = new Set<Entry>()
  #bytes = 0

  constructor(clock: Clock, compute: Compute) {
    this.#clock = clock
    this.#compute = compute
  }

  find(partition: PartitionStore, isCommitted: boolean, offset: number): BatchRange | null {
    const entries = this.#entriesOf(partition, isCommitted)
    const entry = entries[firstWhere(entries, ({ to }) => to > offset)]
    return entry !== undefined && entry.from <= offset ? entry : null
  }

  /** Reads and caches a range that includes `offset`, which must be readable at that isolation level. */
  async read(
    partition: PartitionStore,
    isCommitted: boolean,
    offset: number,
    bytesWanted: number,
  ): Promise<BatchRange | ReadMiss> {
    const siblings = this.#entriesOf(partition, isCommitted)
    const wanted = wantedFrom(partition, offset as Offset, bytesWanted, { isCommitted })
    const [found] = (await readInOrder([wanted], bytesWanted, new Set())) as [ReadResult]
    try {
      if (found.error !== 'NONE') return found.error
      if (siblings !== this.#entriesOf(partition, isCommitted)) return 'NOT_LEADER_OR_FOLLOWER'
      if (found.records.length === 0) return found.isLate === true ? 'late' : 'empty'
      return this.find(partition, isCommitted, offset) ?? this.#add(siblings, offset, found)
    } finally {
      found.release?.()
    }
  }

  /** Decompresses a batch of the range, and counts the result towards the cache's size. */
  async decompress(range: BatchRange, batch: IndexedRecordBatch): Promise<void> {
    const bytes = await batch.decompress(this.#compute)
    const entry = range as Entry
    if (!this.#entries.has(entry)) return
    entry.bytes += bytes
    this.#bytes += bytes
    this.trim(entry)
  }

  /**
   * Evicts expired entries, and the oldest ones while the cache is over its limit. `kept` is never evicted, so that
   * even a batch larger than the limit is read only once.
   */
  trim(kept?: BatchRange): void {
    const oldMs = this.#clock.monotonicMs() - keepMs
    for (const entry of this.#entries) {
      if (this.#bytes <= withinBudget('gateway', bytesMax) && entry.readAtMs > oldMs) return
      if (entry !== kept) this.evict(entry)
    }
  }

  evict(range: BatchRange): void {
    const entry = range as Entry
    if (!this.#entries.delete(entry)) return
    this.#bytes -= entry.bytes
    entry.siblings.splice(entry.siblings.indexOf(entry), 1)
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0
  }

  #add(siblings: Entry[], offset: number, { records, aborted = [] }: ReadResult): BatchRange | ReadMiss {
    // Copy the bytes, because the log reuses its memory.
    const bytes = Buffer.concat(records.chunks, records.length)
    const place = firstWhere(siblings, ({ to }) => to > offset)
    const limit = siblings[place]?.from ?? Number.POSITIVE_INFINITY
    const isAborted = hiddenBy(aborted)
    const batches: IndexedRecordBatch[] = []
    let from = offset
    let to = offset
    let size = entryBytes + bytes.length
    for (let at = 0; at + batchHeaderBytes <= bytes.length && to < limit; ) {
      const header = readBatchHeader(bytes, at)
      const batch = new IndexedRecordBatch(header, bytes.subarray(at, at + header.bytes))
      at += header.bytes
      from = Math.min(from, batch.first)
      to = Math.max(to, batch.end)
      if (isAborted(header) || (header.attributes & controlBit) !== 0 || header.recordCount === 0) continue
      batches.push(batch)
      size += batchBytes + recordBytes * Math.min(header.recordCount, header.bytes)
    }
    if (to === offset) return 'empty'
    from = Math.max(from, siblings[place - 1]?.to ?? 0)
    const entry = { from, to: Math.min(to, limit), batches, siblings, readAtMs: this.#clock.monotonicMs(), bytes: size }
    siblings.splice(place, 0, entry)
    this.#entries.add(entry)
    this.#bytes += size
    this.trim(entry)
    return entry
  }

  #entriesOf(partition: PartitionStore, isCommitted: boolean): Entry[] {
    const all = isCommitted ? this.#committed : this.#uncommitted
    const known = all.get(partition)
    if (known?.leaderEpoch === partition.leaderEpoch) return known.entries
    const entries: Entry[] = []
    all.set(partition, { leaderEpoch: partition.leaderEpoch, entries })
    return entries
  }
}

/** Returns the range's first batch that ends after `offset`. The batch may also begin after it. */
export function batchFrom({ batches }: BatchRange, offset: number): IndexedRecordBatch | undefined {
  return batches[firstWhere(batches, ({ end }) => end > offset)]
}
