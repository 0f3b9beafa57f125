/**
 * Removes the records below a log start offset from a segment's batches. No rule of compaction applies here.
 *
 * Every batch keeps its header, and transaction markers stay whole. So a repair or an upload derives the same producer
 * state and the same aborted transactions from the result, and retention and lookups see the same timestamps.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { type Compute, decompressedBytesMax, isPermanentDecompressionError } from '../../io/compute.ts'
import { updateBatchCrc } from '../../wire/build-batch.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  batchPrefixBytes,
  codecMask,
  codecOfBatch,
  deleteHorizonBit,
  noTimestamp,
  readBatchHeader,
  writeInt64,
} from '../../wire/record-batch.ts'
import { endOf } from '../segments/scan.ts'
import { RecordIterator } from './record-iterator.ts'
import { isControl } from './transactions.ts'

type Codecs = Pick<Compute, 'compress' | 'decompress'>

interface Batch {
  readonly header: BatchHeader
  readonly batch: Buffer
}

/** Returns whole batches without their records below `start`. */
export async function withoutTrimmed(batches: Buffer, start: Offset, codecs: Codecs): Promise<Buffer> {
  const parts: Buffer[] = []
  let at = 0
  for (const one of batchesIn(batches)) {
    if (one.header.baseOffset >= start) break
    at += one.header.bytes
    if (!hasRecords(one.header)) parts.push(one.batch)
    else parts.push(endOf(one.header) <= start ? emptied(one) : await shortened(one, start, codecs))
  }
  return at === 0 ? batches : Buffer.concat([...parts, batches.subarray(at)])
}

/** The lowest offset of a record in whole batches, or null if they have only markers and empty batches. */
export async function firstRecordIn(batches: Buffer, codecs: Codecs): Promise<Offset | null> {
  for (const { header, batch } of batchesIn(batches)) {
    if (!hasRecords(header)) continue
    if (header.recordCount > header.lastOffsetDelta) return header.baseOffset
    let lowest: number = endOf(header)
    const isDecoded = await visitRecords({ header, batch }, codecs, offset => {
      lowest = Math.min(lowest, offset)
    })
    return isDecoded ? (lowest as Offset) : header.baseOffset
  }
  return null
}

/** Whether whole batches have every transaction marker, and a record at every other offset from `start` on. */
export async function lacksOnlyTrimmed(batches: Buffer, start: Offset, codecs: Codecs): Promise<boolean> {
  if (mayLackMarkers(batches)) return false
  for (const { header } of batchesIn(await withoutTrimmed(batches, start, codecs)))
    if (header.recordCount < endOf(header) - Math.max(header.baseOffset, start)) return false
  return true
}

/** Whether compaction may have removed a transaction marker from whole batches. It leaves a batch without a time. */
export function mayLackMarkers(batches: Buffer): boolean {
  for (const { header } of batchesIn(batches))
    if (header.recordCount === 0 && header.baseTimestamp === noTimestamp) return true
  return false
}

function* batchesIn(batches: Buffer): Generator<Batch> {
  for (let at = 0; at < batches.length; ) {
    const header = readBatchHeader(batches, at)
    yield { header, batch: batches.subarray(at, at + header.bytes) }
    at += header.bytes
  }
}

const hasRecords = (header: BatchHeader) => header.recordCount > 0 && !isControl(header)

function emptied({ header: { attributes }, batch }: Batch): Buffer {
  const head = Buffer.from(batch.subarray(0, batchHeaderBytes))
  head.writeInt16BE(attributes & ~(codecMask | deleteHorizonBit), 21)
  // This base timestamp tells the batch from the empty ones of compaction.
  writeInt64(head, 0, 27)
  return withRecordCount(head, 0)
}

/** The offsets and timestamps of records are relative to values in the header, so their bytes do not change. */
async function shortened({ header, batch }: Batch, start: Offset, codecs: Codecs): Promise<Buffer> {
  let kept: Buffer | undefined
  let count = 0
  let length = 0
  const isDecoded = await visitRecords({ header, batch }, codecs, (offset, plain, from, to) => {
    if (offset < start) return
    kept ??= Buffer.alloc(plain.length - from)
    length += plain.copy(kept, length, from, to)
    count++
  })
  if (!isDecoded) throw new TidelogError('CORRUPT', `the batch at offset ${header.baseOffset} cannot be decoded`)
  if (count === header.recordCount) return batch
  if (kept === undefined) return emptied({ header, batch })
  const plain = kept.subarray(0, length)
  const codec = codecOfBatch(header) ?? 'none'
  const body = codec === 'none' ? plain : await codecs.compress(codec, null, ropeOf(plain))
  return withRecordCount(Buffer.concat([batch.subarray(0, batchHeaderBytes), body]), count)
}

function withRecordCount(batch: Buffer, count: number): Buffer {
  batch.writeInt32BE(batch.length - batchPrefixBytes, 8)
  batch.writeInt32BE(count, 57)
  return updateBatchCrc(batch)
}

/**
 * Calls `visit` with the offset and the bytes of each record. Returns false if the batch does not decode into exactly
 * the number of records that its header states.
 */
async function visitRecords(
  { header, batch }: Batch,
  codecs: Codecs,
  visit: (offset: number, plain: Buffer, from: number, to: number) => void,
): Promise<boolean> {
  const codec = codecOfBatch(header)
  if (codec === null) return false
  try {
    const body = batch.subarray(batchHeaderBytes)
    const plain = codec === 'none' ? body : await codecs.decompress(codec, ropeOf(body), decompressedBytesMax)
    const walk = new RecordIterator(plain)
    for (let left = header.recordCount; left > 0; left--) {
      walk.next()
      visit(header.baseOffset + walk.offsetDelta, plain, walk.start, walk.end)
    }
    return walk.isOver
  } catch (error) {
    if (error instanceof ProtocolError || isPermanentDecompressionError(error)) return false
    throw error
  }
}
