/**
 * Converts messages of formats 0 and 1, which Kafka wrote before 0.11 and a compacted topic keeps for ever. Each outer
 * message becomes one batch, so that every copier builds the same batches, wherever its fetches begin and end.
 *
 *     offset int64 | length int32 | CRC-32 | magic int8 | attributes int8 | timestamp int64 (format 1) | key | value
 *
 * The value of a compressed message is a list of messages, and its offset is that of the last one.
 */
import { concatRopes, type Rope, RopeCursor, ropeOf, sliceRope } from '../base/rope.ts'
import {
  type Codecs,
  codecs as codecNames,
  decompressedBytesMax,
  isPermanentDecompressionError,
} from '../io/compute.ts'
import { buildBatch, updateBatchCrc } from './build-batch.ts'
import { ProtocolError } from './protocol-error.ts'
import { WireReader } from './reader.ts'
import { batchPrefixBytes, codecMask, logAppendTimeBit, readInt64 } from './record-batch.ts'

export interface MessageCodecs extends Codecs {
  crc32(bytes: Buffer): number
}

type Message = ReturnType<typeof readMessage>

const magicAt = 16

/** Keeps batches, and drops an incomplete message. With a `problem`, the records end before the bad message. */
export function inFormat2(records: Rope, codecs: MessageCodecs): { records: Rope; problem: string | null } {
  const parts: Rope[] = []
  const cursor = new RopeCursor(records)
  let done = 0
  for (let at = 0, end = 0; at + magicAt < records.length; at = end) {
    const start = cursor.startingAt(at, magicAt + 1)
    const isOld = start.readUInt8(magicAt) < 2
    end = at + Math.max(batchPrefixBytes + start.readInt32BE(8), magicAt + 1)
    if (!isOld) continue
    if (at > done) parts.push(cursor.slice(done, at))
    if (end > records.length) return { records: concatRopes(parts), problem: null }
    try {
      parts.push(ropeOf(batchOf(readMessage(new WireReader(cursor.slice(at, end)), codecs), codecs)))
    } catch (error) {
      if (!(error instanceof ProtocolError) && !isPermanentDecompressionError(error)) throw error
      const problem = `the message at offset ${readInt64(start, 0)} cannot be read: ${error.message}`
      return { records: concatRopes(parts), problem }
    }
    done = end
  }
  return { records: concatRopes([...parts, sliceRope(records, done, records.length)]), problem: null }
}

function readMessage(list: WireReader, { crc32 }: MessageCodecs) {
  const offset = list.int64()
  const bytes = list.bytes(Math.max(list.length32(), 0))
  const from = new WireReader(ropeOf(bytes))
  if (from.int32() >>> 0 !== crc32(bytes.subarray(4))) throw new ProtocolError('it has a wrong checksum')
  const magic = from.int8()
  const attributes = from.int8()
  const timestamp = magic === 0 ? -1n : from.bytes(8).readBigInt64BE()
  const nullable = (length: number) => (length < 0 ? null : from.bytes(length))
  return { offset, magic, attributes, timestamp, key: nullable(from.length32()), value: nullable(from.length32()) }
}

function batchOf(outer: Message, codecs: MessageCodecs): Buffer {
  const codec = codecNames[outer.attributes & codecMask]
  if (codec === undefined) throw new ProtocolError('its codec is unknown')
  const messages = codec === 'none' ? [outer] : []
  if (codec !== 'none' && outer.value !== null) {
    const packed = codec === 'lz4' && outer.magic === 0 ? withLz4Checksum(outer.value) : outer.value
    const list = new WireReader(ropeOf(codecs.decompress(codec, packed, decompressedBytesMax)))
    while (list.remaining > 0) messages.push(readMessage(list, codecs))
  }
  const first = messages[0]
  const last = messages.at(-1)
  if (first === undefined || last === undefined) throw new ProtocolError('it has no records')
  const lastOffsetDelta = last.offset - first.offset
  if (lastOffsetDelta >= 2 ** 31 || messages.some(({ offset }, i) => offset <= (messages[i - 1]?.offset ?? -1)))
    throw new ProtocolError('its offsets are out of order')
  const logAppendTime = outer.magic === 1 && (outer.attributes & logAppendTimeBit) !== 0
  const plain = Buffer.concat(messages.flatMap(one => recordOf(one, first)))
  const batch = buildBatch([], {
    // Inner offsets are absolute in format 0, and relative in format 1. Compaction leaves gaps in both.
    baseOffset: outer.magic === 0 ? first.offset : outer.offset - lastOffsetDelta,
    lastOffsetDelta,
    logAppendTime,
    recordCount: messages.length,
    compression: { codec, compress: () => codecs.compress(codec, null, plain) },
  })
  const newest = logAppendTime ? outer : messages.reduce((a, b) => (b.timestamp > a.timestamp ? b : a))
  batch.writeBigInt64BE(first.timestamp, 27)
  batch.writeBigInt64BE(newest.timestamp, 35)
  return updateBatchCrc(batch)
}

/** `buildBatch` takes timestamps as numbers, which would round those in nanoseconds. */
function recordOf({ offset, timestamp, key, value }: Message, first: Message): Buffer[] {
  const nullable = (bytes: Buffer | null) => (bytes === null ? [varint(-1)] : [varint(bytes.length), bytes])
  const deltas = [varint(timestamp - first.timestamp), varint(offset - first.offset)]
  const parts = [Buffer.of(0), ...deltas, ...nullable(key), ...nullable(value), varint(0)]
  return [varint(parts.reduce((sum, { length }) => sum + length, 0)), ...parts]
}

function varint(value: number | bigint): Buffer {
  const signed = BigInt.asIntN(64, BigInt(value))
  const bytes: number[] = []
  let rest = (signed << 1n) ^ (signed >> 63n)
  for (; rest > 0x7fn; rest >>= 7n) bytes.push(Number(rest & 0x7fn) | 0x80)
  return Buffer.from([...bytes, Number(rest)])
}

/** Format 0 has a wrong checksum in the frame's header (KIP-57). The right one is a byte of its descriptor's xxHash32. */
function withLz4Checksum(frame: Buffer): Buffer {
  let hash = 0x165667b1 + 2
  for (const byte of frame.subarray(4, 6)) {
    hash += Math.imul(byte, 0x165667b1)
    hash = Math.imul((hash << 11) | (hash >>> 21), 0x9e3779b1)
  }
  hash = Math.imul(hash ^ (hash >>> 15), 0x85ebca77)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae3d)
  return Buffer.concat([frame.subarray(0, 6), Buffer.of((hash ^ (hash >>> 16)) >>> 8), frame.subarray(7)])
}
