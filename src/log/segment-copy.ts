/**
 * What this node has of one segment: its file, its index and those of its batches that are in memory. (A segment is a stretch of a
 * partition's offsets, as the metadata has it; of a node by itself the copy is the segment.) Batches in memory are the tail: first
 * those already in the file (recent), then those that are not.
 *
 *     base ............ flushedEnd ............ durableEnd ............ nextOffset
 *       in the file       in the journal          being written
 *              |<------------ batches in memory ----------------->|
 *
 * States: open (it takes batches, and what is not committed may be cut off), sealed (it has its end and never changes), flushed (its
 * seal file exists; the journal no longer matters to it).
 */
import { crc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import type { LeaderEpoch, Offset, Position, SegmentId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { peekRope } from '../base/rope.ts'
import { transactionPart } from '../wire/control-batch.ts'
import { batchUnsummedBytes, transactionalBit } from '../wire/record-batch.ts'
import { BatchesInMemory, type CachedBatch } from './batches-in-memory.ts'
import { type Hole, type Progress, toAborted } from './checkpoint.ts'
import type { CopyFacts } from './copy-facts.ts'
import type { Descriptors } from './descriptors.ts'
import { toProducers } from './producer-table.ts'
import type { ProducerTable } from './producers.ts'
import { walkFile } from './read.ts'
import { isLost, replayTransactions } from './replay.ts'
import { SealFile } from './seal-file.ts'
import { type IndexPoint, SegmentIndex } from './segment-index.ts'
import { type AbortedRange, noneKnown, openAmong, type SegmentTransactions, TailTransactions } from './transactions.ts'

/** A copy as it is known before anybody looks at its file: by the journal and the checkpoint table, or by the metadata. */
export interface CopyRecord {
  readonly id: SegmentId
  readonly base: Offset
  /** Null while it is open. */
  readonly end: Offset | null
  /** `deleting`: it lies below the log start, and its files may be gone. */
  readonly state: 'open' | 'sealing' | 'sealed' | 'deleting'
  readonly leaderEpoch: LeaderEpoch
  readonly createdAtMs: number
  /** Of a sealed copy; 0 and -1 while it is open. */
  readonly bytes: number
  readonly maxTimestamp: number
  readonly facts: CopyFacts
  /** See `SegmentCopy`. Left out for no. */
  readonly isCache?: boolean
}

const none = -1 as Offset
/** Of an index that replaces a lost one. */
const indexAnewIntervalBytes = 4096

export class SegmentCopy {
  readonly id: SegmentId
  readonly base: Offset
  /**
   * The copy of a writer that is not a replica. The journal, the checkpoint table and backups know nothing of it. Its batches count as
   * durable at once, so that the flusher moves the committed ones out of memory.
   */
  readonly isCache: boolean
  /** -1 for a copy that has no batch yet, and has not been told. */
  leaderEpoch: LeaderEpoch
  readonly createdAtMs: number
  /** What this node has promised about it. */
  facts: CopyFacts
  /** As of what the file holds: what checkpoints and the seal save. Null once the seal has them, and where nobody knows them. */
  producers: ProducerTable | null
  /** Transactions whose abort marker is in the file. Like `producers`. */
  aborted: AbortedRange[]
  /** Null while nothing of it is in a transaction. */
  #tail: TailTransactions | null = null
  /** Of a copy with a seal file, whether that names transactions; null until it is read. */
  #sealNamesTransactions: boolean | null = null
  /** Once somebody has asked. */
  #transactionsOfFile: Promise<SegmentTransactions> | null = null
  #goesWithCommits: boolean | null = null
  /** Path without the ending. */
  readonly #path: string
  readonly #descriptors: Descriptors
  /** Null while it is open. */
  end: Offset | null
  nextOffset: Offset
  /** Length with all that it was given. */
  bytes: Position = 0 as Position
  durableEnd: Offset
  durableBytes: Position = 0 as Position
  maxTimestamp = -1
  maxTimestampBase: Offset = none
  /** Highest timestamp of all that it was given, durable or not. */
  #maxTimestampGiven = -1
  /** `maxTimestamp` knows the batches below it. */
  #readableEnd: Offset = none
  /** What the segment file holds, synced. */
  progress: Progress
  /** So much of that the next process will leave as it is: a checkpoint says so. */
  vouchedBytes: Position
  /** The folder knows the file's name, durably. */
  hasFile = false
  isFlushed = false
  /** Behind what it holds, its file may have what was not to be: a write there was refused. */
  mayHaveRest = false
  /** Cuts of what the file has, which the journal does not say yet: until then what was cut off is alive, and stays there. */
  cutsUnderWay = 0
  /** It was given up; nothing is written to it any more. */
  isDropped = false
  /** Readers at work; files of what was given up go when there is none. */
  #readers = 0
  #onUnread: (() => void) | null = null
  #index: SegmentIndex | null
  #seal: Promise<SealFile> | null = null
  /** What the seal file sums up is known: read from there, or written there by this process. */
  #knowsSummary = false
  readonly batches = new BatchesInMemory()

  constructor(options: {
    record: CopyRecord
    path: string
    descriptors: Descriptors
    indexIntervalBytes: number
    producers: ProducerTable | null
    progress?: Progress
    points?: readonly IndexPoint[]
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
    this.aborted = [...(options.aborted ?? [])]
    this.#path = options.path
    this.#descriptors = options.descriptors
    this.progress = progress ?? emptyProgress(record)
    this.nextOffset = this.progress.flushedEnd
    this.durableEnd = this.progress.flushedEnd
    this.bytes = this.progress.flushedBytes
    this.durableBytes = this.progress.flushedBytes
    this.vouchedBytes = this.progress.flushedBytes
    this.maxTimestamp = this.progress.maxTimestamp
    this.maxTimestampBase = this.progress.maxTimestampBase
    this.#maxTimestampGiven = this.progress.maxTimestamp
    this.#index = new SegmentIndex(record.base, options.indexIntervalBytes, options.points)
    if (this.progress.flushedBytes > 0) this.#noteBorder(this.progress.flushedEnd)
    this.trackTransactions()
  }

  /** One whose seal file exists: everything else is read from there on demand. */
  static flushed(options: {
    record: CopyRecord
    path: string
    descriptors: Descriptors
    seal: SealFile | null
  }): SegmentCopy {
    const copy = new SegmentCopy({ ...options, indexIntervalBytes: 0, producers: null })
    invariant(copy.end !== null, 'only a sealed segment has a seal file')
    copy.hasFile = true
    copy.isFlushed = true
    copy.#index = null
    copy.nextOffset = copy.end
    copy.durableEnd = copy.end
    copy.bytes = options.record.bytes as Position
    copy.durableBytes = copy.bytes
    copy.maxTimestamp = options.record.maxTimestamp
    // The seal file knows better.
    const timesSettled = false
    copy.progress = { ...copy.progress, flushedEnd: copy.end, flushedBytes: copy.bytes, timesSettled }
    if (options.seal !== null) copy.#adoptSeal(options.seal)
    return copy
  }

  get logPath(): string {
    return `${this.#path}.log`
  }

  get sealPath(): string {
    return `${this.#path}.seal`
  }

  /** `progress` has the checksum of what the file holds; of one that was sealed before the start, once its seal is read. */
  get isSummedUp(): boolean {
    return !this.isFlushed || this.#knowsSummary
  }

  /** It is kept, and its seal file is yet to be written. */
  get isUnflushed(): boolean {
    return !this.isFlushed && !this.isDropped
  }

  get isEmpty(): boolean {
    return this.nextOffset === this.base
  }

  /**
   * Whether the journal writes what is of it before the batches of producers. A start may learn late that a log has what groups commit: what
   * was said first holds, since nothing may overtake what is under way of the same copy.
   */
  goesWithCommits(hasCommits: boolean): boolean {
    this.#goesWithCommits ??= hasCommits
    return this.#goesWithCommits
  }

  /** Bytes that are durable in the journal and not yet in the file. What went straight there is in the file first. */
  get unflushedBytes(): number {
    return Math.max(0, this.durableBytes - this.progress.flushedBytes)
  }

  /** How far the file is synced: what lies behind `progress` may yet be cut off. */
  get held(): { readonly end: Offset; readonly bytes: Position } {
    const last = this.batches.lastHeld
    if (last === undefined) return { end: this.progress.flushedEnd, bytes: this.progress.flushedBytes }
    return { end: last.end, bytes: (last.position + last.body.length) as Position }
  }

  /** The index in memory; null once the seal file has it. */
  get index(): SegmentIndex | null {
    return this.#index
  }

  get holes(): readonly Hole[] {
    return this.progress.holes
  }

  /** The files stay until `endRead`, even if the replica is dropped meanwhile. */
  beginRead(): void {
    this.#readers++
  }

  endRead(): void {
    if (--this.#readers === 0) this.#onUnread?.()
  }

  /** Runs `task` between the two. */
  async holding<T>(task: () => Promise<T>): Promise<T> {
    this.beginRead()
    try {
      return await task()
    } finally {
      this.endRead()
    }
  }

  /** Null if nothing reads it; else resolves when the last reader is done. */
  untilUnread(): Promise<void> | null {
    return this.#readers === 0 ? null : new Promise(resolve => (this.#onUnread = resolve))
  }

  /** Takes a batch as its newest; it is not durable yet. */
  add(batch: CachedBatch): void {
    invariant(batch.base >= this.nextOffset, 'offsets rise within a segment')
    invariant(this.end === null || batch.end <= this.end, 'a sealed copy takes nothing behind its end')
    if (this.leaderEpoch < 0) this.leaderEpoch = batch.header.leaderEpoch as LeaderEpoch
    this.#noteBorder(batch.base)
    this.batches.push(batch)
    if (batch.header.attributes & transactionalBit) this.#noteTransaction(batch)
    this.nextOffset = batch.end
    this.bytes = (this.bytes + batch.body.length) as Position
    this.#maxTimestampGiven = Math.max(this.#maxTimestampGiven, batch.header.maxTimestamp)
  }

  /** A batch, the oldest that was not, is durable. */
  settle(batch: CachedBatch): void {
    invariant(batch.base >= this.durableEnd, 'batches become durable in order')
    this.durableEnd = batch.end
    this.durableBytes = (batch.position + batch.body.length) as Position
  }

  /** A batch may be read from now on; where the topic is relaxed, that is before it is durable. */
  noteReadable(batch: CachedBatch): void {
    if (batch.end > this.#readableEnd) this.#readableEnd = batch.end
    if (batch.header.maxTimestamp > this.maxTimestamp) {
      this.maxTimestamp = batch.header.maxTimestamp
      this.maxTimestampBase = batch.base
    }
  }

  /** Readers see everything below `end`: other copies may have it on disk before this one. */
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
   * Gives up everything from `end` on, which the file does not have. Returns the batches: their owner lets go of those that
   * are durable; the others are still on their way to the journal.
   */
  cut(end: Offset): CachedBatch[] {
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

  /** Durable batches below `limit` that the file lacks, oldest first; at least one if there is any, then up to `bytesMax`. */
  nextRun(bytesMax: number, limit = this.durableEnd): CachedBatch[] {
    return this.batches.nextRun(bytesMax, Math.min(limit, this.durableEnd) as Offset)
  }

  /** A run is in the file, synced. The caller tells the cache and lets go of the journal. */
  noteFlushed(run: readonly CachedBatch[]): void {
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

  /** The producers as of what the file holds are known, or known anew: what follows from them and from the batches behind. */
  trackTransactions(): void {
    const open = openAmong(this.producers?.values() ?? [])
    this.#tail = open.length === 0 ? null : new TailTransactions(open)
    for (const batch of this.batches.unflushed())
      if (batch.header.attributes & transactionalBit) this.#noteTransaction(batch)
  }

  #noteTransaction({ header, body, base }: CachedBatch): void {
    this.#tail ??= new TailTransactions([])
    this.#tail.note(transactionPart(header, body), header.producerId, base)
  }

  /** Up to where it is stable, of a log that is committed up to `committed`. */
  stableEnd(committed: Offset): Offset {
    return this.#tail?.stableEnd(committed) ?? committed
  }

  /** False: no transaction was aborted in it, and none is open at its end. */
  get mayNameTransactions(): boolean {
    if (this.isFlushed) return this.#sealNamesTransactions !== false
    return this.producers === null || this.#tail !== null || this.aborted.length > 0
  }

  /** Of a copy without a seal file. */
  get abortedCount(): number {
    return this.aborted.length + (this.#tail?.aborted.length ?? 0)
  }

  async transactions(): Promise<SegmentTransactions> {
    if (!this.mayNameTransactions) return noneKnown
    // Without producer state the flusher cannot tell where an aborted transaction began, and notes none.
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
      const { aborted, producers, knowsProducers } = (await this.seal()).body
      if (knowsProducers) return { aborted: toAborted(aborted), open: openAmong(toProducers(producers)) }
    } catch (error) {
      if (!isLost(error)) throw error
    }
    return replayTransactions(this, this.#descriptors)
  }

  /** Offsets `[from, to)` are lost. Whoever reads there is told. */
  noteHole(hole: Hole): void {
    invariant(hole.from >= this.base && hole.from < hole.to, 'a hole lies in its segment')
    const { holes } = this.progress
    const last = holes.at(-1)
    // Holes that touch are one: a reader expects the next batch at the end of the hole that it meets.
    const joined = last?.to === hole.from ? [...holes.slice(0, -1), { from: last.from, to: hole.to }] : [...holes, hole]
    this.progress = { ...this.progress, holes: joined }
    this.nextOffset = hole.to
    this.durableEnd = hole.to
  }

  /** Nothing lies between the flushed end and a hole's end: the file is as far as it will come. */
  skipToDurable(): void {
    invariant(this.unflushedBytes === 0, 'only what has no bytes is skipped')
    this.progress = { ...this.progress, flushedEnd: this.durableEnd }
  }

  /** Headers of its batches may state another highest timestamp than their records have. */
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

  async pointAtOffset(offset: Offset): Promise<IndexPoint> {
    return (await this.#lookup()).atOffset(offset)
  }

  async pointBeforeTime(timestampMs: number): Promise<IndexPoint> {
    return (await this.#lookup()).beforeTime(timestampMs)
  }

  /** The first index point behind a position. */
  async pointBehind(position: Position): Promise<IndexPoint | null> {
    return (await this.#lookup()).behind(position)
  }

  /** The index in memory, else the seal file; where that is lost, an index made anew out of the segment file. */
  async #lookup(): Promise<SegmentIndex | SealFile> {
    if (this.#index !== null) return this.#index
    try {
      return await this.seal()
    } catch (error) {
      if (!isLost(error)) throw error
      this.#index ??= await this.#indexAnew()
      return this.#index
    }
  }

  async #indexAnew(): Promise<SegmentIndex> {
    const index = new SegmentIndex(this.base, indexAnewIntervalBytes)
    // Look-ups of the walk itself begin at the origin.
    this.#index = new SegmentIndex(this.base, indexAnewIntervalBytes)
    let maxTimestampBefore = -1
    const range = { from: 0 as Position, fromOffset: this.base, to: this.progress.flushedBytes }
    await walkFile(this, this.#descriptors, range, ({ header, position }) => {
      index.note({ offset: header.baseOffset, position, maxTimestampBefore })
      maxTimestampBefore = Math.max(maxTimestampBefore, header.maxTimestamp)
      return true
    })
    this.#index = null
    return index
  }

  /** The seal file, opened at the first use. */
  async seal(): Promise<SealFile> {
    invariant(this.isFlushed, 'only a flushed segment has a seal file')
    this.#seal ??= SealFile.open(this.sealPath, this.#descriptors)
    try {
      const seal = await this.#seal
      const { segmentId, base, end } = seal.body
      if (segmentId !== this.id || base !== this.base || end !== this.end)
        throw new TidelogError('CORRUPT', `${this.sealPath} is the seal of another segment`)
      if (!this.#knowsSummary) this.#adoptSeal(seal)
      return seal
    } catch (error) {
      this.#seal = null
      throw error
    }
  }

  /** The seal file exists: the index in memory is let go. */
  becomeFlushed(): void {
    invariant(this.end === this.progress.flushedEnd, 'a sealed segment is flushed when its file reaches its end')
    this.#sealNamesTransactions = this.mayNameTransactions
    this.isFlushed = true
    this.#knowsSummary = true
    this.#index = null
    this.producers = null
    this.aborted = []
    this.#tail = null
  }

  #adoptSeal(seal: SealFile): void {
    const { body } = seal
    this.#knowsSummary = true
    const isAnyOpen = body.producers.some(({ transactionStart }) => transactionStart >= 0)
    this.#sealNamesTransactions = !body.knowsProducers || body.aborted.length > 0 || isAnyOpen
    this.#seal ??= Promise.resolve(seal)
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
    }
  }

  #noteBorder(offset: Offset): void {
    this.#index?.note({ offset, position: this.bytes, maxTimestampBefore: this.#maxTimestampGiven })
  }
}

function emptyProgress(record: CopyRecord): Progress {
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
  }
}
