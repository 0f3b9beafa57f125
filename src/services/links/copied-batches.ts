/**
 * Splits and checks the batches that a link copies. They stay as the source stored them, so only their framing, their
 * checksums and their offsets are checked, and not their sequence numbers, timestamps, codecs or sizes.
 */
import { type Rope, RopeCursor, ropeOf } from '../../base/rope.ts'
import { endOf } from '../../log/segments/scan.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import {
  type BatchHeader,
  batchCrcMatches,
  batchHeaderBytes,
  readBatchHeader,
  readInt64,
  type StoredBatch,
} from '../../wire/record-batch.ts'

/** The batches before the first bad one, and what is wrong with that. */
export interface Batches {
  readonly batches: readonly StoredBatch[]
  readonly problem: string | null
}

/** The offsets of one batch that fills a gap. This leaves its segment some of the 2^31 offsets that it may span. */
export const fillerOffsetsMax = 2 ** 31 - 2 ** 28
/** A gap takes a segment for each of its empty batches, so a false offset could otherwise create millions. */
const gapMax = 2 ** 40
const magicAt = 16

/** Whether a batch only covers offsets of which no record is left. */
export const isFiller = ({ recordCount, producerId }: BatchHeader): boolean => recordCount === 0 && producerId < 0

/** Ignores an incomplete batch at the end, because Kafka cuts a fetch response at its size limit. */
export function splitBatches(records: Rope): Batches {
  const batches: StoredBatch[] = []
  const cursor = new RopeCursor(records)
  for (let at = 0; at + magicAt < records.length; ) {
    const start = cursor.startingAt(at, Math.min(batchHeaderBytes, records.length - at))
    const magic = start.readInt8(magicAt)
    if (magic !== 2) {
      const problem = `the source has message format ${magic} at offset ${readInt64(start, 0)}, which this release does not know`
      return { batches, problem }
    }
    if (start.length < batchHeaderBytes) break
    const header = readBatchHeader(start)
    if (header.bytes < batchHeaderBytes) return { batches, problem: `${nameOf(header)} has an invalid length` }
    if (at + header.bytes > records.length) break
    batches.push({ header, bytes: cursor.slice(at, at + header.bytes) })
    at += header.bytes
  }
  return { batches, problem: null }
}

/** Checks the batches for a log that ends at `end`, and puts empty batches into the gaps before them. */
export function contiguousBatches(records: Rope, end: number): Batches {
  const split = splitBatches(records)
  const batches: StoredBatch[] = []
  let next = end
  for (const batch of split.batches) {
    const problem = problemOf(batch, next)
    const gap = problem === null ? fillGap(next, batch.header.baseOffset) : { batches: [], problem }
    if (gap.problem !== null) return { batches, problem: gap.problem }
    batches.push(...gap.batches, batch)
    next = endOf(batch.header)
    // Bounds the empty batches of one request. The copier continues at the end that the response names.
    if (next - end > gapMax) return { batches, problem: null }
  }
  const isWhole = split.batches.reduce((bytes, { header }) => bytes + header.bytes, 0) === records.length
  return { batches, problem: split.problem ?? (isWhole ? null : `the batch after offset ${next} is incomplete`) }
}

export function fillGap(from: number, to: number): Batches {
  if (to - from > gapMax) return { batches: [], problem: `the gap from offset ${from} to ${to} exceeds 2^40 offsets` }
  const batches: StoredBatch[] = []
  for (let baseOffset = from; baseOffset < to; baseOffset += fillerOffsetsMax) {
    const lastOffsetDelta = Math.min(to - baseOffset, fillerOffsetsMax) - 1
    const bytes = buildBatch([], { baseOffset, baseTimestamp: -1, lastOffsetDelta })
    batches.push({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) })
  }
  return { batches, problem: null }
}

function problemOf({ header, bytes }: StoredBatch, end: number): string | null {
  if (!batchCrcMatches(bytes, header)) return `${nameOf(header)} has a wrong checksum`
  const { baseOffset, lastOffsetDelta, recordCount, producerId } = header
  const isSound =
    [endOf(header), producerId].every(Number.isSafeInteger) &&
    lastOffsetDelta >= 0 &&
    lastOffsetDelta < 2 ** 31 - 1 &&
    recordCount >= 0 &&
    recordCount <= lastOffsetDelta + 1
  if (!isSound) return `${nameOf(header)} has an invalid header`
  return baseOffset < end ? `the offsets go back: ${nameOf(header)} follows offset ${end - 1}` : null
}

const nameOf = ({ baseOffset }: BatchHeader) => `the batch at offset ${baseOffset}`
