/**
 * Everything that the partitions of one disk share: the journal, the log cache, the flusher, the open files, and the
 * checkpoint table that allows journal files to be freed. Opening the manager replays the journal once, into
 * `findings`, from which each partition then takes its part (`PartitionLog.recover`).
 */

import { BufferPool } from '../base/buffer-pool.ts'
import { Slots } from '../base/concurrently.ts'
import { isDiskFull, TidelogError } from '../base/errors.ts'
import { sleep } from '../io/clock.ts'
import { JournalFindings } from './crash-recovery/journal-findings.ts'
import { slackOf } from './disk/background-throttle.ts'
import { DiskFullTracker } from './disk/disk-full-tracker.ts'
import { DiskSpaceMonitor, type MonitoredDisk } from './disk/disk-space-monitor.ts'
import { HangDetector } from './disk/hang-detector.ts'
import type { LogIo } from './disk/log-io.ts'
import { journalFolder, topicsFolder } from './disk/paths.ts'
import { SpaceReserve } from './disk/space-reserve.ts'
import { watchedDisk } from './disk/watched-disk.ts'
import { syncFolder } from './disk/whole-file.ts'
import { type FileNow, journalNow } from './files-now.ts'
import { type CheckpointedLog, checkpointRows, replicaRows } from './flushing/checkpoint-entry.ts'
import { Flusher, type FlushSettings } from './flushing/flusher.ts'
import { JournalForwarding, type PendingDrop } from './flushing/forwarding.ts'
import { JournalBypass, type JournalBypassSettings } from './flushing/journal-bypass.ts'
import type { PartitionFlusher } from './flushing/partition-flush.ts'
import { SealFiller } from './flushing/seal-filler.ts'
import { Journal } from './journal/journal.ts'
import { JournalEraser } from './journal/journal-eraser.ts'
import { type Identity, JournalFiles, type JournalSettings } from './journal/journal-files.ts'
import { findJournalFiles, type ReplayEnd, settleLastGroup } from './journal/journal-replay.ts'
import type { LogManagerHooks } from './log-hooks.ts'
import { describeDamage, whyFull } from './problem-texts.ts'
import { ReadAhead, type ReadAheadSettings } from './reading/read-ahead.ts'
import { loadCheckpointTable, saveCheckpointTable } from './segments/checkpoint.ts'
import { FileDescriptorCache } from './segments/descriptors.ts'
import { LogCache } from './segments/log-cache.ts'
import { SegmentMemory } from './segments/segment-memory.ts'
import type { SegmentReplica } from './segments/segment-replica.ts'

export interface LogManagerSettings {
  readonly journal: JournalSettings
  readonly cacheBytes: number
  readonly flush: FlushSettings
  /** Settings for large batches that bypass the journal. Null or absent disables the bypass. */
  readonly straight?: JournalBypassSettings | null
  readonly openFilesMax: number
  readonly acceptDataLoss: boolean
  /** Overwrites memory that readers have released, to expose a use after release. For tests and simulations. */
  readonly wipesMemory?: boolean
  /** Absent disables read-ahead. */
  readonly readAhead?: ReadAheadSettings | undefined
}

/** What the manager needs of each partition's log (`partition-log.ts`). */
export interface StoredLog extends CheckpointedLog {
  readonly replicas: readonly SegmentReplica[]
  readonly flush: PartitionFlusher
  readonly hasCommits: boolean
  filesNow(): FileNow[]
}

/**
 * The journal's target size, as a share of its size limit. Beyond that size, the flusher works to free the oldest file.
 */
const longJournalShare = 0.25
/** When the journal reaches this share of its size limit, the flusher stops pausing between writes. */
const fullJournalShare = 0.75
/** The share of the log cache that offset commits may use while other appends wait for memory. */
const commitsShare = 1 / 16
/** How long a starting node waits before it retries a write on a full disk. */
const roomRetryMs = 250
/** The minimum number of journal files to free at once, so that a checkpoint table is not written for each. */
const trimFilesMin = 2
/**
 * The limit on idle read buffers that are kept for reuse. With a small log cache, a share of the cache's size applies
 * instead.
 */
const idleReadBytesMax = 16 << 20
/** The limit on short batches that are cached during journal replay. It also shrinks with a small log cache. */
const replayCacheBytesMax = 32 << 20

export class LogManager {
  readonly io: LogIo
  readonly settings: LogManagerSettings
  readonly hooks: LogManagerHooks
  readonly cache: LogCache
  readonly room: DiskFullTracker
  /** Limits concurrent file removals, so that deleting thousands of topics does not crowd out other I/O. */
  readonly removals = new Slots(64)
  readonly descriptors: FileDescriptorCache
  readonly readBuffers: BufferPool
  /** Bytes appended to cache copies since the start. They reach the flusher without the journal. */
  cacheCopyBytes = 0
  readonly readAhead: ReadAhead | null
  readonly files: JournalFiles
  readonly flusher: Flusher
  readonly straight: JournalBypass
  readonly eraser = new JournalEraser(this, error => this.#fail(error))
  readonly sealFiller = new SealFiller(this, error => this.#fail(error))
  readonly findings: JournalFindings
  /** Dropped replicas whose files are not deleted yet. */
  readonly dropped = new Set<PendingDrop>()
  /** What was appended since the start. */
  readonly appended = { records: 0, bytes: 0 }
  /** Counts reads served from memory (hits) and from segment files (misses). */
  readonly reads = { hits: 0, hitBytes: 0, misses: 0, missBytes: 0, remoteBytes: 0 }
  /** Called after all entries of a journal group have been notified that they are durable. */
  onCommitted: (() => void) | null = null
  /** True if recovery found no journal files: the data directory is new, or the journal was deleted. */
  #isJournalGone = false
  readonly #forwarding: JournalForwarding
  readonly #reserve: SpaceReserve
  readonly spaceMonitor: DiskSpaceMonitor
  /** Has `journal` only if the journal has its own directory. */
  readonly #hangs: { readonly data: HangDetector; readonly journal?: HangDetector }
  readonly #partitions = new Set<StoredLog>()
  readonly #roomWaiters = new Set<() => void>()
  #journal: Journal | null = null
  #tableNumber = 0
  #wasBlocked = false
  #isRecovered = false

  private constructor(given: LogIo, identity: Identity, settings: LogManagerSettings, hooks: LogManagerHooks) {
    const detectorOf = (of: MonitoredDisk) =>
      new HangDetector(given.clock, isHung => hooks.report({ event: isHung ? 'disk hangs' : 'disk responds', of }))
    const data = detectorOf('data')
    this.#hangs = given.disk.hasJournalApart === true ? { data, journal: detectorOf('journal') } : { data }
    const io = { ...given, disk: watchedDisk(given.disk, data, this.#hangs.journal ?? data) }
    this.io = io
    this.settings = settings
    this.hooks = hooks
    this.room = new DiskFullTracker(full => this.#roomChanged(full))
    this.cache = new LogCache(settings.cacheBytes, settings.wipesMemory)
    this.descriptors = new FileDescriptorCache(io.disk, settings.openFilesMax, new SegmentMemory(settings.cacheBytes))
    this.readBuffers = new BufferPool(Math.min(idleReadBytesMax, settings.cacheBytes / 16), settings.wipesMemory)
    this.findings = new JournalFindings(Math.min(replayCacheBytesMax, settings.cacheBytes / 8))
    this.readAhead = settings.readAhead === undefined ? null : new ReadAhead(settings.readAhead, this, io.clock)
    this.files = new JournalFiles({
      ...io,
      identity,
      settings: settings.journal,
      onRoom: () => this.#journal?.onRoom(),
      // If only metadata is written, nothing else would trigger the trimming of the journal.
      onTaken: () => this.flusher.kick(),
      onFailure: error => this.#fail(error),
      room: this.room,
    })
    this.#reserve = new SpaceReserve(io, this.room, settings.journal.fileBytes)
    this.spaceMonitor = new DiskSpaceMonitor({
      ...io,
      journalFileBytes: settings.journal.fileBytes,
      onLittle: ({ freeBytes, totalBytes }, of) => hooks.report({ event: 'little room', freeBytes, totalBytes, of }),
      onSpace: space => this.#reserve.check(space),
      onGone: error => this.#fail(error),
    })
    this.flusher = new Flusher({
      clock: io.clock,
      settings: settings.flush,
      journal: {
        isLong: () => this.#isJournalLong(),
        holdsOldest: flush => !this.#forwarding.isUnderWay && this.#holdsOldest(flush),
        bytesSoFar: () => (this.#journal?.stats.bytes ?? 0) + this.straight.bytes + this.cacheCopyBytes,
        flushSlack: () => this.#flushSlack(),
        trim: () => this.#trim(),
      },
      pressure: () => this.cache.pressure,
      onProgress: () => this.#progressed(),
      onFailure: error => this.#fail(error),
      onBlocked: error => this.#blocked(error),
    })
    this.#forwarding = new JournalForwarding({
      files: this.files,
      partitions: this.#partitions,
      dropped: this.dropped,
      thinBytes: settings.flush.thinBytes,
      journalBytesMax: settings.journal.bytesMax,
      fileBytes: settings.journal.fileBytes,
      writtenBytes: () => this.journal.stats.bytes,
      surplus: more => {
        const freed = this.files.freeable()
        return this.#isRecovered ? Math.max(this.#journalSurplus(freed, more), this.eraser.surplus(freed)) : 0
      },
      onDone: () => this.flusher.kick(),
    })
    this.straight = new JournalBypass(settings.straight ?? null, {
      isShort: () =>
        this.flusher.blocked ||
        this.journal.stalled ||
        this.room.isRefused('segments') ||
        this.room.isRefused('reserve'),
      toJournal: entry => this.journal.append(entry),
      onProgress: () => this.#progressed(),
      fail: error => this.#fail(error),
    })
  }

  /** Opens the disk's log and reads its journal. */
  static async open(
    io: LogIo,
    identity: Identity,
    settings: LogManagerSettings,
    hooks: LogManagerHooks,
  ): Promise<LogManager> {
    const logManager = new LogManager(io, identity, settings, hooks)
    try {
      await logManager.#recover(identity)
    } catch (error) {
      // A program that embeds the broker keeps running, and must not be left with open files.
      await Promise.allSettled([logManager.files.close(), logManager.descriptors.close()])
      throw error
    }
    return logManager
  }

  /** Whether entries may be missing from the journal, without any record of which. */
  get isJournalDamaged(): boolean {
    return this.#isJournalGone || this.findings.damage > 0
  }

  /**
   * Whether this cluster node has lost its whole journal. The node then continues as if it had a new disk or a restored
   * backup, so its open replicas guarantee nothing and end where their files end. If the missing tail were marked as
   * lost, they would count as corrupt, and none of their records could be recovered.
   */
  get endsWithFiles(): boolean {
    return this.#isJournalGone && this.recordsReplicas
  }

  get isForwarding(): boolean {
    return this.#forwarding.isUnderWay
  }

  get journal(): Journal {
    if (this.#journal === null) throw new TidelogError('CLOSED', 'the journal is not open')
    return this.#journal
  }

  /** Whether the journal records which replicas this disk holds. A standalone broker uses the metadata instead. */
  get recordsReplicas(): boolean {
    return this.settings.journal.recordsReplicas === true
  }

  /** Lists the files for a backup, all in one event loop iteration. */
  filesNow(): FileNow[] {
    return [...journalNow(this.files.live, this.journal.end), ...[...this.#partitions].flatMap(log => log.filesNow())]
  }

  register(log: StoredLog): void {
    this.#partitions.add(log)
  }

  unregister(log: StoredLog): void {
    this.#partitions.delete(log)
    this.flusher.remove(log.flush)
    for (const replica of log.replicas) replica.leaveBudgets()
  }

  /**
   * Whether a batch of `bytes` can be accepted now. If not, the flusher is sped up, and `onRoom` signals when to try
   * again. Offset commits are accepted even then: they may use an extra sixteenth of the cache's budget, and half of
   * the journal's last file.
   */
  hasRoom(bytes: number, isCommit = false): boolean {
    const hasMemory = this.hasMemory(bytes)
    if (hasMemory && !this.journal.stalled) return true
    if (hasMemory) this.flusher.skipPauses()
    if (!isCommit || !this.journal.hasReserve(bytes)) return false
    let held = bytes
    for (const log of this.#partitions) if (log.hasCommits) held += log.flush.unflushedBytes
    return held <= this.settings.cacheBytes * commitsShare
  }

  /**
   * Like `hasRoom`, but checks only memory. Used for batches from another node, because waiting for the next journal
   * file is faster than having them sent again.
   */
  hasMemory(bytes: number): boolean {
    const hasIt = this.cache.makeRoom(bytes)
    if (!hasIt) this.flusher.hurry()
    return hasIt
  }

  /** Whether the disk is full, so that waiting for space is pointless. */
  get isDiskFull(): boolean {
    return this.flusher.blocked || (this.journal.stalled && (this.files.diskFull || this.room.isRefused('reserve')))
  }

  get hungDisks(): readonly MonitoredDisk[] {
    return (['data', 'journal'] as const).filter(of => this.#hangs[of]?.isHung)
  }

  /** Calls `waiter` whenever space may have become available. Returns a function that unsubscribes it. */
  onRoom(waiter: () => void): () => void {
    this.#roomWaiters.add(waiter)
    return () => this.#roomWaiters.delete(waiter)
  }

  /**
   * Called when every partition has taken over its recovered segments. The remaining recovered state belongs to deleted
   * segments.
   */
  endRecovery(): void {
    this.findings.discardRest()
    this.eraser.endRecovery(this.#partitions)
    this.#isRecovered = true
    this.flusher.kick()
    this.spaceMonitor.start()
  }

  /**
   * Records all replicas in a checkpoint table. From then on the disk itself lists its replicas; before, only the
   * standalone broker's metadata did.
   */
  async adoptReplicas(): Promise<void> {
    await this.whenRoom(() => this.#saveTable(0))
  }

  /** Makes the writes in flight durable, and then closes all files. */
  async close(): Promise<void> {
    this.spaceMonitor.stop()
    this.readAhead?.close()
    await Promise.all([this.eraser.close(), this.sealFiller.close(), this.flusher.stop()])
    await this.straight.close()
    await this.#journal?.close()
    await this.#reserve.close()
    await this.files.close()
    await this.descriptors.close()
    for (const detector of Object.values(this.#hangs)) detector.stop()
  }

  /** Runs a task that a starting node cannot do without, and retries it for as long as the disk is full. */
  async whenRoom<T>(task: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        const done = await task()
        this.room.give('start')
        return done
      } catch (error) {
        if (!isDiskFull(error)) throw error
        await this.#untilRoom(error)
      }
    }
  }

  async #untilRoom(full: unknown): Promise<void> {
    if (await this.files.makeRoom()) return
    this.room.refuse('start', full)
    await sleep(this.io.clock, roomRetryMs)
  }

  async #recover(identity: Identity): Promise<void> {
    const { disk } = this.io
    await disk.makeDirectory(journalFolder)
    await disk.makeDirectory(topicsFolder)
    for (const name of await disk.list('.')) if (name.endsWith('.tmp')) await disk.remove(name)
    await this.whenRoom(() => syncFolder(disk, '.'))
    const { number, table } = await loadCheckpointTable(disk)
    this.#tableNumber = number
    this.findings.takeTable(table)
    const found = await findJournalFiles(disk, identity, table?.fromFileSeq ?? 1)
    this.#isJournalGone = found.slots.length === 0
    if (this.#isJournalGone && table !== null && !this.settings.acceptDataLoss) {
      throw new TidelogError(
        'CORRUPT',
        'the journal is missing; restore it, or start with --accept-data-loss to continue without it',
      )
    }
    let end: ReplayEnd
    try {
      // A killed process may have left a journal file's directory entry unsynced. Sync it before new entries go into
      // that file.
      await this.whenRoom(() => syncFolder(disk, journalFolder))
      end = await this.findings.replay(found.live, table?.durableThrough ?? 0, {
        onEntry: header => this.eraser.noteReplayed(header),
        onDamage: damage => this.hooks.report({ event: 'damage', what: describeDamage(damage) }),
        onReplayed: summary => this.hooks.report({ event: 'recovered', ...summary }),
      })
      await this.hooks.onReplayed?.(this.findings, task => this.whenRoom(task))
      await settleLastGroup(end, full => this.#untilRoom(full))
      this.room.give('start')
    } finally {
      // Adopt the files after an error too, so that they get closed.
      this.files.adopt(found)
      this.eraser.inherit([...this.files.sizes.keys()])
    }
    await this.files.start()
    this.#journal = new Journal({
      clock: this.io.clock,
      files: this.files,
      settings: this.settings.journal,
      at: {
        file: found.live.at(-1) ?? null,
        position: end.position,
        groupSeq: end.nextGroupSeq,
        sequence: end.nextSequence,
      },
      onFailure: error => this.#fail(error),
      onCommitted: () => this.onCommitted?.(),
      onShort: () => {
        this.straight.giveWay()
        this.flusher.skipPauses()
      },
      onFull: error => this.#reserve.release(error),
      forwarded: this.#forwarding,
      hangs: this.#hangs.journal ?? this.#hangs.data,
      room: this.room,
    })
    await this.#journal.open()
    this.files.prepare()
  }

  #isJournalLong(): boolean {
    return this.journal.stalled || this.#journalSurplus() > 0 || (this.eraser.isPressing && this.eraser.surplus() > 0)
  }

  #flushSlack(): number {
    const share = this.files.liveBytes / this.settings.journal.bytesMax
    return slackOf(share, longJournalShare, fullJournalShare)
  }

  #journalSurplus(freed = 0, moreBytes = 0): number {
    return this.files.surplus(this.settings.journal.bytesMax * longJournalShare - moreBytes, freed)
  }

  /** Frees the oldest journal files, after saving a checkpoint table that makes them obsolete. */
  async #trim(): Promise<boolean> {
    // A checkpoint table written during recovery would omit the segments of partitions that are not loaded yet.
    if (!this.#isRecovered) return false
    if (this.files.freeable() === 0 && this.#isJournalLong() && !this.#oldestIsHeldByBatches())
      await this.hooks.saveMetadata()
    const count = this.files.freeable()
    if (count < trimFilesMin && !(count > 0 && this.#isJournalLong())) return false
    const freed = this.files.live.slice(0, count)
    await this.#saveTable(count)
    await this.files.free(count)
    this.eraser.noteFreed(freed)
    return true
  }

  /** Saves a checkpoint table after which replay skips the `count` oldest journal files. */
  async #saveTable(count: number): Promise<void> {
    await saveCheckpointTable(this.io.disk, ++this.#tableNumber, {
      fromFileSeq: this.files.live[count]?.seq ?? 0,
      durableThrough: this.journal.durableThrough,
      boot: this.hooks.boot?.() ?? 0,
      segments: checkpointRows(this.#partitions),
      copies: this.recordsReplicas ? [...this.#partitions].flatMap(log => replicaRows(log)) : [],
    })
  }

  #oldestIsHeldByBatches(): boolean {
    for (const log of this.#partitions) if (this.#holdsOldest(log.flush)) return true
    return false
  }

  #holdsOldest(flush: PartitionFlusher): boolean {
    const file = flush.oldestJournalFile()
    return file !== null && file === this.files.oldestNeeded
  }

  #progressed(): void {
    if (!this.flusher.blocked) {
      this.room.give('segments')
      if (this.#wasBlocked) this.hooks.report({ event: 'unblocked' })
      this.#wasBlocked = false
    }
    for (const waiter of [...this.#roomWaiters]) waiter()
  }

  #blocked(error: unknown): void {
    if (isDiskFull(error)) this.room.refuse('segments', error)
    else if (!this.#wasBlocked) {
      this.#wasBlocked = true
      this.hooks.report({ event: 'blocked', why: error instanceof Error ? error.message : String(error) })
    }
  }

  #roomChanged(full: unknown): void {
    if (full === null) this.hooks.report({ event: 'disk has room' })
    else this.hooks.report({ event: 'disk full', why: whyFull(full), isStart: !this.#isRecovered })
  }

  #fail(error: unknown): void {
    void this.flusher.stop()
    void this.eraser.close()
    void this.sealFiller.close()
    this.hooks.fail(error instanceof TidelogError ? error : new TidelogError('DISK_FAILED', 'the log failed', error))
  }
}
