/**
 * The `.seal` file of a sealed segment (docs/formats/seal.md): its index in pages, then a summary of the segment
 * (producers, holes, aborted transactions, the directory of pages), then a footer. It is written when the segment
 * file is complete and synced, and its presence is the proof of that.
 *
 * An index lookup reads at most one page, which it finds through the directory in memory. Pages that were used
 * recently are cached (`seal-cache.ts`).
 */
import { countWhere } from '../../base/binary-search.ts'
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Offset, Position } from '../../base/ids.ts'
import type { Disk, DiskFile } from '../../io/disk.ts'
import {
  array,
  type Body,
  bool,
  type Draft,
  int32,
  int64,
  message,
  nullableArray,
  struct,
  tagged,
  uint32,
} from '../../wire/messages/schema.ts'
import { encodeRecord, onDisk } from '../../wire/on-disk.ts'
import { readInt64, writeInt64 } from '../../wire/record-batch.ts'
import { decodeOrThrowCorrupt, replaceFile } from '../disk/whole-file.ts'
import { producerSchema } from '../producers/producer-schema.ts'
import { abortedSchema, holeSchema, timesSettled } from './checkpoint.ts'
import type { FileDescriptorCache } from './descriptors.ts'
import type { IndexPoint } from './segment-index.ts'

const magic = Buffer.from('TIDESEAL')
const headerBytes = 16
const footerBytes = 32
const pointBytes = 24
const pagePoints = 170
const pageBytes = 4096
const sealVersion = 1

export const sealBody = message({
  name: 'SealBody',
  versions: [0, 0],
  ...onDisk,
  body: {
    segmentId: int64,
    base: int64,
    end: int64,
    /** Length of the segment file. */
    bytes: int64,
    records: int64,
    maxTimestamp: int64,
    maxTimestampBase: int64,
    leaderEpoch: int32,
    /** CRC-32C over each batch's first 21 bytes in order; these contain the batch's own CRC. */
    checksum: uint32,
    producers: array(producerSchema),
    holes: array(holeSchema),
    /** Transactions whose abort marker is in the segment, in marker order. Used for `read_committed` fetches. */
    aborted: array(abortedSchema),
    /** The first index point of each index page. */
    pages: array(struct({ offset: int64, position: int64, maxTimestampBefore: int64, points: int32, crc: uint32 })),
    timesSettled,
    /** For a replica: the producer state at the segment's base offset. Null if this node does not know it. */
    producersAtBase: tagged(1, 0, nullableArray(producerSchema), null),
    /** True if `producers` is complete. A replica may lack the producer state. */
    knowsProducers: tagged(2, 0, bool, true),
    /**
     * For a compacted segment: the offset below which it is fully compacted, so that no record there is superseded by
     * another record below that offset. -1 for other segments.
     */
    cleanedTo: tagged(3, 0, int64, -1),
    hasExactTimes: tagged(4, 0, bool, false),
  },
})

export type SealBody = Body<typeof sealBody>
type Summary = Omit<Draft<typeof sealBody>, 'pages'>

/** Writes the file atomically. */
export async function writeSealFile(
  disk: Disk,
  path: string,
  summary: Summary,
  points: Iterable<IndexPoint>,
): Promise<void> {
  await replaceFile(disk, path, encodeSealFile(summary, points))
}

export function encodeSealFile(summary: Summary, points: Iterable<IndexPoint>): Buffer[] {
  const encoder = new SealFileEncoder()
  for (const point of points) encoder.add(point)
  return encoder.finish(summary)
}

/** Encodes a seal file page by page, so that a large index need not be in memory at once. */
export class SealFileEncoder {
  readonly #pages: SealBody['pages'][number][] = []
  readonly #chunks = [fileHeader()]
  readonly #points: IndexPoint[] = []

  /** About as many bytes as `take` would return. */
  get bytes(): number {
    return this.#chunks.length * pageBytes
  }

  add(point: IndexPoint): void {
    if (this.#points.push(point) === pagePoints) this.#endPage()
  }

  /** Returns the next bytes of the file. */
  take(): Buffer[] {
    return this.#chunks.splice(0)
  }

  /** Returns the rest of the file. */
  finish(summary: Summary): Buffer[] {
    if (this.#points.length > 0) this.#endPage()
    const body = encodeRecord(sealBody, { ...summary, pages: this.#pages })
    return [...this.take(), body, fileFooter(headerBytes + this.#pages.length * pageBytes, body)]
  }

  #endPage(): void {
    const points = this.#points.splice(0)
    const page = encodePage(points)
    this.#chunks.push(page)
    this.#pages.push({ ...(points[0] as IndexPoint), points: points.length, crc: crc32c(page) })
  }
}

/** A sealed segment's summary and index, read on demand. */
export class SealFile {
  readonly body: SealBody
  readonly #path: string
  readonly #descriptors: FileDescriptorCache

  private constructor(path: string, descriptors: FileDescriptorCache, body: SealBody) {
    this.#path = path
    this.#descriptors = descriptors
    this.body = body
  }

  static async open(path: string, descriptors: FileDescriptorCache): Promise<SealFile> {
    const body = await descriptors.use(path, 'read', async file => {
      const size = await file.size()
      const footer = await readExactly(file, size - footerBytes, footerBytes, path)
      const position = checkFooter(footer, path)
      if (!(await readExactly(file, 0, headerBytes, path)).equals(fileHeader()))
        throw new TidelogError('CORRUPT', `${path} has no valid header`)
      const bytes = await readExactly(file, position, size - footerBytes - position, path)
      if (crc32c(bytes) !== footer.readUInt32BE(16))
        throw new TidelogError('CORRUPT', `${path} does not match its checksum`)
      return decodeOrThrowCorrupt(sealBody, bytes, path)
    })
    return new SealFile(path, descriptors, body)
  }

  /**
   * The same file with only what reads need of its summary: of the producers, those with an open transaction. With all
   * of them, the summaries that a consumer of many partitions needs would evict each other from their cache.
   */
  forReads(): SealFile {
    const producers = this.body.producers.filter(({ transactionStart }) => transactionStart >= 0)
    return new SealFile(this.#path, this.#descriptors, { ...this.body, producers, producersAtBase: null })
  }

  /** The last index point at or before an offset. */
  atOffset(offset: Offset): Promise<IndexPoint> {
    return this.#lastWhere(point => point.offset <= offset)
  }

  /** The last index point before which every timestamp is lower than `timestampMs`. */
  beforeTime(timestampMs: number): Promise<IndexPoint> {
    return this.#lastWhere(point => point.maxTimestampBefore < timestampMs)
  }

  /** The first index point after a file position. */
  async behind(position: Position): Promise<IndexPoint | null> {
    const { pages } = this.body
    const isBefore = (point: Point) => point.position <= position
    const count = countWhere(pages.length, i => isBefore(pages[i] as Point))
    for (let index = Math.max(count - 1, 0); index < pages.length; index++) {
      const { page, points } = await this.#page(index)
      const place = countWhere(points, i => isBefore(pointAt(page, i)))
      if (place < points) return pointAt(page, place)
    }
    return null
  }

  /** The index, one page at a time. */
  async *pages(): AsyncGenerator<IndexPoint[]> {
    for (const index of this.body.pages.keys()) {
      const { page, points } = await this.#page(index)
      yield Array.from({ length: points }, (_, i) => pointAt(page, i))
    }
  }

  /** `holds` must be true for a prefix of the points. Falls back to the first point. */
  async #lastWhere(holds: (point: Point) => boolean): Promise<IndexPoint> {
    const { pages, base } = this.body
    if (pages.length === 0) return { offset: base as Offset, position: 0 as Position, maxTimestampBefore: -1 }
    const { page, points } = await this.#page(Math.max(countWhere(pages.length, i => holds(pages[i] as Point)) - 1, 0))
    return pointAt(page, Math.max(countWhere(points, i => holds(pointAt(page, i))) - 1, 0))
  }

  async #page(index: number): Promise<{ readonly page: Buffer; readonly points: number }> {
    const entry = this.body.pages[index] as SealBody['pages'][number]
    const { indexPages } = this.#descriptors.memory
    const read = async (file: DiskFile) => {
      const page = await readExactly(file, headerBytes + index * pageBytes, pageBytes, this.#path)
      if (crc32c(page) !== entry.crc)
        throw new TidelogError('CORRUPT', `page ${index} of ${this.#path} does not match its checksum`)
      indexPages.set(entry, page, page.length)
      return page
    }
    const page = indexPages.get(entry) ?? (await this.#descriptors.use(this.#path, 'read', read))
    return { page, points: entry.points }
  }
}

type Point = Readonly<Record<keyof IndexPoint, number>>

function fileHeader(): Buffer {
  const header = Buffer.alloc(headerBytes)
  magic.copy(header, 0)
  header.writeUInt16BE(sealVersion, 8)
  return header
}

function fileFooter(bodyPosition: number, body: Buffer): Buffer {
  const footer = Buffer.alloc(footerBytes)
  magic.copy(footer, 0)
  footer.writeUInt16BE(sealVersion, 8)
  footer.writeUInt32BE(bodyPosition, 12)
  footer.writeUInt32BE(crc32c(body), 16)
  footer.writeUInt32BE(crc32c(footer.subarray(0, 28)), 28)
  return footer
}

/** Returns where the body starts. */
function checkFooter(footer: Buffer, path: string): number {
  const version = footer.readUInt16BE(8)
  if (!footer.subarray(0, 8).equals(magic) || footer.readUInt32BE(28) !== crc32c(footer.subarray(0, 28))) {
    throw new TidelogError('CORRUPT', `${path} has no valid footer`)
  }
  if (version !== sealVersion)
    throw new TidelogError('FORMAT', `${path} has version ${version}, which this program does not know`)
  return footer.readUInt32BE(12)
}

function encodePage(points: readonly IndexPoint[]): Buffer {
  const page = Buffer.alloc(pageBytes)
  points.forEach((point, i) => {
    writeInt64(page, point.offset, i * pointBytes)
    writeInt64(page, point.position, i * pointBytes + 8)
    writeInt64(page, point.maxTimestampBefore, i * pointBytes + 16)
  })
  return page
}

function pointAt(page: Buffer, i: number): IndexPoint {
  return {
    offset: readInt64(page, i * pointBytes) as Offset,
    position: readInt64(page, i * pointBytes + 8) as Position,
    maxTimestampBefore: readInt64(page, i * pointBytes + 16),
  }
}

async function readExactly(
  file: { read(target: Buffer, position: number): Promise<number> },
  position: number,
  length: number,
  path: string,
): Promise<Buffer> {
  if (position < 0 || length < 0) throw new TidelogError('CORRUPT', `${path} is too short`)
  // A cached page must not keep Node's shared pool of small buffers alive.
  const bytes = Buffer.allocUnsafeSlow(length)
  if ((await file.read(bytes, position)) < length) throw new TidelogError('CORRUPT', `${path} is too short`)
  return bytes
}
