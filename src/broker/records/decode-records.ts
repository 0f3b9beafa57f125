/**
 * Decompresses and decodes a partition's batches into individual records, starting at an offset. Kafka clients do this
 * themselves; the broker does it for gateway clients.
 */
import { advance, type Offset } from '../../base/ids.ts'
import { type Rope, RopeCursor, ropeOf } from '../../base/rope.ts'
import type { AbortedTransaction } from '../../engine/api/storage.ts'
import { type Compute, decompressedBytesMax, isPermanentDecompressionError } from '../../io/compute.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  codecOfBatch,
  controlBit,
  readBatchHeader,
  transactionalBit,
} from '../../wire/record-batch.ts'
import { type KafkaRecord, locateRecords, readRecords } from '../../wire/records.ts'

export interface DecodeBounds {
  readonly recordsMax: number
  /** Limit on decompressed bytes. The batch that exceeds it is the last one decoded. */
  readonly bytesMax: number
}

export interface Decoded {
  /** The records are copies, so the log's memory may be released. */
  readonly records: readonly KafkaRecord[]
  /** The offset for the next read. */
  readonly next: Offset
  /** Set if the next batch does not decode: the reason, and the offset after that batch. Otherwise null. */
  readonly damage: { readonly why: string; readonly next: Offset } | null
}

/**
 * Decodes the records at or after `from`, skipping aborted transactions. `batches` holds whole batches, and the first
 * may begin before `from`.
 */
export async function decodeRecords(
  batches: Rope,
  from: Offset,
  compute: Compute,
  { recordsMax, bytesMax }: DecodeBounds,
  aborted: readonly AbortedTransaction[] = [],
): Promise<Decoded> {
  const isHidden = hiddenBy(aborted)
  const records: KafkaRecord[] = []
  const cursor = new RopeCursor(batches)
  let next = from
  let bytes = 0
  for (let at = 0; at + batchHeaderBytes <= batches.length && bytes < bytesMax; ) {
    const header = readBatchHeader(cursor.startingAt(at, batchHeaderBytes))
    const body = cursor.slice(at + batchHeaderBytes, at + header.bytes)
    at += header.bytes
    const end = advance(header.baseOffset, header.lastOffsetDelta + 1)
    const isLeftOut = isHidden(header) || (header.attributes & controlBit) !== 0
    if (end <= next) continue
    // One more than is wanted shows whether the batch goes on.
    const countMax = recordsMax - records.length + 1
    const decompressed = isLeftOut ? [] : await decodeBatch(header, body, compute, next, countMax)
    if (typeof decompressed === 'string') return { records, next, damage: { why: decompressed, next: end } }
    for (const record of decompressed) {
      if (record.offset < next) continue
      if (records.length === recordsMax) return { records, next, damage: null }
      records.push(record)
      next = advance(record.offset, 1)
    }
    next = end
    bytes += decompressed.length === 0 ? 0 : decompressedBytesOf(decompressed)
  }
  return { records, next, damage: null }
}

/**
 * Returns a predicate for the batches of aborted transactions, which must be called in offset order. A producer's
 * batches are hidden from the transaction's first offset up to its abort marker.
 */
export function hiddenBy(aborted: readonly AbortedTransaction[]): (header: BatchHeader) => boolean {
  // Each producer's next transaction comes last, because `shift` copies a long array.
  const byProducer = Map.groupBy(aborted.toReversed(), ({ producerId }) => producerId)
  return ({ attributes, producerId, baseOffset }) => {
    const left = byProducer.size === 0 ? undefined : byProducer.get(producerId)
    const next = left?.at(-1)
    if (next === undefined || next.firstOffset > baseOffset || (attributes & transactionalBit) === 0) return false
    // The producer's first marker after the transaction's first offset ends that transaction.
    if (attributes & controlBit) left?.pop()
    return true
  }
}

/**
 * Returns at most `countMax` of a batch's records from the offset `from` on, or the reason why the batch cannot be
 * decoded. That is the producer's fault: the broker stores batches without parsing them.
 */
async function decodeBatch(
  header: BatchHeader,
  body: Rope,
  compute: Compute,
  from: Offset,
  countMax: number,
): Promise<KafkaRecord[] | string> {
  const codec = codecOfBatch(header)
  if (codec === null) return 'the batch is compressed in an unknown way'
  try {
    const plain = codec === 'none' ? body : ropeOf(await compute.decompress(codec, body, decompressedBytesMax))
    // Copy the bytes, because the log reuses its memory, and because a few records must not hold on to a whole batch.
    if (header.baseOffset >= from && header.recordCount <= countMax)
      return readRecords(header, plain === body ? copyOf(body) : plain)
    const { start, end, recordCount } = locateRecords(header, plain, from, countMax)
    return readRecords({ ...header, recordCount }, copyOf(new RopeCursor(plain).slice(start, end)))
  } catch (error) {
    if (error instanceof ProtocolError || isPermanentDecompressionError(error)) return error.message
    throw error
  }
}

const copyOf = ({ chunks }: Rope) => ropeOf(Buffer.concat(chunks))

/** Approximate size of the records: only keys and values are counted. */
function decompressedBytesOf(records: readonly KafkaRecord[]): number {
  let bytes = 0
  for (const { key, value } of records) bytes += (key?.length ?? 0) + (value?.length ?? 0)
  return bytes
}
