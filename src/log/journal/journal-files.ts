/**
 * Manages the journal's files: the live files in order, and the spares from which the next ones are taken. A file is
 * filled with zeros before its first use and is reused afterwards, because a sync after an overwrite costs far less
 * than one that grows the file.
 *
 * A file's name only identifies a slot. Its header states its generation, which is one use of the file. Freeing a file
 * therefore needs no rename: its header is overwritten when it is reused.
 *
 * Limit: all files together stay within `bytesMax`. At the limit, or on a full disk, batches wait. One spare is
 * reserved for entries that must be written even then: Raft entries, checkpoints, marks and a limited amount of offset
 * commits.
 */
import { isClosed, isDiskFull, isTransient, TidelogError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { Disk } from '../../io/disk.ts'
import type { Random } from '../../io/random.ts'
import { BackgroundWriteThrottle, pieceBytes } from '../disk/background-throttle.ts'
import { DiskFullTracker } from '../disk/disk-full-tracker.ts'
import { journalFolder } from '../disk/paths.ts'
import { ReopenableFile } from '../disk/reopenable-file.ts'
import { isFailedSync, syncFile, syncFolder } from '../disk/whole-file.ts'
import type { CommitPaceSettings } from './group-commit-policy.ts'
import { encodeFileHeader, journalVersion, sectorBytes, toSector, unusedFileSeq } from './journal-format.ts'

export interface JournalSettings {
  /** Size of a file. */
  readonly fileBytes: number
  /** Size of the very first file and its spare: small, so that a first start need not write 32 MiB. */
  readonly firstFileBytes: number
  /** The limit on the total size of all files. */
  readonly bytesMax: number
  /** How many freed files are kept for reuse. Further ones are deleted. */
  readonly sparesMax: number
  readonly groupBytesMax: number
  /**
   * How long the journal waits for another group of entries before it writes an empty group (a mark), which proves the
   * last group durable.
   */
  readonly markDelayMs: number
  /** The settings for delaying group commits to collect more batches. Absent if commits are never delayed. */
  readonly pace?: CommitPaceSettings | undefined
  /** True on cluster nodes, which record their replicas in the journal. */
  readonly recordsReplicas?: boolean
}

export interface Identity {
  readonly clusterId: Buffer
  readonly diskId: Buffer
}

/** A file in use. */
export interface JournalFile {
  readonly version: number
  readonly seq: number
  readonly name: string
  readonly bytes: number
  readonly salt: number
  readonly file: ReopenableFile
  /** The number of entries in this file that are still needed. */
  pins: number
  /**
   * This file may be freed only together with all files up to this sequence number. Otherwise the remaining files would
   * hold a replica's batches without the earlier ones.
   */
  goesWith: number
  /** Where the groups of this generation end, including one that is being written. */
  usedBytes: number
}

interface Spare {
  readonly name: string
  readonly bytes: number
  readonly file: ReopenableFile
}

/** The journal files that recovery finds. */
export interface FoundFiles {
  /** Files of consecutive generations, oldest first. Writing continues in the newest. */
  readonly live: readonly JournalFile[]
  /** Files that are free for reuse. */
  readonly spares: readonly Spare[]
  readonly slots: readonly string[]
  /** The next generation number. It is higher than any that the checkpoint table refers to, even if no file is live. */
  readonly nextSeq: number
}

const spareTarget = 2
const zeros = Buffer.alloc(pieceBytes)
/**
 * The write size for filling a new file with zeros when it is urgent. Large enough to bypass the page cache: the
 * journal's first writes would only have to drop those pages again.
 */
const hurriedPieceBytes = 8 * pieceBytes
const retryMs = 250
const checksPerAttempt = 20
/** If a file fills up faster than this, the next one is created without pauses. */
const slowFileMs = 2000
/**
 * After this long without a request for a file, file creation is throttled again. A journal that is waiting for a file
 * repeats its request sooner than this.
 */
const quietMs = 500

export class JournalFiles {
  readonly #disk: Disk
  readonly #clock: Clock
  readonly #random: Random
  readonly #identity: Identity
  readonly #settings: JournalSettings
  readonly #onRoom: () => void
  readonly #onTaken: () => void
  readonly #onFailure: (error: unknown) => void
  readonly #room: DiskFullTracker
  readonly #pace: BackgroundWriteThrottle
  readonly #live: JournalFile[] = []
  readonly #spares: Spare[] = []
  readonly #sizes = new Map<string, number>()
  /** The files whose deletion has failed. */
  readonly #undeleted = new Set<string>()
  /** The spare that is being written to, and must not be taken. */
  #busy: string | null = null
  #sparesWanted = spareTarget
  #nextSlot = 1
  /** How many times the free space of a full disk was checked. */
  #checks = 0
  #nextSeq = 1
  #bytes = 0
  #preparing: Promise<void> | null = null
  #retry: Timer | null = null
  #closed = false
  /**
   * True after a fatal disk error. The process of an embedded broker survives that error, and would otherwise keep
   * creating files.
   */
  #hasFailed = false
  #takenAtMs = Number.NEGATIVE_INFINITY
  /** When a file was last requested, successfully or not. */
  #wantedAtMs = Number.NEGATIVE_INFINITY
  /** Whether the newest live file is more than half full. */
  #isHalfFull = false

  constructor(options: {
    disk: Disk
    clock: Clock
    random: Random
    identity: Identity
    settings: JournalSettings
    /** Called when a spare has become available. */
    onRoom: () => void
    /** Called when a file has been added to the live files. */
    onTaken?: () => void
    onFailure: (error: unknown) => void
    room?: DiskFullTracker
  }) {
    this.#disk = options.disk
    this.#clock = options.clock
    this.#random = options.random
    this.#identity = options.identity
    this.#settings = options.settings
    this.#onRoom = options.onRoom
    this.#onTaken = options.onTaken ?? (() => {})
    this.#onFailure = options.onFailure
    this.#room = options.room ?? new DiskFullTracker()
    this.#pace = new BackgroundWriteThrottle(options.clock)
  }

  /** Whether the file's format version allows all entries that this node writes. */
  allowsEntries({ version }: JournalFile): boolean {
    return version === journalVersion || this.#settings.recordsReplicas !== true
  }

  get live(): readonly JournalFile[] {
    return this.#live
  }

  get bytes(): number {
    return this.#bytes
  }

  /** The size of each file that exists, by name. */
  get sizes(): ReadonlyMap<string, number> {
    return this.#sizes
  }

  get liveBytes(): number {
    return this.#live.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  get hasSpare(): boolean {
    return this.#spares.length > 0
  }

  /** Whether the last attempt to create a file found the disk full. */
  get diskFull(): boolean {
    return this.#room.isRefused('files')
  }

  /** Takes over the journal files that recovery found. */
  adopt({ live, spares, slots, nextSeq }: FoundFiles): void {
    invariant(this.#live.length === 0, 'files are adopted once')
    this.#live.push(...live)
    this.#spares.push(...spares)
    for (const { name, bytes } of [...live, ...spares]) {
      this.#bytes += bytes
      this.#sizes.set(name, bytes)
    }
    for (const slot of slots) this.#nextSlot = Math.max(this.#nextSlot, Number.parseInt(slot, 10) + 1 || 1)
    this.#nextSeq = nextSeq
  }

  /**
   * Creates the first file of a new journal and its spare. On a full disk, an existing journal starts without a spare.
   */
  async start(): Promise<void> {
    const wanted = this.#live.length === 0 ? spareTarget : 1
    await this.#dropExcess()
    try {
      while (this.#spares.length < wanted) this.#spares.push(await this.#create(this.#settings.firstFileBytes))
    } catch (error) {
      if (this.#live.length === 0 || !isDiskFull(error)) throw error
      this.#room.refuse('files', error)
    }
  }

  /**
   * Takes a spare as the next live file. The caller writes its header (`headerOf`) together with its first group.
   * Returns null if no spare is available; `onRoom` signals when to try again. Only a `critical` request may take the
   * last spare.
   */
  take(bytesNeeded: number, critical: boolean): JournalFile | null {
    const at = this.#spares.findIndex(spare => spare.bytes - sectorBytes >= bytesNeeded && spare.name !== this.#busy)
    if (at < 0 || (!critical && this.#spares.length < 2)) {
      this.#wantedAtMs = this.#clock.monotonicMs()
      this.#pace.hurry()
      this.prepare()
      return null
    }
    const [spare] = this.#spares.splice(at, 1)
    invariant(spare !== undefined, 'the spare is there')
    const file = this.#enlist(spare)
    this.prepare()
    return file
  }

  isSpare(name: string): boolean {
    return this.#spares.some(spare => spare.name === name)
  }

  /** Runs a short write to a spare, which is not taken meanwhile. Returns false if the file is not a spare. */
  async whileSpare(name: string, write: () => Promise<void>): Promise<boolean> {
    if (!this.isSpare(name)) return false
    this.#busy = name
    try {
      await write()
      return true
    } finally {
      this.#busy = null
      this.#onRoom()
    }
  }

  /** Called after each write to the newest live file while that is more than half full. */
  noteHalfFull(): void {
    this.#isHalfFull = true
    if (this.#isLate) this.#pace.hurry()
  }

  /** Takes the last spare, if it is full-size, for a write that will free other files. */
  takeLast(): JournalFile | null {
    return this.take(this.#settings.fileBytes - sectorBytes, true)
  }

  /** How many spares can be taken without using the last one. */
  get sparesBeyondLast(): number {
    return Math.max(0, this.#ordinarySpares - 1)
  }

  /** Sets how many spares to keep, as far as the size limit allows. The number never falls below the default. */
  keepSpares(count: number): void {
    this.#sparesWanted = Math.max(count, spareTarget)
    this.prepare()
  }

  /** Creates a dedicated file for an entry that fits in no ordinary file. That file is not reused. */
  async takeOversize(bytesNeeded: number): Promise<JournalFile> {
    return this.#enlist(await this.#create(toSector(bytesNeeded) + sectorBytes))
  }

  fitsOrdinary(bytesNeeded: number): boolean {
    return bytesNeeded <= this.#settings.fileBytes - sectorBytes
  }

  headerOf(file: JournalFile): Buffer {
    return this.#header(file.seq, file.bytes, file.salt)
  }

  /**
   * How many of the oldest files can be freed because none of their entries is needed. The newest file is never freed.
   */
  freeable(): number {
    let count = 0
    let goesWith = 0
    for (const [i, file] of this.#live.slice(0, -1).entries()) {
      if (file.pins > 0) break
      goesWith = Math.max(goesWith, file.goesWith)
      if (goesWith <= file.seq) count = i + 1
    }
    return count
  }

  /** The oldest file that has an entry that is still needed. */
  get oldestNeeded(): JournalFile | undefined {
    return this.#live.find(({ pins }) => pins > 0)
  }

  /**
   * Returns the sequence number of the newest file that must be freed for the live files to fit in `bytesMax`, or 0 if
   * they fit. The `freed` oldest files are not counted.
   */
  surplus(bytesMax: number, freed = 0): number {
    let bytes = this.#live.at(-1)?.bytes ?? 0
    for (let i = this.#live.length - 2; i >= freed; i--) {
      const file = this.#live[i] as JournalFile
      bytes += file.bytes
      if (bytes > bytesMax) return file.seq
    }
    return 0
  }

  /**
   * Frees the `count` oldest files. The caller must already have made durable the checkpoint that makes them obsolete.
   */
  async free(count: number): Promise<void> {
    const freed = this.#live.splice(0, count)
    for (const file of freed) {
      invariant(file.pins === 0, 'no file is freed while an entry in it is needed')
      const isNeeded = this.#spares.length < spareTarget || this.#bytes <= this.#settings.bytesMax
      const sparesMax = Math.max(this.#settings.sparesMax, this.#sparesWanted)
      const isOrdinary = file.bytes === this.#settings.fileBytes && this.#disk.isKept?.(file.name) !== true
      const keep = isOrdinary && this.#spares.length < sparesMax && isNeeded
      if (keep) this.#spares.push({ name: file.name, bytes: file.bytes, file: file.file })
      else await this.#discard(file)
    }
    this.#onRoom()
  }

  async removeUndeleted(): Promise<void> {
    for (const name of [...this.#undeleted]) await this.#remove(name)
  }

  /** Deletes a spare to free disk space that a starting node needs. Never deletes the last spare. */
  async makeRoom(): Promise<boolean> {
    if (this.#spares.length < 2) return false
    await this.#discard(this.#spares.pop() as Spare)
    return true
  }

  /** Creates missing spares in the background. */
  prepare(): void {
    if (this.#closed || this.#hasFailed || this.#preparing !== null || this.#retry !== null) return
    if (!this.#wantsSpare()) {
      this.#room.give('files')
      return
    }
    this.#preparing = this.#prepareOne().finally(() => {
      this.#preparing = null
      this.prepare()
    })
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#retry?.cancel()
    this.#pace.hurry()
    await this.#preparing
    for (const file of [...this.#live, ...this.#spares]) await file.file.close()
  }

  get #ordinarySpares(): number {
    return this.#spares.filter(spare => spare.bytes >= this.#settings.fileBytes).length
  }

  /** Whether producers wait for the file that is being created, or soon will: they never take the last spare. */
  get #isLate(): boolean {
    return this.#spares.length < (this.#isHalfFull ? spareTarget : 1)
  }

  #wantsSpare(): boolean {
    const isRoom = this.#bytes + this.#settings.fileBytes <= this.#settings.bytesMax
    // Exceed the size limit if only one file is live, because no file could ever be freed otherwise. Files from a start
    // with a higher limit can cause that.
    const isStuck = this.#live.length === 1 && this.#spares.length < spareTarget
    return this.#ordinarySpares < this.#sparesWanted && (isRoom || isStuck || this.#spares.length === 0)
  }

  async #prepareOne(): Promise<void> {
    try {
      if (this.#room.isRefused('reserve')) return this.#prepareLater()
      if (this.diskFull && !(await this.#mayFit())) return this.#prepareLater()
      this.#spares.push(await this.#create(this.#settings.fileBytes, 'background'))
      this.#room.give('files')
      this.#onRoom()
    } catch (error) {
      if (isClosed(error)) return
      if (!isTransient(error)) {
        this.#hasFailed = true
        return this.#onFailure(error)
      }
      if (isDiskFull(error)) this.#room.refuse('files', error)
      this.#prepareLater()
    }
  }

  #prepareLater(): void {
    this.#retry = this.#clock.setTimer(retryMs, () => {
      this.#retry = null
      this.prepare()
    })
  }

  /**
   * Checks the free space before another attempt on a full disk, because a file that fits only in part takes the last
   * space from other writers meanwhile. The reported free space can be wrong in either direction (quotas, shared
   * folders), so an attempt is made now and then regardless.
   */
  async #mayFit(): Promise<boolean> {
    if (++this.#checks % checksPerAttempt === 0) return true
    const space = await this.#disk.space(journalFolder)
    return space.freeBytes >= this.#settings.fileBytes
  }

  #enlist(spare: Spare): JournalFile {
    const nowMs = this.#clock.monotonicMs()
    this.#isHalfFull = false
    if (this.#isLate || nowMs - this.#takenAtMs < slowFileMs) this.#pace.hurry()
    else this.#pace.relax()
    this.#takenAtMs = nowMs
    this.#wantedAtMs = nowMs
    const salt = this.#random.bytes(4).readUInt32BE(0)
    const unused = { pins: 0, goesWith: 0, usedBytes: 0 }
    const file: JournalFile = { ...spare, version: journalVersion, seq: this.#nextSeq++, salt, ...unused }
    this.#live.push(file)
    this.#onTaken()
    return file
  }

  #header(fileSeq: number, fileBytes: number, salt: number): Buffer {
    return encodeFileHeader({ ...this.#identity, version: journalVersion, fileSeq, fileBytes, salt })
  }

  /**
   * Creates a zero-filled file whose contents and name are durable. The header is written last, so a file that has a
   * header was fully synced, even if the process that created it crashed.
   */
  async #create(bytes: number, when: 'now' | 'background' = 'now'): Promise<Spare> {
    const name = `${journalFolder}/${String(this.#nextSlot++).padStart(6, '0')}.journal`
    const file = await ReopenableFile.open(this.#disk, name, 'create')
    try {
      for (let at = 0; at < bytes; ) {
        const beganMs = this.#clock.monotonicMs()
        const count = Math.min(this.#pace.isHurried ? hurriedPieceBytes : pieceBytes, bytes - at)
        await file.write(zerosOf(count), at)
        at += count
        if (when === 'background' && at < bytes) await this.#yieldDisk(file, name, beganMs)
      }
      await syncFile(file, name)
      await file.write([this.#header(unusedFileSeq, bytes, 0)], 0)
      await syncFile(file, name)
      await syncFolder(this.#disk, journalFolder)
    } catch (error) {
      if (isFailedSync(error) || !(isTransient(error) || isClosed(error))) {
        // The node must stop at once, and a failing disk may take long to close the file.
        void file.close().catch(() => {})
        throw error
      }
      await file.close()
      await this.#disk.remove(name).catch(() => {})
      throw error
    }
    this.#bytes += bytes
    this.#sizes.set(name, bytes)
    return { name, bytes, file }
  }

  /**
   * Syncs and pauses between two pieces of a file that is created in the background. Throws if the journal is closing
   * and no longer needs the file.
   */
  async #yieldDisk(file: ReopenableFile, name: string, beganMs: number): Promise<void> {
    if (this.#isLate) this.#pace.hurry()
    // If files were still being used up quickly, the next one would have been requested by now.
    else if (!this.#closed && this.#clock.monotonicMs() - this.#wantedAtMs > quietMs) this.#pace.relax()
    if (!this.#pace.isHurried) {
      await syncFile(file, name)
      await this.#pace.rest(beganMs)
    }
    if (this.#closed) throw new TidelogError('CLOSED', 'the journal is closed')
  }

  /** Deletes surplus spares. A power loss can bring back files that were deleted before it. */
  async #dropExcess(): Promise<void> {
    const isExcess = () => this.#spares.length > this.#settings.sparesMax || this.#bytes > this.#settings.bytesMax
    while (this.#spares.length > spareTarget && isExcess()) await this.#discard(this.#spares.pop() as Spare)
  }

  /** Deletes a file. If that fails with a transient error, the next start finds the file as a surplus spare. */
  async #discard(file: Spare): Promise<void> {
    this.#bytes -= file.bytes
    await file.file.close().catch(unlessPassing)
    await this.#remove(file.name)
  }

  async #remove(name: string): Promise<void> {
    this.#undeleted.delete(name)
    try {
      await this.#disk.remove(name)
      this.#sizes.delete(name)
    } catch (error) {
      unlessPassing(error)
      this.#undeleted.add(name)
    }
  }
}

function zerosOf(bytes: number): Buffer[] {
  return Array.from({ length: Math.ceil(bytes / pieceBytes) }, (_, i) => zeros.subarray(0, bytes - i * pieceBytes))
}

function unlessPassing(error: unknown): void {
  if (!isTransient(error)) throw error
}
