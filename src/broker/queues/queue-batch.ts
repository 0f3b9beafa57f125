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

interface Opened {
  /** The records, decompressed. */
  readonly body: Buffer
  /** The records' offset deltas, ascending. */
  readonly offsetDeltas: readonly number[]
  /** Where each record begins in `body`, and where the last one ends. */
  readonly starts: readonly number[]
  /** The batch header with a record count of 1, for decoding a single record. */
  readonly ofOne: BatchHeader
}

export class IndexedRecordBatch {
  readonly header: BatchHeader
  readonly bytes: Buffer
  readonly first: Offset
  readonly end: Offset
  #opened: Opened | 'corrupt' | null = null
  #mayHaveRules: boolean | undefined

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

  /** Whether the batch's records can be used without waiting for a worker thread to decompress them. */
  get isAtHand(): boolean {
    return this.#opened !== null || !this.isCompressed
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
      if (this.#opened !== null) return 0
      this.#opened = open(this.header, body)
      return body.length
    } catch (error) {
      if (!(error instanceof ProtocolError || isPermanentDecompressionError(error))) throw error
      this.#opened = 'corrupt'
      return 0
    }
  }

  /** False if no record has its own attempts or backoff. The batch must be at hand. */
  get mayHaveRules(): boolean {
    const opened = this.#records()
    if (opened !== null) this.#mayHaveRules ??= mayHaveRetryRules(opened.body)
    return this.#mayHaveRules === true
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
    const opened = this.#records()
    if (opened === null) return null
    const place = this.#placeOf(opened, offset)
    if (opened.offsetDeltas[place] !== offset - this.header.baseOffset) return null
    const bytes = opened.body.subarray(opened.starts[place], opened.starts[place + 1])
    try {
      return readRecords(opened.ofOne, ropeOf(isView ? bytes : Buffer.from(bytes)))[0] ?? null
    } catch (error) {
      if (error instanceof ProtocolError) return null
      throw error
    }
  }

  /** Gives the key and single headers of the record at `offset`, at a fraction of the cost of decoding it. */
  peek(offset: number): RecordIterator | null {
    const opened = this.#records()
    if (opened === null) return null
    const place = this.#placeOf(opened, offset)
    if (opened.offsetDeltas[place] !== offset - this.header.baseOffset) return null
    const record = new RecordIterator(opened.body, opened.starts[place])
    record.next()
    return record
  }

  /**
   * Returns the exclusive end offset of the records from `from` that fit in `bytesMax`. At least one record is
   * included.
   */
  endWithin(from: number, bytesMax: number): number {
    const opened = this.#records()
    if (opened === null) return this.end
    const { starts, offsetDeltas } = opened
    const place = this.#placeOf(opened, from)
    const limit = (starts[place] as number) + bytesMax
    const behind = Math.max(firstWhere(starts, start => start > limit) - 1, place + 1)
    return behind >= offsetDeltas.length ? this.end : this.header.baseOffset + (offsetDeltas[behind] as number)
  }

  /** Returns the uncompressed size of the records in `[from, to)`. */
  bytesIn(from: number, to: number): number {
    const opened = this.#records()
    if (opened === null) return 0
    return (opened.starts[this.#placeOf(opened, to)] as number) - (opened.starts[this.#placeOf(opened, from)] as number)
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
   * there are none, or if this batch is not at hand or does not decode.
   */
  slice(from: number, to: number): IndexedRecordBatch | null {
    const bytes = this.#copy(from, to)
    return bytes && new IndexedRecordBatch(readBatchHeader(bytes), bytes, from as Offset)
  }

  #copy(from: number, to: number): Buffer | null {
    const opened = this.#records()
    if (opened === null) return null
    const place = this.#placeOf(opened, from)
    const behind = this.#placeOf(opened, to)
    if (behind <= place) return null
    const records = opened.body.subarray(opened.starts[place], opened.starts[behind])
    const batch = Buffer.concat([this.bytes.subarray(0, batchHeaderBytes), records])
    batch.writeInt32BE(batch.length - batchPrefixBytes, 8)
    batch.writeInt16BE(this.header.attributes & ~codecMask, 21)
    batch.writeInt32BE(opened.offsetDeltas[behind - 1] as number, 23)
    batch.writeInt32BE(behind - place, 57)
    return updateBatchCrc(batch)
  }

  #records(): Opened | null {
    if (!this.isCompressed) this.#opened ??= open(this.header, this.bytes.subarray(batchHeaderBytes))
    return this.#opened === 'corrupt' ? null : this.#opened
  }

  /** Returns the index of the first record at or after `offset`. */
  #placeOf({ offsetDeltas }: Opened, offset: number): number {
    const delta = offset - this.header.baseOffset
    return offsetDeltas[delta] === delta ? delta : firstWhere(offsetDeltas, one => one >= delta)
  }
}

/**
 * Indexes and validates a batch's records. The broker stores batches without parsing their records, so the content may
 * be malformed.
 */
function open(header: BatchHeader, body: Buffer): Opened | 'corrupt' {
  const offsetDeltas: number[] = []
  const starts = [0]
  const walk = new RecordIterator(body)
  try {
    for (let last = -1; !walk.isOver; last = walk.offsetDelta) {
      walk.next()
      if (!(walk.offsetDelta > last && walk.offsetDelta <= header.lastOffsetDelta)) return 'corrupt'
      offsetDeltas.push(walk.offsetDelta)
      starts.push(walk.end)
    }
  } catch (error) {
    if (error instanceof ProtocolError) return 'corrupt'
    throw error
  }
  if (offsetDeltas.length !== header.recordCount) return 'corrupt'
  return { body, offsetDeltas, starts, ofOne: { ...header, recordCount: 1 } }
}

/** Binary search: returns the index of the first item that satisfies `holds`. All later items must satisfy it too. */
export function firstWhere<T>(items: readonly T[], holds: (item: T) => boolean): number {
  let low = 0
  for (let high = items.length; low < high; ) {
    const middle = (low + high) >>> 1
    if (holds(items[middle] as T)) high = middle
    else low = middle + 1
  }
  return low
}
