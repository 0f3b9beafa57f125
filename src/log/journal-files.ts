/**
 * The journal's files: those that are live, in order, and the spares that the next ones come from. A file is filled with
 * zeros before its first use and used again afterwards, because overwriting costs a sync far less than growing.
 *
 * A file's name is only its slot; its header says which life it is in. Freeing a file therefore needs no rename: its header
 * is overwritten when it is taken again.
 *
 * Bound: all files together stay within `bytesMax`. At the bound, or on a full disk, batches wait; one spare is kept for what
 * must go through even then (Raft's entries, checkpoints, marks, and within a bound what groups commit).
 */
import { isDiskFull, isPassing, TidelogError } from '../base/errors.ts'
import { invariant } from '../base/invariant.ts'
import type { Clock, Timer } from '../io/clock.ts'
import type { Disk } from '../io/disk.ts'
import type { Random } from '../io/random.ts'
import { BackgroundPace, pieceBytes } from './background-pace.ts'
import type { CommitPaceSettings } from './commit-pace.ts'
import { DiskRoom } from './disk-room.ts'
import {
  encodeFileHeader,
  journalVersion,
  journalVersionAlone,
  sectorBytes,
  toSector,
  unusedFileSeq,
} from './journal-format.ts'
import { RenewableFile } from './renewable-file.ts'
import { isFailedSync, syncFile, syncFolder } from './whole-file.ts'

export const journalFolder = 'journal'

export interface JournalSettings {
  /** Size of a file. */
  readonly fileBytes: number
  /** Size of the very first file and its spare: small, so that a first start need not write 32 MiB. */
  readonly firstFileBytes: number
  /** Bound of all files together. */
  readonly bytesMax: number
  /** Freed files kept for use again; more than that go back to the file system. */
  readonly sparesMax: number
  readonly groupBytesMax: number
  /** How long the last group stays unproven when nothing follows it. */
  readonly markDelayMs: number
  /** Left out where no group waits for more batches. */
  readonly pace?: CommitPaceSettings | undefined
  /** Members of a cluster state their copies in the journal, whose version is then the one that knows such entries. */
  readonly statesCopies?: boolean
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
  readonly file: RenewableFile
  /** So many entries in it are not yet safe elsewhere. */
  pins: number
  /** Files up to this one go in the same step, or none: what they have would lack its beginning. */
  goesWith: number
}

interface Spare {
  readonly name: string
  readonly bytes: number
  readonly file: RenewableFile
}

/** The files that a start finds. */
export interface FoundFiles {
  /** Files of consecutive lives, the oldest first; the newest is where writing goes on. */
  readonly live: readonly JournalFile[]
  /** Files whose life is over. */
  readonly spares: readonly Spare[]
  readonly slots: readonly string[]
  /** The number of the next life. Higher than any that the checkpoint table speaks of, even when no file is live. */
  readonly nextSeq: number
}

const spareTarget = 2
const zeros = Buffer.alloc(pieceBytes)
/** Long enough to bypass the page cache, whose pages the journal's first writes would only have to drop again. */
const hurriedPieceBytes = 8 * pieceBytes
const retryMs = 250
const looksPerAttempt = 20
/** Where a file is full sooner than that, the next one is made as fast as the disk can. */
const slowFileMs = 2000
/** Who waits for a file asks more often. */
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
  readonly #room: DiskRoom
  readonly #pace: BackgroundPace
  readonly #live: JournalFile[] = []
  readonly #spares: Spare[] = []
  #sparesWanted = spareTarget
  #nextSlot = 1
  /** How often a full disk was asked for its room. */
  #looks = 0
  #nextSeq = 1
  #bytes = 0
  #preparing: Promise<void> | null = null
  #retry: Timer | null = null
  #closed = false
  /** A broker inside a program outlives its failure, and would make one file after another. */
  #hasFailed = false
  #takenAtMs = Number.NEGATIVE_INFINITY
  /** When somebody last asked for a file, and got one or not. */
  #wantedAtMs = Number.NEGATIVE_INFINITY

  constructor(options: {
    disk: Disk
    clock: Clock
    random: Random
    identity: Identity
    settings: JournalSettings
    /** There is a spare more than before. */
    onRoom: () => void
    /** The journal has become a file longer. */
    onTaken?: () => void
    onFailure: (error: unknown) => void
    room?: DiskRoom
  }) {
    this.#disk = options.disk
    this.#clock = options.clock
    this.#random = options.random
    this.#identity = options.identity
    this.#settings = options.settings
    this.#onRoom = options.onRoom
    this.#onTaken = options.onTaken ?? (() => {})
    this.#onFailure = options.onFailure
    this.#room = options.room ?? new DiskRoom()
    this.#pace = new BackgroundPace(options.clock)
  }

  /** Of the files whose life begins now. */
  get version(): number {
    return this.#settings.statesCopies === true ? journalVersion : journalVersionAlone
  }

  get live(): readonly JournalFile[] {
    return this.#live
  }

  get bytes(): number {
    return this.#bytes
  }

  get liveBytes(): number {
    return this.#live.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  get hasSpare(): boolean {
    return this.#spares.length > 0
  }

  /** The file system had no room for another file at the last attempt. */
  get diskFull(): boolean {
    return this.#room.isRefused('files')
  }

  /** Takes over what recovery found. */
  adopt({ live, spares, slots, nextSeq }: FoundFiles): void {
    invariant(this.#live.length === 0, 'files are adopted once')
    this.#live.push(...live)
    this.#spares.push(...spares)
    for (const file of [...live, ...spares]) this.#bytes += file.bytes
    for (const slot of slots) this.#nextSlot = Math.max(this.#nextSlot, Number.parseInt(slot, 10) + 1 || 1)
    this.#nextSeq = nextSeq
  }

  /** Makes the first file of a new journal and its spare. On a full disk a journal that exists starts without a spare. */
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
   * The next file in order, its header still to be written (`headerOf`) together with its first group. Null when there is
   * none: `onRoom` tells when to ask again. `critical` may take the last spare.
   */
  take(bytesNeeded: number, critical: boolean): JournalFile | null {
    const at = this.#spares.findIndex(spare => spare.bytes - sectorBytes >= bytesNeeded)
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

  /** The last spare, if it has the size of others, for what makes room for more. */
  takeLast(): JournalFile | null {
    return this.take(this.#settings.fileBytes - sectorBytes, true)
  }

  /** How many spares can be taken before the last one is. */
  get sparesBeyondLast(): number {
    return Math.max(0, this.#ordinarySpares - 1)
  }

  /** So many spares are kept from now on, as far as the bound allows it, or as few as ever. */
  keepSpares(count: number): void {
    this.#sparesWanted = Math.max(count, spareTarget)
    this.prepare()
  }

  /** A file of its own for an entry that no ordinary file holds; it is not used again. */
  async takeOversize(bytesNeeded: number): Promise<JournalFile> {
    return this.#enlist(await this.#create(toSector(bytesNeeded) + sectorBytes))
  }

  fitsOrdinary(bytesNeeded: number): boolean {
    return bytesNeeded <= this.#settings.fileBytes - sectorBytes
  }

  headerOf(file: JournalFile): Buffer {
    return this.#header(file.seq, file.bytes, file.salt)
  }

  /** How many of the oldest files can go: they hold nothing that is still needed. The newest is always needed. */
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

  /** The oldest that holds something that is still needed. */
  get oldestNeeded(): JournalFile | undefined {
    return this.#live.find(({ pins }) => pins > 0)
  }

  /** The number of the newest file that is too many where those behind the `freed` oldest are to have `bytesMax`; 0 for none. */
  surplus(bytesMax: number, freed = 0): number {
    let bytes = this.#live.at(-1)?.bytes ?? 0
    for (let i = this.#live.length - 2; i >= freed; i--) {
      const file = this.#live[i] as JournalFile
      bytes += file.bytes
      if (bytes > bytesMax) return file.seq
    }
    return 0
  }

  /** Ends the life of the `count` oldest files. The caller has made durable what says that they are not needed. */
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

  /** Gives a spare back to the file system, for what a start cannot do without; not the last one. */
  async makeRoom(): Promise<boolean> {
    if (this.#spares.length < 2) return false
    await this.#discard(this.#spares.pop() as Spare)
    return true
  }

  /** Sees to it that there are spares, in the background. */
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

  #wantsSpare(): boolean {
    const isRoom = this.#bytes + this.#settings.fileBytes <= this.#settings.bytesMax
    return this.#ordinarySpares < this.#sparesWanted && (isRoom || this.#spares.length === 0)
  }

  async #prepareOne(): Promise<void> {
    try {
      if (this.diskFull && !(await this.#mayFit())) return this.#prepareLater()
      this.#spares.push(await this.#create(this.#settings.fileBytes, 'background'))
      this.#room.give('files')
      this.#onRoom()
    } catch (error) {
      if (isGivenUp(error)) return
      if (!isPassing(error)) {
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
   * Looked at before a full disk is written to again: a file that fits only in part takes the last room from others while it is tried. What
   * the system says is no promise, in either direction (quotas, shared folders): now and then it is tried all the same.
   */
  async #mayFit(): Promise<boolean> {
    if (++this.#looks % looksPerAttempt === 0) return true
    const space = await this.#disk.space(journalFolder)
    return space.freeBytes >= this.#settings.fileBytes
  }

  #enlist(spare: Spare): JournalFile {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - this.#takenAtMs < slowFileMs) this.#pace.hurry()
    else this.#pace.relax()
    this.#takenAtMs = nowMs
    this.#wantedAtMs = nowMs
    const salt = this.#random.bytes(4).readUInt32BE(0)
    const file: JournalFile = { ...spare, version: this.version, seq: this.#nextSeq++, salt, pins: 0, goesWith: 0 }
    this.#live.push(file)
    this.#onTaken()
    return file
  }

  #header(fileSeq: number, fileBytes: number, salt: number): Buffer {
    return encodeFileHeader({ ...this.#identity, version: this.version, fileSeq, fileBytes, salt })
  }

  /**
   * A new file full of zeros, durable by content and by name. Its header comes last: a file that has one was synced before,
   * whatever became of the process that made it.
   */
  async #create(bytes: number, when: 'now' | 'background' = 'now'): Promise<Spare> {
    const name = `${journalFolder}/${String(this.#nextSlot++).padStart(6, '0')}.journal`
    const file = await RenewableFile.open(this.#disk, name, 'create')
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
      if (isFailedSync(error) || !(isPassing(error) || isGivenUp(error))) {
        await file.close().catch(() => {})
        throw error
      }
      await file.close()
      await this.#disk.remove(name).catch(() => {})
      throw error
    }
    this.#bytes += bytes
    return { name, bytes, file }
  }

  /** Between two pieces of a file that nobody waits for. A journal that is being closed needs it no more. */
  async #yieldDisk(file: RenewableFile, name: string, beganMs: number): Promise<void> {
    // So fast as they were taken, the next would have been by now.
    if (!this.#closed && this.#clock.monotonicMs() - this.#wantedAtMs > quietMs) this.#pace.relax()
    if (!this.#pace.isHurried) {
      await syncFile(file, name)
      await this.#pace.rest(beganMs)
    }
    if (this.#closed) throw new TidelogError('CLOSED', 'the journal is closed')
  }

  /** A power loss brings back files that were removed before it. */
  async #dropExcess(): Promise<void> {
    const isExcess = () => this.#spares.length > this.#settings.sparesMax || this.#bytes > this.#settings.bytesMax
    while (this.#spares.length > spareTarget && isExcess()) await this.#discard(this.#spares.pop() as Spare)
  }

  /** Gives a file back to the file system. One that cannot be removed now is one too many that the next start meets. */
  async #discard(file: Spare): Promise<void> {
    this.#bytes -= file.bytes
    await file.file.close().catch(unlessPassing)
    await this.#disk.remove(file.name).catch(unlessPassing)
  }
}

function zerosOf(bytes: number): Buffer[] {
  return Array.from({ length: Math.ceil(bytes / pieceBytes) }, (_, i) => zeros.subarray(0, bytes - i * pieceBytes))
}

function unlessPassing(error: unknown): void {
  if (!isPassing(error)) throw error
}

const isGivenUp = (error: unknown): boolean => error instanceof TidelogError && error.code === 'CLOSED'
