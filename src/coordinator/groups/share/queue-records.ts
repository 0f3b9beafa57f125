/**
 * The records that store a queue in `__consumer_offsets` (docs/formats/consumer-offsets.md). All records of a queue have one key. Its
 * state is the last snapshot and the entries after it. An entry that is too large for one record is split into pieces, and takes effect
 * with its last piece.
 */
import type { Offset, TopicId } from '../../../base/ids.ts'
import { flattenRope, ropeOf } from '../../../base/rope.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { WireReader } from '../../../wire/reader.ts'
import { WireWriter } from '../../../wire/writer.ts'
import type { KindRecord } from '../model/group-record.ts'
import { type QueueId, type Starter, starters } from './queue-store.ts'

/** Far from the record types that Kafka assigns. */
export const queueRecordType = 20_000

const version = 0
const entryTypes = ['snapshot', 'owner', 'change'] as const
const queueIdBytes = 20

export interface Entry {
  /**
   * `snapshot` replaces the queue's state, `owner` gives the queue a new owner, and `change` is one round of that
   * owner's changes.
   */
  readonly type: (typeof entryTypes)[number]
  readonly ownerEpoch: number
  /** The owner's last round, including this entry; 0 before the first. */
  readonly round: number
  /** Not stored in a change. */
  readonly leaderEpoch: number
  /** The group's starter. Not stored in a change. */
  readonly starter: Starter
  /** Stored in a snapshot only: its lowest unfinished offset. */
  readonly start: number
  readonly payload: Buffer
}

export interface Piece extends Entry {
  readonly index: number
  readonly count: number
}

/**
 * `restoredEnd` is set on a record written before a restore. It is the end offset of the queue's partition after that
 * restore.
 */
export type QueueRecord = KindRecord & { readonly restoredEnd?: Offset }

export function queueKey(groupId: string, { topicId, partition }: QueueId): Buffer {
  const to = new WireWriter(64)
  to.int16(queueRecordType)
  to.string(groupId, false)
  to.uuid(topicId)
  to.int32(partition)
  return Buffer.from(flattenRope(to.finish()))
}

/** Null if the key is malformed. */
export function queueOfKey(key: Buffer): QueueId | null {
  const at = key.length - queueIdBytes
  if (at < 4 || at !== 4 + key.readUInt16BE(2)) return null
  return { topicId: key.toString('hex', at, at + 16) as TopicId, partition: key.readInt32BE(at + 16) }
}

/** Encodes an entry as record values, each with at most `pieceBytesMax` of the payload. */
export function encodeEntry(entry: Entry, pieceBytesMax: number): Buffer[] {
  const { type, payload } = entry
  const count = Math.max(1, Math.ceil(payload.length / pieceBytesMax))
  return Array.from({ length: count }, (_, index) => {
    const to = new WireWriter(64)
    to.int16(version)
    to.int8(entryTypes.indexOf(type))
    to.varlong(entry.ownerEpoch)
    to.varlong(entry.round)
    if (type !== 'change') to.varint(entry.leaderEpoch)
    if (type !== 'change') to.int8(starters.indexOf(entry.starter))
    if (type === 'snapshot') to.varlong(entry.start)
    to.uvarint(index)
    to.uvarint(count)
    return Buffer.concat([...to.finish().chunks, payload.subarray(index * pieceBytesMax, (index + 1) * pieceBytesMax)])
  })
}

/** Null if the value is malformed or has an unknown version. */
export function decodePiece(value: Buffer): Piece | null {
  try {
    const from = new WireReader(ropeOf(value))
    const type = from.int16() === version ? entryTypes[from.int8()] : undefined
    if (type === undefined) return null
    const ownerEpoch = from.varlong()
    const round = from.varlong()
    const leaderEpoch = type === 'change' ? -1 : from.varint()
    const starter = type === 'change' ? 'nobody' : starters[from.int8()]
    const start = type === 'snapshot' ? from.varlong() : 0
    const index = from.uvarint()
    const count = from.uvarint()
    if (index >= count || start < 0 || starter === undefined) return null
    return { type, ownerEpoch, round, leaderEpoch, starter, start, index, count, payload: from.bytes(from.remaining) }
  } catch (error) {
    if (error instanceof ProtocolError) return null
    throw error
  }
}

/**
 * Adds a piece to `pieces`, first dropping those if the new piece does not continue them. Returns the entry once it is
 * complete.
 */
export function assemble(pieces: Piece[], piece: Piece): Entry | null {
  const first = pieces[0]
  const continues =
    piece.index === pieces.length &&
    piece.type === first?.type &&
    piece.ownerEpoch === first.ownerEpoch &&
    piece.round === first.round &&
    piece.count === first.count
  if (!continues) pieces.length = 0
  if (piece.index !== pieces.length) return null
  if (piece.count === 1) return piece
  pieces.push(piece)
  if (pieces.length < piece.count) return null
  return { ...piece, payload: Buffer.concat(pieces.splice(0).map(({ payload }) => payload)) }
}

/** Encodes the payload of an `owner` entry: the offset at which the state is truncated, if any. */
export function encodeCut(end: Offset | null): Buffer {
  const to = new WireWriter(16)
  if (end !== null) to.int64(end)
  return Buffer.concat(to.finish().chunks)
}

export function decodeCut(payload: Buffer): Offset | null {
  return payload.length === 8 ? (Math.max(Number(payload.readBigInt64BE()), 0) as Offset) : null
}

/** Builds a snapshot's payload: the head and the pages of a state, each prefixed with its length. */
export function joinParts(parts: readonly Buffer[]): Buffer {
  return Buffer.concat(
    parts.flatMap(part => {
      const length = Buffer.allocUnsafe(4)
      length.writeUInt32BE(part.length)
      return [length, part]
    }),
  )
}

/** A truncated part fails its checksum when it is decoded. */
export function splitParts(payload: Buffer): Buffer[] {
  const parts: Buffer[] = []
  for (let at = 0; at < payload.length; ) {
    const end = at + 4 <= payload.length ? at + 4 + payload.readUInt32BE(at) : payload.length
    parts.push(payload.subarray(at + 4, end))
    at = end
  }
  return parts
}
