/**
 * Validates the record batch of a produce request before it is assigned offsets. The checksum is verified before any
 * field that it covers is trusted, so that a batch damaged in transit gets the retriable CORRUPT_MESSAGE instead of a
 * permanent error.
 *
 * Uncompressed records are scanned for their timestamps, and the header's maximum timestamp is corrected to match. Of
 * compressed records only the first bytes are checked, so their decoding, count and timestamps are not validated here.
 * `engine/partition/record-validation.ts` decompresses them where that matters.
 */
import { peekRope, type Rope } from '../base/rope.ts'
import { codecStartBytes, whyUnreadable } from './codec-start.ts'
import type { KafkaErrorName } from './kafka-errors.ts'
import {
  type BatchHeader,
  batchCrcMatches,
  batchHeaderBytes,
  codecOfBatch,
  controlBit,
  logAppendTimeBit,
  noTimestamp,
  readBatchHeaderOfRope,
  stampCreateTime,
  transactionalBit,
} from './record-batch.ts'
import { timesOfRecords } from './record-times.ts'
import { isTimestampInRange, type TimestampRules, timestampRangeError } from './timestamp-rules.ts'

export interface BatchRules extends TimestampRules {
  /** The version of the produce request. zstd requires version 7. */
  readonly produceVersion: number
  /** `max.message.bytes`: the limit on the batch's size as sent, compressed or not. */
  readonly maxMessageBytes: number
  readonly timestampType: 'CreateTime' | 'LogAppendTime'
}

export interface ValidBatch {
  readonly error: 'NONE'
  readonly header: BatchHeader
  readonly bytes: Rope
}

export interface RefusedBatch {
  readonly error: Exclude<KafkaErrorName, 'NONE'>
  readonly message: string
}

const zstdSinceProduce = 7
const magicByteOffset = 16
/**
 * The minimum record size: one byte each for length, attributes, timestamp delta, offset delta, key length, value
 * length and header count.
 */
const recordBytesMin = 7

/** Checks the `records` field of one partition of a produce request; its header is corrected in place. */
export function validateBatch(records: Rope | null, rules: BatchRules): ValidBatch | RefusedBatch {
  if (records === null || records.length === 0) return refuse('INVALID_RECORD', 'a partition was sent no record batch')
  if (!hasMagic2(records)) return refuse('INVALID_RECORD', 'a record batch must have magic 2')
  const header = readBatchHeaderOfRope(records)
  if (header === null || header.bytes < batchHeaderBytes || header.bytes > records.length) {
    return refuse('CORRUPT_MESSAGE', 'the length of a record batch does not match what was sent')
  }
  if (header.bytes < records.length) return refuse('INVALID_RECORD', 'a partition takes exactly one record batch')
  return (
    checkSize(header, rules) ??
    checkCrc(records, header) ??
    checkCodec(records, header, rules) ??
    checkRecordCount(header) ??
    checkAttributes(header) ??
    checkProducerFields(header) ??
    validateTimestamps(records, header, rules)
  )
}

type RefusalOrNull = RefusedBatch | null

function refuse(error: RefusedBatch['error'], message: string): RefusedBatch {
  return { error, message }
}

/**
 * Whether the batch has message format 2. This is checked first, because older formats have other fields at the
 * header's positions. A batch too short to have a magic byte passes, and is left to the length check.
 */
function hasMagic2(records: Rope): boolean {
  if (records.length <= magicByteOffset) return true
  let start = 0
  for (const chunk of records.chunks) {
    if (magicByteOffset < start + chunk.length) return chunk[magicByteOffset - start] === 2
    start += chunk.length
  }
  return false
}

function checkCodec(records: Rope, header: BatchHeader, rules: BatchRules): RefusalOrNull {
  const codec = codecOfBatch(header)
  if (codec === null) return refuse('UNSUPPORTED_COMPRESSION_TYPE', 'a record batch has an unknown compression codec')
  if (codec === 'zstd' && rules.produceVersion < zstdSinceProduce) {
    return refuse('UNSUPPORTED_COMPRESSION_TYPE', `zstd needs produce requests of version ${zstdSinceProduce} or later`)
  }
  if (codec === 'none') return null
  const startEnd = Math.min(batchHeaderBytes + codecStartBytes, records.length)
  const why = whyUnreadable(codec, peekRope(records, batchHeaderBytes, startEnd))
  return why === null
    ? null
    : refuse('INVALID_RECORD', `consumers could not read the ${codec} data of a record batch: ${why}`)
}

function checkSize(header: BatchHeader, rules: BatchRules): RefusalOrNull {
  if (header.bytes <= rules.maxMessageBytes) return null
  const sizes = `${header.bytes} bytes, max.message.bytes allows ${rules.maxMessageBytes}`
  return refuse('MESSAGE_TOO_LARGE', `a record batch has ${sizes}`)
}

function checkCrc(records: Rope, header: BatchHeader): RefusalOrNull {
  return batchCrcMatches(records, header) ? null : refuse('CORRUPT_MESSAGE', 'the checksum of a record batch is wrong')
}

function checkRecordCount(header: BatchHeader): RefusalOrNull {
  if (header.baseOffset !== 0) return refuse('INVALID_RECORD', 'the base offset of a produced batch must be 0')
  const count = header.recordCount
  if (count <= 0) return refuse('INVALID_RECORD', 'a record batch has no records')
  if (header.lastOffsetDelta !== count - 1) {
    return refuse('INVALID_RECORD', `a batch of ${count} records has last offset delta ${header.lastOffsetDelta}`)
  }
  const bodyBytes = header.bytes - batchHeaderBytes
  const countMax =
    codecOfBatch(header) === 'none' ? Math.floor(bodyBytes / recordBytesMin) : bodyBytes * recordsPerCompressedByteMax
  if (count > countMax) return refuse('INVALID_RECORD', `${bodyBytes} bytes cannot hold ${count} records`)
  return null
}

/**
 * The maximum number of records per compressed byte, which is above what any codec achieves on identical records. It
 * keeps a false record count from using up a partition's offsets.
 */
const recordsPerCompressedByteMax = 1 << 16

function checkAttributes(header: BatchHeader): RefusalOrNull {
  if (header.attributes & controlBit) return refuse('INVALID_RECORD', 'a client cannot write control records')
  return null
}

function checkProducerFields(header: BatchHeader): RefusalOrNull {
  const { producerId, producerEpoch, baseSequence } = header
  if (producerId === -1) {
    const transactional = (header.attributes & transactionalBit) !== 0
    return transactional ? refuse('INVALID_RECORD', 'a transactional batch has no producer id') : null
  }
  // The comparison is negated so that NaN fails too. NaN stands for an id larger than any that a broker assigns.
  if (!(producerId >= 0)) return refuse('INVALID_RECORD', 'a producer id is out of range')
  if (producerEpoch < 0) return refuse('INVALID_RECORD', 'a batch with a producer id has no producer epoch')
  if (baseSequence < 0) return refuse('INVALID_RECORD', 'a batch with a producer id has no sequence number')
  return null
}

function validateTimestamps(records: Rope, header: BatchHeader, rules: BatchRules): ValidBatch | RefusedBatch {
  if (!Number.isSafeInteger(header.baseTimestamp)) return refuse('INVALID_TIMESTAMP', 'a timestamp is beyond 2^53 ms')
  const times = codecOfBatch(header) === 'none' ? timesOfRecords(header, records, batchHeaderBytes) : undefined
  if (times === null) return refuse('INVALID_RECORD', 'the records of a batch do not decode')
  if (header.attributes & logAppendTimeBit) return validateLogAppendTime(records, header, rules)
  const taken: ValidBatch = { error: 'NONE', header, bytes: records }
  if (rules.timestampType === 'LogAppendTime' || times === undefined) return taken
  for (const timestamp of [times.max, times.min]) {
    // Skip the range check for these two placeholders. They mean that no record has a timestamp, or that all timestamps
    // are before 1970.
    if (timestamp === noTimestamp || timestamp === Number.POSITIVE_INFINITY) continue
    if (!isTimestampInRange(timestamp, rules)) return refuse('INVALID_TIMESTAMP', timestampRangeError(timestamp, rules))
  }
  return times.max === header.maxTimestamp ? taken : { ...taken, header: stampCreateTime(records, header, times.max) }
}

/**
 * Handles a produced batch that is already marked LogAppendTime, as sent by tools that copy stored batches. A
 * CreateTime topic accepts it with that time and clears the mark. A LogAppendTime topic rejects it, as Kafka does.
 */
function validateLogAppendTime(records: Rope, header: BatchHeader, rules: BatchRules): ValidBatch | RefusedBatch {
  const { maxTimestamp } = header
  if (rules.timestampType === 'LogAppendTime' || maxTimestamp === noTimestamp) {
    return refuse('INVALID_TIMESTAMP', 'a client cannot set the timestamp type LogAppendTime')
  }
  if (!isTimestampInRange(maxTimestamp, rules))
    return refuse('INVALID_TIMESTAMP', timestampRangeError(maxTimestamp, rules))
  return { error: 'NONE', header: stampCreateTime(records, header, maxTimestamp), bytes: records }
}
