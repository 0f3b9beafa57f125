/**
 * This node's replica of one segment: its file, its index and its batches in memory. (A segment is a range of a
 * partition's offsets in the metadata. A standalone broker has the only replica.) The batches in memory are the tail:
 * first recent ones that the file already has, then those that it lacks.
 *
 *     base ............ flushedEnd ............ durableEnd ............ nextOffset
 *       in the file       in the journal          being written
 *              |<------------ batches in memory ----------------->|
 *
 * States: open (it accepts batches, and uncommitted ones may be truncated), sealed (its end is fixed and it never
 * changes), flushed (its seal file exists, and it no longer needs the journal).
 */
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import type { LeaderEpoch, Offset, Position, SegmentId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { peekRope } from '../../base/rope.ts'
import { transactionPart } from '../../wire/control-batch.ts'
import { batchUnsummedBytes, hasExactTime, transactionalBit } from '../../wire/record-batch.ts'
import { toProducers } from '../producers/producer-schema.ts'
import { expireProducers, isExpired, type ProducerStates, unexpired } from '../producers/producers.ts'
import {
  type AbortedRange,
  noneKnown,
  openAmong,
  ReplicaTransactionIndex,
  type SegmentTransactions,
} from '../producers/transactions.ts'
import { BatchesInMemory, type CachedBatch } from './batches-in-memory.ts'
import { type Hole, type Progress, toAborted, toPoints } from './checkpoint.ts'
import type { FileDescriptorCache } from './descriptors.ts'
import { isLost, replayTransactions } from './replay.ts'
import type { ReplicaFacts } from './replica-facts.ts'
import { SealFile } from './seal-file.ts'
import { type IndexPoint, SegmentIndex } from './segment-index.ts'
import { rowBytes } from './segment-memory.ts'

/**
 * What is known about a replica before its file is read: from the journal and the checkpoint table, or from the
 * metadata.
 */
export interface ReplicaRecord {
  readonly id: SegmentId
  readonly base: Offset
  /** Null while it is open. */
  readonly end: Offset | null
  /** `deleting` means that the segment is below the log start offset, and its files may be gone. */
  readonly state: 'open' | 'sealing' | 'sealed' | 'deleting'
  readonly leaderEpoch: LeaderEpoch
  readonly createdAtMs: number
  /** `bytes` and `maxTimestamp` describe a sealed replica. They are 0 and -1 while it is open. */
  readonly bytes: number
  readonly maxTimestamp: number
  readonly facts: ReplicaFacts
  /**
   * True for a writer's local cache copy, which is not one of the segment's replicas (`SegmentReplica.isCache`).
   * Defaults to false.
   */
  readonly isCache?: boolean
}

export type BatchInMemory = CachedBatch<SegmentReplica>

const none = -1 as Offset
/** The heap that a seal file's summary takes without its lists, and that each producer adds. */
const summaryBytes = 1024

export class SegmentReplica {
  readonly id: SegmentId
  readonly base: Offset
  /**
   * True for a cache copy, kept by a writer that is not one of the segment's replicas. It does not appear in the
   * journal, the checkpoint table or backups. Its batches count as durable at once, so that the flusher moves the
   * committed ones out of memory.
   */
  readonly isCache: boolean
  /** -1 while the replica has no batch and has not been given the leader epoch. */
  leaderEpoch: LeaderEpoch
  readonly createdAtMs: number
  /** The replica's epochs, fence and sealed end, as this node has recorded them. */
  facts: ReplicaFacts
  /**
   * The producer state as of the end of the file, which checkpoints and the seal file save. Null if it is unknown, and
   * once the seal file has it.
   */
  producers: ProducerStates | null
  #aborted: AbortedRange[] = []
  #abortedInBudget = 0
  /** Transaction state up to the newest batch. Null while the replica has no transactions. */
  #tail: ReplicaTransactionIndex | null = null
  /** For a replica with a seal file: whether that file lists aborted or open transactions. Null until it is read. */
  #sealNamesTransactions: boolean | null = null
  /** The transactions of a flushed replica, loaded on first use. */
  #transactionsOfFile: Promise<SegmentTransactions> | null = null
  #goesWithCommits: boolean | null = null
  /** The path of its files, without the extension. */
  readonly #path: string
  readonly #descriptors: FileDescriptorCache
  /** Null while it is open. */
  end: Offset | null
  nextOffset: Offset
  /** The size of all appended batches, durable or not. */
  bytes: Position = 0 as Position
  durableEnd: Offset
  durableBytes: Position = 0 as Position
  maxTimestamp = -1
  maxTimestampBase: Offset = none
  /** The highest timestamp of all appended batches, durable or not. */
  #maxTimestampGiven = -1
  /** `maxTimestamp` covers the batches below this offset. */
  #readableEnd: Offset = none
  /** What the segment file holds, synced. */
  progress: Progress
  /** The file length that a durable checkpoint covers. Crash recovery does not truncate below it. */
  vouchedBytes: Position
  /** True once the file exists and its name is durable. */
  hasFile = false
  /** True if the replica certainly has no files, because it has had no batch and no seal. */
  isBlank = false
  isFlushed = false
  /** True if the file may have leftover bytes after its last valid batch, as after a failed write or a truncation. */
  mayHaveRest = false
  /**
   * The number of truncations of batches in the file that are not yet durable in the journal. Until they are, the
   * truncated batches are still valid and must stay in the file.
   */
  cutsUnderWay = 0
  /**
   * True until the journal entry that opens the replica is durable. It gets no file meanwhile, because recovery would
   * take that file for a sealed replica that has lost its seal file.
   */
  isOpening = false
  /** True once the replica is dropped. Nothing is written to it any more. */
  isDropped = false
  /** The number of active readers. A dropped replica's files are removed only when there is none. */
  #readers = 0
  #onUnread: (() => void) | null = null
  #index: SegmentIndex | null
  /** The most bytes that a read has had to skip after an index point. It shows whether the seal file's index is sparse. */
  longestScanBytes = 0
  #seal: Promise<SealFile> | null = null
  #sealUse: 'whole' | 'reads' = 'whole'
  /** The body of `#seal`, once it has been read. */
  #sealBody: SealFile['body'] | null = null
  /** True if the seal file's summary is known, because this process has read or written it. */
  #knowsSummary = false
  readonly batches: BatchesInMemory<SegmentReplica> = new BatchesInMemory()

  constructor(options: {
    record: ReplicaRecord
    path: string
    descriptors: FileDescriptorCache
    indexIntervalBytes: number
    producers: ProducerStates | null
    progress?: Progress
    points?: Iterable<IndexPoint>
    aborted?: readonly AbortedRange[]
  }) {
    const { record, progress } = options
    this.id = record.id
    this.base = record.base
    this.isCache = record.isCache === true
    this.end = record.end
    this.leaderEpoch = record.leaderEpoch
    this.createdAtMs = record.createdAtMs
    this.facts = record.facts
    this.producers = options.producers
    this.#path = options.path
    this.#descriptors = options.descriptors
    this.noteAborted(options.aborted ?? [])
    this.progress = progress ?? emptyProgress(record)
    this.nextOffset = this.progress.flushedEnd
    this.durableEnd = this.progress.flushedEnd
    this.bytes = this.progress.flushedBytes
    this.durableBytes = this.progress.flushedBytes
    this.vouchedBytes = this.progress.flushedBytes
    this.maxTimestamp = this.progress.maxTimestamp
    this.maxTimestampBase = this.progress.maxTimestampBase
    this.#maxTimestampGiven = this.progress.maxTimestamp
    this.#index = this.#sparseIndex(options.indexIntervalBytes, options.points)
    if (this.progress.flushedBytes > 0) this.#noteBorder(this.progress.flushedEnd)
    this.trackTransactions()
  }

  /** Creates a replica whose seal file exists. Everything else is read from that file on demand. */
  static flushed(options: {
    record: ReplicaRecord
    path: string
    descriptors: FileDescriptorCache
    seal: SealFile | null
  }): SegmentReplica {
    const replica = new SegmentReplica({ ...options, indexIntervalBytes: 0, producers: null })
    invariant(replica.end !== null, 'only a sealed segment has a seal file')
    replica.hasFile = true
    replica.isFlushed = true
    replica.#index = null
    replica.nextOffset = replica.end
    replica.durableEnd = replica.end
    replica.bytes = options.record.bytes as Position
    replica.durableBytes = replica.bytes
    replica.maxTimestamp = options.record.maxTimestamp
    // A placeholder until the seal file is read.
    const times = { timesSettled: false, hasExactTimes: false }
    replica.progress = { ...replica.progress, flushedEnd: replica.end, flushedBytes: replica.bytes, ...times }
    if (options.seal === null) return replica
    replica.#adoptSeal(options.seal)
    replica.#seal = Promise.resolve(options.seal)
    replica.#keepSummary(options.seal.body)
    return replica
  }

  get logPath(): string {
    return `${this.#path}.log`
  }

  get sealPath(): string {
    return `${this.#path}.seal`
  }

  /**
   * Whether `progress` has the checksum of the file's batches. For a replica that was sealed before this process
   * started, that is true only after its seal file is read.
   */
  get isSummedUp(): boolean {
    return !this.isFlushed || this.#knowsSummary
  }

  /** Whether the replica is not dropped and its seal file is not written yet. */
  get isUnflushed(): boolean {
    return !this.isFlushed && !this.isDropped
  }

  get isEmpty(): boolean {
    return this.nextOffset === this.base
  }

  /**
   * Whether this replica's journal entries have the priority of offset commits, ahead of producers' batches. A starting
   * node may learn late that a log holds offset commits. The first result is kept, because a new entry must not
   * overtake queued entries of the same replica.
   */
  goesWithCommits(hasCommits: boolean): boolean {
    this.#goesWithCommits ??= hasCommits
    return this.#goesWithCommits
  }

  /**
   * Bytes that are durable in the journal and not yet in the file. Never negative, although batches that bypass the
   * journal reach the file before they are durable.
   */
  get unflushedBytes(): number {
    return Math.max(0, this.durableBytes - this.progress.flushedBytes)
  }

  /** The size of the batches that neither a crash nor a failover can take back: those that are durable and committed. */
  lastingBytes(highWatermark: Offset): number {
    const [uncommitted] = highWatermark < this.durableEnd ? this.batches.from(highWatermark) : []
    return Math.min(this.durableBytes, uncommitted?.position ?? this.bytes)
  }

  /** How far the file is synced. The part beyond `progress` may still be truncated. */
  get held(): { readonly end: Offset; readonly bytes: Position } {
    const last = this.batches.lastHeld
    if (last === undefined) return { end: this.progress.flushedEnd, bytes: this.progress.flushedBytes }
    return { end: last.end, bytes: (last.position + last.body.length) as Position }
  }

  /** The index in memory; null once the seal file has all of it. */
  get index(): SegmentIndex | null {
    return this.#index
  }

  /** Transactions whose abort marker is in the file. Saved and cleared together with `producers`. */
  get aborted(): readonly AbortedRange[] {
    return this.#aborted
  }

  noteAborted(ranges: readonly AbortedRange[]): void {
    for (const range of ranges) this.#aborted.push(range)
    this.#descriptors.memory.abortedCount += ranges.length
    this.#abortedInBudget += ranges.length
  }

  get holes(): readonly Hole[] {
    return this.progress.holes
  }

  /** Registers a reader. The replica's files stay until `endRead`, even if the replica is dropped meanwhile. */
  beginRead(): void {
    this.#readers++
  }

  endRead(): void {
    if (--this.#readers === 0) this.#onUnread?.()
  }

  /** Runs `task` as a registered reader, so that the replica's files are not removed meanwhile. */
  async holding<T>(task: () => Promise<T>): Promise<T> {
    this.beginRead()
    try {
      return await task()
    } finally {
      this.endRead()
    }
  }

  /** Resolves when the last reader is done. Returns null if there is no reader. */
  untilUnread(): Promise<void> | null {
    return this.#readers === 0 ? null : new Promise(resolve => (this.#onUnread = resolve))
  }

  /** Appends a batch, which is not durable yet. */
  add(batch: BatchInMemory): void {
    invariant(batch.base >= this.nextOffset, 'offsets rise within a segment')
    invariant(this.end === null || batch.end <= this.end, 'a sealed copy takes nothing behind its end')
    if (this.leaderEpoch < 0) this.leaderEpoch = batch.header.leaderEpoch as LeaderEpoch
    if (this.progress.hasExactTimes && !hasExactTime(batch.header))
      this.progress = { ...this.progress, hasExactTimes: false }
    this.#noteBorder(batch.base)
    this.batches.push(batch)
    if (batch.header.attributes & transactionalBit) this.#noteTransaction(batch)
    this.nextOffset = batch.end
    this.bytes = (this.bytes + batch.body.length) as Position
    this.#maxTimestampGiven = Math.max(this.#maxTimestampGiven, batch.header.maxTimestamp)
  }

  /** Marks the oldest batch that was not durable yet as durable. */
  settle(batch: BatchInMemory): void {
    invariant(batch.base >= this.durableEnd, 'batches become durable in order')
    this.durableEnd = batch.end
    this.durableBytes = (batch.position + batch.body.length) as Position
  }

  /** Marks a batch as readable. With `tidelog.flush=relaxed`, that happens before it is durable. */
  noteReadable(batch: BatchInMemory): void {
    if (batch.end > this.#readableEnd) this.#readableEnd = batch.end
    if (batch.header.maxTimestamp > this.maxTimestamp) {
      this.maxTimestamp = batch.header.maxTimestamp
      this.maxTimestampBase = batch.base
    }
  }

  /** Marks everything below `end` as readable. Other replicas may have synced those batches before this one. */
  noteReadableTo(end: Offset): void {
    this.#tail?.settleTo(end)
    const from = Math.max(this.durableEnd, this.#readableEnd) as Offset
    if (from >= Math.min(end, this.nextOffset)) return
    for (const batch of this.batches.from(from)) {
      if (batch.end > end) return
      this.noteReadable(batch)
    }
  }

  /**
   * Truncates the replica to `end`, which must not be below the flushed end. Returns the removed batches. The caller
   * releases the durable ones; the others are still being written to the journal.
   */
  cut(end: Offset): BatchInMemory[] {
    invariant(end >= this.progress.flushedEnd, 'only what may be cut off is kept out of the file')
    const { lastHeld } = this.batches
    const cut = this.batches.cut(end)
    if (this.batches.lastHeld !== lastHeld) this.mayHaveRest = true
    const first = cut[0]
    if (first === undefined) return cut
    invariant(first.base === end, 'a batch is kept or cut as a whole')
    this.nextOffset = end
    this.bytes = first.position
    this.durableEnd = Math.min(this.durableEnd, end) as Offset
    this.#readableEnd = Math.min(this.#readableEnd, end) as Offset
    this.durableBytes = Math.min(this.durableBytes, first.position) as Position
    this.#index?.cut(end)
    this.#tail?.cut(end)
    this.maxTimestamp = this.progress.maxTimestamp
    this.maxTimestampBase = this.progress.maxTimestampBase
    this.#maxTimestampGiven = this.maxTimestamp
    for (const batch of this.batches.unflushed()) {
      if (batch.end <= Math.max(this.durableEnd, this.#readableEnd)) this.noteReadable(batch)
      this.#maxTimestampGiven = Math.max(this.#maxTimestampGiven, batch.header.maxTimestamp)
    }
    return cut
  }

  /**
   * Returns durable, unflushed batches below `limit`, oldest first, up to `bytesMax` in total. The first batch is
   * returned even if it is larger.
   */
  nextRun(bytesMax: number, limit = this.durableEnd): BatchInMemory[] {
    return this.batches.nextRun(bytesMax, Math.min(limit, this.durableEnd) as Offset)
  }

  /**
   * Records that these batches are in the segment file and synced. The caller notifies the cache and unpins the journal
   * files.
   */
  noteFlushed(run: readonly BatchInMemory[]): void {
    let { checksum, maxTimestamp, maxTimestampBase, records, flushedBytes, flushedEnd } = this.progress
    for (const batch of run) {
      invariant(batch.position === flushedBytes, 'runs follow each other in the file')
      checksum = crc32c(peekRope(batch.body, 0, batchUnsummedBytes), checksum)
      if (batch.header.maxTimestamp > maxTimestamp) {
        maxTimestamp = batch.header.maxTimestamp
        maxTimestampBase = batch.base
      }
      records += batch.end - batch.base
      flushedBytes = (flushedBytes + batch.body.length) as Position
      flushedEnd = batch.end
    }
    this.batches.noteFlushed(run.length)
    this.#tail?.flushedTo(flushedEnd)
    this.progress = { ...this.progress, checksum, maxTimestamp, maxTimestampBase, records, flushedBytes, flushedEnd }
  }

  /**
   * Rebuilds the transaction state from `producers` and the unflushed batches. Called whenever `producers` is set or
   * replaced.
   */
  trackTransactions(): void {
    const open = openAmong(this.producers?.values() ?? [])
    this.#tail = open.length === 0 ? null : new ReplicaTransactionIndex(open)
    for (const batch of this.batches.unflushed())
      if (batch.header.attributes & transactionalBit) this.#noteTransaction(batch)
  }

  #noteTransaction({ header, body, base }: BatchInMemory): void {
    this.#tail ??= new ReplicaTransactionIndex([])
    this.#tail.note(transactionPart(header, body), header.producerId, base)
  }

  /** The last stable offset, given that the log is committed up to `committed`. */
  stableEnd(committed: Offset): Offset {
    return this.#tail?.stableEnd(committed) ?? committed
  }

  /** False only if the segment is known to have no aborted transaction, and none open at its end. */
  get mayNameTransactions(): boolean {
    if (this.isFlushed) return this.#sealNamesTransactions !== false
    return this.producers === null || this.#tail !== null || this.aborted.length > 0
  }

  /** The number of aborted transactions. Valid only while the replica has no seal file. */
  get abortedCount(): number {
    return this.aborted.length + (this.#tail?.aborted.length ?? 0)
  }

  async transactions(): Promise<SegmentTransactions> {
    if (!this.mayNameTransactions) return noneKnown
    // Without producer state, the flusher cannot know where an aborted transaction began and records none, so scan the
    // batches.
    if (!this.isFlushed && this.producers === null) return replayTransactions(this, this.#descriptors)
    if (!this.isFlushed)
      return { aborted: [...this.aborted, ...(this.#tail?.aborted ?? [])], open: this.#tail?.open ?? [] }
    this.#transactionsOfFile ??= this.#readTransactions()
    try {
      return await this.#transactionsOfFile
    } catch (error) {
      this.#transactionsOfFile = null
      throw error
    }
  }

  async #readTransactions(): Promise<SegmentTransactions> {
    try {
      const { aborted, producers, knowsProducers } = (await this.#openSeal('reads')).body
      if (knowsProducers) return { aborted: toAborted(aborted), open: openAmong(toProducers(producers)) }
    } catch (error) {
      if (!isLost(error)) throw error
    }
    return replayTransactions(this, this.#descriptors)
  }

  /** Records that the offsets `[from, to)` are lost. Reads there return an error. */
  noteHole(hole: Hole): void {
    invariant(hole.from >= this.base && hole.from < hole.to, 'a hole lies in its segment')
    const { holes } = this.progress
    const last = holes.at(-1)
    // Merge adjacent holes (ranges of lost offsets), because a reader expects a batch right after each hole.
    const joined = last?.to === hole.from ? [...holes.slice(0, -1), { from: last.from, to: hole.to }] : [...holes, hole]
    this.progress = { ...this.progress, holes: joined }
    this.nextOffset = hole.to
    this.durableEnd = hole.to
  }

  /** Advances the flushed end over lost offsets at the replica's end, which have no bytes to flush. */
  skipToDurable(): void {
    invariant(this.unflushedBytes === 0, 'only what has no bytes is skipped')
    this.progress = { ...this.progress, flushedEnd: this.durableEnd }
  }

  /** Records that the batch headers may state a different maximum timestamp than their records have. */
  doubtTimes(): void {
    this.progress = { ...this.progress, timesSettled: false }
  }

  suspect(suspect: boolean): void {
    this.progress = { ...this.progress, suspect }
  }

  /** The first offset that is in memory. */
  get cachedFrom(): Offset {
    return this.batches.oldest?.base ?? this.nextOffset
  }

  pointAtOffset(offset: Offset): Promise<IndexPoint> {
    return this.#askIndex(index => index.atOffset(offset))
  }

  pointBeforeTime(timestampMs: number): Promise<IndexPoint> {
    return this.#askIndex(index => index.beforeTime(timestampMs))
  }

  /** The first index point after a file position. */
  pointBehind(position: Position): Promise<IndexPoint | null> {
    return this.#askIndex(index => index.behind(position))
  }

  /**
   * Asks the index in memory, or else the seal file. If that file or one of its pages is lost, a sparse index takes its
   * place, which reads fill as they scan.
   */
  async #askIndex<T>(find: (index: SegmentIndex | SealFile) => T | Promise<T>): Promise<T> {
    try {
      return await find(this.#index ?? (await this.#openSeal('reads')))
    } catch (error) {
      if (!isLost(error)) throw error
      this.#index ??= this.#sparseIndex(0, toPoints(this.#sealBody?.pages ?? []))
      return find(this.#index)
    }
  }

  /** Serves lookups from memory until `releaseIndex`, so that the seal file can be replaced meanwhile. */
  async loadIndex(intervalBytes: number): Promise<SegmentIndex> {
    if (this.#index !== null) return this.#index
    const index = this.#sparseIndex(intervalBytes)
    try {
      for await (const page of (await this.#openSeal('reads')).pages()) for (const point of page) index.note(point)
    } catch (error) {
      index.release()
      throw error
    }
    this.releaseIndex()
    this.#index = index
    return index
  }

  /** Leaves lookups to the seal file, which is opened anew. */
  releaseIndex(): void {
    this.#index?.release()
    this.#index = null
    this.forgetSeal()
  }

  /** An index in which the present contents of the file count as sparse. */
  #sparseIndex(intervalBytes: number, points: Iterable<IndexPoint> = []): SegmentIndex {
    const budget = this.isDropped ? undefined : this.#descriptors.memory.indexes
    const index = new SegmentIndex(this.base, intervalBytes, points, budget)
    index.sparseTo = this.progress.flushedBytes
    return index
  }

  /** The seal file, opened at the first use. */
  seal(): Promise<SealFile> {
    if (this.#sealUse === 'reads') this.forgetSeal()
    return this.#openSeal('whole')
  }

  async #openSeal(use: 'whole' | 'reads'): Promise<SealFile> {
    invariant(this.isFlushed, 'only a flushed segment has a seal file')
    if (this.#seal === null) {
      const whole = SealFile.open(this.sealPath, this.#descriptors)
      this.#seal = use === 'reads' ? whole.then(seal => seal.forReads()) : whole
      this.#sealUse = use
    }
    const opening = this.#seal
    try {
      const seal = await opening
      const { segmentId, base, end } = seal.body
      if (segmentId !== this.id || base !== this.base || end !== this.end)
        throw new TidelogError('CORRUPT', `${this.sealPath} is the seal of another segment`)
      if (!this.#knowsSummary) this.#adoptSeal(seal)
      if (this.#seal === opening) this.#keepSummary(seal.body)
      return seal
    } catch (error) {
      if (this.#seal === opening) this.#seal = null
      if (isLost(error) && this.bytes === 0 && !this.isEmpty) await this.#takeSizeOfFile()
      throw error
    }
  }

  /** For a replica that was opened with metadata from before its seal, so that only the seal file had its size. */
  async #takeSizeOfFile(): Promise<void> {
    const size = await this.#descriptors.use(this.logPath, 'read', file => file.size())
    this.bytes = this.durableBytes = size as Position
    this.progress = { ...this.progress, flushedBytes: this.bytes }
  }

  #keepSummary(body: SealFile['body']): void {
    const { summaries } = this.#descriptors.memory
    if (this.isDropped || summaries.get(this) === body) return
    this.#sealBody = body
    const producers = body.producers.length + (body.producersAtBase?.length ?? 0)
    // `#transactionsOfFile` has the aborted transactions a second time.
    summaries.set(this, body, (1 + producers) * summaryBytes + (body.pages.length + 2 * body.aborted.length) * rowBytes)
  }

  /** Frees the seal file's summary. It is read again when needed. */
  forgetSeal(): void {
    this.#descriptors.memory.summaries.delete(this)
    this.#seal = null
    this.#sealBody = null
    this.#transactionsOfFile = null
  }

  /** Takes the replica out of the disk's memory budgets, when the log no longer has it. Reads in flight go on. */
  leaveBudgets(): void {
    this.#index?.release()
    this.#descriptors.memory.summaries.delete(this)
    this.#uncountAborted()
  }

  #uncountAborted(): void {
    this.#descriptors.memory.abortedCount -= this.#abortedInBudget
    this.#abortedInBudget = 0
  }

  /** Removes expired producers from memory, and so from later checkpoints. A seal file is read again when needed. */
  expireProducers(beforeMs: number): void {
    if (this.producers !== null) expireProducers(this.producers, beforeMs)
    const producersAtBase = unexpired(this.facts.producersAtBase, beforeMs)
    if (producersAtBase !== this.facts.producersAtBase) this.facts = { ...this.facts, producersAtBase }
    const lists = [this.#sealBody?.producers, this.#sealBody?.producersAtBase]
    if (lists.some(list => list?.some(state => isExpired(state, beforeMs)))) this.forgetSeal()
  }

  /** Called once the seal file exists. Releases the producer state in memory, but not the index. */
  becomeFlushed(): void {
    invariant(this.end === this.progress.flushedEnd, 'a sealed segment is flushed when its file reaches its end')
    this.#sealNamesTransactions = this.mayNameTransactions
    this.isFlushed = true
    this.#knowsSummary = true
    this.producers = null
    this.#aborted = []
    this.#uncountAborted()
    this.#tail = null
  }

  #adoptSeal(seal: SealFile): void {
    const { body } = seal
    this.#knowsSummary = true
    const isAnyOpen = body.producers.some(({ transactionStart }) => transactionStart >= 0)
    this.#sealNamesTransactions = !body.knowsProducers || body.aborted.length > 0 || isAnyOpen
    this.bytes = body.bytes as Position
    this.durableBytes = this.bytes
    this.maxTimestamp = body.maxTimestamp
    this.maxTimestampBase = body.maxTimestampBase as Offset
    this.progress = {
      segmentId: this.id,
      flushedEnd: body.end as Offset,
      flushedBytes: this.bytes,
      checksum: body.checksum,
      maxTimestamp: body.maxTimestamp,
      maxTimestampBase: this.maxTimestampBase,
      records: body.records,
      suspect: false,
      holes: [
        ...this.progress.holes,
        ...body.holes.map(hole => ({ from: hole.from as Offset, to: hole.to as Offset })),
      ],
      timesSettled: body.timesSettled,
      hasExactTimes: body.hasExactTimes,
    }
  }

  #noteBorder(offset: Offset): void {
    this.#index?.note({ offset, position: this.bytes, maxTimestampBefore: this.#maxTimestampGiven })
  }
}

function emptyProgress(record: ReplicaRecord): Progress {
  return {
    segmentId: record.id,
    flushedEnd: record.base,
    flushedBytes: 0 as Position,
    checksum: 0,
    maxTimestamp: -1,
    maxTimestampBase: none,
    records: 0,
    suspect: false,
    holes: [],
    timesSettled: true,
    hasExactTimes: true,
  }
}
