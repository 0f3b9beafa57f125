/**
 * Builds record batches: for records that arrive by protocols other than Kafka's, for the state of groups, and for
 * tests, tools and the simulator's clients. Batches from Kafka producers are stored as they arrive.
 */
import { crc32c } from '../base/crc32c.ts'
import { invariant } from '../base/invariant.ts'
import { flattenRope } from '../base/rope.ts'
import { type Codec, codecs } from '../io/compute.ts'
import {
  batchCrcFrom,
  batchHeaderBytes,
  batchPrefixBytes,
  controlBit,
  logAppendTimeBit,
  transactionalBit,
  writeInt64,
} from './record-batch.ts'
import { WireWriter } from './writer.ts'

type Text = Buffer | string | null

export interface RecordDraft {
  readonly key?: Text
  readonly value?: Text
  /** Defaults to the batch's base timestamp. */
  readonly timestampMs?: number | undefined
  readonly headers?: readonly (readonly [key: string, value: Text])[]
  /** Defaults to the previous record's delta plus one. */
  readonly offsetDelta?: number
}

export interface BatchOptions {
  readonly baseOffset?: number
  readonly leaderEpoch?: number
  /** Defaults to the first record's timestamp, or to 0 if that has none. */
  readonly baseTimestamp?: number
  /** Defaults to the highest of the records' timestamps. */
  readonly maxTimestamp?: number
  readonly producerId?: number
  readonly producerEpoch?: number
  readonly baseSequence?: number
  readonly transactional?: boolean
  readonly control?: boolean
  readonly logAppendTime?: boolean
  /**
   * `recordCount` and `lastOffsetDelta` override the header, to build a batch whose header differs from its records.
   */
  readonly recordCount?: number
  readonly lastOffsetDelta?: number
  readonly compression?: { readonly codec: Codec; readonly compress: (records: Buffer) => Buffer }
}

const blankHeader = Buffer.alloc(batchHeaderBytes)

/** Builds a batch with magic 2 and a valid checksum. */
export function buildBatch(records: readonly RecordDraft[], options: BatchOptions = {}): Buffer {
  const baseTimestamp = options.baseTimestamp ?? records[0]?.timestampMs ?? 0
  const plain = encodeRecords(records, baseTimestamp)
  const compressed = options.compression?.compress(plain.subarray(batchHeaderBytes))
  const batch = compressed === undefined ? plain : Buffer.concat([blankHeader, compressed])
  const lastOffsetDelta = records.reduce((last, record) => record.offsetDelta ?? last + 1, -1)
  const maxTimestamp = records.reduce(
    (max, { timestampMs = baseTimestamp }) => Math.max(max, timestampMs),
    Number.NEGATIVE_INFINITY,
  )

  writeInt64(batch, options.baseOffset ?? 0, 0)
  batch.writeInt32BE(batch.length - batchPrefixBytes, 8)
  batch.writeInt32BE(options.leaderEpoch ?? -1, 12)
  batch.writeInt8(2, 16)
  batch.writeInt16BE(attributesOf(options), 21)
  batch.writeInt32BE(options.lastOffsetDelta ?? lastOffsetDelta, 23)
  writeInt64(batch, baseTimestamp, 27)
  writeInt64(batch, options.maxTimestamp ?? (records.length === 0 ? -1 : maxTimestamp), 35)
  writeInt64(batch, options.producerId ?? -1, 43)
  batch.writeInt16BE(options.producerEpoch ?? -1, 51)
  batch.writeInt32BE(options.baseSequence ?? -1, 53)
  batch.writeInt32BE(options.recordCount ?? records.length, 57)
  return updateBatchCrc(batch)
}

/** Recomputes the checksum after the batch was modified. Returns the same buffer. */
export function updateBatchCrc(batch: Buffer): Buffer {
  batch.writeUInt32BE(crc32c(batch.subarray(batchCrcFrom)), 17)
  return batch
}

function attributesOf(options: BatchOptions): number {
  return (
    codecs.indexOf(options.compression?.codec ?? 'none') |
    (options.logAppendTime ? logAppendTimeBit : 0) |
    (options.transactional ? transactionalBit : 0) |
    (options.control ? controlBit : 0)
  )
}

/** Leaves room for the header. The sizes come first, so that each byte is written once, into one buffer. */
function encodeRecords(records: readonly RecordDraft[], baseTimestamp: number): Buffer {
  let offsetDelta = -1
  let total = batchHeaderBytes
  const sizes = records.map(({ key, value, headers = [], timestampMs = baseTimestamp, offsetDelta: given }) => {
    offsetDelta = given ?? offsetDelta + 1
    let size = 1 + zigzagBytes(timestampMs - baseTimestamp) + zigzagBytes(offsetDelta | 0)
    size += textBytes(key) + textBytes(value) + zigzagBytes(headers.length)
    for (const [name, content] of headers) size += textBytes(name) + textBytes(content)
    total += zigzagBytes(size) + size
    return size
  })
  const to = new WireWriter(total)
  to.bytes(blankHeader)
  offsetDelta = -1
  records.forEach(({ key, value, headers = [], timestampMs = baseTimestamp, offsetDelta: given }, at) => {
    offsetDelta = given ?? offsetDelta + 1
    to.varint(sizes[at] as number)
    to.int8(0)
    to.varlong(timestampMs - baseTimestamp)
    to.varint(offsetDelta)
    writeText(to, key)
    writeText(to, value)
    to.varint(headers.length)
    for (const [name, content] of headers) {
      writeText(to, name)
      writeText(to, content)
    }
  })
  invariant(to.length === total, 'records have the size that was computed for them')
  return flattenRope(to.finish())
}

function zigzagBytes(value: number): number {
  const magnitude = value < 0 ? -(value + 1) : value
  let bytes = 1
  for (let limit = 64; magnitude >= limit && bytes < 10; limit *= 128) bytes++
  return bytes
}

function textBytes(text: Text = null): number {
  const length = typeof text === 'string' ? Buffer.byteLength(text) : (text?.length ?? 0)
  return zigzagBytes(length) + length
}

function writeText(to: WireWriter, text: Text = null): void {
  const bytes = typeof text === 'string' ? Buffer.from(text) : text
  to.varint(bytes === null ? -1 : bytes.length)
  if (bytes !== null) to.bytes(bytes)
}
