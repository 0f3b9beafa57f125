/**
 * One partition's log on this disk: this node's replicas of the partition's segments. The replication state machine in
 * `chain/` writes them (`replicas.ts`) and reports how far they are committed. The metadata sets the log start offset.
 * The layers above use only this class and `LogManager`.
 *
 * Lifecycle: created by `recover` (once, after the journal replay) or `empty`. Replicas are then opened, appended to,
 * sealed and dropped, and `log/flushing/partition-flush.ts` writes their files.
 */
import type { BufferPool } from '../base/buffer-pool.ts'
import type { Offset, SegmentId, TopicId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { transactionPart } from '../wire/control-batch.ts'
import { recoverLog } from './crash-recovery/recovery.ts'
import { cacheFolder, folderOfPartition, segmentPath } from './disk/paths.ts'
import type { DurableWriteTracker } from './durable-write-tracker.ts'
import { type FileNow, replicaFilesNow } from './files-now.ts'
import { CheckpointJournalEntry } from './flushing/checkpoint-entry.ts'
import { PartitionFiles } from './flushing/partition-files.ts'
import { PartitionFlusher } from './flushing/partition-flush.ts'
import type { LogManager } from './log-manager.ts'
import { byProducerId, noteBatch, type ProducerState, type ProducerStates } from './producers/producers.ts'
import { type FileRead, readFile, readSegment, type SegmentRead, type SegmentReadRequest } from './reading/read.ts'
import type { BatchOwner } from './segments/batches-in-memory.ts'
import { gapBytesMax } from './segments/scan.ts'
import type { BatchBoundary } from './segments/segment-index.ts'
import type { BatchInMemory } from './segments/segment-replica.ts'
import { type ReplicaRecord, SegmentReplica } from './segments/segment-replica.ts'
import { type SegmentSummary, segmentSummary, summaryOfFile } from './segments/segment-summary.ts'

export interface PartitionLogOptions {
  readonly logManager: LogManager
  readonly topicId: TopicId
  readonly index: number
  readonly indexIntervalBytes: () => number
  /** Acknowledge a batch when it is written, before its sync. */
  readonly isRelaxed: () => boolean
  /**
   * The offset below which a replica's batches are committed and may be flushed to its file. Null if not known yet, as
   * during startup.
   */
  readonly committedEnd: (replica: SegmentReplica) => Offset | null
  /** Is notified when a write that the replication state machine requested is durable. */
  readonly writes: DurableWriteTracker
}

export interface ReadRequest {
  readonly from: Offset
  readonly bytesMax: number
  readonly minOne: boolean
  /** See `SegmentReadRequest`. */
  readonly byThread?: boolean
}

export class PartitionLog implements BatchOwner<SegmentReplica> {
  readonly logManager: LogManager
  readonly topicId: TopicId
  readonly index: number
  readonly folder: string
  readonly options: PartitionLogOptions
  /**
   * True for `__consumer_offsets`. Groups can join and commit even when the disk is full, within the limits of
   * `LogManager.hasRoom`.
   */
  hasCommits = false
  /**
   * For each segment, how many journal entries about its replica (such as a fence or truncation) wait behind batches in
   * the journal's queue.
   */
  readonly notesBehindBatches = new Map<SegmentId, number>()
  readonly flush: PartitionFlusher = new PartitionFlusher(this)
  #madeFiles: PartitionFiles | null = null
  /** Sorted by base offset. Any replica may be open, and some of the partition's segments may be missing. */
  #replicas: SegmentReplica[]
  /** This many leading replicas have their seal files. Later ones may have theirs too. */
  #doneCount = 0
  /** Dropped replicas whose files may still exist, each with its removal if one is in progress. */
  readonly #leaving = new Map<SegmentReplica, Promise<void> | null>()
  #logStartOffset: Offset
  #highWatermark: Offset

  private constructor(options: PartitionLogOptions, replicas: SegmentReplica[] = [], logStartOffset = 0 as Offset) {
    this.logManager = options.logManager
    this.topicId = options.topicId
    this.index = options.index
    this.options = options
    this.folder = folderOfPartition(options.topicId, options.index)
    this.#replicas = replicas
    this.#logStartOffset = logStartOffset
    this.#highWatermark = logStartOffset
  }

  /**
   * Rebuilds the log from the recorded state of its replicas, the names of the files in its folder, and the contents of
   * the journal.
   */
  static async recover(
    options: PartitionLogOptions,
    records: readonly ReplicaRecord[],
    logStartOffset: Offset,
    names: ReadonlySet<string>,
  ): Promise<PartitionLog> {
    const recovered = await recoverLog(options, records, logStartOffset, names)
    const log = new PartitionLog(options, recovered.replicas, logStartOffset)
    options.logManager.register(log)
    await recovered.load(log)
    log.flush.request()
    return log
  }

  /** Creates the log of a partition that has nothing on this disk yet. */
  static empty(options: PartitionLogOptions): PartitionLog {
    const log = new PartitionLog(options)
    options.logManager.register(log)
    return log
  }

  /** Created on first use, because the batches of a low-traffic partition stay in the journal for a long time. */
  get files(): PartitionFiles {
    this.#madeFiles ??= new PartitionFiles(this.logManager, this.folder)
    return this.#madeFiles
  }

  get replicas(): readonly SegmentReplica[] {
    return this.#replicas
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

  /** Whether a batch of `bytes` can be accepted now. `onRoom` signals when to try again. */
  hasRoom(bytes: number): boolean {
    return this.logManager.hasRoom(bytes, this.hasCommits)
  }

  get isDiskFull(): boolean {
    return this.logManager.isDiskFull
  }

  onRoom(waiter: () => void): () => void {
    return this.logManager.onRoom(waiter)
  }

  batchWritten(batch: BatchInMemory): void {
    if (this.isRelaxed) this.options.writes.written(batch)
  }

  batchDurable(batch: BatchInMemory): void {
    const { replica } = batch
    if (batch.isCut || replica.isDropped) this.letGo(batch)
    else {
      replica.settle(batch)
      replica.noteReadable(batch)
      // If the batch was committed before it became durable here, nothing else would notify the flusher.
      if (batch.end <= this.#highWatermark || replica.end !== null) this.logManager.flusher.add(this.flush)
    }
    const { writes } = this.options
    const { straight } = this.logManager
    // Batches that bypass the journal take longer, and other writes must not wait for them.
    const isEarly = batch.isCommit || straight.hasReordered
    if (isEarly && !batch.isCut && !replica.isDropped) writes.doneBeforeOthers(batch)
    else writes.done(batch.write)
    straight.batchDurable(batch)
  }

  /** Releases a batch that will never be flushed. */
  letGo(batch: BatchInMemory): void {
    batch.unpin()
    if (!batch.replica.isCache) this.logManager.eraser.noteReleased()
    this.logManager.cache.dropUnflushed(batch.cached)
  }

  /** Reads whole batches of one replica, all below `limit`. */
  readReplica(replica: SegmentReplica, request: ReadRequest, limit: Offset): SegmentRead | Promise<SegmentRead> {
    const read = readSegment(replica, this.logManager, { ...request, limit })
    if (!(read instanceof Promise)) return read
    replica.beginRead()
    return read.finally(() => {
      replica.endRead()
      if (replica.index !== null || replica.longestScanBytes <= gapBytesMax) return
      const intervalBytes = this.options.indexIntervalBytes()
      if (replica.longestScanBytes > intervalBytes) this.logManager.sealFiller.add(replica, intervalBytes)
    })
  }

  /**
   * Reads from the replica's file into memory from `buffers`, for a caller that keeps the bytes for a long time.
   * `border` is a known batch boundary at or before the requested offset, as in `readFile`.
   */
  async readFileOf(
    replica: SegmentReplica,
    request: SegmentReadRequest,
    buffers: BufferPool,
    border: BatchBoundary | null,
  ): Promise<FileRead> {
    replica.beginRead()
    try {
      return await readFile(
        replica,
        { descriptors: this.logManager.descriptors, readBuffers: buffers },
        request,
        border,
      )
    } finally {
      replica.endRead()
    }
  }

  /**
   * The last replica whose base offset is at or below `offset`, or else the first. It contains the offset if any
   * replica does.
   */
  replicaAt(offset: Offset): SegmentReplica | null {
    let low = 0
    let high = this.#replicas.length
    while (high - low > 1) {
      const middle = (low + high) >>> 1
      if ((this.#replicas[middle] as SegmentReplica).base <= offset) low = middle
      else high = middle
    }
    return this.#replicas[low] ?? null
  }

  newReplica(record: ReplicaRecord, producers: ProducerStates | null): SegmentReplica {
    return new SegmentReplica({
      record,
      path: segmentPath(record.isCache === true ? cacheFolder : this.folder, record),
      descriptors: this.logManager.descriptors,
      indexIntervalBytes: this.options.indexIntervalBytes(),
      producers,
    })
  }

  /**
   * Adds a replica. Two may share a base offset if one was empty and was replaced. A rebuilt replica replaces the old
   * one with the same id.
   */
  insert(replica: SegmentReplica): void {
    const at = this.#replicas.findLastIndex(
      ({ base, id }) => base < replica.base || (base === replica.base && id < replica.id),
    )
    const [replaced] = this.#replicas.splice(at + 1, this.#replicas[at + 1]?.id === replica.id ? 1 : 0, replica)
    replaced?.leaveBudgets()
    this.#doneCount = Math.min(this.#doneCount, at + 1)
  }

  /** Removes a dropped replica from the log. Only its files remain. */
  forgetReplica(replica: SegmentReplica): void {
    replica.isDropped = true
    replica.leaveBudgets()
    if (!replica.isCache && !replica.isBlank) this.logManager.eraser.noteReleased()
    this.#replicas = this.#replicas.filter(one => one !== replica)
    this.#doneCount = 0
    this.#leaving.set(replica, null)
    for (const batch of replica.batches.dropUnflushed()) {
      // Batches that are still in flight are released when the journal has synced them.
      if (batch.end <= replica.durableEnd) this.letGo(batch)
    }
    this.logManager.straight.forget(replica)
  }

  /**
   * Saves the producer state as a checkpoint of the next replica, if only the files of the dropped replica `from` hold
   * that state. `durable` may be called synchronously.
   */
  inheritProducers(from: SegmentReplica, durable: () => void): void {
    const heir = this.firstUnflushed()
    const before = heir === null ? undefined : this.#replicas[this.#replicas.indexOf(heir) - 1]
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
    this.logManager.journal.append(new CheckpointJournalEntry(heir, producers, { allProducers: true, durable }))
  }

  /**
   * Removes a dropped replica's files once no read uses them. May be called again: after a disk error it retries. After
   * a success it does nothing, because a new replica of the segment may own files with the same names.
   */
  removeReplica(replica: SegmentReplica): Promise<void> {
    const underWay = this.#leaving.get(replica)
    if (underWay !== null) return underWay ?? Promise.resolve()
    const removing = this.#removeFiles(replica)
    this.#leaving.set(replica, removing)
    return removing
  }

  async #removeFiles(replica: SegmentReplica): Promise<void> {
    try {
      const unread = replica.untilUnread()
      if (unread !== null) await unread
      await (replica.isBlank ? null : this.files.remove([replica]))
      this.#leaving.delete(replica)
    } catch (error) {
      this.#leaving.set(replica, null)
      throw error
    }
  }

  /**
   * Removes the files of dropped replicas of the same segment now. They are normally deleted after a delay, but must be
   * gone before the new replica creates its own.
   */
  async removeFormer({ id }: SegmentReplica): Promise<void> {
    for (const former of [...this.#leaving.keys()]) if (former.id === id) await this.removeReplica(former)
  }

  get hasDroppedFiles(): boolean {
    return this.#leaving.size > 0
  }

  /**
   * Lists the partition's files for a backup. Includes dropped replicas, because their files are needed until the
   * journal has the drop entry.
   */
  filesNow(): FileNow[] {
    return [...this.#replicas, ...this.#leaving.keys()].filter(replica => !replica.isCache).flatMap(replicaFilesNow)
  }

  /** Whether nothing of the partition is on this disk, except perhaps its folder. */
  get isGone(): boolean {
    return this.#replicas.length === 0 && this.#leaving.size === 0
  }

  /** Raises the high watermark, below which consumers can read. It never decreases. */
  advanceTo(highWatermark: Offset): void {
    this.#highWatermark = Math.max(this.#highWatermark, highWatermark) as Offset
    for (let i = this.#replicas.length - 1; i >= 0; i--) {
      const replica = this.#replicas[i] as SegmentReplica
      replica.noteReadableTo(this.#highWatermark)
      if (replica.base < this.#highWatermark && replica.durableEnd === replica.nextOffset) break
    }
    this.flush.request()
  }

  /** Returns the size, highest timestamp and checksum of a replica up to offset `end`, or null if it cannot be read. */
  async summaryOf(replica: SegmentReplica, end: Offset): Promise<SegmentSummary | null> {
    return replica.holding(async () => {
      if (replica.isFlushed) await replica.seal()
      return segmentSummary(replica, end) ?? summaryOfFile(replica, this.logManager.descriptors, end)
    })
  }

  /** Advances the log start offset. Nothing below it is served any more. */
  advanceStart(offset: Offset): void {
    invariant(
      offset >= this.#logStartOffset && offset <= this.#highWatermark,
      'the log start moves forward within the log',
    )
    this.#logStartOffset = offset
  }

  /** The producer state after the replica's batches up to `to`. Null if the state at the segment's base is unknown. */
  producersOf(replica: SegmentReplica, to = replica.nextOffset): readonly ProducerState[] | null {
    if (replica.producers === null) return null
    const producers = byProducerId(replica.producers.values())
    const nowMs = this.logManager.io.clock.nowMs()
    for (const { header, base, end, body } of replica.batches.unflushed()) {
      if (end <= to) noteBatch(producers, header, base, end, nowMs, transactionPart(header, body))
    }
    return [...producers.values()]
  }

  /** Checkpoints the state that recovery determined for a replica. */
  async saveProgress(replica: SegmentReplica): Promise<void> {
    const producers = [...(replica.producers?.values() ?? [])]
    await new Promise<void>(durable =>
      this.logManager.journal.append(new CheckpointJournalEntry(replica, producers, { durable })),
    )
  }

  /**
   * Yields the replicas that have no seal file yet. Replicas complete in any order, so an incomplete one may precede
   * complete ones.
   */
  *unflushed(): IterableIterator<SegmentReplica> {
    for (let i = this.firstUndone(); i < this.#replicas.length; i++) {
      const replica = this.#replicas[i] as SegmentReplica
      if (replica.isUnflushed) yield replica
    }
  }

  /** The index of the first replica that may lack its seal file. */
  firstUndone(): number {
    while (this.#replicas[this.#doneCount]?.isFlushed === true) this.#doneCount++
    return this.#doneCount
  }

  /** The first replica after the last one that has a seal file. */
  firstUnflushed(): SegmentReplica | null {
    const from = this.#replicas.findLastIndex(replica => replica.isFlushed) + 1
    return this.#replicas.find((replica, i) => i >= from && !replica.isDropped) ?? null
  }
}
