/**
 * Determines which records are really on a simulated disk or in the simulated object store. It reads the bytes instead
 * of asking a node.
 */

import { crc32c } from '../../src/base/crc32c.ts'
import type { PartitionId, Segment } from '../../src/chain/segment.ts'
import type { FileNode, FileSystem } from '../../src/io/testing/file-system.ts'
import type { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import { folderOfPartition, segmentPath } from '../../src/log/disk/paths.ts'
import {
  decodeEntryHeader,
  decodeFileHeader,
  decodeGroupHeader,
  entryHeaderBytes,
  entryKinds,
  groupHeaderBytes,
  sectorBytes,
  toSector,
} from '../../src/log/journal/journal-format.ts'
import { partitionObjectKey } from '../../src/objects/keys.ts'

/** Offsets `[base, end)`, and their bytes. */
type Range = readonly [number, number, Buffer]

/** The intact batches at the start of a buffer, up to the first that is truncated or has a wrong checksum. */
interface Intact {
  readonly bytes: number
  readonly end: number
}

const batchHeaderBytes = 61

function intactPrefix(bytes: Buffer, base: number): Intact {
  let at = 0
  let end = base
  while (at + batchHeaderBytes <= bytes.length) {
    const length = bytes.readInt32BE(at + 8) + 12
    if (length < batchHeaderBytes || at + length > bytes.length) break
    if (crc32c(bytes.subarray(at + 21, at + length)) !== bytes.readUInt32BE(at + 17)) break
    end = Number(bytes.readBigInt64BE(at)) + bytes.readInt32BE(at + 23) + 1
    at += length
  }
  return { bytes: at, end }
}

export const pathOfSegment = ({ topicId, index }: PartitionId, segment: Segment): string =>
  `${segmentPath(folderOfPartition(topicId, index), segment)}.log`

const contentOf = (file: FileNode): Buffer => file.bytes.subarray(0, file.size)

/**
 * Files that were already verified as complete. Only corruption injected by the simulator changes such a file, and
 * callers do not ask about corrupted files.
 */
const wholeFiles = new WeakSet<FileNode>()

/** The contents of one disk at one moment. */
export class DiskContents {
  readonly #files: FileSystem
  #journal: ReadonlyMap<number, readonly Range[]> | null = null

  constructor(files: FileSystem) {
    this.#files = files
  }

  /** Whether the segment's file and the journal together have its batches up to `end`. */
  has(partition: PartitionId, segment: Segment, end: number): boolean {
    const path = pathOfSegment(partition, segment)
    const file = this.#files.exists(path) ? this.#files.file(path) : null
    if (file !== null && wholeFiles.has(file) && file.size === segment.bytes) return true
    const intact = intactPrefix(file === null ? Buffer.alloc(0) : contentOf(file), segment.base)
    // Compaction leaves offset gaps, even at the end, so a sealed segment's completeness is measured in bytes.
    if (file !== null && segment.end !== null && intact.bytes === segment.bytes) {
      wholeFiles.add(file)
      return true
    }
    let reached = intact.end
    if (reached >= end) return true
    this.#journal ??= journalBatches(this.#files)
    for (const [from, to] of this.#journal.get(segment.id) ?? []) if (from <= reached) reached = Math.max(reached, to)
    return reached >= end
  }

  /** The bytes that the segment's file and the journal have of it. They may overlap. */
  bytesOf(partition: PartitionId, segment: Segment): Buffer[] {
    const path = pathOfSegment(partition, segment)
    this.#journal ??= journalBatches(this.#files)
    const inJournal = (this.#journal.get(segment.id) ?? []).map(([, , bytes]) => bytes)
    return this.#files.exists(path) ? [contentOf(this.#files.file(path)), ...inJournal] : inJournal
  }
}

/**
 * The offset ranges of the batches in the journal, by segment id and sorted by offset. Batches of dropped replicas are
 * left out.
 */
function journalBatches(files: FileSystem): ReadonlyMap<number, readonly Range[]> {
  const journal = files.walk('journal').flatMap(path => {
    const bytes = contentOf(files.file(path))
    const header = decodeFileHeader(bytes)
    return header !== null && 'salt' in header ? [{ bytes, header }] : []
  })
  const batches = new Map<number, Range[]>()
  for (const { bytes, header } of journal.sort((a, b) => a.header.fileSeq - b.header.fileSeq)) {
    for (let position = sectorBytes; ; ) {
      const group = decodeGroupHeader(bytes, position, header.salt)
      if (group?.fileSeq !== header.fileSeq) break
      for (let i = 0, at = position + groupHeaderBytes; i < group.entries; i++) {
        const entry = decodeEntryHeader(bytes, at)
        if (entry === null) break
        const ranges = batches.get(entry.segmentId) ?? []
        at += entryHeaderBytes + entry.length
        if (entry.kind === entryKinds.batch) ranges.push([entry.base, entry.end, bytes.subarray(at - entry.length, at)])
        batches.set(entry.segmentId, entry.kind === entryKinds.drop ? [] : ranges)
      }
      position += toSector(group.bytes)
    }
  }
  for (const ranges of batches.values()) ranges.sort((a, b) => a[0] - b[0])
  return batches
}

/** Whether the objects that the segment's record names exist, and have all its batches. */
export function isInStore(
  bucket: SimulatedBucket,
  clusterId: string,
  partition: PartitionId,
  segment: Segment,
): boolean {
  let reached: number = segment.base
  for (const { object, base, position, length } of segment.archive) {
    const stored = bucket.objects.get(partitionObjectKey({ clusterId, partition, base, object }))
    if (stored === undefined || base !== reached) return false
    reached = intactPrefix(stored.bytes.subarray(position, position + length), base).end
  }
  return reached === segment.end
}
