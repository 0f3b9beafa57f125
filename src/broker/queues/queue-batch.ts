/**
 * A record batch as a queue uses it. The batch is not parsed until its records are needed. Parsing then indexes the
 * position of each record, so that one record can be decoded or sent without the others.
 */
import { advance, type Offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { type Compute, decompressedBytesMax, isPermanentDecompressionError } from '../../io/compute.ts'
import { RecordIterator } from '../../log/compaction/record-iterator.ts'
import { updateBatchCrc } from '../../wire/build-batch.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  batchPrefixBytes,
  codecMask,
  codecOfBatch,
  readBatchHeader,
} from '../../wire/record-batch.ts'
import { type KafkaRecord, readRecords } from '../../wire/records.ts'
import { mayHaveRetryRules } from './job-headers.ts'

interface RecordIndex {
  /** The records, decompressed. */
  readonly body: Buffer
  /** The records' offset deltas, ascending. */
  readonly offsetDeltas: readonly number[]
  /** Where each record begins in `body`, and where the last one ends. */
  readonly starts: readonly number[]
  /** The batch header with a record count of 1, for decoding a single record. */
  readonly singleRecordHeader: BatchHeader
}

export class IndexedRecordBatch {
  readonly header: BatchHeader
  readonly bytes: Buffer
  readonly first: Offset
  readonly end: Offset
  #recordIndex: RecordIndex | 'corrupt' | null = null
  #mayHaveOwnRetryRules: boolean | undefined

  /** A slice begins at `first`, although its header keeps the base offset that its records count from. */
  constructor(header: BatchHeader, bytes: Buffer, first = header.baseOffset) {
    this.header = header
    this.bytes = bytes
    this.first = first
    this.end = advance(header.baseOffset, header.lastOffsetDelta + 1)
  }

  get isCompressed(): boolean {
    return codecOfBatch(this.header) !== 'none'
  }

  /** Whether compaction has removed some of the batch's records. */
  get isSparse(): boolean {
    return this.header.recordCount < this.end - this.first
  }

  /**
   * Whether the batch is uncompressed or already decompressed, so that its records can be used without a worker thread.
   */
  get isDecompressed(): boolean {
    return this.#recordIndex !== null || !this.isCompressed
  }

  /**
   * Decompresses the batch and returns the additional bytes that it now holds. Rejects if the compute worker is
   * overloaded.
   */
  async decompress(compute: Compute): Promise<number> {
    const codec = codecOfBatch(this.header)
    try {
      if (codec === null) throw new ProtocolError('the codec is unknown')
      const body = await compute.decompress(codec, ropeOf(this.bytes.subarray(batchHeaderBytes)), decompressedBytesMax)
      if (this.#recordIndex !== null) return 0
      this.#recordIndex = indexRecords(this.header, body)
      return body.length
    } catch (error) {
      if (!(error instanceof ProtocolError || isPermanentDecompressionError(error))) throw error
      this.#recordIndex = 'corrupt'
      return 0
    }
  }

  /** False if no record has its own attempts or backoff. The batch must be decompressed. */
  get mayHaveOwnRetryRules(): boolean {
    const recordIndex = this.#records()
    if (recordIndex !== null) this.#mayHaveOwnRetryRules ??= mayHaveRetryRules(recordIndex.body)
    return this.#mayHaveOwnRetryRules === true
  }

  /** The offsets that have a record; null if the batch does not decode. */
  offsets(): Offset[] | null {
    return this.#records()?.offsetDeltas.map(delta => advance(this.header.baseOffset, delta)) ?? null
  }

  /**
   * Decodes the record at `offset`, as a copy unless `isView` is set. Returns null if there is no such record or it
   * does not decode.
   */
  record(offset: number, isView = false): KafkaRecord | null {
    const recordIndex = this.#records()
    if (recordIndex === null) return null
    const index = this.#indexOf(recordIndex, offset)
    if (recordIndex.offsetDeltas[index] !== offset - this.header.baseOffset) return null
    const bytes = recordIndex.body.subarray(recordIndex.starts[index], recordIndex.starts[index + 1])
    try {
      return readRecords(recordIndex.singleRecordHeader, ropeOf(isView ? bytes : Buffer.from(bytes)))[0] ?? null
    } catch (error) {
      if (error instanceof ProtocolError) return null
      throw error
    }
  }

  /**
   * Gives access to the key and individual headers of the record at `offset`, at a fraction of the cost of decoding it.
   */
  peek(offset: number): RecordIterator | null {
    const recordIndex = this.#records()
    if (recordIndex === null) return null
    const index = this.#indexOf(recordIndex, offset)
    if (recordIndex.offsetDeltas[index] !== offset - this.header.baseOffset) return null
    const record = new RecordIterator(recordIndex.body, recordIndex.starts[index])
    record.next()
    return record
  }

  /**
   * Returns the exclusive end offset of the records from `from` that fit in `bytesMax`. At least one record is
   * included.
   */
  endWithin(from: number, bytesMax: number): number {
    const recordIndex = this.#records()
    if (recordIndex === null) return this.end
    const { starts, offsetDeltas } = recordIndex
    const index = this.#indexOf(recordIndex, from)
    const limit = (starts[index] as number) + bytesMax
    const endIndex = Math.max(firstWhere(starts, start => start > limit) - 1, index + 1)
    return endIndex >= offsetDeltas.length ? this.end : this.header.baseOffset + (offsetDeltas[endIndex] as number)
  }

  /** Returns the uncompressed size of the records in `[from, to)`. */
  bytesIn(from: number, to: number): number {
    const recordIndex = this.#records()
    if (recordIndex === null) return 0
    return (
      (recordIndex.starts[this.#indexOf(recordIndex, to)] as number) -
      (recordIndex.starts[this.#indexOf(recordIndex, from)] as number)
    )
  }

  /**
   * Returns a batch with only the records in `[from, to)`. A compressed batch is returned whole, which is usually
   * smaller and costs no work.
   */
  cut(from: number, to: number): Buffer {
    const isWhole = this.isCompressed || (from <= this.first && to >= this.end)
    return (isWhole ? null : this.#copy(from, to)) ?? this.bytes
  }

  /**
   * Copies the records in `[from, to)` into an uncompressed batch that shares no memory with this one. Returns null if
   * there are none, or if this batch is not decompressed yet or does not decode.
   */
  slice(from: number, to: number): IndexedRecordBatch | null {
    const bytes = this.#copy(from, to)
    return bytes && new IndexedRecordBatch(readBatchHeader(bytes), bytes, from as Offset)
  }

  #copy(from: number, to: number): Buffer | null {
    const recordIndex = this.#records()
    if (recordIndex === null) return null
    const index = this.#indexOf(recordIndex, from)
    const endIndex = this.#indexOf(recordIndex, to)
    if (endIndex <= index) return null
    const records = recordIndex.body.subarray(recordIndex.starts[index], recordIndex.starts[endIndex])
    const batch = Buffer.concat([this.bytes.subarray(0, batchHeaderBytes), records])
    batch.writeInt32BE(batch.length - batchPrefixBytes, 8)
    batch.writeInt16BE(this.header.attributes & ~codecMask, 21)
    batch.writeInt32BE(recordIndex.offsetDeltas[endIndex - 1] as number, 23)
    batch.writeInt32BE(endIndex - index, 57)
    return updateBatchCrc(batch)
  }

  #records(): RecordIndex | null {
    if (!this.isCompressed) this.#recordIndex ??= indexRecords(this.header, this.bytes.subarray(batchHeaderBytes))
    return this.#recordIndex === 'corrupt' ? null : this.#recordIndex
  }

  /** Returns the index of the first record at or after `offset`. */
  #indexOf({ offsetDeltas }: RecordIndex, offset: number): number {
    const delta = offset - this.header.baseOffset
    return offsetDeltas[delta] === delta ? delta : firstWhere(offsetDeltas, one => one >= delta)
  }
}

/**
 * Indexes and validates a batch's records. The broker stores batches without parsing their records, so the content may
 * be malformed.
 */
function indexRecords(header: BatchHeader, body: Buffer): RecordIndex | 'corrupt' {
  const offsetDeltas: number[] = []
  const starts = [0]
  const iterator = new RecordIterator(body)
  try {
    for (let last = -1; !iterator.isOver; last = iterator.offsetDelta) {
      iterator.next()
      if (!(iterator.offsetDelta > last && iterator.offsetDelta <= header.lastOffsetDelta)) return 'corrupt'
      offsetDeltas.push(iterator.offsetDelta)
      starts.push(iterator.end)
    }
  } catch (error) {
    if (error instanceof ProtocolError) return 'corrupt'
    throw error
  }
  if (offsetDeltas.length !== header.recordCount) return 'corrupt'
  return { body, offsetDeltas, starts, singleRecordHeader: { ...header, recordCount: 1 } }
}

/** Binary search: returns the index of the first item that satisfies `predicate`. All later items must satisfy it too. */
export function firstWhere<T>(items: readonly T[], predicate: (item: T) => boolean): number {
  let low = 0
  for (let high = items.length; low < high; ) {
    const middle = (low + high) >>> 1
    if (predicate(items[middle] as T)) high = middle
    else low = middle + 1
  }
  return low
}
