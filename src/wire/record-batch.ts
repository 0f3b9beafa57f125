/**
 * The record batch, magic 2: Kafka's unit of messages on the wire and on disk. Its first 61 bytes are a fixed header; the
 * records behind it stay opaque here. Base offset and leader epoch lie before the checksummed part, so a broker stamps them
 * in place and stores the rest exactly as the producer sent it.
 *
 * Layout: https://kafka.apache.org/documentation/#recordbatch
 */
import type { LeaderEpoch, Offset } from '../base/ids.ts'
import { crc32cOfRope, type Rope, startingWith, writeIntoRope } from '../base/rope.ts'
import { type Codec, codecs } from '../io/compute.ts'

/** The timestamp value of a record that has no timestamp. */
export const noTimestamp = -1
export const batchHeaderBytes = 61
/** The size of the base offset and length fields, which must be read to find the end of a batch. */
export const batchPrefixBytes = 12
/** The CRC covers from here to the end of the batch. */
export const batchCrcFrom = 21
/** The size of the prefix that the CRC does not cover, including the CRC itself. */
export const batchUnsummedBytes = batchCrcFrom

export const codecMask = 0x07
export const logAppendTimeBit = 0x08
export const transactionalBit = 0x10
export const controlBit = 0x20
/**
 * If set, the base timestamp is the delete horizon: the time from which compaction may remove the batch's tombstones or
 * transaction marker. Record timestamps are still relative to it.
 */
export const deleteHorizonBit = 0x40

export interface BatchHeader {
  readonly baseOffset: Offset
  /** The size of the whole batch, including its header and prefix. */
  readonly bytes: number
  readonly leaderEpoch: LeaderEpoch
  readonly magic: number
  readonly crc: number
  readonly attributes: number
  readonly lastOffsetDelta: number
  /** Beyond 2^53, which only a link stores, `baseTimestamp` is rounded and `maxTimestamp` is `saturated`. */
  readonly baseTimestamp: number
  readonly maxTimestamp: number
  /** -1 for none. tidelog allocates ids far below 2^53; an id outside the safe integer range reads as NaN. */
  readonly producerId: number
  readonly producerEpoch: number
  readonly baseSequence: number
  readonly recordCount: number
  /** The origin is not stored in the batch's bytes, so a header that was read from a file lacks it. */
  readonly origin?: BatchOrigin | undefined
}

/** How an idempotent producer's batch reached a cluster. */
export interface BatchOrigin {
  /** The node to which the producer sent it: the leader, or a relay. -1 for a relay that did not say its id. */
  readonly receiver: number
  /** The fingerprint of the batch as its producer sent it. */
  readonly fingerprint: number
}

/**
 * Identifies a batch's contents in 53 bits. The checksum covers the producer, the sequence numbers, the records and their
 * timestamps. The other bits tell most batches apart whose checksums collide.
 */
export const fingerprintOf = ({ crc, bytes, baseTimestamp }: BatchHeader): number =>
  ((baseTimestamp ^ (bytes << 10)) & 0x1f_ffff) * 2 ** 32 + crc

/** A batch in the format that it has in memory, on disk and between nodes. Its header holds all of its metadata. */
export interface StoredBatch {
  readonly header: BatchHeader
  readonly bytes: Rope
  /**
   * Pins the memory of `bytes` until the returned function is called, which must happen once. A caller must pin the
   * bytes to use them after the event loop iteration in which it received the batch. Absent if the memory is
   * garbage-collected.
   */
  readonly hold?: () => () => void
}

/** Reads a header at `at`; the caller has made sure that 61 bytes are there. Nothing is validated. */
export function readBatchHeader(buffer: Buffer, at = 0): BatchHeader {
  return {
    baseOffset: readInt64(buffer, at) as Offset,
    bytes: buffer.readInt32BE(at + 8) + batchPrefixBytes,
    leaderEpoch: buffer.readInt32BE(at + 12) as LeaderEpoch,
    magic: buffer.readInt8(at + 16),
    crc: buffer.readUInt32BE(at + 17),
    attributes: buffer.readInt16BE(at + 21),
    lastOffsetDelta: buffer.readInt32BE(at + 23),
    baseTimestamp: readRounded(buffer, at + 27),
    maxTimestamp: readMaxTimestamp(buffer, at),
    producerId: readInt64(buffer, at + 43),
    producerEpoch: buffer.readInt16BE(at + 51),
    baseSequence: buffer.readInt32BE(at + 53),
    recordCount: buffer.readInt32BE(at + 57),
  }
}

/** Reads only the size of the batch at `at`. For a walk over small batches, a whole header costs many times as much. */
export const readBatchBytes = (buffer: Buffer, at: number): number => batchPrefixBytes + buffer.readInt32BE(at + 8)

/** Reads only the offset after the batch at `at`. */
export const readBatchEnd = (buffer: Buffer, at: number): Offset =>
  (readInt64(buffer, at) + buffer.readInt32BE(at + 23) + 1) as Offset

/** Reads only the maximum timestamp of the header at `at`. */
export const readMaxTimestamp = (buffer: Buffer, at: number): number => saturated(readRounded(buffer, at + 35))

/** Reads the header at the start of a rope; null when fewer than 61 bytes are there. */
export function readBatchHeaderOfRope(rope: Rope): BatchHeader | null {
  return rope.length < batchHeaderBytes ? null : readBatchHeader(startingWith(rope, batchHeaderBytes))
}

/** Writes the base offset and leader epoch into a batch in place. The checksum does not cover these two fields. */
export function stampBatch(batch: Rope, baseOffset: Offset, leaderEpoch: LeaderEpoch): void {
  const first = batch.chunks[0]
  if (first !== undefined && first.length >= 16) {
    writeInt64(first, baseOffset, 0)
    first.writeInt32BE(leaderEpoch, 12)
    return
  }
  const stamp = Buffer.allocUnsafe(8)
  writeInt64(stamp, baseOffset, 0)
  writeIntoRope(batch, 0, stamp)
  stamp.writeInt32BE(leaderEpoch, 0)
  writeIntoRope(batch, 12, stamp.subarray(0, 4))
}

/** Stamps a batch with the broker's time, for topics with LogAppendTime. Returns the updated header. */
export function stampLogAppendTime(batch: Rope, header: BatchHeader, nowMs: number): BatchHeader {
  return stampTimes(batch, header, header.attributes | logAppendTimeBit, nowMs)
}

/** Sets a batch's timestamp type to CreateTime, and sets its maximum timestamp. Returns the updated header. */
export function stampCreateTime(batch: Rope, header: BatchHeader, maxTimestamp: number): BatchHeader {
  return stampTimes(batch, header, header.attributes & ~logAppendTimeBit, maxTimestamp)
}

/** Writes the attributes and the maximum timestamp into a batch in place, and recomputes the CRC, which covers both. */
function stampTimes(batch: Rope, header: BatchHeader, attributes: number, maxTimestamp: number): BatchHeader {
  const stamp = Buffer.allocUnsafe(8)
  stamp.writeInt16BE(attributes, 0)
  writeIntoRope(batch, 21, stamp.subarray(0, 2))
  writeInt64(stamp, maxTimestamp, 0)
  writeIntoRope(batch, 35, stamp)
  const crc = crc32cOfRope(batch, batchCrcFrom, header.bytes)
  stamp.writeUInt32BE(crc, 0)
  writeIntoRope(batch, 17, stamp.subarray(0, 4))
  return { ...header, attributes, maxTimestamp, crc }
}

/** The codec of a batch, or null if its codec number is unknown. */
export function codecOfBatch(header: BatchHeader): Codec | null {
  return codecs[header.attributes & codecMask] ?? null
}

/** Whether no record can be later than the header says. The broker does not inspect every compressed batch. */
export const hasExactTime = ({ attributes }: BatchHeader): boolean =>
  (attributes & codecMask) === 0 || (attributes & logAppendTimeBit) !== 0

/** Whether the batch's bytes match the checksum in its header. */
export function batchCrcMatches(batch: Rope, header: BatchHeader): boolean {
  return crc32cOfRope(batch, batchCrcFrom, header.bytes) === header.crc
}

/** Reads an int64 as a number. Returns NaN outside the safe integer range, so that every comparison with it fails. */
export function readInt64(buffer: Buffer, at: number): number {
  const high = buffer.readInt32BE(at)
  const low = buffer.readInt32BE(at + 4)
  // Avoids arithmetic for 32-bit values, so that V8 does not box them as doubles (see `reader.ts`).
  if (high === low >> 31) return low
  const value = high * 0x1_0000_0000 + (low >>> 0)
  return Number.isSafeInteger(value) ? value : Number.NaN
}

function readRounded(buffer: Buffer, at: number): number {
  const value = readInt64(buffer, at)
  return Number.isNaN(value) ? Number(buffer.readBigInt64BE(at)) : value
}

/** The nearest timestamp that indexes, metadata and responses can hold. */
export const saturated = (timestamp: number): number =>
  Math.min(Math.max(timestamp, Number.MIN_SAFE_INTEGER), Number.MAX_SAFE_INTEGER)

/** Whether a timestamp of the header is beyond 2^53, as those in nanoseconds are. */
export const hasHugeTimestamp = ({ baseTimestamp, maxTimestamp }: BatchHeader): boolean =>
  Math.max(Math.abs(baseTimestamp), Math.abs(maxTimestamp)) >= Number.MAX_SAFE_INTEGER

export function writeInt64(buffer: Buffer, value: number, at: number): void {
  buffer.writeInt32BE(Math.floor(value / 0x1_0000_0000), at)
  buffer.writeUInt32BE(value >>> 0, at + 4)
}
