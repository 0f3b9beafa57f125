/**
 * The journal: one stream of entries per disk, shared by all partitions, by the metadata's Raft log and by marks. Its promise
 * is the product's: an entry's `durable` runs only after the sync that covers it has returned.
 *
 * There is at most one sync in flight: what arrives meanwhile is the next group. Only a busy journal waits longer (`commit-pace.ts`). No group is
 * written before the sync of the one before has returned, so any valid byte of group N+1 proves N durable. When nothing
 * follows, a mark (a group without entries) proves the last one.
 *
 * After a failed sync nothing is acknowledged ever again: `onFailure` ends the process. A full disk is no failure, whether the write
 * or the sync says so: the same group is written again, through a new descriptor, and whoever wants to append meanwhile can see
 * `stalled`.
 */
import { isDiskFull, isPassing, TidelogError } from '../base/errors.ts'
import { Histogram, latencyBoundsMs } from '../base/histogram.ts'
import type { Rope } from '../base/rope.ts'
import { type Clock, sleep, type Timer } from '../io/clock.ts'
import { CommitPace } from './commit-pace.ts'
import { DiskRoom } from './disk-room.ts'
import type { JournalFile, JournalFiles, JournalSettings } from './journal-files.ts'
import {
  addEntryChecksum,
  type EntryKind,
  encodeEntryHeader,
  encodeGroupHeader,
  entryHeaderBytes,
  entryKinds,
  groupHeaderBytes,
  noEntriesChecksum,
  sectorBytes,
  toSector,
} from './journal-format.ts'
import { JournalQueue, type Rank, rankOf, ranks } from './journal-queue.ts'
import type { RenewableFile } from './renewable-file.ts'
import { syncFile } from './whole-file.ts'

/** Something to be written. The journal calls back in order: `placed`, then `written`, then `durable`. */
export interface JournalEntry {
  readonly kind: EntryKind
  readonly segmentId: number
  readonly base: number
  readonly end: number
  readonly body: Rope
  /** Somebody relies on it as soon as it is written, before the sync. */
  readonly isEager?: boolean
  /** Of what is no batch: it must not overtake the batches that were queued before it. */
  readonly isBehindBatches?: boolean
  /** Of a batch: what consumer groups promise. It goes before others, and may use a share of the reserve. */
  readonly isCommit?: boolean
  /** Of a batch: a busy journal may wait for more before it writes this one (`commit-pace.ts`). */
  readonly mayWait?: boolean
  /** Of a batch that the journal has already: it goes before everything else. */
  readonly isForwarded?: boolean
  /** The entry's place is known; whoever needs the file kept pins it now. */
  placed(file: JournalFile): void
  /** The group is written, not yet synced. */
  written(): void
  /** The group is synced. */
  durable(): void
}

/** What older files are needed for, to come again where a file begins (`forwarding.ts`). */
export interface Forwarded {
  /** So much depends on it that it may have the last spare file. */
  readonly isDue: boolean
  begin(): readonly JournalEntry[]
}

/** Where the next group goes. */
export interface JournalPosition {
  readonly file: JournalFile | null
  readonly position: number
  readonly groupSeq: number
  readonly sequence: number
}

export interface JournalStats {
  groups: number
  entries: number
  bytes: number
  stalls: number
  /** From the write of a group until it is on stable storage. */
  readonly syncMs: Histogram
}

/** Chunks shorter than this are copied next to their entry header: fewer, longer pieces make a cheaper write. */
const copyBelowBytes = 2048
const fullDiskRetryMs = 100
const waitsPerAsk = 10
/** Of the last journal file, for what groups commit on a full disk. */
const commitsShare = 0.5
/** How often a stop tries to store what was acknowledged before its sync. */
const closingAttemptsMax = 20
const padding = Buffer.alloc(sectorBytes)

export class Journal {
  readonly stats: JournalStats = {
    groups: 0,
    entries: 0,
    bytes: 0,
    stalls: 0,
    syncMs: new Histogram(latencyBoundsMs),
  }
  readonly #clock: Clock
  readonly #files: JournalFiles
  readonly #settings: JournalSettings
  readonly #onFailure: (error: TidelogError) => void
  readonly #onCommitted: () => void
  readonly #onShort: () => void
  readonly #forwarded: Forwarded
  readonly #room: DiskRoom
  readonly #queue = new JournalQueue()
  readonly #pace: CommitPace | null
  /** Ends the wait for more batches; null while there is none. */
  #endGathering: (() => void) | null = null
  /** What commits have taken of the reserve since there was a spare file. */
  #reserveUsed = 0
  /** The file of which a sync has covered all that was in it when this process found it. */
  #settled: RenewableFile | null = null
  #file: JournalFile | null
  #position: number
  #groupSeq: number
  #sequence: number
  /** Every group below this one is synced. */
  #durableBefore: number
  /** The newest group that a later group, or a mark, has proven. */
  #provenBefore: number
  #running: Promise<void> | null = null
  #markTimer: Timer | null = null
  #markWanted = false
  #stalled = false
  /** Since there was a file. */
  #waits = 0
  #failed = false
  #closing = false
  #wake: (() => void) | null = null
  #scratch = Buffer.allocUnsafe(64 * 1024)

  constructor(options: {
    clock: Clock
    files: JournalFiles
    settings: JournalSettings
    at: JournalPosition
    onFailure: (error: TidelogError) => void
    /** All entries of a group have been told that they are durable. */
    onCommitted?: () => void
    /** There is no file for the next group: old ones are to be freed, and nobody else may ask for that. Told now and then while it lasts. */
    onShort?: () => void
    forwarded?: Forwarded
    room?: DiskRoom
  }) {
    this.#clock = options.clock
    this.#files = options.files
    this.#settings = options.settings
    this.#onFailure = options.onFailure
    this.#onCommitted = options.onCommitted ?? (() => {})
    this.#onShort = options.onShort ?? (() => {})
    this.#forwarded = options.forwarded ?? { isDue: false, begin: () => [] }
    this.#room = options.room ?? new DiskRoom()
    this.#pace = options.settings.pace === undefined ? null : new CommitPace(options.clock, options.settings.pace)
    this.#file = options.at.file
    this.#position = options.at.position
    this.#groupSeq = options.at.groupSeq
    this.#durableBefore = options.at.groupSeq
    this.#provenBefore = options.at.groupSeq
    this.#sequence = options.at.sequence
  }

  /** It is busy, and commits at intervals. */
  get isPaced(): boolean {
    return this.#pace?.isWaiting === true && this.#running !== null && !this.#stalled
  }

  /** Batches wait for a file: the bound is reached or the disk is full. */
  get stalled(): boolean {
    return this.#stalled
  }

  /**
   * Whether groups may commit `bytes` more while all other batches wait: of the last file half is theirs, the rest is for metadata and
   * checkpoints.
   */
  hasReserve(bytes: number): boolean {
    if (this.#room.isRefused('journal')) return false
    return this.#files.hasSpare || this.#reserveUsed + toSector(bytes) <= this.#settings.fileBytes * commitsShare
  }

  /** Behind the last group that is synced. */
  get end(): Pick<JournalPosition, 'file' | 'position'> {
    return { file: this.#file, position: this.#position }
  }

  /** The number that the next group gets: all that a checkpoint table needs to know about groups. */
  get nextGroupSeq(): number {
    return this.#groupSeq
  }

  /** Of the newest entry that is written, or is being written. */
  get lastSequence(): number {
    return this.#sequence - 1
  }

  /** Entries from now on have higher numbers than this one: it is remembered elsewhere, though a crash may have taken its entry. */
  numberBehind(sequence: number): void {
    this.#sequence = Math.max(this.#sequence, sequence + 1)
  }

  get durableThrough(): number {
    return this.#durableBefore - 1
  }

  /**
   * Writes a mark where writing goes on. After a crash this comes first: it overwrites a torn group in its place, which must
   * not be found again behind groups that went to another file.
   */
  async open(): Promise<void> {
    if (this.#file !== null && this.#position + sectorBytes > this.#file.bytes) return
    this.#markWanted = true
    this.#start()
    await this.#running
    // A file of an older version takes no entries that this one may write.
    if (this.#file !== null && this.#file.version < this.#files.version) this.#position = this.#file.bytes
  }

  /** Queues an entry, in its rank (`journal-queue.ts`). */
  append(entry: JournalEntry): void {
    // Whoever comes too late is not answered, as after a failure: it has no acknowledgement to wait for.
    if (this.#failed || this.#closing) return
    this.#queue.push(entry)
    if (this.#pace !== null) this.#tellPace(this.#pace, entry)
    this.#start()
  }

  /** There may be a file now where there was none. */
  onRoom(): void {
    this.#wake?.()
  }

  /** Writes and syncs what is queued, proves it with a mark, and stops. */
  async close(): Promise<void> {
    if (this.#closing) return
    this.#closing = true
    this.#markTimer?.cancel()
    this.#wake?.()
    this.#endGathering?.()
    await this.#running
    // A descriptor that has told of a full disk is not used again.
    if (!this.#failed && !this.#room.isRefused('journal') && this.#provenBefore < this.#durableBefore) {
      this.#markWanted = true
      await this.#run()
    }
  }

  #start(): void {
    if (this.#running !== null) {
      if (this.#stalled) this.#wake?.()
      return
    }
    this.#running = this.#run().finally(() => {
      this.#running = null
      if (this.#failed) return
      // What was queued between the last look and now.
      if (this.#queue.length > 0 && !this.#closing) this.#start()
      else this.#scheduleMark()
    })
  }

  async #run(): Promise<void> {
    try {
      // The other batches of the same request, or of the same read from another node, join the first one.
      if (this.#pace !== null) await null
      while ((this.#queue.length > 0 || this.#markWanted) && !this.#failed) {
        const waitMs = this.#closing ? 0 : (this.#pace?.waitMs() ?? 0)
        if (waitMs > 0) await this.#gather(waitMs)
        await this.#commitGroup()
      }
    } catch (error) {
      this.#fail(error)
    }
  }

  /** A checkpoint neither begins a wait nor ends one. */
  #tellPace(pace: CommitPace, entry: JournalEntry): void {
    if (entry.mayWait === true && entry.isEager !== true) pace.noteBatch(entry.end - entry.base, entry.body.length)
    else if (entry.kind !== entryKinds.checkpoint) pace.noteUrgent()
    if (pace.isDue) this.#endGathering?.()
  }

  #gather(waitMs: number): Promise<void> {
    return new Promise(resolve => {
      const timer = this.#clock.setTimer(waitMs, () => {
        this.#endGathering = null
        this.#pace?.noteWaited()
        resolve()
      })
      this.#endGathering = () => {
        this.#endGathering = null
        timer.cancel()
        resolve()
      }
    })
  }

  async #commitGroup(): Promise<void> {
    const first = this.#queue.first(this.#lastRank())
    if (first === null && !this.#markWanted) return this.#wait(false)
    const firstBytes = groupHeaderBytes + (first === null ? 0 : entryHeaderBytes + first.body.length)
    if (!(await this.#haveFile(firstBytes, first === null || rankOf(first) < ranks.batches))) return
    const file = this.#file as JournalFile
    const bytesMax = Math.min(this.#settings.groupBytesMax, file.bytes - this.#position)
    this.#markWanted = false
    const entries = this.#queue.gather(first, bytesMax, this.#lastRank())
    this.#pace?.noteBegun(this.#queue.length === 0)
    const { chunks, bytes } = this.#encode(file, entries)
    if (this.#files.hasSpare) this.#reserveUsed = 0
    else if (entries.some(entry => entry.isCommit)) this.#reserveUsed += bytes
    const isFirst = this.#position === sectorBytes
    if (isFirst) chunks.unshift(this.#files.headerOf(file))
    if (!(await this.#store(file, chunks, isFirst ? 0 : this.#position, entries))) return
    this.#pace?.noteSynced()
    this.stats.groups++
    this.stats.entries += entries.length
    this.stats.bytes += bytes
    this.#position += bytes
    this.#provenBefore = this.#groupSeq
    this.#groupSeq++
    this.#durableBefore = this.#groupSeq
    if (entries.length === 0) this.#provenBefore = this.#groupSeq
    for (const entry of entries) entry.durable()
    this.#onCommitted()
  }

  /** Without a spare file, what is left of the last one is a reserve: the batches of producers wait. */
  #lastRank(): Rank {
    if (this.#files.hasSpare) return ranks.batches
    return this.#reserveUsed < this.#settings.fileBytes * commitsShare ? ranks.commits : ranks.vital
  }

  /** Makes sure that the current file takes a group of `bytes`; false when it must be asked again later. */
  async #haveFile(bytes: number, critical: boolean): Promise<boolean> {
    if (this.#file !== null && this.#position + toSector(bytes) <= this.#file.bytes) return true
    const isOrdinary = this.#files.fitsOrdinary(toSector(bytes))
    const next = isOrdinary
      ? (this.#files.take(toSector(bytes), critical) ?? (this.#mayTakeLast() ? this.#files.takeLast() : null))
      : await this.#files.takeOversize(toSector(bytes)).catch(error => {
          if (isPassing(error)) return null
          throw error
        })
    if (next === null) {
      await this.#wait(critical)
      return false
    }
    this.#file = next
    this.#waits = 0
    this.#position = sectorBytes
    // A file that is live has a group: what comes first has to fit.
    const forwarded = next.bytes === this.#settings.fileBytes ? this.#forwarded.begin() : []
    for (const entry of forwarded) this.#queue.push(entry)
    return forwarded.length === 0
  }

  /** Asked now and then: each batch that comes meanwhile leads here. */
  #mayTakeLast(): boolean {
    return this.#waits % waitsPerAsk === 0 && this.#forwarded.isDue
  }

  /** Waits until there may be a file, or something has come that may use the reserve. */
  async #wait(critical: boolean): Promise<void> {
    if (this.#closing) return this.#giveUp()
    this.#files.prepare()
    if (!critical) this.#stalled = true
    this.stats.stalls++
    if (this.#waits++ % waitsPerAsk === 0) this.#onShort()
    await new Promise<void>(resolve => {
      const timer = this.#clock.setTimer(fullDiskRetryMs, resolve)
      this.#wake = () => {
        timer.cancel()
        resolve()
      }
    })
    this.#wake = null
    this.#stalled = false
  }

  /** Closing while there is no room: what could not be written was never acknowledged. */
  #giveUp(): void {
    this.#queue.clear()
    this.#markWanted = false
  }

  /** The group's bytes: headers and short bodies in the scratch buffer, long chunks by reference. */
  #encode(file: JournalFile, entries: readonly JournalEntry[]): { chunks: Buffer[]; bytes: number } {
    let bytes = groupHeaderBytes
    let scratchBytes = groupHeaderBytes
    for (const entry of entries) {
      bytes += entryHeaderBytes + entry.body.length
      scratchBytes += entryHeaderBytes
      for (const chunk of entry.body.chunks) if (chunk.length < copyBelowBytes) scratchBytes += chunk.length
    }
    if (this.#scratch.length < scratchBytes) this.#scratch = Buffer.allocUnsafe(scratchBytes * 2)
    const scratch = this.#scratch
    let entriesChecksum = noEntriesChecksum
    const chunks: Buffer[] = []
    let from = 0
    let at = groupHeaderBytes
    for (const entry of entries) {
      encodeEntryHeader(
        scratch,
        at,
        {
          kind: entry.kind,
          segmentId: entry.segmentId,
          base: entry.base,
          end: entry.end,
          sequence: this.#sequence++,
          length: entry.body.length,
        },
        entry.body,
      )
      entriesChecksum = addEntryChecksum(entriesChecksum, scratch, at)
      entry.placed(file)
      at += entryHeaderBytes
      for (const chunk of entry.body.chunks) {
        if (chunk.length < copyBelowBytes) {
          at += chunk.copy(scratch, at)
        } else {
          chunks.push(scratch.subarray(from, at), chunk)
          from = at
        }
      }
    }
    encodeGroupHeader(
      scratch,
      0,
      {
        fileSeq: file.seq,
        groupSeq: this.#groupSeq,
        durableThrough: this.#durableBefore - 1,
        position: this.#position,
        bytes,
        entries: entries.length,
        entriesChecksum,
      },
      file.salt,
    )
    if (from < at) chunks.push(scratch.subarray(from, at))
    const padded = toSector(bytes)
    if (padded > bytes) chunks.push(padding.subarray(0, padded - bytes))
    return { chunks, bytes: padded }
  }

  /** Brings a group to the disk, however long that is full. False when it still is and the journal is being closed. */
  async #store(
    { file, name }: JournalFile,
    chunks: readonly Buffer[],
    position: number,
    entries: readonly JournalEntry[],
  ): Promise<boolean> {
    let isWritten = false
    const tellWritten = () => {
      if (!isWritten) for (const entry of entries) entry.written()
      isWritten = true
    }
    for (let isSpent = false, closingAttempts = 0; ; isSpent = true) {
      try {
        if (isSpent) await file.renew()
        isSpent = false
        await this.#write(file, name, chunks, position, entries.some(entry => entry.isEager) ? tellWritten : null)
        tellWritten()
        this.#stalled = false
        this.#room.give('journal')
        return true
      } catch (error) {
        const isPassed = isDiskFull(error) || (isSpent && isPassing(error))
        if (!isPassed) throw asFailure(error, `cannot write the journal file ${name}`)
        this.#room.refuse('journal', error)
      }
      if (this.#closing) {
        // Nobody relies on what was never acknowledged.
        const isRelied = isWritten && entries.some(entry => entry.isEager)
        if (!isRelied) {
          this.#giveUp()
          return false
        }
        if (++closingAttempts > closingAttemptsMax) throw lostEager()
      }
      this.#stalled = true
      await sleep(this.#clock, fullDiskRetryMs)
    }
  }

  /** Writes and syncs: in one call, unless somebody waits for the moment in between. */
  async #write(
    file: RenewableFile,
    name: string,
    chunks: readonly Buffer[],
    position: number,
    onWritten: (() => void) | null,
  ): Promise<void> {
    const beganMs = this.#clock.monotonicMs()
    if (onWritten === null && this.#settled === file) await file.writeSynced(chunks, position)
    else {
      await file.write(chunks, position)
      onWritten?.()
      await syncFile(file, name)
      // That covers what another process may have left unsynced in the file.
      this.#settled = file
    }
    this.stats.syncMs.record(this.#clock.monotonicMs() - beganMs)
  }

  #scheduleMark(): void {
    if (this.#closing || this.#provenBefore === this.#durableBefore) return
    this.#markTimer?.cancel()
    this.#markTimer = this.#clock.setTimer(this.#settings.markDelayMs, () => {
      this.#markTimer = null
      if (this.#running !== null || this.#closing || this.#failed) return
      this.#markWanted = true
      this.#start()
    })
  }

  #fail(error: unknown): void {
    if (this.#failed) return
    this.#failed = true
    this.#queue.clear()
    this.#onFailure(asFailure(error, 'the journal failed'))
  }
}

function asFailure(error: unknown, what: string): TidelogError {
  return error instanceof TidelogError ? error : new TidelogError('DISK_FAILED', what, error)
}

function lostEager(): TidelogError {
  return new TidelogError(
    'DISK_FULL',
    'the disk is full, and records of topics with tidelog.flush=relaxed that were acknowledged before their sync are lost with this stop',
  )
}
