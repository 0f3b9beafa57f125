/**
 * Builds and parses record batches for the simulator. It shares no code with the log or the wire codec, so that a bug
 * there cannot hide itself here.
 *
 * A batch's fingerprint covers everything that a broker must not change. It always excludes the base offset and the
 * leader epoch. If the topic uses LogAppendTime, it also excludes the timestamp type, the maximum timestamp and the
 * checksum. If the topic sets a codec, it excludes the codec and covers the decompressed records.
 */
import { crc32, gunzipSync, gzipSync, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { crc32c } from '../../src/base/crc32c.ts'

const headerBytes = 61
const crcFrom = 21
const recordsFrom = 61
const codecBits = 0x07
const appendTimeBit = 0x08
const codecNumbers: Readonly<Record<Codec, number>> = { none: 0, gzip: 1, zstd: 4 }

/** The topic settings that affect how its batches are stored. */
export type Storing = Pick<PartitionRules, 'stampsAppendTime' | 'codec'>

export interface BatchSpec {
  /** Unique in a run. The records contain it, so that a stored batch identifies the send that produced it. */
  readonly id: number
  readonly timestampsMs: readonly number[]
  /** Bytes of padding in each record. */
  readonly fillBytes: number
  readonly codec: Codec
  /** Whether each record has a key. */
  readonly keyed?: boolean
  readonly producer: { readonly id: number; readonly epoch: number; readonly sequence: number } | null
}

export function makeBatch(spec: BatchSpec): Buffer {
  const first = spec.timestampsMs[0] ?? 0
  const plain = Buffer.concat(spec.timestampsMs.map((at, index) => makeRecord(spec, index, at - first)))
  const records = spec.codec === 'gzip' ? gzipSync(plain) : spec.codec === 'zstd' ? zstdCompressSync(plain) : plain
  const batch = Buffer.alloc(headerBytes + records.length)
  records.copy(batch, recordsFrom)
  batch.writeInt32BE(batch.length - 12, 8)
  batch.writeInt32BE(-1, 12)
  batch.writeInt8(2, 16)
  batch.writeInt16BE(codecNumbers[spec.codec], 21)
  batch.writeInt32BE(spec.timestampsMs.length - 1, 23)
  batch.writeBigInt64BE(BigInt(first), 27)
  batch.writeBigInt64BE(BigInt(Math.max(...spec.timestampsMs)), 35)
  batch.writeBigInt64BE(BigInt(spec.producer?.id ?? -1), 43)
  batch.writeInt16BE(spec.producer?.epoch ?? -1, 51)
  batch.writeInt32BE(spec.producer?.sequence ?? -1, 53)
  batch.writeInt32BE(spec.timestampsMs.length, 57)
  batch.writeUInt32BE(crc32c(batch.subarray(crcFrom)), 17)
  return batch
}

function makeRecord(spec: BatchSpec, index: number, timestampDelta: number): Buffer {
  const value = Buffer.alloc(spec.fillBytes + 16, (spec.id + index) & 0xff)
  value.write(`${spec.id}:${index};`, 'latin1')
  const body = Buffer.concat([
    Buffer.from([0]),
    varint(timestampDelta),
    varint(index),
    ...(spec.keyed ? [varint(1), Buffer.of(index & 0xff)] : [varint(-1)]),
    varint(value.length),
    value,
    varint(0),
  ])
  return Buffer.concat([varint(body.length), body])
}

/** Encodes a zigzag varint, with seven bits per byte. */
function varint(value: number): Buffer {
  const bytes: number[] = []
  let rest = value < 0 ? -2 * value - 1 : 2 * value
  while (rest > 0x7f) {
    bytes.push((rest % 0x80) | 0x80)
    rest = Math.floor(rest / 0x80)
  }
  bytes.push(rest)
  return Buffer.from(bytes)
}

/** A batch as a reader found it. */
export interface StoredBatch {
  readonly base: number
  /** The offset after its last record. */
  readonly end: number
  readonly bytes: number
  readonly leaderEpoch: number
  readonly maxTimestampMs: number
  readonly fingerprint: string
}

/** Lets a batch lack its records below the log start offset. It then gets the fingerprint that it had with them. */
export interface Erased {
  readonly below: number
  /** The batch that was sent with this id and number of records. Only its records and their codec are used. */
  readonly sent: (id: number, count: number) => Buffer | undefined
}

/**
 * Parses the bytes of a read. Returns a description of the problem if they are not a sequence of whole, valid batches.
 * With `allowsGap`, a read may be one batch without records, which covers lost offsets at the end of the log.
 */
export function readBatches(
  bytes: Buffer,
  storing: Storing,
  { allowsGap = false, erased }: { readonly allowsGap?: boolean; readonly erased?: Erased } = {},
): StoredBatch[] | string {
  const batches: StoredBatch[] = []
  for (let at = 0; at < bytes.length; ) {
    if (bytes.length - at < headerBytes) return `${bytes.length - at} bytes behind the last batch`
    const length = bytes.readInt32BE(at + 8) + 12
    if (length < headerBytes || length > bytes.length - at) return `a batch of ${length} bytes is cut off`
    const batch = bytes.subarray(at, at + length)
    const base = Number(batch.readBigInt64BE(0))
    if (batch.readInt8(16) !== 2) return `the batch at ${base} has magic ${batch.readInt8(16)}`
    if (crc32c(batch.subarray(crcFrom)) !== batch.readUInt32BE(17)) return `the batch at ${base} has a wrong checksum`
    if (allowsGap && bytes.length === headerBytes && batch.readInt32BE(57) === 0) return []
    const isWhole = batch.readInt32BE(23) + 1 === batch.readInt32BE(57)
    const whole = isWhole ? batch : erased && beforeErasure(batch, storing, erased)
    if (whole == null) return `the batch at ${base} miscounts its records`
    const codec = batch.readInt16BE(21) & codecBits
    if (storing.codec !== undefined && codec !== codecNumbers[storing.codec])
      return `the batch at ${base} has codec ${codec}, and not ${storing.codec}`
    batches.push({
      base,
      end: base + batch.readInt32BE(23) + 1,
      bytes: length,
      leaderEpoch: batch.readInt32BE(12),
      maxTimestampMs: Number(batch.readBigInt64BE(35)),
      fingerprint: fingerprint(whole, storing),
    })
    at += length
  }
  return batches
}

/** Puts a batch's erased records back. Null unless it lacks only trimmed ones, and has the others as they were sent. */
function beforeErasure(batch: Buffer, storing: Storing, { below, sent }: Erased): Buffer | null {
  const count = batch.readInt32BE(23) + 1
  const missing = count - batch.readInt32BE(57)
  const kept = unpack(batch)
  const [id, index] = firstValueIn(kept).split(/[:;]/, 2).map(Number) as [number, number]
  const original = missing > 0 && index === missing ? sent(id, count) : undefined
  if (original === undefined || Number(batch.readBigInt64BE(0)) + missing > below) return null
  if (!unpack(original).subarray(-kept.length).equals(kept)) return null
  const whole = Buffer.concat([batch.subarray(0, headerBytes), original.subarray(recordsFrom)])
  const codec = (storing.codec === undefined ? batch : original).readInt16BE(21) & codecBits
  whole.writeInt16BE((whole.readInt16BE(21) & ~codecBits) | codec, 21)
  whole.writeInt32BE(count, 57)
  whole.writeUInt32BE(crc32c(whole.subarray(crcFrom)), 17)
  return whole
}

/** The beginning of the first record's value, in records that `makeRecord` made. */
function firstValueIn(records: Buffer): string {
  let at = 0
  const skipVarint = () => {
    while ((records[at++] ?? 0) > 0x7f);
  }
  // The length, the attributes, the timestamp and the offset.
  for (let fields = 0; fields < 4; fields++) skipVarint()
  at += records[at] === varint(-1)[0] ? 1 : 2
  skipVarint()
  return records.toString('latin1', at, at + 16)
}

export function fingerprint(batch: Buffer, { stampsAppendTime, codec }: Storing): string {
  const records = codec === undefined ? batch.subarray(recordsFrom) : unpack(batch)
  const kept = Buffer.concat([batch.subarray(16, recordsFrom), records])
  if (codec !== undefined) kept.writeInt16BE(kept.readInt16BE(5) & ~codecBits, 5)
  if (stampsAppendTime || codec !== undefined) kept.fill(0, 1, 5)
  if (stampsAppendTime) {
    kept.writeInt16BE(kept.readInt16BE(5) & ~appendTimeBit, 5)
    kept.fill(0, 19, 27)
  }
  const producerAndCount = batch.toString('hex', 43, headerBytes)
  // Uses two checksums, because a single one often collides among the tens of thousands of batches in a run.
  const checksums = `${crc32c(kept).toString(16)}-${crc32(kept).toString(16)}`
  return `${recordsFrom + records.length}-${checksums}-${producerAndCount}`
}

/** Returns the decompressed records, or an empty buffer if decompression fails. */
function unpack(batch: Buffer): Buffer {
  const codec = batch.readInt16BE(21) & codecBits
  const packed = batch.subarray(recordsFrom)
  try {
    return codec === codecNumbers.gzip
      ? gunzipSync(packed)
      : codec === codecNumbers.zstd
        ? zstdDecompressSync(packed)
        : packed
  } catch {
    return Buffer.alloc(0)
  }
}

/** The codecs that are built into Node. */
export type Codec = 'none' | 'gzip' | 'zstd'

export interface PartitionRules {
  /** Whether records are acknowledged before the sync, so that a power loss may lose the newest ones. */
  readonly relaxed: boolean
  readonly stampsAppendTime: boolean
  /** -1 for no limit. */
  readonly retentionMs: number
  readonly retentionBytes: number
  /** The codec in which every batch is stored, whatever its producer used. Omitted if batches are stored unchanged. */
  readonly codec?: Codec
  /** Whether the topic is compacted, so that every record must have a key. */
  readonly compacts?: boolean
}
