/**
 * Reads a segment replica: from memory if its batches are still cached, and otherwise from its file. Every batch read
 * from a file is verified before it is returned, so a consumer gets the acknowledged bytes or an error, never anything
 * else. A caller that only forwards the bytes may get a file range instead, once that range has been verified
 * (`verified-ranges.ts`).
 */

import type { BufferPool } from '../base/buffer-pool.ts'
import type { Offset, Position } from '../base/ids.ts'
import { emptyRope, type Rope, ropeFrom, ropeOf } from '../base/rope.ts'
import { type BatchHeader, batchCrcMatches, batchHeaderBytes, readBatchHeader } from '../wire/record-batch.ts'
import { RecordsInFile } from '../wire/records-in-file.ts'
import type { FileDescriptorCache } from './descriptors.ts'
import { lend, type Slab } from './log-cache.ts'
import type { ReadAhead } from './read-ahead.ts'
import { BufferedFileReader } from './read-window.ts'
import type { SegmentReplica } from './segment-replica.ts'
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

/** What a read needs besides the replica. */
export interface ReadDeps {
  readonly descriptors: FileDescriptorCache
  readonly readBuffers: BufferPool
  readonly checked?: VerifiedRanges
  readonly readAhead?: ReadAhead | null
}

const nothing: SegmentRead = { error: 'NONE', records: emptyRope }
const corrupt: SegmentRead = { error: 'CORRUPT_MESSAGE', records: emptyRope }
const windowBytesMin = 64 * 1024
const windowBytesMax = 4 << 20
/** The distance between the batch boundaries that a read reports to its caller, for use by later reads. */
const borderBytes = 64 * 1024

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

/** A batch boundary in a segment file: the batch at `position` begins with `offset`. */
export interface BatchBoundary {
  readonly offset: Offset
  readonly position: Position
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
  const point = border ?? (await replica.pointAtOffset(request.from))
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
      const sound = new BatchContinuityCheck(replica, point.offset)
      const first = await seek(window, point.position, end, sound, header => endOf(header) > request.from)
      if (first === null || first.header.baseOffset > request.from) return corrupt
      const continuity = new BatchContinuityCheck(replica, first.header.baseOffset)
      return collect(window, first, end, { ...request, limit }, continuity, borders)
    })
  } finally {
    if (read.records.length === 0) release()
  }
  return read.records.length === 0 ? read : { ...read, release }
}

/** Collects whole, verified batches from `first` on, within one window of the file. */
async function collect(
  window: BufferedFileReader,
  first: BatchInFile,
  end: Position,
  request: SegmentReadRequest,
  sound: BatchContinuityCheck,
  borders: BatchBoundary[],
): Promise<FileRead> {
  // The offset limit is always a batch boundary, so a batch that seems to cross it has a corrupt header.
  if (endOf(first.header) > request.limit) return corrupt
  const bytesFirst = first.header.bytes
  if (bytesFirst > request.bytesMax && !request.minOne) return nothing
  const wanted = Math.min(Math.max(Math.min(request.bytesMax, windowBytesMax), bytesFirst), end - first.position)
  const atHand = window.loadedFrom(first.position)
  const isEnough = atHand >= bytesFirst && atHand * 2 >= wanted
  const loaded = await window.load(first.position, isEnough ? Math.min(atHand, wanted) : wanted)
  // If the file is shorter than expected, serve the batches that it still has.
  const bytes = loaded ?? (await window.load(first.position, window.loadedFrom(first.position)))
  if (bytes === null) return corrupt
  const checked = checkedPrefix(bytes, request.limit, sound, first.position, borders)
  if (checked === 0) return corrupt
  return { error: 'NONE', records: ropeOf(bytes.subarray(0, checked)), position: first.position }
}

/**
 * Returns the length of the prefix of `bytes` that consists of whole batches that match their checksums and end at or
 * below `limit`. `position` is the file position of `bytes`.
 */
function checkedPrefix(
  bytes: Buffer,
  limit: Offset,
  sound: BatchContinuityCheck,
  position: Position,
  borders: BatchBoundary[],
): number {
  let at = 0
  let end: Offset | null = null
  let noted = Number.NEGATIVE_INFINITY
  while (at + batchHeaderBytes <= bytes.length) {
    const header = readBatchHeader(bytes, at)
    if (header.bytes < batchHeaderBytes || at + header.bytes > bytes.length) break
    if (!sound.takes(header) || endOf(header) > limit) break
    if (!batchCrcMatches(ropeOf(bytes.subarray(at, at + header.bytes)), header)) break
    if (at - noted >= borderBytes) {
      borders.push({ offset: header.baseOffset, position: (position + at) as Position })
      noted = at
    }
    at += header.bytes
    end = endOf(header)
  }
  if (end !== null) borders.push({ offset: end, position: (position + at) as Position })
  return at
}

export interface BatchInFile {
  readonly header: BatchHeader
  readonly position: Position
}

/**
 * Returns the first batch from `position` on for which `satisfies` is true. Returns null at the end of the file, or if
 * the remaining headers are invalid.
 */
async function seek(
  window: BufferedFileReader,
  position: Position,
  end: Position,
  sound: BatchContinuityCheck,
  satisfies: (header: BatchHeader) => boolean,
): Promise<BatchInFile | null> {
  let at = position
  while (at + batchHeaderBytes <= end) {
    const bytes = await window.load(at, batchHeaderBytes)
    if (bytes === null) return null
    const header = readBatchHeader(bytes)
    if (!isPlausible(header, end - at) || !sound.takes(header)) {
      // One corrupt length must not hide the rest of the segment. Resume only at a boundary from the index, because a
      // record may contain bytes that resemble a batch.
      const next = await sound.nextKnownBorder(at)
      if (next === null) return null
      at = next
      continue
    }
    if (satisfies(header)) return { header, position: at }
    at = (at + header.bytes) as Position
  }
  return null
}

/**
 * Visits the batch headers of a segment file in `[from, to)`, until `visit` returns false. With `isChecked`, batches
 * are also verified against their checksums, because the caller skips some based on their headers.
 */
export async function walkFile(
  replica: SegmentReplica,
  descriptors: FileDescriptorCache,
  range: { readonly from: Position; readonly fromOffset: Offset; readonly to: Position; readonly isChecked?: boolean },
  visit: (found: BatchInFile) => boolean,
): Promise<void> {
  await descriptors.use(replica.logPath, 'read', async file => {
    const window = new BufferedFileReader(file, range.to, windowBytesMax)
    const sound = new BatchContinuityCheck(replica, range.fromOffset)
    let position = range.from
    for (;;) {
      const found = await seek(window, position, range.to, sound, () => true)
      if ((found?.position ?? range.to) > position) descriptors.onUnreadable(replica.logPath)
      if (found !== null && range.isChecked === true) {
        const bytes = await window.load(found.position, found.header.bytes)
        if (bytes === null || !batchCrcMatches(ropeOf(bytes), found.header)) descriptors.onUnreadable(replica.logPath)
      }
      if (found === null || !visit(found)) return
      position = (found.position + found.header.bytes) as Position
    }
  })
}

/** Reads and verifies the whole batch at a position that `walkFile` found. Returns null if it fails its checksum. */
export async function readBatchAt(
  replica: SegmentReplica,
  descriptors: FileDescriptorCache,
  found: BatchInFile,
): Promise<Rope | null> {
  return descriptors.use(replica.logPath, 'read', async file => {
    const bytes = Buffer.allocUnsafeSlow(found.header.bytes)
    const count = await file.read(bytes, found.position)
    const rope = ropeOf(bytes)
    if (count === bytes.length && batchCrcMatches(rope, found.header)) return rope
    descriptors.onUnreadable(replica.logPath)
    return null
  })
}

/**
 * Verifies the header fields that a batch's own checksum does not cover. Offsets must be contiguous, except for
 * recorded holes, and the leader epoch must be the segment's.
 */
class BatchContinuityCheck {
  readonly #replica: SegmentReplica
  #expected: Offset

  constructor(replica: SegmentReplica, expected: Offset) {
    this.#replica = replica
    this.#expected = expected
  }

  /** Whether the header is the expected next one. If so, advances the expected offset past it. */
  takes(header: BatchHeader): boolean {
    const base = header.baseOffset
    const isNext =
      base === this.#expected || this.#replica.holes.some(hole => hole.from === this.#expected && hole.to === base)
    if (!isNext || header.magic !== 2 || header.leaderEpoch !== this.#replica.leaderEpoch) return false
    this.#expected = endOf(header)
    return true
  }

  /** Returns the position of the next index point after `position`, and expects that point's offset next. */
  async nextKnownBorder(position: Position): Promise<Position | null> {
    const point = await this.#replica.pointBehind(position)
    if (point === null) return null
    this.#expected = point.offset
    return point.position
  }
}

export function endOf(header: Pick<BatchHeader, 'baseOffset' | 'lastOffsetDelta'>): Offset {
  return (header.baseOffset + header.lastOffsetDelta + 1) as Offset
}

function isPlausible(header: BatchHeader, bytesLeft: number): boolean {
  return (
    header.magic === 2 && header.bytes >= batchHeaderBytes && header.bytes <= bytesLeft && header.lastOffsetDelta >= 0
  )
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
