/**
 * One partition's log on this disk: the copies that this node has of the partition's segments. The chain's core writes them
 * (`copies.ts`) and says how far they are committed; the metadata says where the log starts. The layers above see this and
 * `LogStore`.
 *
 * Order of life: `recover` (once, after the journal was read) or `empty`; then copies come, grow, are sealed and given up, and
 * `partition-flush.ts` writes their files.
 */
import type { BufferPool } from '../base/buffer-pool.ts'
import type { Offset, SegmentId, TopicId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { transactionPart } from '../wire/control-batch.ts'
import type { BatchOwner, CachedBatch } from './batches-in-memory.ts'
import { CheckpointNote } from './checkpoint-note.ts'
import { copyNow, type FileNow } from './files-now.ts'
import type { LogStore } from './log-store.ts'
import { PartitionFiles } from './partition-files.ts'
import { PartitionFlush } from './partition-flush.ts'
import { cacheFolder, folderOfPartition, segmentPath } from './paths.ts'
import { noteBatch, type ProducerState, type ProducerTable, tableOf } from './producers.ts'
import { type Border, type FileRead, readFile, readSegment, type SegmentRead, type SegmentReadRequest } from './read.ts'
import { recoverPartition } from './recovery.ts'
import { type CopyRecord, SegmentCopy } from './segment-copy.ts'
import { type SegmentSummary, segmentSummary, summaryOfFile } from './segment-summary.ts'
import type { WriteOrder } from './write-order.ts'

export interface PartitionLogOptions {
  readonly store: LogStore
  readonly topicId: TopicId
  readonly index: number
  readonly indexIntervalBytes: () => number
  /** Acknowledge a batch when it is written, before its sync. */
  readonly isRelaxed: () => boolean
  /** Below this a copy's batches stay for ever, and go to its file. Null where nobody knows, as at a start. */
  readonly committedEnd: (copy: SegmentCopy) => Offset | null
  /** Told which of the core's writes are durable. */
  readonly writes: WriteOrder
}

export interface ReadRequest {
  readonly from: Offset
  readonly bytesMax: number
  readonly minOne: boolean
  /** See `SegmentReadRequest`. */
  readonly isUnseen?: boolean
}

export class PartitionLog implements BatchOwner {
  readonly store: LogStore
  readonly topicId: TopicId
  readonly index: number
  readonly folder: string
  readonly options: PartitionLogOptions
  /** Of `__consumer_offsets`: groups join and commit even when the disk is full, within the bounds of `LogStore.hasRoom`. */
  hasCommits = false
  /** How many notes of a segment's copies wait behind batches in the journal. */
  readonly notesBehindBatches = new Map<SegmentId, number>()
  readonly flush = new PartitionFlush(this)
  #madeFiles: PartitionFiles | null = null
  /** In order of their bases. Any may be open, and some of the partition's may be missing. */
  #copies: SegmentCopy[]
  /** So many from the first on are complete; there may be more. */
  #doneCount = 0
  /** Given up, and their files may still be there. */
  readonly #leaving = new Map<SegmentCopy, Promise<void> | null>()
  #logStartOffset: Offset
  #highWatermark: Offset

  private constructor(options: PartitionLogOptions, copies: SegmentCopy[] = [], logStartOffset = 0 as Offset) {
    this.store = options.store
    this.topicId = options.topicId
    this.index = options.index
    this.options = options
    this.folder = folderOfPartition(options.topicId, options.index)
    this.#copies = copies
    this.#logStartOffset = logStartOffset
    this.#highWatermark = logStartOffset
  }

  /** Makes the log out of what is known of its copies, of the files in its folder by their names, and of what the journal holds. */
  static async recover(
    options: PartitionLogOptions,
    records: readonly CopyRecord[],
    logStartOffset: Offset,
    names: ReadonlySet<string>,
  ): Promise<PartitionLog> {
    const recovered = await recoverPartition(options, records, logStartOffset, names)
    const log = new PartitionLog(options, recovered.copies, logStartOffset)
    options.store.register(log)
    await recovered.load(log)
    log.flush.request()
    return log
  }

  /** Of a partition of which nothing is on this disk yet. */
  static empty(options: PartitionLogOptions): PartitionLog {
    const log = new PartitionLog(options)
    options.store.register(log)
    return log
  }

  /** When they are first needed: thin runs stay in the journal for long. */
  get files(): PartitionFiles {
    this.#madeFiles ??= new PartitionFiles(this.store, this.folder, this.options.indexIntervalBytes)
    return this.#madeFiles
  }

  get copies(): readonly SegmentCopy[] {
    return this.#copies
  }

  get logStartOffset(): Offset {
    return this.#logStartOffset
  }

  get highWatermark(): Offset {
    return this.#highWatermark
  }

  get isRelaxed(): boolean {
    return this.options.isRelaxed()
  }

  /** Whether a batch of `bytes` may come in now; `onRoom` says when to ask again. */
  hasRoom(bytes: number): boolean {
    return this.store.hasRoom(bytes, this.hasCommits)
  }

  get isDiskFull(): boolean {
    return this.store.isDiskFull
  }

  onRoom(waiter: () => void): () => void {
    return this.store.onRoom(waiter)
  }

  batchWritten(batch: CachedBatch): void {
    if (this.isRelaxed) this.options.writes.written(batch)
  }

  batchDurable(batch: CachedBatch): void {
    const { copy } = batch
    if (batch.isCut || copy.isDropped) this.letGo(batch)
    else {
      copy.settle(batch)
      copy.noteReadable(batch)
      // Where it was committed before this disk had it, nothing else tells the flusher.
      if (batch.end <= this.#highWatermark || copy.end !== null) this.store.flusher.add(this.flush)
    }
    const { writes } = this.options
    const { straight } = this.store
    // What goes straight to files takes longer, and others are not to wait for it.
    const isEarly = batch.isCommit || straight.areAny
    if (isEarly && !batch.isCut && !copy.isDropped) writes.doneBeforeOthers(batch)
    else writes.done(batch.write)
    straight.batchDurable(batch)
  }

  /** A batch that the file will not have is not kept any longer. */
  letGo(batch: CachedBatch): void {
    batch.unpin()
    this.store.cache.dropUnflushed(batch.cached)
  }

  /** Whole batches of one copy; nothing at or above `limit`. */
  readCopy(copy: SegmentCopy, request: ReadRequest, limit: Offset): SegmentRead | Promise<SegmentRead> {
    const read = readSegment(copy, this.store, { ...request, limit })
    if (!(read instanceof Promise)) return read
    copy.beginRead()
    return read.finally(() => copy.endRead())
  }

  /** What its file has, in memory of `buffers`, for whoever keeps it for long; `border` as `readFile` has it. */
  async readFileOf(
    copy: SegmentCopy,
    request: SegmentReadRequest,
    buffers: BufferPool,
    border: Border | null,
  ): Promise<FileRead> {
    copy.beginRead()
    try {
      return await readFile(copy, { descriptors: this.store.descriptors, readBuffers: buffers }, request, border)
    } finally {
      copy.endRead()
    }
  }

  /** The copy that holds an offset, if any does. */
  copyAt(offset: Offset): SegmentCopy | null {
    let low = 0
    let high = this.#copies.length
    while (high - low > 1) {
      const middle = (low + high) >>> 1
      if ((this.#copies[middle] as SegmentCopy).base <= offset) low = middle
      else high = middle
    }
    return this.#copies[low] ?? null
  }

  newCopy(record: CopyRecord, producers: ProducerTable | null): SegmentCopy {
    return new SegmentCopy({
      record,
      path: segmentPath(record.isCache === true ? cacheFolder : this.folder, record),
      descriptors: this.store.descriptors,
      indexIntervalBytes: this.options.indexIntervalBytes(),
      producers,
    })
  }

  /** A copy begins. Two may share a base, when one was empty and was replaced. A rebuilt one takes the old one's place. */
  insert(copy: SegmentCopy): void {
    const at = this.#copies.findLastIndex(({ base, id }) => base < copy.base || (base === copy.base && id < copy.id))
    this.#copies.splice(at + 1, this.#copies[at + 1]?.id === copy.id ? 1 : 0, copy)
    this.#doneCount = Math.min(this.#doneCount, at + 1)
  }

  /** A copy is given up: its files are all that is left of it. */
  forgetCopy(copy: SegmentCopy): void {
    copy.isDropped = true
    this.#copies = this.#copies.filter(one => one !== copy)
    this.#doneCount = 0
    this.#leaving.set(copy, null)
    for (const batch of copy.batches.dropUnflushed()) {
      // What is still in flight is let go when the journal settles it.
      if (batch.end <= copy.durableEnd) this.letGo(batch)
    }
    this.store.straight.forget(copy)
    this.store.checked.forget(copy)
  }

  /**
   * Makes durable what is known of producers where the log goes on behind a copy that was given up, if nothing but that copy's
   * files says it. `durable` may run at once.
   */
  inheritProducers(from: SegmentCopy, durable: () => void): void {
    const heir = this.firstUnflushed()
    const before = heir === null ? undefined : this.#copies[this.#copies.indexOf(heir) - 1]
    if (
      heir?.producers == null ||
      heir.isCache ||
      heir.base < from.base ||
      (before !== undefined && before.base >= from.base)
    ) {
      durable()
      return
    }
    const producers = [...heir.producers.values()]
    this.store.journal.append(new CheckpointNote(heir, producers, { allProducers: true, durable }))
  }

  /**
   * Removes the files, once nobody reads them. May be called again: when the disk did not let it finish, it tries anew; when they are gone,
   * the segment may have come back, and files of the same names are its own.
   */
  removeCopy(copy: SegmentCopy): Promise<void> {
    const underWay = this.#leaving.get(copy)
    if (underWay !== null) return underWay ?? Promise.resolve()
    const removing = this.#removeFiles(copy)
    this.#leaving.set(copy, removing)
    return removing
  }

  async #removeFiles(copy: SegmentCopy): Promise<void> {
    try {
      const unread = copy.untilUnread()
      if (unread !== null) await unread
      await this.files.remove([copy])
      this.#leaving.delete(copy)
    } catch (error) {
      this.#leaving.set(copy, null)
      throw error
    }
  }

  /** Files of a copy that was given up go a while later; of one that has come back they must go before it has its own. */
  async removeFormer({ id }: SegmentCopy): Promise<void> {
    for (const former of [...this.#leaving.keys()]) if (former.id === id) await this.removeCopy(former)
  }

  get hasDroppedFiles(): boolean {
    return this.#leaving.size > 0
  }

  /** Copies that were given up are there until the journal knows that. */
  filesNow(): FileNow[] {
    return [...this.#copies, ...this.#leaving.keys()].filter(copy => !copy.isCache).flatMap(copyNow)
  }

  /** Nothing of it is on this disk, but for a folder. */
  get isGone(): boolean {
    return this.#copies.length === 0 && this.#leaving.size === 0
  }

  /** Readers see everything below; it never goes back. */
  advanceTo(highWatermark: Offset): void {
    this.#highWatermark = Math.max(this.#highWatermark, highWatermark) as Offset
    for (let i = this.#copies.length - 1; i >= 0; i--) {
      const copy = this.#copies[i] as SegmentCopy
      copy.noteReadableTo(this.#highWatermark)
      if (copy.base < this.#highWatermark && copy.durableEnd === copy.nextOffset) break
    }
    this.flush.request()
  }

  /** Of a copy up to an offset; null where it cannot be read. */
  async summaryOf(copy: SegmentCopy, end: Offset): Promise<SegmentSummary | null> {
    return copy.holding(async () => {
      if (copy.isFlushed) await copy.seal()
      return segmentSummary(copy, end) ?? summaryOfFile(copy, this.store.descriptors, end)
    })
  }

  /** Moves the log start; nothing below it is served any more. */
  advanceStart(offset: Offset): void {
    invariant(
      offset >= this.#logStartOffset && offset <= this.#highWatermark,
      'the log start moves forward within the log',
    )
    this.#logStartOffset = offset
  }

  /** What is known of producers with all that a copy holds up to `to`; null where it is not known where the segment begins. */
  producersOf(copy: SegmentCopy, to = copy.nextOffset): readonly ProducerState[] | null {
    if (copy.producers === null) return null
    const producers = tableOf(copy.producers.values())
    const nowMs = this.store.io.clock.nowMs()
    for (const { header, base, end, body } of copy.batches.unflushed()) {
      if (end <= to) noteBatch(producers, header, base, end, nowMs, transactionPart(header, body))
    }
    return [...producers.values()]
  }

  /** Makes durable what recovery found out about a copy. */
  async saveProgress(copy: SegmentCopy): Promise<void> {
    const producers = [...(copy.producers?.values() ?? [])]
    await new Promise<void>(durable => this.store.journal.append(new CheckpointNote(copy, producers, { durable })))
  }

  /** Copies are completed in any order: one that is not may lie before others that are. */
  *unflushed(): IterableIterator<SegmentCopy> {
    for (let i = this.firstUndone(); i < this.#copies.length; i++) {
      const copy = this.#copies[i] as SegmentCopy
      if (copy.isUnflushed) yield copy
    }
  }

  /** Index of the first copy that may lack its seal file. */
  firstUndone(): number {
    while (this.#copies[this.#doneCount]?.isFlushed === true) this.#doneCount++
    return this.#doneCount
  }

  /** Behind all that are complete. */
  firstUnflushed(): SegmentCopy | null {
    const from = this.#copies.findLastIndex(copy => copy.isFlushed) + 1
    return this.#copies.find((copy, i) => i >= from && !copy.isDropped) ?? null
  }
}
