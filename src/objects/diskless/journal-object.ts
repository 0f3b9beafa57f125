/**
 * The formats of a numbered journal object, and of the seal that ends a journal (docs/formats/objects.md). Only a
 * takeover reads these objects, and it reads them whole. So their directory is short, and one checksum covers all
 * batches.
 */
import { crc32c, joinCrc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { crc32cOfRope, type Rope, ropeFrom, ropeOf } from '../../base/rope.ts'
import type { DisklessJournal } from '../../cluster/diskless-journals.ts'
import { offset, segmentId } from '../../cluster/state/record-schemas.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { decodeOrThrowCorrupt } from '../../log/disk/whole-file.ts'
import { producerSchema, toProducers } from '../../log/producers/producer-schema.ts'
import type { ProducerState } from '../../log/producers/producers.ts'
import { array, bool, int32, int64, message, struct, uint32 } from '../../wire/messages/schema.ts'
import { encodeRecord, onDisk } from '../../wire/on-disk.ts'
import { loadEnd } from '../directory.ts'
import type { ClusterId } from '../keys.ts'
import { encodeFooter, encodeHeader, objectHeaderBytes, readFooter } from '../object-format.ts'
import type { UploadMemory } from '../upload-memory.ts'

const journalDirectory = message({
  name: 'JournalDirectory',
  versions: [0, 0],
  ...onDisk,
  body: {
    journal: int64,
    number: int64,
    /** The store had confirmed all of the journal's objects below this number when this one was made. */
    storedBelow: int64,
    /** CRC-32C over the batches of all parts. */
    crc: uint32,
    parts: array(
      struct({
        segment: segmentId,
        base: offset,
        end: offset,
        length: int32,
        producers: array(producerSchema),
        knowsProducers: bool,
      }),
    ),
  },
})

/** Consecutive batches of one segment. */
export interface DisklessJournalPart {
  readonly segment: SegmentId
  readonly base: Offset
  readonly end: Offset
  /** Whole batches. Except in a decoded object, a batch may span buffers. */
  readonly batches: readonly Buffer[]
  /**
   * The state as of `end` of the producers that wrote in this part, or with `knowsProducers` of all the partition's
   * producers.
   */
  readonly producers: readonly ProducerState[]
  readonly knowsProducers: boolean
}

export interface DisklessJournalObject {
  readonly number: number
  readonly storedBelow: number
  readonly parts: readonly DisklessJournalPart[]
}

export interface Encoded {
  readonly body: Rope
  readonly crc32c: number
}

type Owner = Pick<DisklessJournal, 'id' | 'nodeId' | 'incarnation'>

export const bytesOf = (batches: readonly Buffer[]): number => batches.reduce((sum, { length }) => sum + length, 0)

/** The body is valid until `memory` is released. */
export function encodeJournalObject(
  clusterId: ClusterId,
  journal: Owner,
  object: DisklessJournalObject,
  memory: UploadMemory,
): Encoded {
  const { number, storedBelow } = object
  const header = encodeHeader({ kind: 'j', clusterId, name: { ...journal, number } })
  const batches = ropeFrom(memory.keep(object.parts.flatMap(part => part.batches)))
  const parts = object.parts.map(part => ({ ...part, length: bytesOf(part.batches) }))
  const crc = crc32cOfRope(batches, 0, batches.length)
  const directory = encodeRecord(journalDirectory, { journal: journal.id, number, storedBelow, crc, parts })
  const footer = encodeFooter('j', objectHeaderBytes + batches.length, directory)
  const sum = crc32c(footer, crc32c(directory, joinCrc32c(crc32c(header), crc, batches.length)))
  return { body: ropeOf(header, ...batches.chunks, directory, footer), crc32c: sum }
}

/** Encodes the object that ends a journal and fences its writer. Every node encodes the same bytes. */
export function encodeSeal(clusterId: ClusterId, journal: Owner, number: number): Encoded {
  const header = encodeHeader({ kind: 'seal', clusterId, name: { ...journal, number } })
  return { body: ropeOf(header), crc32c: crc32c(header) }
}

/** Throws `CORRUPT` unless `bytes` is the complete, intact object `number` of that journal. */
export function decodeJournalObject(
  bytes: Buffer,
  key: string,
  journal: number,
  number: number,
): DisklessJournalObject {
  const { from, length, checksum } = readFooter(bytes, bytes.length, key).directory
  const record = bytes.subarray(from, from + length)
  const directory = crc32c(record) === checksum ? decodeOrThrowCorrupt(journalDirectory, record, key, 0) : null
  if (directory?.crc !== crc32c(bytes.subarray(objectHeaderBytes, from)))
    throw new TidelogError('CORRUPT', `${key} does not match its checksums`)
  if (directory.journal !== journal || directory.number !== number)
    throw new TidelogError('CORRUPT', `${key} has the content of another object`)
  let at = objectHeaderBytes
  const parts = directory.parts.map(({ length, producers, ...part }) => {
    at += length
    return { ...part, batches: [bytes.subarray(at - length, at)], producers: toProducers(producers) }
  })
  return { number, storedBelow: directory.storedBelow, parts }
}

/**
 * Reads, from a journal object's tail only, the number below which the store had confirmed all of the journal's
 * objects.
 */
export async function loadStoredBelow(store: Pick<ObjectStore, 'get'>, key: string): Promise<number> {
  return decodeOrThrowCorrupt(journalDirectory, (await loadEnd(store, key)).directory, key, 0).storedBelow
}
