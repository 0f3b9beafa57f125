/**
 * Inspects the records inside a batch before it gets its offsets. That is needed in five cases: a compacted topic
 * requires keys, the topic validates schema ids or limits decompressed records, `compression.type` requires another
 * codec, or a compressed batch's header may not state its highest timestamp. All other batches are stored as received.
 *
 * An inspected batch is also fully validated: it is refused if its records do not decode, or if its offsets or
 * timestamps are invalid. Batches that need neither decompression nor compression are checked on the event loop; the
 * others go to a worker thread.
 */
import { TidelogError } from '../../base/errors.ts'
import { crc32cOfRope, peekRope, type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import { recordBytesMax } from '../../config/topic-config-list.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import { type Codec, type Compute, codecs, decompressedBytesMax, isUnreadableHere } from '../../io/compute.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import {
  type BatchHeader,
  batchCrcFrom,
  batchHeaderBytes,
  batchPrefixBytes,
  codecMask,
  codecOfBatch,
  controlBit,
  noTimestamp,
  readBatchHeader,
  stampCreateTime,
  writeInt64,
} from '../../wire/record-batch.ts'
import { checkRecords } from '../../wire/records.ts'
import { isTimestampInRange, type TimestampRules, timestampRangeError } from '../../wire/timestamp-rules.ts'
import type { Batch, RecordError, Refused } from '../api/storage.ts'
import { NamedSchemas, recordErrorsMax } from './schema-ids.ts'

/** The batch as it will be stored, with the schemas that are still to be looked up, or the reason for its refusal. */
export type ValidationResult =
  | { readonly error: 'NONE'; readonly batch: Batch; readonly named?: NamedSchemas }
  | Refused

/**
 * A compressed batch's records are inspected if the maximum timestamp in its header precedes its arrival by more than
 * this. Some clients leave their newest records out of that maximum. Those records carry the client's current time, so
 * in an uninspected batch they are at most this much newer than the header says. That is negligible for retention, and
 * timestamp lookups allow for it.
 */
export const headerLagMsMax = 5000

/** Whether the batch's records must be inspected, because checking its header is not enough. */
export function needsValidation(settings: TopicSettings, header: BatchHeader, nowMs: number): boolean {
  // A transaction marker is created by the broker and needs no validation.
  if (header.attributes & controlBit) return false
  return needsFullValidation(settings, header) || areTimesDoubtful(settings, header, nowMs)
}

/** Whether the topic requires more than a timestamp check: keys, schema ids, record sizes, or another codec. */
export function needsFullValidation(settings: TopicSettings, header: BatchHeader): boolean {
  const { compacts, schemaValidation, compressionType } = settings
  return (
    compacts ||
    schemaValidation !== null ||
    recordLimitOf(settings, header) < recordBytesMax ||
    (compressionType !== 'producer' && codecNamed(compressionType) !== codecOfBatch(header))
  )
}

const recordLimitOf = (settings: TopicSettings, header: BatchHeader): number =>
  codecOfBatch(header) === 'none' ? recordBytesMax : settings.decompressedRecordBytesMax

/**
 * Whether a compressed batch's header timestamps need checking. Written so that NaN, which stands for a timestamp
 * beyond 2^53, gives true.
 */
function areTimesDoubtful(settings: TopicSettings, header: BatchHeader, nowMs: number): boolean {
  if (settings.timestampType !== 'CreateTime' || codecOfBatch(header) === 'none') return false
  const { baseTimestamp, maxTimestamp } = header
  const rules = timestampRules(settings, nowMs)
  return !(
    maxTimestamp >= nowMs - headerLagMsMax &&
    isTimestampInRange(maxTimestamp, rules) &&
    isTimestampInRange(baseTimestamp, rules)
  )
}

function timestampRules({ timestampBeforeMaxMs, timestampAfterMaxMs }: TopicSettings, nowMs: number): TimestampRules {
  return { nowMs, timestampBeforeMaxMs, timestampAfterMaxMs }
}

/** Whether the batch is cheap to validate on the event loop, because it needs neither decompression nor compression. */
export function canValidateInline(settings: TopicSettings, header: BatchHeader): boolean {
  return codecOfBatch(header) === 'none' && targetOf(settings, header) === null
}

/**
 * The fallback for a batch that got no decompression slot. Returns null if the batch cannot be stored without
 * validation.
 */
export function withoutValidation(batch: Batch, settings: TopicSettings, nowMs: number): ValidationResult | null {
  return needsFullValidation(settings, batch.header) ? null : { error: 'NONE', batch: asWrittenNow(batch, nowMs) }
}

/**
 * Sets the header's maximum timestamp to now, for a batch whose record timestamps are unknown. Retention then treats
 * the records as new, and timestamp lookups inspect the batch.
 */
function asWrittenNow(batch: Batch, nowMs: number): Batch {
  return { ...batch, header: stampCreateTime(batch.bytes, batch.header, nowMs) }
}

/** Validates a batch synchronously. Only for batches that pass `canValidateInline`. */
export function validateRecordsInline(batch: Batch, settings: TopicSettings, nowMs: number): ValidationResult {
  try {
    const { refusal } = judge(batch, recordsOf(batch), settings, nowMs)
    return refusal ?? { error: 'NONE', batch, ...namedIn(batch, recordsOf(batch), settings) }
  } catch (error) {
    return refusalFor(error)
  }
}

/** Validates a batch in a worker thread, and recompresses it if required. Rejects only on a bug. */
export async function validateRecords(
  batch: Batch,
  settings: TopicSettings,
  nowMs: number,
  compute: Compute,
): Promise<ValidationResult> {
  const { header } = batch
  try {
    const timed = needsFullValidation(settings, header) ? null : await timeBatch(batch, settings, nowMs, compute)
    if (timed !== null) return { error: 'NONE', batch: timed }
    const records = await decompressRecords(batch, settings, compute)
    const { refusal, maxTimestamp } = judge(batch, records, settings, nowMs)
    if (refusal !== null) return refusal
    const named = namedIn(batch, records, settings)
    const target = targetOf(settings, header)
    if (target === null)
      return { error: 'NONE', batch: withMaxTimestamp(batch, settings, nowMs, maxTimestamp), ...named }
    const { codec, level } = target
    const body = codec === 'none' ? records : ropeOf(await compute.compress(codec, level, records))
    const packed = repack(batch, codec, body, maxTimestamp)
    return refuseSize(packed, settings) ?? { error: 'NONE', batch: packed, ...named }
  } catch (error) {
    return refusalFor(error)
  }
}

/**
 * Returns the batch with its records' true maximum timestamp. Null if some records are invalid, so that the full check
 * must identify them.
 */
async function timeBatch(
  batch: Batch,
  settings: TopicSettings,
  nowMs: number,
  compute: Compute,
): Promise<Batch | null> {
  const { header } = batch
  const rules = timestampRules(settings, nowMs)
  try {
    const codec = codecOfBatch(header) ?? 'none'
    const times = await compute.timesOf(codec, recordsOf(batch), header, decompressedMaxOf(settings))
    if (times === null || !(times.max === noTimestamp || isTimestampInRange(times.max, rules))) return null
    if (times.min !== Number.POSITIVE_INFINITY && !isTimestampInRange(times.min, rules)) return null
    return withMaxTimestamp(batch, settings, nowMs, times.max)
  } catch (error) {
    if (isUnreadableHere(error) && error.code !== 'CORRUPT') return asWrittenNow(batch, nowMs)
    throw error
  }
}

/**
 * Sets the header's maximum timestamp to `found`, the records' true maximum. A higher value in the header is kept
 * unless it is in the future: a batch that once had a log append time has such a value, and retention goes by it.
 */
function withMaxTimestamp(batch: Batch, settings: TopicSettings, nowMs: number, found: number): Batch {
  const { bytes, header } = batch
  const stated = header.maxTimestamp
  if (settings.timestampType === 'LogAppendTime' || stated === found || (stated > found && stated <= nowMs))
    return batch
  return { ...batch, header: stampCreateTime(bytes, header, found) }
}

interface Target {
  readonly codec: Codec
  readonly level: number | null
}

/**
 * The codec and level to recompress the batch with, or null if it stays as it is. A batch that already has the required
 * codec keeps its level.
 */
function targetOf(settings: TopicSettings, header: BatchHeader): Target | null {
  const { compressionType, gzipLevel, zstdLevel } = settings
  if (compressionType === 'producer') return null
  const codec = codecNamed(compressionType)
  if (codec === codecOfBatch(header)) return null
  return { codec, level: codec === 'gzip' ? gzipLevel : codec === 'zstd' ? zstdLevel : null }
}

function codecNamed(type: Exclude<TopicSettings['compressionType'], 'producer'>): Codec {
  return type === 'uncompressed' ? 'none' : type
}

function recordsOf({ bytes }: Batch): Rope {
  return sliceRope(bytes, batchHeaderBytes, bytes.length)
}

function decompressedMaxOf({ maxMessageBytes }: TopicSettings): number {
  return Math.max(decompressedBytesMax, maxMessageBytes)
}

async function decompressRecords(batch: Batch, settings: TopicSettings, compute: Compute): Promise<Rope> {
  const codec = codecOfBatch(batch.header) ?? 'none'
  if (codec === 'none') return recordsOf(batch)
  return ropeOf(await compute.decompress(codec, recordsOf(batch), decompressedMaxOf(settings)))
}

/** Validates each record's key, size and timestamp. Throws a `ProtocolError` if the records are malformed. */
function judge(
  { header, whyNoValues }: Batch,
  records: Rope,
  settings: TopicSettings,
  nowMs: number,
): { readonly refusal: Refused | null; readonly maxTimestamp: number } {
  const { compacts, timestampType } = settings
  const isTimed = timestampType === 'CreateTime'
  const rules = timestampRules(settings, nowMs)
  const bytesMax = recordLimitOf(settings, header)
  const errors: RecordError[] = []
  let isMistimed = false
  let hasValues = false
  let maxTimestamp = noTimestamp
  const note = (batchIndex: number, batchIndexErrorMessage: string) => {
    if (errors.length < recordErrorsMax) errors.push({ batchIndex, batchIndexErrorMessage })
  }
  checkRecords(header, records, (index, timestampMs, hasKey, hasValue, bytes) => {
    hasValues ||= hasValue
    maxTimestamp = Math.max(maxTimestamp, timestampMs)
    if (compacts && !hasKey) note(index, 'A compacted topic takes no record without a key.')
    else if (bytes > bytesMax)
      note(index, `The record has ${bytes} bytes; max.decompressed.message.bytes allows ${bytesMax}.`)
    else if (isTimed && timestampMs !== noTimestamp && !isTimestampInRange(timestampMs, rules)) {
      isMistimed = true
      note(index, timestampRangeError(timestampMs, rules))
    }
  })
  if (hasValues && whyNoValues != null)
    return { refusal: { error: 'POLICY_VIOLATION', message: whyNoValues }, maxTimestamp }
  if (errors.length === 0) return { refusal: null, maxTimestamp }
  const error = isMistimed ? 'INVALID_TIMESTAMP' : 'INVALID_RECORD'
  const message = `Records of the batch were refused; the first: ${errors[0]?.batchIndexErrorMessage}`
  return { refusal: { error, message, recordErrors: errors }, maxTimestamp }
}

function namedIn({ header }: Batch, records: Rope, { schemaValidation }: TopicSettings) {
  return schemaValidation && { named: new NamedSchemas(schemaValidation).addBatch(header, records) }
}

/** Builds a batch from the recompressed `body`, with the header updated for the new codec. */
function repack({ bytes }: Batch, codec: Codec, body: Rope, maxTimestamp: number): Batch {
  const head = Buffer.from(peekRope(bytes, 0, batchHeaderBytes))
  const packed = ropeOf(head, ...body.chunks)
  head.writeInt32BE(packed.length - batchPrefixBytes, 8)
  head.writeInt16BE((head.readInt16BE(21) & ~codecMask) | codecs.indexOf(codec), 21)
  // Correct the header's maximum timestamp, because some clients put their last record's timestamp there.
  writeInt64(head, maxTimestamp, 35)
  head.writeUInt32BE(crc32cOfRope(packed, batchCrcFrom, packed.length), 17)
  return { header: readBatchHeader(head), bytes: packed }
}

/** Size limits apply to the recompressed batch as well as to the batch as received. */
function refuseSize(
  { header }: Batch,
  { maxMessageBytes, segmentBytes, compressionType }: TopicSettings,
): Refused | null {
  const what = `The batch has ${header.bytes} bytes with compression.type=${compressionType}`
  if (header.bytes > maxMessageBytes) {
    return { error: 'MESSAGE_TOO_LARGE', message: `${what}; max.message.bytes allows ${maxMessageBytes}.` }
  }
  if (header.bytes <= segmentBytes) return null
  return { error: 'RECORD_LIST_TOO_LARGE', message: `${what}, more than a segment (segment.bytes).` }
}

/** Maps invalid producer data to a permanent error, and a failure in the broker to a retriable one. */
function refusalFor(error: unknown): Refused {
  if (error instanceof ProtocolError) {
    return { error: 'INVALID_RECORD', message: `The records of the batch do not decode: ${error.message}.` }
  }
  if (!(error instanceof TidelogError)) throw error
  switch (error.code) {
    case 'CORRUPT':
      return { error: 'INVALID_RECORD', message: error.message }
    case 'TOO_LARGE':
    case 'NO_MEMORY':
      return { error: 'MESSAGE_TOO_LARGE', message: error.message }
    case 'REFUSED':
      return { error: 'UNSUPPORTED_COMPRESSION_TYPE', message: error.message }
    case 'OVERLOADED':
    case 'CLOSED':
      return { error: 'KAFKA_STORAGE_ERROR', message: error.message }
    default:
      throw error
  }
}
