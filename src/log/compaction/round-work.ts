/**
 * Compacts a range of sealed segments in two passes, like Kafka's log cleaner. The first pass scans what was written
 * since the last round and records the newest offset of each key. The second scans the whole log from its start and
 * outputs the surviving records. This is the CPU-heavy part: it runs in a worker thread and does no I/O. `round.ts`
 * reads and writes the files.
 */

import { crc32c } from '../../base/crc32c.ts'
import type { Offset } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import type {
  FilePiece,
  FileSum,
  LastOfProducer,
  NewSegmentEnd,
  NewSegmentStart,
  Remote,
  RemovedRecords,
  RoundStart,
  RoundWork,
} from '../../io/compaction.ts'
import type { Codecs, Compute } from '../../io/compute.ts'
import { type BatchHeader, batchUnsummedBytes } from '../../wire/record-batch.ts'
import { pieceBytes } from '../disk/background-throttle.ts'
import { endOf } from '../segments/scan.ts'
import { SegmentBatchReader } from './batch-reader.ts'
import {
  type CleanRules,
  decompressRecords,
  filterBatch,
  horizonOf,
  isReplaced,
  mapKeys,
  markerKey,
} from './clean-batch.ts'
import { OffsetMap } from './offset-map.ts'
import { SegmentOutputBuffer } from './output-buffer.ts'
import { CompactedSegmentBuilder, type Inherited } from './segment-builder.ts'
import { CompactionTransactionTracker, isControl } from './transactions.ts'

const nothing = Buffer.alloc(0)
/**
 * In addition to the key map's memory, the bitmap with one bit per offset may use this fraction of that amount. That is
 * enough for 32 records per key.
 */
const newestShare = 1 / 4

export class CompactionRound implements RoundWork<Inherited> {
  readonly #start: RoundStart
  readonly #codecs: Codecs
  readonly #batches = new SegmentBatchReader()
  readonly #out = new SegmentOutputBuffer()
  readonly #map: OffsetMap
  readonly #producers: ReadonlyMap<number, LastOfProducer>
  /** True if the first pass met a malformed batch. Offsets alone then cannot show which of its records survive. */
  #hasOdd = false
  #transactions: CompactionTransactionTracker
  #rules: CleanRules | null = null
  #draft: CompactedSegmentBuilder | null = null
  #gone = { records: 0, bytes: 0 }
  #isChanged = false
  #horizonMs = Number.POSITIVE_INFINITY

  constructor(start: RoundStart, codecs: Codecs) {
    this.#start = start
    this.#codecs = codecs
    this.#map = new OffsetMap(start.records, start.mapBytesMax, start.secret, start.dirtyFrom)
    this.#producers = new Map(start.producers.map(producer => [producer.producerId, producer]))
    this.#transactions = new CompactionTransactionTracker(start.abortedInDirty)
  }

  noteKeys(piece: FilePiece): Offset | null {
    const batches = this.#batches
    const transactions = this.#transactions
    const from = this.#start.dirtyFrom
    batches.add(piece)
    for (let header = batches.next(); header !== null; header = batches.next()) {
      if (header.recordCount === 0 || endOf(header) <= from) continue
      if (!isControl(header) && transactions.isAborted(header)) continue
      const records = decompressRecords(header, batches.bytes, batches.at, this.#codecs)
      this.#hasOdd ||= records === null
      if (records === null) continue
      if (isControl(header)) transactions.isNeedless(header, markerKey(records))
      else {
        const { fullAt, isOdd } = mapKeys(this.#map, header, records, from)
        this.#hasOdd ||= isOdd
        if (fullAt !== null) return fullAt
      }
    }
    return null
  }

  startCleaning(mappedEnd: Offset): void {
    const { nowMs, deleteRetentionMs, keepsExpired = false, aborted, mapBytesMax } = this.#start
    const newest = this.#hasOdd ? null : this.#map.newestOffsets(mappedEnd, mapBytesMax * newestShare)
    this.#rules = { map: this.#map, newest, mappedEnd, nowMs, deleteRetentionMs, keepsExpired }
    this.#transactions = new CompactionTransactionTracker(aborted)
  }

  startSegment(segment: NewSegmentStart): void {
    this.#draft = new CompactedSegmentBuilder(segment, this.#out)
    this.#gone = { records: 0, bytes: 0 }
    this.#isChanged = false
    this.#horizonMs = Number.POSITIVE_INFINITY
  }

  clean(piece: FilePiece, bytesMin = 0): Uint8Array {
    const draft = this.#draft
    invariant(draft !== null, 'a segment has begun')
    const batches = this.#batches
    batches.add(piece)
    for (let header = batches.next(); header !== null; header = batches.next()) this.#clean(header, draft)
    return this.#out.untakenBytes < Math.max(bytesMin, pieceBytes) ? nothing : this.#out.take()
  }

  #clean(header: BatchHeader, draft: CompactedSegmentBuilder): void {
    const { bytes, at } = this.#batches
    const kept = this.#sift(header, bytes, at) ?? (this.#mustStay(header) ? 'all' : null)
    const before = draft.bytes
    if (kept !== null && !isControl(header))
      this.#noteHorizon(horizonOf(header), kept === 'all' ? null : kept.horizonMs)
    if (kept === 'all') draft.copy(header, bytes, at)
    else if (kept !== null) draft.repack(header, bytes, at, kept, this.#codecs)
    else if (this.#isLastOfProducer(header)) draft.keepEmpty(header)
    // Two kinds of empty batch do not count as a change to the segment: one that only fills an offset gap is generated
    // again, and a producer's last batch is kept.
    const isAsBefore = header.recordCount === 0 && (header.producerId < 0 || this.#isLastOfProducer(header))
    if (kept === 'all' || isAsBefore) return
    this.#isChanged = true
    this.#gone.records += header.recordCount - (kept?.count ?? 0)
    this.#gone.bytes += header.bytes - (draft.bytes - before)
  }

  /**
   * Tracks the earliest delete horizon. An existing one counts only if it is in the future, because a batch keeps its
   * horizon after this round has removed its tombstones.
   */
  #noteHorizon(oldMs: number | null, newMs: number | null): void {
    const dueMs = oldMs === null ? newMs : oldMs > this.#start.nowMs ? oldMs : null
    this.#horizonMs = Math.min(this.#horizonMs, dueMs ?? Number.POSITIVE_INFINITY)
  }

  #sift(header: BatchHeader, bytes: Buffer, at: number): ReturnType<typeof filterBatch> {
    const rules = this.#rules
    invariant(rules !== null, 'the first pass is over')
    // Track empty batches too, because a transaction's marker stays as long as any of its batches does.
    if (!isControl(header) && (this.#transactions.isAborted(header) || isReplaced(header, rules))) return null
    if (header.recordCount === 0) return null
    const records = decompressRecords(header, bytes, at, this.#codecs)
    return records === null ? 'all' : filterBatch(header, records, rules, this.#transactions)
  }

  #mustStay(header: BatchHeader): boolean {
    const { newest } = this.#start
    if (newest == null || header.baseOffset < newest.base || header.recordCount === 0) return false
    return isControl(header) || endOf(header) === newest.end
  }

  /**
   * As in Kafka: whether this is the producer's last data batch or, if it has none in its current epoch, a marker of
   * that epoch.
   */
  #isLastOfProducer(header: BatchHeader): boolean {
    const last = this.#producers.get(header.producerId)
    if (last === undefined) return false
    return last.end === null ? isControl(header) && header.producerEpoch === last.epoch : last.end === endOf(header)
  }

  endSegment(inherited: Inherited): NewSegmentEnd {
    const draft = this.#draft
    invariant(draft !== null, 'a segment has begun')
    this.#draft = null
    const gone: RemovedRecords | null = this.#isChanged ? this.#gone : null
    const end = draft.finish(inherited)
    return { ...end, rest: this.#out.take(), gone, horizonMs: this.#horizonMs }
  }
}

export class SegmentFileVerifier implements FileSum {
  readonly #batches = new SegmentBatchReader()
  #bytes = 0
  #checksum = 0

  add(piece: FilePiece): { bytes: number; checksum: number } {
    const batches = this.#batches
    batches.add(piece)
    for (let header = batches.next(); header !== null; header = batches.next()) {
      const { bytes, at } = batches
      this.#bytes += header.bytes
      this.#checksum = crc32c(bytes.subarray(at, at + batchUnsummedBytes), this.#checksum)
    }
    return { bytes: this.#bytes, checksum: this.#checksum }
  }
}

/**
 * Runs compaction in the caller's thread, for simulations and tests. `later` decides when each call runs and resolves.
 */
export function compactionInPlace(
  codecs: Codecs,
  later: <T>(job: () => Promise<T>) => Promise<T> = job => job(),
): Pick<Compute, 'compaction' | 'fileSum'> {
  return {
    compaction: <I>(start: RoundStart) =>
      remoteInPlace(new CompactionRound(start, codecs), later) as unknown as Remote<RoundWork<I>>,
    fileSum: () => remoteInPlace(new SegmentFileVerifier(), later),
  }
}

function remoteInPlace<T extends object>(work: T, later: <R>(job: () => Promise<R>) => Promise<R>): Remote<T> {
  const methods = work as Readonly<Record<string, (...args: readonly unknown[]) => unknown>>
  const get = (_target: object, name: string) => {
    if (name === 'close') return () => {}
    return (...args: readonly unknown[]) => later(async () => methods[name]?.call(work, ...args))
  }
  return new Proxy({}, { get }) as Remote<T>
}
