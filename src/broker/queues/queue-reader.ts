/**
 * Reads a partition for one queue. It reports to the queue's state machine (the core) which records exist, and finds
 * the batches of the records that are deliverable. A record is read when the frontier (the first unread offset) passes
 * it and for each delivery, but never while it merely waits in the queue.
 */

import { isWorthARetry } from '../../base/faults.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { nextTurn } from '../../io/turns.ts'
import type { RecordIterator } from '../../log/compaction/record-iterator.ts'
import { keyHash } from '../../queues/key-order.ts'
import type { SharePartitionQueue } from '../../queues/queue.ts'
import type { FoundRecords, Range } from '../../queues/types.ts'
import { delayHeader } from '../../wire/queue-frames.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import { type BatchCache, type BatchRange, batchFrom, type ReadMiss } from './batch-cache.ts'
import { optionOf } from './job-headers.ts'
import type { IndexedRecordBatch } from './queue-batch.ts'

export interface TakeLimits {
  readonly recordsMax: number
  readonly bytesMax: number
  /** If true, the first batch or record is returned even if it exceeds `bytesMax`. */
  readonly minOne: boolean
  /**
   * How the records are delivered. `records`: decoded by the broker. `batches`: as batches, with the last one locked to
   * its end. `cut batches`: as batches, but locking may stop inside a batch.
   */
  readonly as: 'records' | 'batches' | 'cut batches'
}

/** A range of offsets within one batch that may be locked. */
export interface BatchPiece extends Range {
  readonly batch: IndexedRecordBatch
}

export interface QueueReaderDeps {
  readonly core: SharePartitionQueue
  readonly partition: PartitionApi
  readonly cache: BatchCache
  readonly activity: { badDelayHeaders: number }
  readonly clock: Clock
  /** Reads a job that is delivered from its dead letter. */
  readonly revivedBatch: (offset: number) => Promise<IndexedRecordBatch | null | ReadMiss>
}

/** After this many records, a scan yields to the event loop. */
const recordsPerStep = 4_000
const readBytesMin = 32 << 10
const readBytesMax = 1 << 20
const recordBytesGuess = 256
/** How much memory a take may keep alive besides the bytes that it delivers. */
const heldBytesMax = 4 << 20

export class QueueReader {
  readonly #deps: QueueReaderDeps
  isCommitted = false
  hasDelays = false
  badDelayHeaders = 0
  /**
   * Bad delay headers below this offset are already counted. Records are reread for their keys, and must not be counted
   * twice.
   */
  #countedTo = 0

  constructor(deps: QueueReaderDeps) {
    this.#deps = deps
  }

  /** The exclusive end of the deliverable offsets, which depends on the isolation level. */
  get end(): number {
    const { partition } = this.#deps
    return this.isCommitted ? (partition.lastStableOffset ?? partition.logStartOffset) : partition.highWatermark
  }

  /**
   * Reads ahead until `recordsWanted` records are deliverable, the log end is reached, or `recordsPerStep` were
   * scanned.
   */
  async scan(recordsWanted: number): Promise<ReadMiss | null> {
    const { core, clock } = this.#deps
    let work = 0
    for (let from = core.scanFrom(); from !== null && from < this.end; from = core.scanFrom()) {
      const missing = recordsWanted - core.readyCount
      if (missing <= 0) break
      if (work >= recordsPerStep) {
        await nextTurn(clock)
        break
      }
      // The read size grows while reads yield no ready records, for example among delayed ones.
      const count = Math.min(Math.max(missing, work), recordsPerStep)
      const range = this.#cached(from) ?? (await this.#read(from, count))
      if (typeof range === 'string') return range
      const scanned = await this.#reportToCore(range, from, count)
      if (typeof scanned === 'string') return scanned
      work += scanned
    }
    return null
  }

  /** Reads one step further towards `offset`, however many records are deliverable. */
  async scanTowards(offset: number): Promise<ReadMiss | null> {
    const from = this.#deps.core.scanFrom()
    if (from === null || from >= this.end) return 'empty'
    const count = Math.min(Math.max(offset + 1 - from, 1), recordsPerStep)
    const range = this.#cached(from) ?? (await this.#read(from, count))
    const scanned = typeof range === 'string' ? range : await this.#reportToCore(range, from, count)
    // Evict the range during a long scan, which would otherwise push out the batches that workers are using.
    if (typeof range !== 'string' && range.to <= Math.min(this.#deps.core.scanFrom() ?? 0, offset - recordsPerStep))
      this.#deps.cache.evict(range)
    return typeof scanned === 'string' ? scanned : null
  }

  /**
   * Returns the first deliverable records as offset ranges within their batches, up to the given limits. Returns a read
   * error only if the read failed before any record was found.
   *
   * A piece keeps the whole buffer of its read in memory. Beyond `heldBytesMax`, a piece therefore gets a copy of its
   * records, and a take of whole batches stops. The first piece is exempt, so that a take always makes progress.
   */
  async pieces({ recordsMax, bytesMax, minOne, as }: TakeLimits): Promise<readonly BatchPiece[] | ReadMiss> {
    const pieces: BatchPiece[] = []
    const piecesOr = (miss: ReadMiss) => (pieces.length > 0 ? pieces : miss)
    const { end } = this
    let bytesLeft = bytesMax
    let from = 0
    let isHeldBack = false
    // With priorities or key round-robin, the pieces are in delivery order, and one batch may have several pieces.
    const { reorders } = this.#deps.core
    const sent = new Map<number, IndexedRecordBatch>()
    const held = new Map<BatchRange, number>()
    let heldLeft = withinBudget('gateway', heldBytesMax)
    for (const ready of this.#deps.core.readyRanges(recordsMax)) {
      isHeldBack ||= ready.from >= end
      const to = Math.min(ready.to, end)
      for (from = reorders ? ready.from : Math.max(from, ready.from); from < to; ) {
        const range = this.#deps.core.revived.offsets.has(from)
          ? await this.#readRevived(from)
          : (this.#cached(from) ?? (await this.#read(from, to - from)))
        if (typeof range === 'string') return piecesOr(range)
        const batch = batchFrom(range, from)
        const isInGap = batch === undefined || batch.first > from
        if ((isInGap || batch.isSparse) && from >= this.#deps.partition.logStartOffset) {
          // Compaction may have removed the record since the queue first read it, so report this range to the queue
          // again.
          const scanned = await this.#reportToCore(range, from, 1)
          if (typeof scanned === 'string') return piecesOr(scanned)
        }
        if (isInGap) {
          from = Math.min(batch?.first ?? range.to, range.to)
          continue
        }
        const miss =
          (as === 'records' || this.hasDelays) && !batch.isDecompressed ? await this.#decompress(range, batch) : null
        if (miss !== null) return piecesOr(miss)
        const pieceEnd = as === 'records' ? batch.endWithin(from, bytesLeft) : batch.end
        const pieceTo = as === 'records' || reorders ? Math.min(to, pieceEnd) : pieceEnd
        const earlier = sent.get(batch.header.baseOffset)
        // A response has each batch once, but the cache may have replaced it by a slice, or read it again.
        if (earlier !== undefined && earlier !== batch) return pieces
        const bytes = as === 'records' ? batch.bytesIn(from, pieceTo) : earlier === undefined ? batch.bytes.length : 0
        if (as !== 'records') sent.set(batch.header.baseOffset, batch)
        bytesLeft -= bytes
        if (bytesLeft < 0 && (pieces.length > 0 || !minOne)) return pieces
        const extraBytes = range.bytes - (held.get(range) ?? 0) - bytes
        const isHeld = pieces.length === 0 || extraBytes <= Math.max(heldLeft, 0)
        const kept = isHeld ? batch : as === 'records' ? batch.slice(from, pieceTo) : null
        if (kept === null) return pieces
        if (isHeld) {
          heldLeft -= extraBytes
          held.set(range, range.bytes)
        }
        this.#deps.cache.noteDelivery(range, batch, from, pieceTo)
        pieces.push({ from, to: pieceTo, batch: kept })
        if (bytesLeft <= 0) return pieces
        from = pieceTo
      }
    }
    // Records of an open transaction are ready if they were read before the isolation level changed.
    return isHeldBack ? piecesOr('empty') : pieces
  }

  isCached(offset: number): boolean {
    return this.#cached(offset) !== null
  }

  /** Reads the record at `offset`. Returns null if the record is deleted or does not decode. */
  async record(offset: number): Promise<KafkaRecord | null | ReadMiss> {
    const { cache, partition, revivedBatch } = this.#deps
    if (offset >= partition.logStartOffset) return readRecord(cache, partition, this.isCommitted, offset)
    const batch = await revivedBatch(offset)
    return batch === null || typeof batch === 'string' ? batch : batch.record(offset)
  }

  async #readRevived(offset: number): Promise<BatchRange | ReadMiss> {
    const batch = await this.#deps.revivedBatch(offset)
    if (typeof batch === 'string') return batch
    return { from: offset, to: offset + 1, batches: batch === null ? [] : [batch], bytes: batch?.bytes.length ?? 0 }
  }

  /**
   * Reports the records from `from` onwards to the core, ending at a batch boundary. Returns the number of records
   * processed, as a measure of the work.
   */
  async #reportToCore(range: BatchRange, from: number, recordsWanted: number): Promise<number | ReadMiss> {
    const { core } = this.#deps
    const { decodesRecords: opened, hasPriorities } = core
    const found: FoundRecords[] = []
    let to = from
    let count = 0
    while (to < range.to && count < recordsWanted) {
      const batch = batchFrom(range, to)
      to = Math.min(batch?.end ?? range.to, range.to)
      if (batch === undefined) break
      const isOpened = opened || batch.isSparse
      const miss = isOpened && !batch.isDecompressed ? await this.#decompress(range, batch) : null
      if (miss !== null) return miss
      const offsets = isOpened ? batch.offsets() : null
      count += offsets?.length ?? Math.min(batch.header.recordCount, recordsWanted)
      // A batch that does not decode is delivered like any other, and its delivery then fails.
      if (offsets === null) found.push({ from: batch.first, to: batch.end })
      else
        for (const offset of offsets)
          if (offset >= from) found.push(this.#describeRecord(offset, opened ? batch : null))
    }
    // If delays, key order or priorities were enabled during a decompression, the result lacks what they need. Discard
    // it; the caller reads again.
    if ((opened || !core.decodesRecords) && hasPriorities === core.hasPriorities) core.read({ from, to, found, opened })
    return Math.max(count, 1)
  }

  #describeRecord(offset: number, batch: IndexedRecordBatch | null): FoundRecords {
    const record = batch?.peek(offset) ?? null
    if (record === null) return { from: offset, to: offset + 1 }
    const key = record.key()
    return {
      from: offset,
      to: offset + 1,
      dueMs: this.#dueMs(offset, record),
      key: key === null ? null : keyHash(key),
      priority: this.#deps.core.hasPriorities ? (optionOf(record, 'priority') ?? 0) : 0,
    }
  }

  #dueMs(offset: number, record: RecordIterator): number {
    const text = this.hasDelays ? record.headerText(delayHeader, 32)?.trim() : undefined
    if (text === undefined) return 0
    if (/^\d{1,15}$/.test(text)) return Number(text)
    if (offset >= this.#countedTo) {
      this.badDelayHeaders++
      this.#deps.activity.badDelayHeaders++
    }
    this.#countedTo = Math.max(this.#countedTo, offset + 1)
    return 0
  }

  #cached(offset: number): BatchRange | null {
    return this.#deps.cache.find(this.#deps.partition, this.isCommitted, offset)
  }

  #read(offset: number, records: number): Promise<BatchRange | ReadMiss> {
    const bytes = Math.min(Math.max(records * recordBytesGuess, readBytesMin), readBytesMax)
    return this.#deps.cache.read(this.#deps.partition, this.isCommitted, offset, bytes).catch(asMiss)
  }

  #decompress(range: BatchRange, batch: IndexedRecordBatch): Promise<ReadMiss | null> {
    return this.#deps.cache.decompress(range, batch).then(() => null, asMiss)
  }
}

/** Returns null if there is no record at `offset`, or if it does not decode. */
export async function readRecord(
  cache: BatchCache,
  partition: PartitionApi,
  isCommitted: boolean,
  offset: number,
): Promise<KafkaRecord | null | ReadMiss> {
  const range =
    cache.find(partition, isCommitted, offset) ??
    (await cache.read(partition, isCommitted, offset, readBytesMin).catch(asMiss))
  if (typeof range === 'string') return range
  const batch = batchFrom(range, offset)
  if (batch === undefined || batch.first > offset) return null
  return (
    (batch.isDecompressed ? null : await cache.decompress(range, batch).then(() => null, asMiss)) ??
    batch.record(offset)
  )
}

function asMiss(error: unknown): ReadMiss {
  if (isWorthARetry(error)) return 'KAFKA_STORAGE_ERROR'
  throw error
}
