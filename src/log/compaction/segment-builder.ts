/**
 * Builds a compacted segment in memory: emits its bytes in order as they are produced, and collects the contents of its
 * seal file. Empty batches cover offsets of which no record is left, so that the segment has no gaps. If a producer's
 * last batch is emptied, it keeps its header. Consumers receive empty batches only at the end of a log.
 */
import { crc32c } from '../../base/crc32c.ts'
import type { Offset, Position } from '../../base/ids.ts'
import type { NewSegmentStart } from '../../io/compaction.ts'
import type { Codecs } from '../../io/compute.ts'
import {
  type BatchHeader,
  batchCrcFrom,
  batchHeaderBytes,
  batchPrefixBytes,
  batchUnsummedBytes,
  codecOfBatch,
  controlBit,
  deleteHorizonBit,
  logAppendTimeBit,
  transactionalBit,
  writeInt64,
} from '../../wire/record-batch.ts'
import { endOf } from '../segments/scan.ts'
import { encodeSealFile, type SealBody } from '../segments/seal-file.ts'
import { SegmentIndex } from '../segments/segment-index.ts'
import type { Kept } from './clean-batch.ts'
import type { SegmentOutputBuffer } from './output-buffer.ts'

/** The state that a compacted segment inherits from the seal files of its source segments. */
export type Inherited = Pick<
  SealBody,
  'producers' | 'producersAtBase' | 'knowsProducers' | 'timesSettled' | 'cleanedTo'
>

/** An empty batch has no codec and no delete horizon. */
const keptAttributes = logAppendTimeBit | transactionalBit | controlBit
/** Header fields of an empty batch that only fills a gap. */
const nobodys = { attributes: 0, producerId: -1, producerEpoch: -1, baseSequence: -1 }

export class CompactedSegmentBuilder {
  readonly #segment: NewSegmentStart
  readonly #index: SegmentIndex
  readonly #out: SegmentOutputBuffer
  #bytes = 0
  #records = 0
  #checksum = 0
  #maxTimestamp = -1
  #maxTimestampBase = -1
  /** The offset at which the next batch must begin. */
  #end: Offset

  constructor(segment: NewSegmentStart, out: SegmentOutputBuffer) {
    this.#out = out
    this.#segment = segment
    this.#index = new SegmentIndex(segment.base, segment.indexIntervalBytes)
    this.#end = segment.base
  }

  /** The segment's size so far. */
  get bytes(): number {
    return this.#bytes
  }

  /** Appends the batch at position `at` unchanged. */
  copy(header: BatchHeader, bytes: Buffer, at: number): void {
    this.#fillTo(header.baseOffset)
    const start = this.#out.reserve(header.bytes)
    this.#out.bytes.set(bytes.subarray(at, at + header.bytes), start)
    this.#note(header, start)
  }

  /**
   * Appends the kept records of the batch at position `at` under its original header, so that its offsets and producer
   * sequence numbers do not change.
   */
  repack(header: BatchHeader, bytes: Buffer, at: number, kept: Kept, { compress }: Codecs): void {
    this.#fillTo(header.baseOffset)
    const codec = codecOfBatch(header) ?? 'none'
    const records = codec === 'none' ? kept.records : [compress(codec, null, Buffer.concat(kept.records))]
    const length = records.reduce((sum, one) => sum + one.length, batchHeaderBytes)
    const start = this.#out.reserve(length)
    const to = this.#out.bytes
    to.set(bytes.subarray(at, at + batchHeaderBytes), start)
    let end = start + batchHeaderBytes
    for (const one of records) {
      to.set(one, end)
      end += one.length
    }
    to.writeInt32BE(length - batchPrefixBytes, start + 8)
    if (kept.horizonMs !== null) {
      to.writeInt16BE(header.attributes | deleteHorizonBit, start + 21)
      writeInt64(to, kept.horizonMs, start + 27)
    }
    const isAppendTime = (header.attributes & logAppendTimeBit) !== 0
    const maxTimestamp = isAppendTime ? header.maxTimestamp : kept.maxTimestamp
    writeInt64(to, maxTimestamp, start + 35)
    to.writeInt32BE(kept.count, start + 57)
    to.writeUInt32BE(crc32c(to.subarray(start + batchCrcFrom, end)), start + 17)
    this.#note({ ...header, bytes: length, maxTimestamp, recordCount: kept.count }, start)
  }

  /** Appends only the header of a batch of which no record survives. */
  keepEmpty(header: BatchHeader): void {
    this.#fillTo(header.baseOffset)
    this.#addEmpty({ ...header, attributes: header.attributes & keptAttributes })
  }

  /** Completes the segment after its last batch, and encodes its seal file. */
  finish(inherited: Inherited): { seal: Uint8Array; bytes: number; maxTimestamp: number; checksum: number } {
    const { id: segmentId, base, end, leaderEpoch } = this.#segment
    this.#fillTo(end)
    const bytes = this.#bytes
    const maxTimestamp = this.#maxTimestamp
    const checksum = this.#checksum
    const summary = {
      segmentId,
      base,
      end,
      leaderEpoch,
      bytes,
      records: this.#records,
      checksum,
      maxTimestamp,
      maxTimestampBase: this.#maxTimestampBase,
      holes: [],
      // Compaction has removed the records of aborted transactions, in this segment and in older ones.
      aborted: [],
      ...inherited,
    }
    return { seal: Buffer.concat(encodeSealFile(summary, this.#index.points)), bytes, maxTimestamp, checksum }
  }

  #note(header: Noted, start: number): void {
    const position = this.#bytes as Position
    this.#index.note({ offset: header.baseOffset, position, maxTimestampBefore: this.#maxTimestamp })
    this.#checksum = crc32c(this.#out.bytes.subarray(start, start + batchUnsummedBytes), this.#checksum)
    if (header.maxTimestamp > this.#maxTimestamp) {
      this.#maxTimestamp = header.maxTimestamp
      this.#maxTimestampBase = header.baseOffset
    }
    this.#records += header.recordCount
    this.#bytes += header.bytes
    this.#end = endOf(header)
  }

  #fillTo(to: Offset): void {
    const from = this.#end
    if (to === from) return
    this.#addEmpty({ baseOffset: from, lastOffsetDelta: to - from - 1, ...nobodys })
  }

  /** An empty batch has no timestamps, so that no lookup by timestamp ends at it. */
  #addEmpty({ baseOffset, lastOffsetDelta, attributes, producerId, producerEpoch, baseSequence }: Emptied): void {
    const start = this.#out.reserve(batchHeaderBytes)
    const to = this.#out.bytes.subarray(start, start + batchHeaderBytes).fill(0)
    writeInt64(to, baseOffset, 0)
    to.writeInt32BE(batchHeaderBytes - batchPrefixBytes, 8)
    to.writeInt32BE(this.#segment.leaderEpoch, 12)
    to.writeInt8(2, 16)
    to.writeInt16BE(attributes, 21)
    to.writeInt32BE(lastOffsetDelta, 23)
    for (const at of [27, 35]) writeInt64(to, -1, at)
    writeInt64(to, producerId, 43)
    to.writeInt16BE(producerEpoch, 51)
    to.writeInt32BE(baseSequence, 53)
    to.writeUInt32BE(crc32c(to.subarray(batchCrcFrom)), 17)
    this.#note({ baseOffset, lastOffsetDelta, bytes: batchHeaderBytes, maxTimestamp: -1, recordCount: 0 }, start)
  }
}

type Noted = Pick<BatchHeader, 'baseOffset' | 'lastOffsetDelta' | 'bytes' | 'maxTimestamp' | 'recordCount'>
type Emptied = Pick<BatchHeader, 'baseOffset' | 'lastOffsetDelta' | keyof typeof nobodys>
