/**
 * Reads and verifies the next part of a segment file while a consumer is busy with the previous one. A consumer has one
 * fetch in flight, so without read-ahead the disk and the consumer would wait for each other.
 *
 * Each large read leaves a bookmark at its end. A read that starts at a bookmark with the same size limit is
 * sequential. It triggers a read-ahead if it comes within `keepMs`. Flushed bytes never change, so a result stays valid as long as its replica
 * exists. A failed read-ahead is ignored: the consumer's own read then finds the cause.
 *
 * Limits: `bytesMax` of memory, `atOnceMax` disk reads in flight and `bookmarksMax` bookmarks. Beyond them, consumers
 * get no read-ahead. An unused bookmark is dropped after one to two times `keepMs`.
 */
import type { Offset } from '../../base/ids.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { BatchBoundary } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import {
  type ReadDeps,
  readFile,
  readFileWithoutReporting,
  type SegmentRead,
  type SegmentReadRequest,
  windowBytesFor,
} from './read.ts'
import { type BoundedRead, RecentReads } from './recent-reads.ts'

export interface ReadAheadSettings {
  /** Shorter reads are left to the kernel's own read-ahead. */
  readonly readBytesMin: number
  readonly bytesMax: number
  /** The memory of the reads that are kept for other consumers. */
  readonly sharedBytesMax: number
}

export const keepMs = 2_000
export const bookmarksMax = 1024
/** The most read-aheads in flight. Kept low because the journal's writes need the same few I/O threads. */
const atOnceMax = 2

interface Bookmark {
  readonly replica: SegmentReplica
  readonly border: BatchBoundary
  /** The request of the consumer's previous read, which ended at this file position. */
  readonly request: SegmentReadRequest
  /** Null until the read-ahead has started. Resolves to null if it failed. */
  reading: Promise<BoundedRead | null> | null
  readonly leftAtMs: number
  isOld: boolean
}

export class ReadAhead {
  /** How many reads found their records already read ahead or in flight. */
  hits = 0
  readonly #settings: ReadAheadSettings
  readonly #deps: ReadDeps
  readonly #clock: Clock
  readonly #recent: RecentReads
  readonly #bookmarks = new Map<string, Bookmark>()
  /**
   * Read-aheads that have not started yet, in order. Each counts as a reader of its replica and has its memory
   * reserved.
   */
  readonly #waiting = new Set<Bookmark>()
  #underWay = 0
  #reservedBytes = 0
  #timer: Timer | null = null
  #isClosed = false

  constructor(settings: ReadAheadSettings, deps: ReadDeps, clock: Clock) {
    this.#settings = settings
    this.#deps = deps
    this.#clock = clock
    this.#recent = new RecentReads(settings.sharedBytesMax)
  }

  /** Like `readFile`, with read-ahead. */
  async read(replica: SegmentReplica, request: SegmentReadRequest): Promise<SegmentRead> {
    if (request.bytesMax < this.#settings.readBytesMin) return readFile(replica, this.#deps, request)
    const bookmark = this.#take(replica, request)
    // What is read ahead for a slower consumer could be dropped before it comes back.
    const isPrompt = bookmark !== null && this.#clock.monotonicMs() - bookmark.leftAtMs < keepMs
    const read =
      (await this.#readyAt(bookmark, request)) ??
      (await this.#readShared(readFile, replica, request, bookmark?.border ?? null))
    // Do not read ahead after a batch that exceeds the requested size, because the next one would probably not fit
    // either.
    const fits = read.records.length <= Math.min(request.bytesMax, windowBytesFor(request.bytesMax))
    const end = read.borders.at(-1)
    if (end !== undefined && fits) this.#leave(replica, end, request, isPrompt)
    return read
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    this.#recent.clear()
    for (const key of this.#bookmarks.keys()) this.#drop(key)
  }

  /**
   * Removes and returns the saved end position (bookmark) of the earlier read that this request continues. Returns null
   * if there is none.
   */
  #take(replica: SegmentReplica, { from, bytesMax }: SegmentReadRequest): Bookmark | null {
    const key = keyOf(replica, from)
    const bookmark = this.#bookmarks.get(key)
    if (bookmark?.replica !== replica || bookmark.request.bytesMax !== bytesMax) return null
    this.#bookmarks.delete(key)
    this.#stopWaiting(bookmark)
    return bookmark
  }

  async #readyAt(bookmark: Bookmark | null, { limit }: SegmentReadRequest): Promise<BoundedRead | null> {
    if (bookmark?.reading == null) return null
    const read = await bookmark.reading
    this.#reservedBytes -= memoryOf(bookmark)
    // This read's offset limit may be lower than the one used for the read-ahead, as with `read_committed`. Records
    // that are known to be lost are never served.
    const end = read?.borders.at(-1)
    if (end !== undefined && end.offset <= limit && bookmark.replica.holes.length === 0) {
      this.hits++
      return read
    }
    read?.release?.()
    return null
  }

  #readShared(
    read: typeof readFileWithoutReporting,
    replica: SegmentReplica,
    request: SegmentReadRequest,
    border: BatchBoundary | null,
  ): Promise<BoundedRead> {
    return this.#recent.read(replica, request, async () => {
      const borders: BatchBoundary[] = []
      const found = await read(replica, this.#deps, request, border, borders)
      this.#sweepLater()
      return { ...found, borders }
    })
  }

  #leave(replica: SegmentReplica, border: BatchBoundary, request: SegmentReadRequest, isPrompt: boolean): void {
    const key = keyOf(replica, border.offset)
    const hasMore = border.offset < Math.min(request.limit, replica.cachedFrom) && replica.holes.length === 0
    if (!hasMore || this.#isClosed || this.#bookmarks.has(key) || this.#bookmarks.size >= bookmarksMax) return
    const bookmark: Bookmark = {
      replica,
      border,
      request,
      reading: null,
      leftAtMs: this.#clock.monotonicMs(),
      isOld: false,
    }
    this.#bookmarks.set(key, bookmark)
    this.#sweepLater()
    if (!isPrompt || replica.isDropped || this.#reservedBytes + memoryOf(bookmark) > this.#settings.bytesMax) return
    this.#reservedBytes += memoryOf(bookmark)
    replica.beginRead()
    this.#waiting.add(bookmark)
    this.#beginNext()
  }

  #beginNext(): void {
    for (const bookmark of this.#waiting) {
      if (this.#underWay >= atOnceMax) return
      if (bookmark.replica.isDropped) this.#stopWaiting(bookmark)
      else {
        this.#waiting.delete(bookmark)
        bookmark.reading = this.#readAhead(bookmark)
      }
    }
  }

  async #readAhead({ replica, border, request }: Bookmark): Promise<BoundedRead | null> {
    const bytesMax = Math.min(request.bytesMax, windowBytesFor(request.bytesMax))
    const next = { ...request, from: border.offset, bytesMax, minOne: false }
    this.#underWay++
    const read = await this.#readShared(readFileWithoutReporting, replica, next, border).catch(() => null)
    this.#underWay--
    replica.endRead()
    this.#beginNext()
    return read
  }

  #stopWaiting(bookmark: Bookmark): void {
    if (!this.#waiting.delete(bookmark)) return
    this.#reservedBytes -= memoryOf(bookmark)
    bookmark.replica.endRead()
  }

  #sweepLater(): void {
    if (!this.#isClosed) this.#timer ??= this.#clock.setTimer(keepMs, () => this.#sweep())
  }

  #sweep(): void {
    this.#recent.sweep()
    for (const [key, bookmark] of this.#bookmarks) {
      if (bookmark.isOld) this.#drop(key)
      bookmark.isOld = true
    }
    this.#timer = null
    if (this.#bookmarks.size > 0 || this.#recent.bytes > 0) this.#sweepLater()
  }

  #drop(key: string): void {
    const bookmark = this.#bookmarks.get(key) as Bookmark
    this.#bookmarks.delete(key)
    this.#stopWaiting(bookmark)
    void bookmark.reading?.then(read => {
      read?.release?.()
      this.#reservedBytes -= memoryOf(bookmark)
    })
  }
}

const keyOf = (replica: SegmentReplica, offset: Offset) => `${replica.logPath}@${offset}`

/** The memory that a read-ahead takes. The buffer pool rounds sizes up to a power of two. */
const memoryOf = ({ request }: Bookmark) => 2 ** Math.ceil(Math.log2(windowBytesFor(request.bytesMax)))
