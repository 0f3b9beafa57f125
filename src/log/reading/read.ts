/**
 * Reads a segment replica: from memory if its batches are still cached, and otherwise from its file. Every batch read
 * from a file is verified before it is returned, so a consumer gets the acknowledged bytes or an error, never anything
 * else. A caller that only forwards the bytes may get a file range instead, once that range has been verified
 * (`verified-ranges.ts`).
 */

import type { BufferPool } from '../../base/buffer-pool.ts'
import type { Offset, Position } from '../../base/ids.ts'
import { emptyRope, type Rope, ropeFrom, ropeOf } from '../../base/rope.ts'
import { RecordsInFile } from '../../wire/records-in-file.ts'
import { verifyBatches } from '../../wire/verify-batches.ts'
import { BufferedFileReader } from '../disk/read-window.ts'
import type { FileDescriptorCache } from '../segments/descriptors.ts'
import { lend, type Slab } from '../segments/log-cache.ts'
import { endOf, gapBytesMax, headerAt, scanFile } from '../segments/scan.ts'
import type { BatchBoundary, IndexPoint } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import type { VerifiedRanges } from './verified-ranges.ts'

export interface SegmentRead {
  /** CORRUPT_MESSAGE means that the batch at `from` is lost or fails its checksum. */
  readonly error: 'NONE' | 'CORRUPT_MESSAGE'
  /** Whole batches; the first may start below `from`. */
  readonly records: Rope
  /**
   * Call this when the bytes are no longer used, so that their memory is reused. If it is never called, the memory is
   * just left to the garbage collector.
   */
  readonly release?: () => void
}

export interface SegmentReadRequest {
  readonly from: Offset
  /** Nothing at or above this offset is returned. */
  readonly limit: Offset
  readonly bytesMax: number
  /** Return the first batch however large it is. */
  readonly minOne: boolean
  /** True if the caller only forwards the records without reading them. The result may then be `RecordsInFile`. */
  readonly isUnseen?: boolean
}

/** Reads like `readFile`, but may have read the batches in advance (`read-ahead.ts`). */
export interface AheadReader {
  read(replica: SegmentReplica, request: SegmentReadRequest, borders?: BatchBoundary[]): Promise<SegmentRead>
}

/** What a read needs besides the replica. */
export interface ReadDeps {
  readonly descriptors: FileDescriptorCache
  readonly readBuffers: BufferPool
  readonly checked?: VerifiedRanges
  readonly readAhead?: AheadReader | null
}

const nothing: SegmentRead = { error: 'NONE', records: emptyRope }
const corrupt: SegmentRead = { error: 'CORRUPT_MESSAGE', records: emptyRope }
const unknownMs = Number.POSITIVE_INFINITY
const windowBytesMin = 64 * 1024
const windowBytesMax = 4 << 20

export function readSegment(
  replica: SegmentReplica,
  deps: ReadDeps,
  request: SegmentReadRequest,
): SegmentRead | Promise<SegmentRead> {
  if (request.from >= replica.cachedFrom) return readCached(replica, request)
  const { checked } = deps
  if (request.isUnseen === true && checked !== undefined) return readUnseen(replica, { ...deps, checked }, request)
  return deps.readAhead?.read(replica, request) ?? readFile(replica, deps, request)
}

/**
 * Returns a file range if it was verified before. Otherwise reads and verifies the batches, and remembers the range as
 * verified.
 */
async function readUnseen(
  replica: SegmentReplica,
  deps: ReadDeps & { readonly checked: VerifiedRanges },
  request: SegmentReadRequest,
): Promise<SegmentRead> {
  const { checked, descriptors } = deps
  const found = checked.find(replica, { ...request, bytesMax: Math.min(request.bytesMax, windowBytesMax) })
  if (found !== null) {
    const file = await descriptors.use(replica.logPath, 'read', async file => (await file.lend?.()) ?? null)
    if (file !== null) {
      const failed = () => checked.forget(replica)
      const { from, to } = found
      const place = { file, position: from.position, length: to.position - from.position, end: to.offset, failed }
      return { error: 'NONE', records: new RecordsInFile(place), release: () => file.giveBack() }
    }
  }
  const borders: BatchBoundary[] = []
  const read = await (deps.readAhead?.read(replica, request, borders) ??
    readFile(replica, deps, request, null, borders))
  checked.note(replica, borders)
  return read
}

function readCached(replica: SegmentReplica, request: SegmentReadRequest): SegmentRead {
  const limit = limitBeforeHoles(replica, request)
  if (limit === null) return corrupt
  const chunks: Buffer[] = []
  const slabs: Slab[] = []
  let bytes = 0
  for (const batch of replica.batches.from(request.from)) {
    bytes += batch.body.length
    const mayBeFirst = request.minOne && chunks.length === 0
    if (batch.end > limit || (bytes > request.bytesMax && !mayBeFirst)) break
    for (const chunk of batch.body.chunks) chunks.push(chunk)
    for (const slab of batch.cached.slabs) if (slabs.at(-1) !== slab) slabs.push(slab)
  }
  if (chunks.length === 0) return nothing
  return { error: 'NONE', records: ropeFrom(chunks), release: lend(slabs) }
}

export interface FileRead extends SegmentRead {
  /** The file position of the records. */
  readonly position?: Position
}

/**
 * Reads from the segment file, even if the batches are also in memory. `border` is a known batch boundary at or before
 * `from`, if the caller has one. `borders` receives boundaries of the returned batches, including the first and the
 * last.
 */
export async function readFile(
  replica: SegmentReplica,
  deps: ReadDeps,
  request: SegmentReadRequest,
  border: BatchBoundary | null = null,
  borders: BatchBoundary[] = [],
): Promise<FileRead> {
  const read = await readChecked(replica, deps, request, border, borders)
  if (read.error === 'NONE') return read
  deps.checked?.forget(replica)
  deps.descriptors.onUnreadable(replica.logPath)
  return read
}

/** How many bytes of a file one read loads into memory, unless a single batch is longer. */
export const windowBytesFor = (bytesMax: number): number => Math.min(Math.max(bytesMax, windowBytesMin), windowBytesMax)

/** Like `readFile`, but does not notify `onUnreadable` of a corrupt batch. */
export async function readChecked(
  replica: SegmentReplica,
  deps: ReadDeps,
  request: SegmentReadRequest,
  border: BatchBoundary | null,
  borders: BatchBoundary[],
): Promise<FileRead> {
  if (limitBeforeHoles(replica, request) === null) return corrupt
  const point =
    border === null ? await replica.pointAtOffset(request.from) : { maxTimestampBefore: unknownMs, ...border }
  // The index lookup may have loaded the seal file, which can list more holes.
  const limit = limitBeforeHoles(replica, request)
  if (limit === null) return corrupt
  const end = replica.progress.flushedBytes
  const windowBytes = windowBytesFor(request.bytesMax)
  let buffer = deps.readBuffers.take(Math.min(windowBytes, end - point.position))
  /** A batch that exceeds the requested size is still returned whole, in a larger buffer. */
  const larger = (bytes: number) => {
    // Allocate before releasing: if the allocation fails, the old buffer is still released at the end.
    const next = deps.readBuffers.take(bytes)
    buffer.giveBack()
    buffer = next
    return buffer.bytes
  }
  const release = () => buffer.giveBack()
  let read: FileRead = corrupt
  try {
    read = await deps.descriptors.use(replica.logPath, 'read', async file => {
      const window = new BufferedFileReader(file, end, windowBytes, buffer.bytes, larger)
      const first = point.offset === request.from ? point : await seek(replica, window, point, request.from)
      return collect(replica, window, first, { ...request, limit }, borders)
    })
  } finally {
    if (read.records.length === 0) release()
  }
  return read.records.length === 0 ? read : { ...read, release }
}

/** Scans to the batch with offset `from`, and adds the points on the way to a sparse index. */
async function seek(replica: SegmentReplica, window: BufferedFileReader, start: IndexPoint, from: Offset) {
  const { end, points } = await scanFile(replica, window, start, { limit: from })
  if (start.maxTimestampBefore === unknownMs) return end
  const { index } = replica
  if (index !== null && start.position < index.sparseTo) index.insert(points)
  replica.longestScanBytes = Math.max(replica.longestScanBytes, end.position - start.position)
  return end
}

/** Collects whole, verified batches from `first` on, within one window of the file. */
async function collect(
  replica: SegmentReplica,
  window: BufferedFileReader,
  first: IndexPoint,
  request: SegmentReadRequest,
  borders: BatchBoundary[],
): Promise<FileRead> {
  const { position } = first
  const header = await headerAt(replica, window, position, first.offset)
  // The offset limit is always a batch boundary, so a batch that seems to cross it has a corrupt header.
  if (header === null || header.baseOffset > request.from || endOf(header) > request.limit) return corrupt
  if (endOf(header) <= request.from) return corrupt
  if (header.bytes > request.bytesMax && !request.minOne) return nothing
  const wanted = Math.min(Math.max(Math.min(request.bytesMax, windowBytesMax), header.bytes), window.end - position)
  const atHand = window.loadedFrom(position)
  const isEnough = atHand >= header.bytes && atHand * 2 >= wanted
  const loaded = await window.load(position, isEnough ? Math.min(atHand, wanted) : wanted)
  // If the file is shorter than expected, serve the batches that it still has.
  const bytes = loaded ?? (await window.load(position, window.loadedFrom(position)))
  if (bytes === null) return corrupt
  const points = verifiedPoints(replica, bytes, { ...first, offset: header.baseOffset }, request.limit)
  const end = points.at(-1) as IndexPoint
  if (end.position === position) return corrupt
  borders.push(...points)
  if (end.maxTimestampBefore !== unknownMs) replica.index?.noteRead(request.from, end)
  return { error: 'NONE', records: ropeOf(bytes.subarray(0, end.position - position)), position }
}

/** Verifies `bytes`, which begin at `start`. Returns batch boundaries from there to the end of the valid batches. */
function verifiedPoints({ leaderEpoch }: SegmentReplica, bytes: Buffer, start: IndexPoint, limit: Offset) {
  const points = [start]
  for (let point = start; ; points.push(point)) {
    const rest = bytes.subarray(point.position - start.position)
    const run = verifyBatches(rest, { base: point.offset, leaderEpoch, limit, enoughBytes: gapBytesMax })
    if (run.bytes === 0) return points
    const maxTimestampBefore = Math.max(point.maxTimestampBefore, run.maxTimestamp)
    point = { offset: run.end, position: (point.position + run.bytes) as Position, maxTimestampBefore }
  }
}

/**
 * The offset at which a read must stop: its limit, or the next hole (a range of lost offsets). Null if the read starts
 * inside a hole.
 */
function limitBeforeHoles(replica: SegmentReplica, request: SegmentReadRequest): Offset | null {
  let limit = request.limit
  for (const hole of replica.holes) {
    if (request.from >= hole.from && request.from < hole.to) return null
    if (hole.from > request.from && hole.from < limit) limit = hole.from
  }
  return limit
}
