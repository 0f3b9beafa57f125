/**
 * Reads partitions for queues and caches the batches for a few seconds. Workers take a batch's records one by one, and
 * should not each read and decompress the whole batch. All groups share the cache. Committed batches change only if the
 * end of a partition's log is lost, so entries from an earlier leader epoch are not used.
 *
 * Key round-robin, priorities and delays deliver a few records from each of many batches, which may not all fit in the
 * cache. So slices of an evicted batch are retained: copies of the records that follow those delivered last.
 */
import type { Offset } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { type BatchHeader, batchHeaderBytes, controlBit, readBatchHeader } from '../../wire/record-batch.ts'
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
  /** The memory that any one of the batches keeps alive, because they share a buffer. */
  readonly bytes: number
}

/**
 * Why a read returned no batches. `late`: the object store has not delivered them yet. `empty`: the partition returned
 * neither records nor an error.
 */
export type ReadMiss = Exclude<KafkaErrorName, 'NONE'> | 'late' | 'empty'

interface CacheEntry extends BatchRange {
  /** All cache entries of the same partition and isolation level, ascending and disjoint. */
  readonly siblings: CacheEntry[]
  readonly readAtMs: number
  /** The offsets inside batches at which deliveries have stopped. Null for a slice. */
  readonly stops: Set<number> | null
  bytes: number
}

interface EpochEntries {
  readonly leaderEpoch: number
  readonly entries: CacheEntry[]
}

/** One of the cache's two parts, each with its own size limit: whole reads, or slices. */
interface CachePool {
  /** Oldest first. */
  readonly entries: Set<CacheEntry>
  bytes: number
  readonly bytesMax: () => number
}

const readBytesMax = () => withinBudget('gateway', 32 << 20)
/**
 * The limit for slices. It counts as a `ceiling` in the memory budget, because only a queue that reorders more batches
 * than fit the cache has slices.
 */
const sliceBytesMax = () => withinBudget('ceiling', 16 << 20)
const keepMs = 5_000
/** Estimated memory overhead, in addition to the stored bytes. */
const entryBytes = 1024
const batchBytes = 400
const recordBytes = 16
/**
 * A slice's size is three quarters of the limit for slices, divided by the number of cache entries or by this minimum.
 */
const slicesMin = 128
/**
 * A read in which deliveries have stopped at more offsets than this gets no slices, because it is well used as a whole.
 */
const stopsMax = 32

export class BatchCache {
  readonly #clock: Clock
  readonly #compute: Compute
  readonly #uncommitted = new WeakMap<PartitionApi, EpochEntries>()
  readonly #committed = new WeakMap<PartitionApi, EpochEntries>()
  readonly #reads: CachePool = { entries: new Set(), bytes: 0, bytesMax: readBytesMax }
  readonly #slices: CachePool = { entries: new Set(), bytes: 0, bytesMax: sliceBytesMax }

  constructor(clock: Clock, compute: Compute) {
    this.#clock = clock
    this.#compute = compute
  }

  find(partition: PartitionApi, isCommitted: boolean, offset: number): BatchRange | null {
    const entries = this.#entriesOf(partition, isCommitted)
    const entry = entries[firstWhere(entries, ({ to }) => to > offset)]
    return entry !== undefined && entry.from <= offset ? entry : null
  }

  /** Reads and caches a range that includes `offset`, which must be readable at that isolation level. */
  async read(
    partition: PartitionApi,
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
    const entry = range as CacheEntry
    entry.bytes += bytes
    if (!this.#reads.entries.has(entry)) return
    this.#reads.bytes += bytes
    // An entry may exceed the limit by one batch. One read can have hundreds that each decompress to megabytes.
    this.trim(entry.bytes - bytes > readBytesMax() ? undefined : entry)
  }

  /** Notes that the records in `[from, to)` of one of the range's batches are about to be delivered. */
  noteDelivery(range: BatchRange, batch: IndexedRecordBatch, from: number, to: number): void {
    const { stops } = range as Partial<CacheEntry>
    if (stops == null || stops.size > stopsMax) return
    stops.delete(from)
    if (to < batch.end) stops.add(to)
  }

  /**
   * Evicts expired entries, and the oldest ones of a pool that is over its limit. Slices are retained of a read that is
   * evicted before it expires. `kept` is never evicted, so that even a batch larger than the limit is read only once.
   */
  trim(kept?: BatchRange): void {
    const oldMs = this.#clock.monotonicMs() - keepMs
    for (const pool of [this.#reads, this.#slices]) {
      for (const entry of pool.entries) {
        if (pool.bytes <= pool.bytesMax() && entry.readAtMs > oldMs) break
        if (entry === kept) continue
        this.evict(entry)
        if (entry.readAtMs > oldMs) this.#retainSlices(entry)
      }
    }
  }

  evict(range: BatchRange): void {
    const entry = range as CacheEntry
    const pool = this.#poolOf(entry)
    if (!pool.entries.delete(entry)) return
    pool.bytes -= entry.bytes
    entry.siblings.splice(entry.siblings.indexOf(entry), 1)
  }

  get isEmpty(): boolean {
    return this.#size === 0
  }

  get #size(): number {
    return this.#reads.entries.size + this.#slices.entries.size
  }

  #poolOf({ stops }: CacheEntry): CachePool {
    return stops === null ? this.#slices : this.#reads
  }

  #retainSlices(read: CacheEntry): void {
    const { stops, siblings } = read
    if (stops === null || stops.size === 0 || stops.size > stopsMax) return
    const share = (0.75 * sliceBytesMax()) / Math.max(this.#size, slicesMin)
    const sliceBytes = Math.min(share, read.bytes / 4 / stops.size)
    let covered = read.from
    for (const stop of [...stops].sort((a, b) => a - b)) {
      // The record before the stop is included, because the take may not have locked it.
      const from = Math.max(stop - 1, covered)
      const batch = batchFrom(read, stop - 1) as IndexedRecordBatch
      const to = from < batch.end && batch.isDecompressed ? Math.min(batch.endWithin(from, sliceBytes), read.to) : from
      const slice = to > Math.max(stop, from) && batch.bytesIn(from, to) <= sliceBytes ? batch.slice(from, to) : null
      if (slice === null) continue
      covered = to
      const bytes = entryBytes + slice.bytes.length + overheadOf(slice.header)
      this.#insert({ from, to, batches: [slice], siblings, readAtMs: this.#clock.monotonicMs(), stops: null, bytes })
    }
  }

  #insert(entry: CacheEntry): void {
    const index = firstWhere(entry.siblings, ({ to }) => to > entry.from)
    entry.siblings.splice(index, 0, entry)
    const pool = this.#poolOf(entry)
    pool.entries.add(entry)
    pool.bytes += entry.bytes
  }

  #add(siblings: CacheEntry[], offset: number, { records, aborted = [] }: ReadResult): BatchRange | ReadMiss {
    // Copy the bytes, because the log reuses its memory.
    const bytes = Buffer.concat(records.chunks, records.length)
    if (bytes.length >= batchHeaderBytes) this.#evictSlices(siblings, readBatchHeader(bytes))
    const index = firstWhere(siblings, ({ to }) => to > offset)
    const limit = siblings[index]?.from ?? Number.POSITIVE_INFINITY
    const isAborted = hiddenBy(aborted)
    const batches: IndexedRecordBatch[] = []
    let from = offset
    let to = offset
    let size = entryBytes + bytes.length
    for (let at = 0; at + batchHeaderBytes <= bytes.length && to < limit; ) {
      const header = readBatchHeader(bytes, at)
      const batch = new IndexedRecordBatch(header, bytes.subarray(at, at + header.bytes))
      // A later batch keeps its slices, which need no decompression.
      if (at > 0 && batch.end > limit) break
      at += header.bytes
      from = Math.min(from, batch.first)
      to = Math.max(to, batch.end)
      if (isAborted(header) || (header.attributes & controlBit) !== 0 || header.recordCount === 0) continue
      batches.push(batch)
      size += overheadOf(header)
    }
    if (to === offset) return 'empty'
    from = Math.max(from, siblings[index - 1]?.to ?? 0)
    to = Math.min(to, limit)
    const readAtMs = this.#clock.monotonicMs()
    const entry = { from, to, batches, siblings, readAtMs, stops: new Set<number>(), bytes: size }
    this.#insert(entry)
    this.trim(entry)
    return entry
  }

  /** Evicts the slices of a batch that has been read again. */
  #evictSlices(siblings: CacheEntry[], { baseOffset, lastOffsetDelta }: BatchHeader): void {
    const end = baseOffset + lastOffsetDelta + 1
    const index = firstWhere(siblings, ({ to }) => to > baseOffset)
    for (let one = siblings[index]; one?.stops === null && one.from < end; one = siblings[index]) this.evict(one)
  }

  #entriesOf(partition: PartitionApi, isCommitted: boolean): CacheEntry[] {
    const all = isCommitted ? this.#committed : this.#uncommitted
    const known = all.get(partition)
    if (known?.leaderEpoch === partition.leaderEpoch) return known.entries
    const entries: CacheEntry[] = []
    all.set(partition, { leaderEpoch: partition.leaderEpoch, entries })
    return entries
  }
}

const overheadOf = ({ recordCount, bytes }: BatchHeader) => batchBytes + recordBytes * Math.min(recordCount, bytes)

/** Returns the range's first batch that ends after `offset`. The batch may also begin after it. */
export function batchFrom({ batches }: BatchRange, offset: number): IndexedRecordBatch | undefined {
  return batches[firstWhere(batches, ({ end }) => end > offset)]
}
