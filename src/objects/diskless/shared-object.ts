/**
 * A shared object holds ranges of many segments of one journal (docs/formats/objects.md). Each range has its own
 * directory right after its blocks, so a reader of one partition fetches nothing of the others. The directory at the
 * object's end lists the ranges for a takeover.
 */

import { crc32c, joinCrc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import { type Rope, ropeFrom } from '../../base/rope.ts'
import type { PartitionId, Segment } from '../../chain/segment.ts'
import { offset, segmentId } from '../../cluster/state/record-schemas.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { decodeOrThrowCorrupt } from '../../log/disk/whole-file.ts'
import { array, type Body, int64, message, struct, uint32 } from '../../wire/messages/schema.ts'
import { encodeRecord, onDisk } from '../../wire/on-disk.ts'
import { encodeSharedPart, loadEnd, sharedPartBytes } from '../directory.ts'
import { type ClusterId, type ObjectName, type ObjectRef, sharedObjectKey, sharedRef } from '../keys.ts'
import { orNull } from '../lost.ts'
import {
  encodeFooter,
  encodeHeader,
  isEndOf,
  objectHeaderBytes,
  objectTailBytes,
  PartitionObjectWriter,
} from '../object-format.ts'
import { uncopiedBytesMin } from '../upload-memory.ts'
import { bytesOf, type DisklessJournalPart, type Encoded } from './journal-object.ts'

const sharedDirectory = message({
  name: 'SharedDirectory',
  versions: [0, 0],
  ...onDisk,
  body: {
    stretches: array(
      struct({
        segment: segmentId,
        base: offset,
        end: offset,
        position: int64,
        length: int64,
        crc: uint32,
        maxTimestamp: int64,
        /**
         * CRC-32C over the first 21 bytes of each batch in the range. Together with the count `batches`, it can be
         * combined into the segment's checksum.
         */
        checksum: uint32,
        batches: int64,
      }),
    ),
  },
})

export type SharedRange = Body<typeof sharedDirectory>['stretches'][number]

export interface SharedObject extends Encoded {
  readonly ref: ObjectRef
  readonly key: string
  readonly stretches: readonly SharedRange[]
}

/** Builds a shared object. It references the buffers that it is given until the object is no longer needed. */
export class SharedObjectWriter {
  readonly #clusterId: ClusterId
  readonly #journal: number
  readonly #name: ObjectName
  readonly #chunks: Buffer[] = []
  readonly #stretches: SharedRange[] = []
  /** Short chunks, which are concatenated so that a put does not write thousands of them. */
  #short: Buffer[] = []
  #size = 0
  #crc = 0

  constructor(clusterId: ClusterId, journal: number, name: ObjectName) {
    this.#clusterId = clusterId
    this.#journal = journal
    this.#name = name
    this.#append(encodeHeader({ kind: 'b', clusterId, name }))
  }

  get isEmpty(): boolean {
    return this.#stretches.length === 0
  }

  /** Adds a segment's range. Its batches must already be verified against their checksums. */
  add(
    partition: PartitionId,
    { id, leaderEpoch }: Pick<Segment, 'id' | 'leaderEpoch'>,
    content: DisklessJournalPart,
  ): void {
    const { base, end, batches, producers, knowsProducers } = content
    const writer = new PartitionObjectWriter(this.#clusterId, this.#name, { partition, id, leaderEpoch, base })
    const count = writer.addChunks(batches, 0)
    const transactions = writer.scan.found
    if (writer.end !== end || transactions === null)
      throw new TidelogError('CORRUPT', `segment ${id} lacks batches between offsets ${base} and ${end}`)
    const { part } = writer.finish({ producers, isAll: knowsProducers }, true, transactions)
    const position = this.#size
    const length = bytesOf(batches)
    const blocks = part.blocks.map(block => ({ ...block, position: block.position - objectHeaderBytes + position }))
    const { crc, maxTimestamp, checksum } = part
    for (const some of batches) this.#keep(some)
    this.#crc = joinCrc32c(this.#crc, crc, length)
    this.#append(encodeSharedPart({ ...part, blocks }))
    this.#stretches.push({ segment: id, base, end, position, length, crc, maxTimestamp, checksum, batches: count })
  }

  finish(): SharedObject {
    // Pad the object, because a reader always requests this many bytes after a range's blocks to get its directory.
    this.#append(Buffer.alloc(sharedPartBytes))
    const directory = encodeRecord(sharedDirectory, { stretches: this.#stretches })
    const footer = encodeFooter('b', this.#size, directory)
    this.#append(directory)
    this.#append(footer)
    this.#joinShort()
    const ref = sharedRef(this.#journal, this.#name)
    const key = sharedObjectKey(this.#clusterId, ref)
    return { ref, key, body: ropeFrom(this.#chunks), crc32c: this.#crc, stretches: this.#stretches }
  }

  #append(bytes: Buffer): void {
    this.#keep(bytes)
    this.#crc = crc32c(bytes, this.#crc)
  }

  #keep(bytes: Buffer): void {
    this.#size += bytes.length
    const isShort = bytes.length < uncopiedBytesMin
    if (isShort) this.#short.push(bytes)
    if (!isShort || this.#short.length === shortCountMax) this.#joinShort()
    if (!isShort) this.#chunks.push(bytes)
  }

  #joinShort(): void {
    if (this.#short.length > 0) this.#chunks.push(Buffer.concat(this.#short))
    this.#short = []
  }
}

const shortCountMax = 256
const readBacksMax = 3

/**
 * Uploads the object and reads its tail back. Rejects with `STORE_UNKNOWN` if that differs, so that the caller retries.
 */
export async function putShared(store: Pick<ObjectStore, 'put' | 'get'>, object: SharedObject): Promise<void> {
  const { key, body } = object
  await store.put(key, body, object.crc32c, false)
  if (!(await hasBody(store, key, body)))
    throw new TidelogError('STORE_UNKNOWN', `${key} differs when it is read back from the object store`)
}

/**
 * Whether the stored object's tail matches `body`. After a mismatch the tail is read again, because only the response
 * may be corrupt.
 */
export async function hasBody(store: Pick<ObjectStore, 'get'>, key: string, body: Rope): Promise<boolean> {
  for (let reads = 0; reads < readBacksMax; reads++) {
    const found = await orNull(store.get(key, { last: objectTailBytes }))
    if (found !== null && isEndOf(body, found)) return true
  }
  return false
}

export async function loadSharedRanges(store: Pick<ObjectStore, 'get'>, key: string): Promise<readonly SharedRange[]> {
  return decodeOrThrowCorrupt(sharedDirectory, (await loadEnd(store, key)).directory, key, 0).stretches
}
