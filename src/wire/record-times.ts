/**
 * Finds the timestamps of uncompressed records without decoding them: it reads a few bytes at the start of each record
 * and skips the rest. It runs for every uncompressed batch that is produced, because the header's maximum timestamp is
 * unreliable. Some clients count only records with an explicit timestamp, and others leave it unset.
 */
import type { Rope } from '../base/rope.ts'
import type { RecordTimes, StatedRecords } from '../io/compute.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  codecOfBatch,
  logAppendTimeBit,
  noTimestamp,
  saturated,
} from './record-batch.ts'

/** The maximum size of a record's length, attributes and timestamp delta: 5 + 1 + 10 bytes. */
const startBytesMax = 16
/**
 * The minimum record size after its length: one byte each for attributes, timestamp delta, offset delta, key length,
 * value length and header count.
 */
const recordBytesMin = 6
/** A buffer for the start of a record that spans chunks. */
const scratch: Buffer = Buffer.alloc(startBytesMax)

/**
 * Returns the lowest and highest timestamp of the records, which start at `from` in `bytes`. Returns null if the bytes
 * are not exactly the stated number of records.
 */
export function timesOfRecords(stated: StatedRecords, bytes: Rope, from: number): RecordTimes | null {
  const { chunks, length: end } = bytes
  const { baseTimestamp } = stated
  let min = Number.POSITIVE_INFINITY
  let max = noTimestamp
  let index = -1
  let chunk = scratch
  let chunkEnd = 0
  let position = from
  for (let left = stated.recordCount; left > 0; left--) {
    if (position >= end) return null
    while (position >= chunkEnd) {
      chunk = chunks[++index] as Buffer
      chunkEnd += chunk.length
    }
    let at = position - chunkEnd + chunk.length
    let source = chunk
    if (at + startBytesMax > chunk.length) {
      gather(chunks, index, at)
      source = scratch
      at = 0
    }
    // Fast path for varints of one or two bytes, which nearly all are and which fit into 32-bit integers. `varlong`
    // handles the rest.
    const first = source[at] as number
    const second = source[at + 1] as number
    let lengthBytes = 1
    let length = first >> 1
    if (first >= 0x80) {
      lengthBytes = second < 0x80 ? 2 : varlongBytes(source, at)
      length = lengthBytes === 2 ? ((first & 0x7f) | (second << 7)) >> 1 : varlong(source, at)
    }
    const isNegative = (first & 1) !== 0
    position += lengthBytes + length
    if (isNegative || length < recordBytesMin || position > end) return null

    at += lengthBytes + 1
    const low = source[at] as number
    const high = source[at + 1] as number
    const delta =
      low < 0x80 ? (low >> 1) ^ -(low & 1) : high < 0x80 ? unzigzag((low & 0x7f) | (high << 7)) : varlong(source, at)
    const timestamp = baseTimestamp + delta
    if (timestamp > max) max = timestamp
    if (timestamp < min && timestamp !== noTimestamp) min = timestamp
    else if (Number.isNaN(timestamp)) return null
  }
  // An unterminated length varint makes `position` NaN. The bounds checks in the loop miss that, but this equality
  // check rejects it.
  return position === end ? { min, max: saturated(max) } : null
}

/**
 * Whether the batch header's `maxTimestamp` is known to be the highest timestamp of its records. False for a compressed
 * batch with CreateTime, which cannot be checked here.
 */
export function areTimesSettled(header: BatchHeader, batch: Rope): boolean {
  if (header.attributes & logAppendTimeBit) return true
  return codecOfBatch(header) === 'none' && timesOfRecords(header, batch, batchHeaderBytes)?.max === header.maxTimestamp
}

const unzigzag = (raw: number) => (raw >> 1) ^ -(raw & 1)

function varlongBytes(bytes: Buffer, at: number): number {
  let count = 1
  while ((bytes[at + count - 1] as number) >= 0x80) count++
  return count
}

/** Reads a zigzag varint of any length, exact up to 2^53. Returns NaN if it has more than 10 bytes. */
function varlong(bytes: Buffer, at: number): number {
  const first = bytes[at] as number
  let magnitude = (first & 0x7f) >> 1
  let factor = 64
  for (let byte = first, count = 1; byte >= 0x80; factor *= 128, count++) {
    if (count === 10) return Number.NaN
    byte = bytes[at + count] as number
    magnitude += (byte & 0x7f) * factor
  }
  return first & 1 ? -magnitude - 1 : magnitude
}

/** Copies the next bytes across chunk boundaries into `scratch`, padded with zeros. */
function gather(chunks: readonly Buffer[], index: number, at: number): void {
  scratch.fill(0)
  let filled = 0
  for (let i = index, from = at; i < chunks.length && filled < startBytesMax; i++, from = 0) {
    const chunk = chunks[i] as Buffer
    const to = Math.min(chunk.length, from + startBytesMax - filled)
    while (from < to) scratch[filled++] = chunk[from++] as number
  }
}
