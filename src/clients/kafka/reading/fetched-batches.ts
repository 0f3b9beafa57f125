/** Cuts the records of a Fetch response into verified batches, and decodes those. */
import { flattenRope, type Rope, RopeCursor, ropeOf, sliceRope, startingWith } from '../../../base/rope.ts'
import { decompressedBytesMax } from '../../../io/compute.ts'
import { readMarker } from '../../../wire/control-batch.ts'
import { inFormat2, type MessageCodecs } from '../../../wire/old-messages.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { WireReader } from '../../../wire/reader.ts'
import {
  type BatchHeader,
  batchCrcMatches,
  batchHeaderBytes,
  batchPrefixBytes,
  codecOfBatch,
  controlBit,
  readBatchBytes,
  readBatchHeader,
  transactionalBit,
} from '../../../wire/record-batch.ts'
import { type KafkaRecord, readRecord } from '../../../wire/records.ts'
import { messageOf } from '../core/failures.ts'

export interface FetchedBatch {
  readonly header: BatchHeader
  /** The offset after the batch. It comes from the header, because compaction may have removed the last records. */
  readonly end: number
  /** Its leader epoch, or -1. */
  readonly epoch: number
  /** The bytes after the header. Null for a transaction's marker and for aborted records. */
  readonly records: Rope | null
}

export interface Aborted {
  readonly producerId: number
  readonly firstOffset: number
}

/** Small records and headers are many times larger as objects, so the bytes of a batch do not bound its memory. */
const elementsMax = 1 << 22

/**
 * An epoch above that of the leader which has served it comes from another cluster, as in a restored log. It says
 * nothing about this one.
 */
export const epochWithin = (epoch: number, leaderEpoch: number): number =>
  leaderEpoch >= 0 && epoch > leaderEpoch ? -1 : epoch

/**
 * Returns the batches that end after `from`. Kafka cuts off the last batch at the fetch's limit, which is no problem.
 * With a `problem`, the batches end before the one that cannot be read.
 */
export function splitBatches(
  fetched: Rope,
  from: number,
  leaderEpoch: number,
  aborted: readonly Aborted[],
  codecs: MessageCodecs,
): { batches: FetchedBatch[]; problem: string | null } {
  const batches: FetchedBatch[] = []
  const upcoming = aborted.toSorted((a, b) => b.firstOffset - a.firstOffset)
  const aborting = new Set<number>()
  try {
    const { records, problem } = inFormat2(fetched, codecs)
    const bytes = new RopeCursor(records)
    for (let at = 0, next = from; at + batchPrefixBytes <= records.length; ) {
      const length = readBatchBytes(bytes.startingAt(at, batchPrefixBytes), 0)
      if (length < batchHeaderBytes) throw new ProtocolError(`it states a length of ${length} bytes`)
      if (at + length > records.length) break
      const batch = bytes.slice(at, at + length)
      at += length
      const header = verifiedHeader(batch)
      const end = header.baseOffset + header.lastOffsetDelta + 1
      if (batches.length > 0 && header.baseOffset < next) throw new ProtocolError('its offsets are out of order')
      while ((upcoming.at(-1)?.firstOffset ?? end) < end) aborting.add((upcoming.pop() as Aborted).producerId)
      const isControl = (header.attributes & controlBit) !== 0
      const isAborted = (header.attributes & transactionalBit) !== 0 && aborting.has(header.producerId)
      if (isControl && readMarker(header, batch)?.isCommit === false) aborting.delete(header.producerId)
      if (end <= next) continue
      const body = isControl || isAborted ? null : sliceRope(batch, batchHeaderBytes, length)
      batches.push({ header, end, epoch: epochWithin(header.leaderEpoch, leaderEpoch), records: body })
      next = end
    }
    return { batches, problem }
  } catch (error) {
    return { batches, problem: messageOf(error) }
  }
}

function verifiedHeader(batch: Rope): BatchHeader {
  const header = readBatchHeader(startingWith(batch, batchHeaderBytes))
  const { magic, baseOffset, lastOffsetDelta, recordCount } = header
  if (magic !== 2) throw new ProtocolError(`it has the unknown format ${magic}`)
  if (!batchCrcMatches(batch, header)) throw new ProtocolError('it has a wrong checksum')
  const hasOffsets = baseOffset >= 0 && Number.isSafeInteger(baseOffset + lastOffsetDelta + 1)
  if (!hasOffsets || recordCount < 0 || recordCount > lastOffsetDelta + 1) {
    throw new ProtocolError('its header has impossible offsets')
  }
  return header
}

/** Records that have been verified, and are decoded when their turn comes. */
export interface Slice {
  readonly bytes: Rope
  /** The offset after its last record. */
  readonly end: number
}

/** A batch whose records are too many to decode at once. */
export interface OpenBatch {
  /** The next one is last. */
  readonly slices: Slice[]
  /** The memory that decompression has added. */
  readonly bytes: number
}

/** The memory of decoded records beside their bytes, about. */
const objectBytes = { record: 320, header: 200 }
/** Smaller slices are copied, or a record that waits for its retry would keep far more in memory than its slice. */
const viewBytesMin = 2 << 20

export const isCompressed = ({ header, records }: FetchedBatch): boolean =>
  records !== null && codecOfBatch(header) !== 'none'

/**
 * Returns the records at and after `from`, or slices of them if they would take more memory than `sliceBytes`. Throws
 * unless the whole batch can be read.
 */
export function openBatch(
  { header, records }: FetchedBatch,
  from: number,
  sliceBytes: number,
  codecs: MessageCodecs,
): KafkaRecord[] | OpenBatch {
  const all: KafkaRecord[] = []
  if (records === null || header.recordCount === 0) return all
  const codec = codecOfBatch(header)
  if (codec === null) throw new ProtocolError('its compression is unknown')
  let plain = records
  if (codec !== 'none') plain = ropeOf(codecs.decompress(codec, flattenRope(records), 2 * decompressedBytesMax))
  else if (records.length <= sliceBytes && sliceBytes < viewBytesMin) plain = copyOf(records)
  const reader = new WireReader(plain, elementsMax)
  reader.claimElements(header.recordCount, 1)
  const slices: Slice[] = []
  let start = 0
  let objects = 0
  for (let left = header.recordCount, last = -1; left > 0; left--) {
    const record = readRecord(reader, header)
    if (record.offset <= last) throw new ProtocolError('its records are out of order')
    last = record.offset
    if (record.offset < from) {
      start = reader.position
      continue
    }
    if (slices.length === 0) all.push(record)
    objects += objectBytes.record + record.headers.length * objectBytes.header
    if (left > 1 && objects + reader.position - start < sliceBytes) continue
    if (left === 1 && slices.length === 0 && plain.length <= sliceBytes) break
    slices.push({ bytes: sliceRope(plain, start, reader.position), end: last + 1 })
    start = reader.position
    objects = 0
  }
  reader.finish()
  return slices.length === 0 ? all : { slices: slices.reverse(), bytes: codec === 'none' ? 0 : plain.length }
}

export function recordsOf({ bytes }: Slice, header: BatchHeader): KafkaRecord[] {
  const reader = new WireReader(copyOf(bytes), elementsMax)
  const all: KafkaRecord[] = []
  while (reader.remaining > 0) all.push(readRecord(reader, header))
  return all
}

export const copyOf = ({ chunks }: Rope): Rope => ropeOf(Buffer.concat(chunks))
