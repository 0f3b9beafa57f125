/**
 * The layout of objects (docs/formats/objects.md): a header, blocks of whole record batches exactly as acknowledged, a
 * directory of the blocks, and a footer. Every byte is covered by a checksum, and reading the last 64 KiB normally
 * yields both footer and directory.
 */
import { crc32c, joinCrc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import type { Offset } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { crc32cOfRope, flattenRope, type Rope, ropeFrom, sliceRope } from '../base/rope.ts'
import type { PartitionId, Segment, UploadedRange } from '../chain/segment.ts'
import { leaderEpoch, offset, segmentId } from '../cluster/state/record-schemas.ts'
import { decodeOrThrowCorrupt } from '../log/disk/whole-file.ts'
import { producerSchema } from '../log/producers/producer-schema.ts'
import { noteBatch, type ProducerState, type ProducerStates } from '../log/producers/producers.ts'
import { TransactionScan } from '../log/producers/transaction-scan.ts'
import { noneKnown, type SegmentTransactions } from '../log/producers/transactions.ts'
import { batchesIn } from '../wire/batches-in-chunks.ts'
import { transactionPart } from '../wire/control-batch.ts'
import {
  array,
  type Body,
  bool,
  int32,
  int64,
  message,
  nullableArray,
  struct,
  tagged,
  uint32,
  uuid,
} from '../wire/messages/schema.ts'
import { encodeRecord, onDisk } from '../wire/on-disk.ts'
import { batchUnsummedBytes, noTimestamp, readInt64, writeInt64 } from '../wire/record-batch.ts'
import type { ClusterId, ObjectName, ObjectRef } from './keys.ts'

const magic = Buffer.from('TIDEBLOB')
const objectVersion = 1
export const objectHeaderBytes = 64
const objectFooterBytes = 64
/** The maximum size of a block. A longer batch gets a block of its own. */
export const blockBytesMax = 512 * 1024
/** How much of an object's tail is read first, to get its footer and directory. */
export const objectTailBytes = 64 * 1024

export const objectKinds = { p: 1, b: 2, j: 3, seal: 4 } as const
export type ObjectKind = keyof typeof objectKinds

const stretch = struct({ from: offset, to: offset })

const partSchema = struct({
  topicId: uuid,
  partition: int32,
  segmentId,
  leaderEpoch,
  base: offset,
  end: offset,
  records: int64,
  /** The highest record timestamp; -1 if there is none. */
  maxTimestamp: int64,
  maxTimestampBase: offset,
  /** True if the batch headers state the real maximum timestamp of their records. */
  timesSettled: bool,
  /** CRC-32C over the first 21 bytes of each batch in this offset range, in order. */
  checksum: uint32,
  /** CRC-32C over the bytes of all its blocks. */
  crc: uint32,
  /** Ranges of lost offsets. No block spans one. */
  holes: array(stretch),
  /** The aborted transactions that overlap this offset range, even if their marker comes after it. */
  aborted: array(struct({ producerId: int64, firstOffset: offset, lastOffset: offset, lastStableOffset: offset })),
  producers: array(producerSchema),
  /**
   * True if `producers` is the partition's complete producer state at `end`. Otherwise it lists only the producers that
   * wrote in this offset range.
   */
  knowsProducers: bool,
  blocks: array(struct({ offset, position: int64, length: int32, maxTimestamp: int64, crc: uint32 })),
  /** The transactions that are open at the segment's end and began before the end of this offset range. */
  open: tagged(0, 0, array(struct({ producerId: int64, firstOffset: offset })), []),
  /**
   * True if the uploader verified `aborted` and `open` against the transaction markers in this range. Release 0.2.0
   * did not (`part-scans.ts`).
   */
  isChecked: tagged(1, 0, bool, false),
  /**
   * The producers with a transaction marker in this range. Null unless `aborted` and `open` were derived from this
   * range's batches alone.
   */
  ended: tagged(2, 0, nullableArray(int64), null),
})

export const objectDirectory = message({
  name: 'ObjectDirectory',
  versions: [0, 0],
  ...onDisk,
  body: { parts: array(partSchema) },
})

/** A part: the directory entry that describes one partition's offset range in an object. */
export type ObjectPart = Body<typeof objectDirectory>['parts'][number]
export type ObjectBlock = ObjectPart['blocks'][number]
type Mutable<T> = { -readonly [key in keyof T]: T[key] }

export interface ObjectHeader {
  readonly kind: ObjectKind
  readonly clusterId: ClusterId
  readonly name: ObjectName
}

export interface ObjectFooter {
  readonly kind: ObjectKind
  readonly size: number
  readonly directory: { readonly from: number; readonly length: number; readonly checksum: number }
}

export interface WrittenObject {
  readonly body: Rope
  readonly crc32c: number
  readonly part: ObjectPart
}

/** The producer state from a segment's seal file, for the object that holds the end of that segment. */
export interface KnownAtEnd {
  readonly producers: readonly ProducerState[]
  readonly isAll: boolean
}

/**
 * For a batch of at least this size, its own checksum is combined into the object's. Shorter batches are cheaper to
 * checksum again.
 */
const joinedBytesMin = 32 * 1024

/**
 * Builds an object of one partition from front to back. Each piece is checksummed as it is added, so the size of the
 * pieces, not of the object, determines how long the event loop is blocked. The writer references the buffers that it
 * is given until the object is no longer needed.
 */
export class PartitionObjectWriter {
  /** The transactions derived from the batches added so far. */
  readonly scan: TransactionScan
  readonly #chunks: Buffer[]
  readonly #about: Pick<Segment, 'id' | 'leaderEpoch'> & { readonly partition: PartitionId; readonly base: Offset }
  readonly #blocks: Mutable<ObjectBlock>[] = []
  readonly #holes: { from: Offset; to: Offset }[] = []
  readonly #producers: ProducerStates = new Map()
  #size = objectHeaderBytes
  #crcOfAll: number
  #crc = 0
  #checksum = 0
  #end: Offset
  #records = 0
  #maxTimestamp = noTimestamp
  #maxTimestampBase: Offset
  /** True at the start and after lost offsets, where the next batch must begin a new block. */
  #isCut = true

  constructor(clusterId: ClusterId, name: ObjectName, about: PartitionObjectWriter['about']) {
    const header = encodeHeader({ kind: 'p', clusterId, name })
    this.#chunks = [header]
    this.#crcOfAll = crc32c(header)
    this.#about = about
    this.scan = new TransactionScan(about.base)
    this.#end = about.base
    this.#maxTimestampBase = about.base
  }

  /** The partition, segment and base offset that were passed to the constructor. */
  get about() {
    return this.#about
  }

  /** The offset after the last one that was added or marked as lost. */
  get end(): Offset {
    return this.#end
  }

  /** The size of the blocks so far. */
  get bytes(): number {
    return this.#size - objectHeaderBytes
  }

  /** The checksum of the blocks so far. */
  get crc(): number {
    return this.#crc
  }

  /** Adds whole batches that continue at `end`. Each must just have been verified against its own checksum. */
  add(batches: Buffer, seenAtMs: number): void {
    this.addChunks([batches], seenAtMs)
  }

  /** Like `add`, but a batch may span chunks. Returns the number of batches. */
  addChunks(chunks: readonly Buffer[], seenAtMs: number): number {
    const all = ropeFrom(chunks)
    let at = 0
    let summedTo = 0
    let count = 0
    const sumTo = (to: number) => {
      if (to > summedTo) this.#join(crc32cOfRope(all, summedTo, to), to - summedTo)
      summedTo = to
    }
    for (const { header, bytes } of batchesIn(chunks)) {
      invariant(header.baseOffset === this.#end, 'batches follow each other in an object')
      invariant(header.leaderEpoch === this.#about.leaderEpoch, 'a segment has one leader epoch')
      const block = this.#blocks.at(-1)
      if (block === undefined || this.#isCut || block.length + header.bytes > blockBytesMax) {
        sumTo(at)
        this.#blocks.push({ offset: this.#end, position: this.#size, length: 0, maxTimestamp: noTimestamp, crc: 0 })
        this.#isCut = false
      }
      const into = this.#blocks.at(-1) as Mutable<ObjectBlock>
      into.length += header.bytes
      into.maxTimestamp = Math.max(into.maxTimestamp, header.maxTimestamp)
      if (header.maxTimestamp > this.#maxTimestamp) {
        this.#maxTimestamp = header.maxTimestamp
        this.#maxTimestampBase = header.baseOffset
      }
      this.#checksum = crc32cOfRope(bytes, 0, batchUnsummedBytes, this.#checksum)
      this.#records += header.recordCount
      this.#end = (header.baseOffset + header.lastOffsetDelta + 1) as Offset
      const part = transactionPart(header, bytes)
      this.scan.note(header.producerId, header.baseOffset, part)
      noteBatch(this.#producers, header, header.baseOffset, this.#end, seenAtMs, part)
      if (header.bytes >= joinedBytesMin) {
        sumTo(at)
        this.#join(crc32cOfRope(bytes, 0, batchUnsummedBytes), batchUnsummedBytes)
        this.#join(header.crc, header.bytes - batchUnsummedBytes)
        summedTo += header.bytes
      }
      at += header.bytes
      count++
    }
    sumTo(at)
    for (const chunk of chunks) this.#chunks.push(chunk)
    return count
  }

  /** Marks the offsets up to `to` as lost. */
  skip(to: Offset): void {
    invariant(to > this.#end, 'a hole has something in it')
    const last = this.#holes.at(-1)
    if (last?.to === this.#end) last.to = to
    else this.#holes.push({ from: this.#end, to })
    this.scan.gap()
    this.#end = to
    this.#isCut = true
  }

  /**
   * Appends the directory and footer. The transactions passed in are either those of the whole segment, or those that
   * `scan` found in this object's batches.
   */
  finish(
    known: KnownAtEnd | null,
    timesSettled: boolean,
    { aborted, open, ended }: SegmentTransactions = noneKnown,
  ): WrittenObject {
    invariant(this.#end > this.#about.base, 'an object has something in it')
    const { partition, id, leaderEpoch, base } = this.#about
    const part: ObjectPart = {
      topicId: partition.topicId,
      partition: partition.index,
      segmentId: id,
      leaderEpoch,
      base,
      end: this.#end,
      records: this.#records,
      maxTimestamp: this.#maxTimestamp,
      maxTimestampBase: this.#maxTimestampBase,
      timesSettled,
      checksum: this.#checksum,
      crc: this.#crc,
      holes: this.#holes,
      aborted: aborted.flatMap(one => {
        const overlaps = one.firstOffset < this.#end && one.lastOffset >= base
        return overlaps ? [{ ...one, lastStableOffset: -1 as Offset }] : []
      }),
      producers: known === null ? [...this.#producers.values()] : [...known.producers],
      knowsProducers: known?.isAll ?? false,
      blocks: this.#blocks,
      open: open.filter(({ firstOffset }) => firstOffset < this.#end),
      isChecked: true,
      ended: ended === undefined ? null : [...ended],
    }
    const directory = encodeRecord(objectDirectory, { parts: [part] })
    const footer = encodeFooter('p', this.#size, directory)
    const body = ropeFrom([...this.#chunks, directory, footer])
    return { body, crc32c: crc32c(footer, crc32c(directory, this.#crcOfAll)), part }
  }

  /**
   * Adds `length` bytes to the last block. They are checksummed once, and the result is combined into the checksums of
   * the block, of all blocks and of the whole object.
   */
  #join(crc: number, length: number): void {
    const block = this.#blocks.at(-1) as Mutable<ObjectBlock>
    block.crc = joinCrc32c(block.crc, crc, length)
    this.#crc = joinCrc32c(this.#crc, crc, length)
    this.#crcOfAll = joinCrc32c(this.#crcOfAll, crc, length)
    this.#size += length
  }
}

/** Builds the metadata's reference to an uploaded offset range. */
export function rangeOf(object: ObjectRef, part: ObjectPart): UploadedRange {
  const length = part.blocks.reduce((sum, block) => sum + block.length, 0)
  const position = part.blocks[0]?.position ?? objectHeaderBytes
  return { object, position, length, base: part.base, end: part.end, crc: part.crc, etag: '' }
}

/** Decodes the footer from an object's tail of at least 64 bytes. `what` names the object in errors. */
export function readFooter(tail: Buffer, size: number, what: string): ObjectFooter {
  if (tail.length < objectFooterBytes) throw corrupt(what, 'is too short')
  const footer = tail.subarray(tail.length - objectFooterBytes)
  const kind = readMark(footer, what)
  const from = readInt64(footer, 20)
  const directory = { from, length: footer.readInt32BE(28), checksum: footer.readUInt32BE(32) }
  if (readInt64(footer, 12) !== size)
    throw corrupt(what, `has ${size} bytes, and was written with ${readInt64(footer, 12)}`)
  if (from < objectHeaderBytes || from + directory.length + objectFooterBytes !== size)
    throw corrupt(what, 'has no valid position for its directory')
  return { kind, size, directory }
}

/**
 * Decodes an object's directory into its offset ranges, sorted by topic, partition and base offset. `bytes` is the
 * directory that the footer points to.
 */
export function readDirectory(bytes: Buffer, { directory, size }: ObjectFooter, what: string): readonly ObjectPart[] {
  if (bytes.length !== directory.length || crc32c(bytes) !== directory.checksum)
    throw corrupt(what, 'has a directory that does not match its checksum')
  const { parts } = decodeOrThrowCorrupt(objectDirectory, bytes, what, 0)
  const isInside = (block: ObjectBlock) =>
    block.position >= objectHeaderBytes && block.length > 0 && block.position + block.length <= size
  if (!parts.every(part => part.base < part.end && part.blocks.every(isInside)))
    throw corrupt(what, 'has an invalid directory')
  return parts
}

/** Decodes the header from an object's first 64 bytes. */
export function readHeader(bytes: Buffer, what: string): ObjectHeader {
  if (bytes.length < objectHeaderBytes) throw corrupt(what, 'is too short')
  const header = bytes.subarray(0, objectHeaderBytes)
  const kind = readMark(header, what)
  const nodeId = header.readInt32BE(28) as ObjectName['nodeId']
  const name = { nodeId, incarnation: readInt64(header, 32), number: readInt64(header, 40) }
  return { kind, clusterId: header.toString('hex', 12, 28), name }
}

export function encodeHeader({ kind, clusterId, name }: ObjectHeader): Buffer {
  const header = marked(kind)
  header.write(clusterId, 12, 'hex')
  header.writeInt32BE(name.nodeId, 28)
  writeInt64(header, name.incarnation, 32)
  writeInt64(header, name.number, 40)
  return summed(header)
}

export function encodeFooter(kind: ObjectKind, position: number, directory: Buffer): Buffer {
  const footer = marked(kind)
  writeInt64(footer, position + directory.length + objectFooterBytes, 12)
  writeInt64(footer, position, 20)
  footer.writeInt32BE(directory.length, 28)
  footer.writeUInt32BE(crc32c(directory), 32)
  return summed(footer)
}

/** Header and footer have the same length, start with the same fields, and both end with a checksum. */
function marked(kind: ObjectKind): Buffer {
  const bytes = Buffer.alloc(objectHeaderBytes)
  magic.copy(bytes)
  bytes.writeInt16BE(objectVersion, 8)
  bytes.writeInt16BE(objectKinds[kind], 10)
  return bytes
}

function summed(bytes: Buffer): Buffer {
  bytes.writeUInt32BE(crc32c(bytes.subarray(0, 60)), 60)
  return bytes
}

function readMark(bytes: Buffer, what: string): ObjectKind {
  if (!bytes.subarray(0, 8).equals(magic) || bytes.readUInt32BE(60) !== crc32c(bytes.subarray(0, 60)))
    throw corrupt(what, 'is not a tidelog object, or is corrupt')
  const version = bytes.readInt16BE(8)
  if (version !== objectVersion)
    throw new TidelogError('FORMAT', `${what} has version ${version}, which this program does not know`)
  const number = bytes.readInt16BE(10)
  const kind = (Object.keys(objectKinds) as ObjectKind[]).find(one => objectKinds[one] === number)
  if (kind === undefined)
    throw new TidelogError('FORMAT', `${what} is of kind ${number}, which this program does not know`)
  return kind
}

function corrupt(what: string, why: string): TidelogError {
  return new TidelogError('CORRUPT', `${what} ${why}`)
}

/**
 * Whether the size and tail that the store returned match the uploaded `body`. The tail includes the object's
 * directory.
 */
export function isEndOf(body: Rope, found: { readonly bytes: Rope; readonly size: number }): boolean {
  const tail = sliceRope(body, Math.max(0, body.length - objectTailBytes), body.length)
  return found.size === body.length && flattenRope(found.bytes).equals(flattenRope(tail))
}
