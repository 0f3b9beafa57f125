/**
 * Frames between nodes (docs/formats/peer.md). The head holds a message's fields. The optional body holds unmodified
 * bytes: record batches as they are stored, or a Kafka request or response as it was received.
 *
 *     length int32 │ kind │ body │ head bytes │ checksum │ head … │ body …
 *
 * The frame's checksum covers only bytes that have no checksum of their own. Of a record batch it covers just the first
 * bytes, which the batch's CRC omits. The sender therefore does not scan a batch, and the receiver scans it once. A
 * corrupted frame is never interpreted: it closes the connection.
 */
import { holdMemory } from '../base/buffer-pool.ts'
import { crc32cOfRange } from '../base/crc32c.ts'
import {
  crc32cOfRope,
  emptyRope,
  flattenRope,
  peekRope,
  type Rope,
  RopeCursor,
  sliceRope,
  startingWith,
} from '../base/rope.ts'
import { type ArrivedFrame, frameLengthBytes } from './frame.ts'
import { ProtocolError } from './protocol-error.ts'
import {
  batchCrcMatches,
  batchHeaderBytes,
  batchUnsummedBytes,
  readBatchHeader,
  type StoredBatch,
} from './record-batch.ts'
import { WireWriter } from './writer.ts'

/** The size of the fields kind, body type, head length and checksum. */
const preambleBytes = 10
const checksumAt = 6
/** The initial buffer size, enough for the preamble and head of an append. */
const headBytesUsual = 96
/** The minimum frame size, excluding the length prefix. */
export const peerFrameBytesMin = preambleBytes

/** The position of the head in an outgoing frame, which includes the length prefix. */
export const headFrom = frameLengthBytes + preambleBytes

/** The wire values of the body types. */
const bodies = { none: 0, bytes: 1, batches: 2 } as const

/**
 * The kind codes of the frames that manage the connection itself. Messages between nodes use other codes, from 16 on.
 */
export const connectionKinds = {
  /** A keep-alive, sent when the sender has nothing else to send. */
  alive: 0,
  call: 1,
  answer: 2,
  hello: 3,
  welcome: 4,
  proof: 5,
  verdict: 6,
  /**
   * A keep-alive that announces that the sender switches to the long keep-alive interval
   * until the next message.
   */
  idle: 7,
  /**
   * Ends the connection's idle state as a message would, so that the receiver sends
   * frequent keep-alives again.
   */
  wake: 8,
  joinResponse: 80,
  addresses: 81,
} as const

/** A frame to be sent, its length included. */
export interface PeerFrame extends Rope {
  /** The batches in the frame. Their memory must not change until the frame has been sent. */
  readonly batches: readonly StoredBatch[]
}

export interface ReceivedFrame {
  readonly kind: number
  /** The encoded fields of the message. They are copied out of a pooled frame, so the buffer is always safe to keep. */
  readonly head: Buffer
  readonly batches: readonly StoredBatch[]
  /** The body of a frame without batches. */
  readonly bytes: Rope
}

export function writePeerFrame(
  kind: number,
  writeHead: (to: WireWriter) => void,
  batches: readonly StoredBatch[] = [],
): PeerFrame {
  const start = startOf(kind, batches.length === 0 ? bodies.none : bodies.batches, writeHead)
  let checksum = sumOfStart(start)
  let length = start.length
  const chunks = [start]
  for (const { bytes } of batches) {
    checksum = crc32cOfRope(bytes, 0, batchUnsummedBytes, checksum)
    for (const chunk of bytes.chunks) chunks.push(chunk)
    length += bytes.length
  }
  return finished(start, { chunks, length, batches }, checksum)
}

/** Builds a frame whose body is raw bytes. They have no checksum of their own, so the frame's covers them all. */
export function writePeerBytes(kind: number, writeHead: (to: WireWriter) => void, bytes: Rope): PeerFrame {
  const start = startOf(kind, bodies.bytes, writeHead)
  const checksum = crc32cOfRope(bytes, 0, bytes.length, sumOfStart(start))
  return finished(
    start,
    { chunks: [start, ...bytes.chunks], length: start.length + bytes.length, batches: [] },
    checksum,
  )
}

/** Parses and verifies a frame from a `FrameReader`. Throws `ProtocolError` if it is malformed or corrupt. */
export function readPeerFrame(frame: ArrivedFrame): ReceivedFrame {
  if (frame.length < preambleBytes) throw new ProtocolError('a frame between nodes is too short')
  const preamble = startingWith(frame, preambleBytes)
  const kind = preamble[0] as number
  const body = preamble[1] as number
  const headEnd = preambleBytes + preamble.readUInt32BE(2)
  if (headEnd > frame.length) throw new ProtocolError('a frame between nodes ends within its head')
  const head = peekRope(frame, preambleBytes, headEnd)
  const rest = headEnd === frame.length ? emptyRope : sliceRope(frame, headEnd, frame.length)
  const checksum = crc32cOfRange(head, 0, head.length, crc32cOfRange(preamble, 0, checksumAt))
  const batches = body === bodies.batches ? cutBatches(rest, frame.release !== undefined) : []
  if (summed(body, rest, batches, checksum) !== preamble.readUInt32BE(checksumAt)) {
    throw new ProtocolError('a frame between nodes was corrupted in transit')
  }
  const isOwned = frame.release === undefined
  return { kind, head: isOwned ? head : Buffer.from(head), batches, bytes: body === bodies.bytes ? rest : emptyRope }
}

function startOf(kind: number, body: number, writeHead: (to: WireWriter) => void): Buffer {
  const to = new WireWriter(headBytesUsual)
  to.bytes(noPreamble)
  writeHead(to)
  const start = flattenRope(to.finish())
  start[frameLengthBytes] = kind
  start[frameLengthBytes + 1] = body
  start.writeUInt32BE(start.length - headFrom, frameLengthBytes + 2)
  return start
}

const noPreamble = Buffer.alloc(headFrom)

function sumOfStart(start: Buffer): number {
  const first = crc32cOfRange(start, frameLengthBytes, frameLengthBytes + checksumAt)
  return crc32cOfRange(start, headFrom, start.length, first)
}

function finished(start: Buffer, frame: PeerFrame, checksum: number): PeerFrame {
  start.writeInt32BE(frame.length - frameLengthBytes, 0)
  start.writeUInt32BE(checksum, frameLengthBytes + checksumAt)
  return frame
}

function summed(body: number, rest: Rope, batches: readonly StoredBatch[], checksum: number): number {
  switch (body) {
    case bodies.none:
      if (rest.length > 0) throw new ProtocolError('a frame between nodes has a body where it says that it has none')
      return checksum
    case bodies.bytes:
      return crc32cOfRope(rest, 0, rest.length, checksum)
    case bodies.batches:
      return batches.reduce((sum, { bytes }) => crc32cOfRope(bytes, 0, batchUnsummedBytes, sum), checksum)
    default:
      throw new ProtocolError(`a frame between nodes has a body of kind ${body}`)
  }
}

/** Splits a body into record batches, and verifies that each is valid enough to be stored. */
function cutBatches(rope: Rope, isLent: boolean): StoredBatch[] {
  const batches: StoredBatch[] = []
  const cursor = new RopeCursor(rope)
  for (let at = 0; at < rope.length; ) {
    if (rope.length - at < batchHeaderBytes) throw new ProtocolError('a record batch between nodes is truncated')
    const header = readBatchHeader(cursor.startingAt(at, batchHeaderBytes))
    if (header.magic !== 2 || header.bytes < batchHeaderBytes || header.bytes > rope.length - at) {
      throw new ProtocolError('a record batch between nodes has no valid header')
    }
    const bytes = header.bytes === rope.length ? rope : cursor.slice(at, at + header.bytes)
    // The comparisons are written so that NaN fails too.
    const isPlaced = header.baseOffset >= 0 && header.lastOffsetDelta >= 0 && header.producerId >= -1
    if (!isPlaced || !batchCrcMatches(bytes, header)) throw new ProtocolError('a record batch between nodes is corrupt')
    batches.push(isLent ? { header, bytes, hold: () => holdMemory(bytes.chunks) } : { header, bytes })
    at += header.bytes
  }
  return batches
}
