/**
 * Removes from the journal the bytes of batches that this node no longer holds. Any file may have some: a live file, a
 * spare, or the end of a reused file. So a pass goes over all files that exist when it begins:
 *
 *     zero the spares ──► roll to a zeroed spare ──► the flusher frees the older files ──► zero those
 *
 * Only spares are written to, which recovery and backups never read. A live file becomes one in the ordinary way, when
 * none of its entries is needed and a checkpoint table says so. If that takes long, the pass waits.
 */

import { isDiskFull, isTransient, systemCode, TidelogError } from '../../base/errors.ts'
import type { DiskFile } from '../../io/disk.ts'
import { backgroundIoOf, pieceBytes } from '../disk/background-throttle.ts'
import type { DiskFullTracker } from '../disk/disk-full-tracker.ts'
import type { LogIo } from '../disk/log-io.ts'
import { journalFolder } from '../disk/paths.ts'
import type { Journal } from './journal.ts'
import type { JournalFile, JournalFiles, JournalSettings } from './journal-files.ts'
import { type EntryHeader, entryKinds, sectorBytes } from './journal-format.ts'

/** What the eraser needs of the log manager. */
export interface EraserHost {
  readonly io: LogIo
  readonly settings: { readonly journal: JournalSettings }
  readonly room: DiskFullTracker
  readonly files: JournalFiles
  readonly journal: Journal
  readonly isForwarding: boolean
  readonly flusher: { drain(): Promise<void> }
}

/** The range of a file that may hold bytes from before the pass. */
interface StaleRange {
  from: number
  to: number
  /** True after a failed write, which may have left zeros in the page cache only. */
  isDoubtful?: boolean
}

interface ErasePass {
  readonly sinceMs: number
  /** The files that are not erased yet, by name. */
  readonly left: Map<string, StaleRange>
  /** The entries of the file generations up to this one must go. Later generations overwrite what they use. */
  readonly staleThrough: number
  /** The live files up to this generation must be freed. */
  freesThrough: number
}

const zeros = Buffer.alloc(pieceBytes)
const unknownMs = Number.NEGATIVE_INFINITY

export class JournalEraser {
  readonly #logManager: EraserHost
  readonly #fail: (error: unknown) => void
  /** The files that earlier processes wrote. Null once a pass has taken them over. */
  #inherited: readonly string[] | null = []
  /** During recovery, the segments that have a batch in the journal. */
  readonly #replayed = new Set<number>()
  /** Set if batches were released after the last pass began. */
  #owed: { readonly notedMs: number; sinceMs: number } | null = null
  #floorMs = unknownMs
  #pass: ErasePass | null = null
  #working: Promise<void> | null = null
  #isPressing = false
  #isClosed = false

  constructor(logManager: EraserHost, fail: (error: unknown) => void) {
    this.#logManager = logManager
    this.#fail = fail
  }

  /**
   * The journal has no record that was deleted before this monotonic time. -Infinity if the time is unknown, and
   * Infinity if nothing is left to erase.
   */
  get sinceMs(): number {
    if (this.#inherited !== null) return unknownMs
    return Math.min(this.#pass?.sinceMs ?? Infinity, this.#owed?.sinceMs ?? Infinity)
  }

  /** Whether the flusher should work to free files now. It does not keep trying while their entries cannot go. */
  get isPressing(): boolean {
    return this.#isPressing
  }

  /** The newest generation that must and can be freed, or 0. The `freed` oldest files are not counted. */
  surplus(freed = 0): number {
    if (this.#pass === null) return 0
    const { live } = this.#logManager.files
    const through = Math.min(this.#pass.freesThrough, (live.at(-1)?.seq ?? 0) - 1)
    return (live[freed]?.seq ?? Infinity) <= through ? through : 0
  }

  /** Registers the files of earlier processes for the first pass, because the bytes after their entries are unknown. */
  inherit(names: readonly string[]): void {
    this.#inherited = names
  }

  noteReplayed({ kind, segmentId }: EntryHeader): void {
    if (kind === entryKinds.batch) this.#replayed.add(segmentId)
    if ((kind === entryKinds.cut || kind === entryKinds.drop) && this.#replayed.has(segmentId)) this.noteReleased()
  }

  endRecovery(logs: Iterable<{ readonly replicas: readonly { readonly id: number }[] }>): void {
    for (const log of logs) for (const { id } of log.replicas) this.#replayed.delete(id)
    if (this.#replayed.size > 0) this.noteReleased()
    this.#replayed.clear()
  }

  /** Call when the journal has batches that this node no longer holds. */
  noteReleased(): void {
    this.#owed ??= { notedMs: this.#logManager.io.clock.monotonicMs(), sinceMs: this.#floorMs }
    this.#owed.sinceMs = Math.min(this.#owed.sinceMs, this.#floorMs)
  }

  /** Declares that any record released from now on was still being served at this monotonic time. */
  setFloor(floorMs: number): void {
    this.#floorMs = floorMs
  }

  /** Call when live files have become spares. Under load they are soon reused. */
  noteFreed(freed: readonly JournalFile[]): void {
    const pass = this.#pass
    if (pass === null) return
    for (const file of freed) passOverUsed(pass, file)
    void this.#work(() => this.#zeroSpares(pass))
  }

  /** Continues the pass, or begins one if batches were released at or before `dueMs`. Never rejects. */
  async check(dueMs: number): Promise<void> {
    await this.#working
    await this.#work(async () => {
      this.#pass ??= this.#begin(dueMs)
      if (this.#pass !== null) await this.#advance(this.#pass)
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#working
  }

  #work(task: () => Promise<void>): Promise<void> | null {
    if (this.#isClosed) return null
    this.#working ??= task()
      .catch(error => {
        if (isTransient(error)) return
        this.#isClosed = true
        this.#fail(error)
      })
      .finally(() => {
        this.#working = null
      })
    return this.#working
  }

  #begin(dueMs: number): ErasePass | null {
    const { files, isForwarding } = this.#logManager
    // A batch that is being forwarded may yet reach a later file, although its replica is dropped.
    if (isForwarding) return null
    const owed = this.#owed
    const inherited = this.#inherited
    const isDue = owed !== null && (owed.notedMs <= dueMs || inherited !== null)
    if (!isDue && inherited === null) return null
    const through = isDue ? (files.live.at(-1)?.seq ?? 0) : 0
    const sizes = [...files.sizes].filter(([name]) => isDue || inherited?.includes(name))
    this.#owed = null
    this.#inherited = null
    return {
      sinceMs: inherited === null && owed !== null ? owed.sinceMs : unknownMs,
      left: new Map(sizes.map(([name, to]) => [name, { from: sectorBytes, to }])),
      staleThrough: through,
      freesThrough: through,
    }
  }

  async #advance(pass: ErasePass): Promise<void> {
    const { files, journal, settings } = this.#logManager
    await files.removeUndeleted()
    await this.#zeroSpares(pass)
    for (const file of files.live.filter(({ seq }) => seq > pass.freesThrough)) await this.#inspect(pass, file)
    const isToFree = (file?: JournalFile) => file !== undefined && file.seq <= pass.freesThrough && !this.#isClosed
    // The flusher may write all that the journal has, and a roll makes the journal prepare another file.
    if (isToFree(files.live[0]) && (await this.#hasSpace(files.liveBytes + 2 * settings.journal.fileBytes))) {
      // A roll forwards small runs, which is cheaper than flushing them. So the flusher's turn is at the next check.
      if (isToFree(files.live.at(-1)) && files.sparesBeyondLast > 0) journal.roll()
      else this.#press()
    }
    for (const [name, { from, to }] of pass.left) if (from >= to || !files.sizes.has(name)) pass.left.delete(name)
    if (pass.left.size === 0) this.#pass = null
  }

  /** Asks the flusher to free journal files. Does not wait for it, because under load it may never be idle. */
  #press(): void {
    if (this.#isPressing) return
    this.#isPressing = true
    void this.#logManager.flusher.drain().then(() => {
      this.#isPressing = false
    })
  }

  /** Looks for stale bytes behind the entries of a live file. If it has some, the file must be freed. */
  async #inspect(pass: ErasePass, live: JournalFile): Promise<void> {
    const range = pass.left.get(live.name)
    const isOver = () => {
      passOverUsed(pass, live)
      return !this.#logManager.files.live.includes(live)
    }
    if (range === undefined || isOver()) return
    await this.#eachStalePiece(live.name, range, isOver, async () => {
      pass.freesThrough = Math.max(pass.freesThrough, live.seq)
      return false
    })
  }

  async #zeroSpares(pass: ErasePass): Promise<void> {
    const { files, io, settings } = this.#logManager
    for (const [name, range] of pass.left) {
      if (range.from >= range.to || !files.isSpare(name)) continue
      const { copiesOnWrite } = await io.disk.space(journalFolder)
      if (copiesOnWrite === true && !(await this.#hasSpace(2 * settings.journal.fileBytes))) return
      const isTaken = () => !files.isSpare(name)
      await this.#eachStalePiece(name, range, isTaken, (file, from) =>
        backgroundIoOf(this.#logManager).take(() => files.whileSpare(name, () => zero(file, name, from, range))),
      )
    }
  }

  /**
   * Shortens `range` from its end, because the journal overwrites a file from its beginning. Pieces that are zero
   * already cost no write. `erase` gets the others, and returns whether it has erased them.
   */
  async #eachStalePiece(
    name: string,
    range: StaleRange,
    isOver: () => boolean,
    erase: (file: DiskFile, from: number) => Promise<boolean>,
  ): Promise<void> {
    if (range.from >= range.to || this.#isClosed) return
    // A descriptor of its own, because the journal may close its descriptor at any time.
    const file = await this.#logManager.io.disk.open(name, 'write').catch(error => {
      if (systemCode(error) === 'ENOENT') return null
      throw error
    })
    if (file === null) return
    const memory = Buffer.allocUnsafeSlow(Math.min(pieceBytes, range.to - range.from))
    try {
      while (range.from < range.to && !this.#isClosed) {
        const from = Math.max(range.from, Math.floor((range.to - 1) / pieceBytes) * pieceBytes)
        const count = await backgroundIoOf(this.#logManager).take(() =>
          file.read(memory.subarray(0, range.to - from), from),
        )
        if (isOver()) return
        const stale = memory.subarray(Math.max(range.from - from, 0), count)
        const isZero = range.isDoubtful !== true && stale.equals(zeros.subarray(0, stale.length))
        if (!isZero && !(await erase(file, from))) return
        range.to = from
      }
    } catch (error) {
      // The node must stop at once after a failed sync, and a failing disk may take long to close the file.
      if (!isTransient(error)) this.#fail(error)
      throw error
    } finally {
      await file.close().catch(() => {})
    }
  }

  /** Whether the data and journal disks each have `bytes` free. Erasure must not take the last space from producers. */
  async #hasSpace(bytes: number): Promise<boolean> {
    const { io, room } = this.#logManager
    const spaces = await Promise.all([io.disk.space(), io.disk.space(journalFolder)])
    return !room.isFull && spaces.every(({ freeBytes }) => freeBytes >= bytes)
  }
}

/** Takes out of a file's stale range what a later generation has overwritten. */
function passOverUsed({ left, staleThrough }: ErasePass, { name, seq, usedBytes }: JournalFile): void {
  const range = left.get(name)
  if (range !== undefined && seq > staleThrough) range.from = Math.max(range.from, usedBytes)
}

async function zero(file: DiskFile, name: string, from: number, range: StaleRange): Promise<void> {
  range.isDoubtful = true
  await file.writeSynced([zeros.subarray(0, range.to - from)], from).catch(error => {
    throw isDiskFull(error) ? error : new TidelogError('DISK_FAILED', `cannot erase the journal file ${name}`, error)
  })
  range.isDoubtful = false
}
