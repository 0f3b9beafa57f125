/**
 * Parses the records inside an uncompressed or decompressed batch. The broker rarely needs them: for timestamp lookups,
 * and for validations that need the keys. Walking the records allocates no objects; `readRecords` does, for tools and
 * tests.
 *
 *     length varint | attributes int8 | timestamp delta varlong | offset delta varint
 *     key length varint (-1: null) | key | value length varint (-1: null) | value
 *     header count varint | (key length varint | key | value length varint (-1: null) | value)*
 *
 * Malformed records throw `ProtocolError`.
 */
import type { Offset } from '../base/ids.ts'
import type { Rope } from '../base/rope.ts'
import { ProtocolError } from './protocol-error.ts'
import { WireReader } from './reader.ts'
import { type BatchHeader, logAppendTimeBit, saturated } from './record-batch.ts'

export interface TimedOffset {
  readonly offset: Offset
  readonly timestampMs: number
}

export interface KafkaRecord extends TimedOffset {
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly RecordHeader[]
}

export interface RecordHeader {
  readonly key: string
  readonly value: Buffer | null
}

const attributesBytes = 1

/** Called for each record in order. Returns whether to continue. */
export type RecordVisitor = (offset: Offset, timestampMs: number) => boolean

/**
 * Calls `visit` with the offset and timestamp of each record in a batch. `records` holds the decompressed bytes after
 * the batch header. Unless `visit` stops early, also checks that the record count matches the bytes.
 */
export function walkRecords(header: BatchHeader, records: Rope, visit: RecordVisitor): void {
  const from = new WireReader(records)
  for (let i = 0; i < header.recordCount; i++) {
    const end = readEnd(from)
    from.skip(attributesBytes)
    const timestampMs = timestampOf(header, from.varlongRounded())
    const offset = readOffset(from, header)
    if (from.position > end) throw new ProtocolError('a record is longer than it states')
    from.skip(end - from.position)
    if (!visit(offset, timestampMs)) return
  }
  from.finish()
}

/** Called for each record in order, with its index in the batch. `bytes` is the length that the record states. */
export type RecordCheck = (
  index: number,
  timestampMs: number,
  hasKey: boolean,
  hasValue: boolean,
  bytes: number,
) => void

/**
 * Validates every byte of every record, for cases in which the broker must verify the contents of a producer's batch.
 * The offsets must be consecutive.
 */
export function checkRecords(header: BatchHeader, records: Rope, check: RecordCheck): void {
  const from = new WireReader(records)
  for (let i = 0; i < header.recordCount; i++) {
    const end = readEnd(from)
    const bytes = end - from.position
    from.skip(attributesBytes)
    const timestampMs = timestampOf(header, from.varlong())
    if (readOffset(from, header) !== header.baseOffset + i) {
      throw new ProtocolError('the offsets of records do not follow each other')
    }
    const hasKey = skipNullable(from)
    const hasValue = skipNullable(from)
    skipHeaders(from)
    if (from.position !== end) throw new ProtocolError('a record is not of the length that it states')
    check(i, timestampMs, hasKey, hasValue, bytes)
  }
  from.finish()
}

/** Decodes and validates all records. A key or value is a view of the input if it is within one chunk. */
export function readRecords(header: BatchHeader, records: Rope): KafkaRecord[] {
  const from = new WireReader(records)
  const all: KafkaRecord[] = []
  for (let i = 0; i < header.recordCount; i++) all.push(readRecord(from, header))
  from.finish()
  return all
}

/**
 * Validates all records without decoding them, and returns the bytes that have the first `countMax` from the offset
 * `next` on. `recordCount` is the number of records in those bytes.
 */
export function locateRecords(header: BatchHeader, records: Rope, next: number, countMax: number) {
  const from = new WireReader(records)
  const found = { start: 0, end: 0, recordCount: 0 }
  for (let i = 0, first = 0, count = 0; i < header.recordCount; i++) {
    const end = readEnd(from)
    from.skip(attributesBytes)
    from.varlongRounded()
    const offset = readOffset(from, header)
    skipNullable(from)
    skipNullable(from)
    skipHeaders(from)
    if (from.position !== end) throw new ProtocolError('a record is not of the length that it states')
    if (offset >= next && count < countMax) {
      count++
      next = offset + 1
      found.end = end
      found.recordCount = i + 1 - first
    } else if (count === 0) {
      first = i + 1
      found.start = found.end = end
    }
  }
  from.finish()
  return found
}

/**
 * Decodes the next record. `headersMax` limits the headers of this one record, because the element limit of `from` may
 * be shared by many records.
 */
export function readRecord(from: WireReader, header: BatchHeader, headersMax = Number.POSITIVE_INFINITY): KafkaRecord {
  const end = readEnd(from)
  from.skip(attributesBytes)
  const timestampMs = timestampOf(header, from.varlongRounded())
  const offset = readOffset(from, header)
  const key = readNullable(from)
  const value = readNullable(from)
  const headers = readHeaders(from, headersMax)
  if (from.position !== end) throw new ProtocolError('a record is not of the length that it states')
  return { offset, timestampMs, key, value, headers }
}

/** Reads a record's length, and returns the position at which the record ends. */
function readEnd(from: WireReader): number {
  const length = from.varint()
  if (length < 0 || length > from.remaining) throw new ProtocolError(`a record cannot be ${length} bytes long`)
  return from.position + length
}

function timestampOf(header: BatchHeader, delta: number): number {
  return header.attributes & logAppendTimeBit ? header.maxTimestamp : saturated(header.baseTimestamp + delta)
}

function readOffset(from: WireReader, header: BatchHeader): Offset {
  const delta = from.varint()
  if (delta < 0 || delta > header.lastOffsetDelta)
    throw new ProtocolError(`an offset delta of ${delta} is not in the batch`)
  return (header.baseOffset + delta) as Offset
}

function readNullable(from: WireReader): Buffer | null {
  const length = readLength(from)
  return length === -1 ? null : from.bytes(length)
}

/** Reads the length of a key or value, which is -1 for null. */
function readLength(from: WireReader): number {
  const length = from.varint()
  if (length < -1 || length > from.remaining) throw new ProtocolError(`a key or value cannot be ${length} bytes long`)
  return length
}

/** Skips a key or value, and returns whether it was non-null. */
function skipNullable(from: WireReader): boolean {
  const length = readLength(from)
  if (length > 0) from.skip(length)
  return length >= 0
}

function skipHeaders(from: WireReader): void {
  const count = from.varint()
  if (count < 0) throw new ProtocolError('a count of headers is negative')
  for (let i = 0; i < count; i++) {
    if (!skipNullable(from)) throw new ProtocolError('the key of a header is null')
    skipNullable(from)
  }
}

function readHeaders(from: WireReader, countMax: number): RecordHeader[] {
  const count = from.varint()
  if (count < 0) throw new ProtocolError('a count of headers is negative')
  if (count > countMax) throw new ProtocolError(`a record has more than ${countMax} headers`)
  from.claimElements(count, headerBytesMin)
  const headers: RecordHeader[] = []
  for (let i = 0; i < count; i++) {
    const key = readNullable(from)
    if (key === null) throw new ProtocolError('the key of a header is null')
    headers.push({ key: key.toString('utf8'), value: readNullable(from) })
  }
  return headers
}

/** The minimum size of a record header: its two length fields. */
const headerBytesMin = 2
