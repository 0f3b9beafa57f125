/**
 * The records that store a queue (the state of one share group on one partition) in `__consumer_offsets`
 * (docs/formats/consumer-offsets.md). All records of a queue have the same key. Its state is the last snapshot plus the
 * entries after it. An entry that is too large for one record is split into pieces, and takes effect with its last
 * piece.
 */
import type { Offset, TopicId } from '../../../base/ids.ts'
import { ownCopy } from '../../../base/own-copy.ts'
import { flattenRope, ropeOf } from '../../../base/rope.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { WireReader } from '../../../wire/reader.ts'
import { WireWriter } from '../../../wire/writer.ts'
import type { KindRecord } from '../model/group-record.ts'
import { type QueueId, type Starter, starters } from './queue-storage.ts'

/**
 * The record type (the key's first field) of queue state. It is far above Kafka's record types, to avoid collisions.
 */
export const queueRecordType = 20_000

const version = 0
const entryTypes = [
  'snapshot',
  'owner',
  'change',
  'handover',
  'lastError',
  'revived',
  'retried',
  'skipped',
  'permits',
  'partitions',
] as const
const queueIdBytes = 20

export interface Entry {
  /**
   * `snapshot` replaces the queue's state. `owner` records that a partition leader has taken over the queue. `change`
   * is one round (a numbered write) of that leader's changes. `partitions` has the number of partitions that the topic
   * had when the group began to read it. The other types are `QueueNotes`.
   */
  readonly type: (typeof entryTypes)[number]
  readonly ownerEpoch: number
  /**
   * The sequence number of the owning partition leader's last write, including this entry. 0 before its first write.
   */
  readonly round: number
  /** The leader epoch of the partition leader that owns the queue. Not stored in `change` entries. */
  readonly leaderEpoch: number
  /**
   * The kind of client that first fetched for the group, which decides its default isolation level. Not stored in
   * `change` entries.
   */
  readonly starter: Starter
  /** The queue's lowest unfinished offset. Stored in `snapshot` entries only. */
  readonly start: number
  readonly payload: Buffer
}

export interface Piece extends Entry {
  readonly index: number
  readonly count: number
}

/**
 * A stored record of a queue. If it was written before the cluster was restored, `restoredEnd` is the end offset of the
 * queue's partition after that restore.
 */
export type QueueRecord = KindRecord & { readonly restoredEnd?: Offset }

export function queueKey(groupId: string, { topicId, partition }: QueueId): Buffer {
  const to = new WireWriter(64)
  to.int16(queueRecordType)
  to.string(groupId, false)
  to.uuid(topicId)
  to.int32(partition)
  return ownCopy(flattenRope(to.finish()))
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

export const typeOfEntry = (value: Buffer): Entry['type'] | undefined =>
  value.length > 2 && value.readInt16BE(0) === version ? entryTypes[value.readInt8(2)] : undefined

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
 * Reassembles an entry that was split over several records. Adds `piece` to `pieces`, after discarding the collected
 * pieces if it is not their successor. Returns the entry once it is complete, and otherwise null.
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

/**
 * Encodes the payload of an `owner` entry (a partition leader takes over the queue): the offset at which the queue's
 * state is truncated, if any.
 */
export function encodeCut(end: Offset | null): Buffer {
  const to = new WireWriter(16)
  if (end !== null) to.int64(end)
  return Buffer.concat(to.finish().chunks)
}

export function decodeCut(payload: Buffer): Offset | null {
  return payload.length === 8 ? (Math.max(Number(payload.readBigInt64BE()), 0) as Offset) : null
}

export function encodeCount(count: number): Buffer {
  const payload = Buffer.alloc(4)
  payload.writeInt32BE(count)
  return payload
}

export const decodeCount = (payload: Buffer): number | null => (payload.length === 4 ? payload.readInt32BE() : null)

/**
 * Builds a snapshot's payload from the encoded parts of a queue's state (header and pages), each prefixed with its
 * length.
 */
export function joinParts(parts: readonly Buffer[]): Buffer {
  return Buffer.concat(
    parts.flatMap(part => {
      const length = Buffer.allocUnsafe(4)
      length.writeUInt32BE(part.length)
      return [length, part]
    }),
  )
}

/**
 * Splits a snapshot's payload into its length-prefixed parts. Lengths are not validated: a truncated part fails its
 * checksum when it is decoded.
 */
export function splitParts(payload: Buffer): Buffer[] {
  const parts: Buffer[] = []
  for (let at = 0; at < payload.length; ) {
    const end = at + 4 <= payload.length ? at + 4 + payload.readUInt32BE(at) : payload.length
    parts.push(payload.subarray(at + 4, end))
    at = end
  }
  return parts
}
