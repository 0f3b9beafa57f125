/**
 * Backups of a running node: a point-in-time view of its files (a `BackupSnapshot`), served in pieces. The view equals what a
 * power loss at that time would have left on disk. A node that starts from it runs normal crash recovery, and all its
 * partitions, groups and transactions are from the same point in time. A backup does not block writes;
 * `snapshot-disk.ts` explains how.
 *
 * Only one backup runs at a time. It ends on request, after a minute without a request from the client, or when the
 * disk needs the space.
 */
import { crc32c } from '../../base/crc32c.ts'
import { systemCode } from '../../base/errors.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { Disk, DiskFile } from '../../io/disk.ts'
import type { Random } from '../../io/random.ts'
import { type BackgroundIoQueue, BackgroundWriteThrottle, pieceBytes } from '../../log/disk/background-throttle.ts'
import { readWholeFile } from '../../log/disk/whole-file.ts'
import type { FileNow } from '../../log/files-now.ts'
import type { SnapshotDisk } from './snapshot-disk.ts'

export interface BackupFile extends FileNow {
  /** The file's content at the time of the backup. Set only for files that are replaced as a whole. */
  readonly content?: Buffer
}

export interface BackupSnapshot {
  readonly id: number
  readonly takenAtMs: number
  readonly files: readonly BackupFile[]
}

/** A request for one file from `position` onwards. `file` is the index in the backup's file list. */
export interface FileReadRequest {
  readonly file: number
  readonly position: number
  /**
   * Checksum of the bytes that the client already has before `position`; null skips the comparison. On a mismatch the
   * client gets the file from its beginning.
   */
  readonly checksumBefore?: number | null
}

export interface Piece {
  readonly file: number
  readonly position: number
  /** Length of the file in the backup, or -1 if the file was already being deleted and the backup does not need it. */
  readonly end: number
  readonly bytes: Buffer
  readonly checksum: number
}

export interface Refusal {
  readonly refusal: string
}

export interface BackupServiceDeps {
  readonly disk: SnapshotDisk
  readonly clock: Clock
  readonly random: Random
  readonly turns: BackgroundIoQueue
  /** Lists the node's files synchronously, so that the list reflects one point in time. */
  readonly files: () => readonly FileNow[]
}

interface Current extends BackupSnapshot {
  files: readonly BackupFile[]
  usedAtMs: number
  answeredAtMs: number
  lost: string | null
  timer: Timer | null
}

const idleMsMax = 60_000
/** Share of the free disk space that deleted files may occupy while they are kept for a backup. */
const goneShare = 0.25
const pieceBytesMax = 2 << 20
/** Size limit of a response while producers are writing. */
const sharedBytesMax = 1 << 20
/**
 * Throttles the backup client: a response is delayed by this factor times the time that the client spent on the
 * previous one. The client therefore never keeps its disk fully busy.
 */
const restPerAnswer = 1
const wantedMax = 1_000
const rootFiles = /^(identity|metadata|checkpoint\.\d+)$/
const nothing = Buffer.alloc(0)

export class BackupService {
  readonly #deps: BackupServiceDeps
  readonly #pace: BackgroundWriteThrottle
  #current: Current | null = null
  /** Resolves when the files kept for the previous backup are deleted, which is slow for large files. */
  #released: Promise<void> = Promise.resolve()
  #isBeginning = false
  #endedMs = Number.NEGATIVE_INFINITY

  constructor(deps: BackupServiceDeps) {
    this.#deps = deps
    this.#pace = new BackgroundWriteThrottle(deps.clock)
  }

  get isRunning(): boolean {
    return this.#current?.lost === null
  }

  /** The time since the last backup ended. 0 while one runs, and Infinity before the first. */
  get idleMs(): number {
    return this.#isBeginning || this.isRunning ? 0 : this.#deps.clock.monotonicMs() - this.#endedMs
  }

  async begin(): Promise<BackupSnapshot | Refusal> {
    if (this.#isBeginning || this.#current?.lost === null) return { refusal: 'another backup is in progress' }
    this.#isBeginning = true
    try {
      await this.#end()
      return await this.#begin()
    } finally {
      this.#isBeginning = false
    }
  }

  async #begin(): Promise<BackupSnapshot> {
    const { disk, clock, random } = this.#deps
    await disk.prepare()
    const { freeBytes } = await disk.space()
    // The code from here to the next `await` runs synchronously and defines the backup's point in time.
    const now = this.#deps.files()
    const current: Current = {
      id: random.bytes(6).readUIntBE(0, 6),
      takenAtMs: clock.nowMs(),
      files: [],
      usedAtMs: clock.monotonicMs(),
      answeredAtMs: clock.monotonicMs(),
      lost: null,
      timer: null,
    }
    disk.keep({
      files: new Map(now.map(({ path, bytes }) => [path, bytes])),
      goneBytesMax: freeBytes * goneShare,
      onLost: why => this.lose(why),
    })
    this.#current = current
    this.#watch(current)
    current.files = [...(await disk.holdingRoot(readRoot)), ...now]
    return current
  }

  /** Returns the backup's files, always in the same order. */
  files(id: number): readonly BackupFile[] | Refusal {
    const current = this.#use(id)
    return 'refusal' in current ? current : current.files
  }

  /**
   * Reads files in the order of `wanted`, up to the size limit of a response. The backup client often writes the files
   * to the broker's own disk. So while producers are writing, responses are smaller, and each is delayed by the time
   * that the client spent on the previous one.
   */
  async read(id: number, wanted: readonly FileReadRequest[]): Promise<readonly Piece[] | Refusal> {
    const current = this.#use(id)
    if ('refusal' in current) return current
    const { clock, turns } = this.#deps
    const isShared = turns.hasRecentWrites
    if (isShared) await this.#pace.rest(current.answeredAtMs, restPerAnswer)
    const pieces: Piece[] = []
    let room = isShared ? sharedBytesMax : pieceBytesMax
    for (const ask of wanted.slice(0, wantedMax)) {
      const { file } = ask
      const known = current.files[file]
      if (known === undefined) return { refusal: `the backup has no file ${file}` }
      const { position, end, bytes } = await this.#readFile(known, ask, room)
      if (current.lost !== null || this.#current !== current) return this.#refusalOf(current)
      pieces.push({ file, position, end, bytes, checksum: crc32c(bytes) })
      room -= bytes.length
      if (room <= 0) break
    }
    current.answeredAtMs = clock.monotonicMs()
    return pieces
  }

  /** Ends the backup and deletes the files that were kept for it. */
  async end(id: number): Promise<void> {
    if (this.#current?.id === id) await this.#end()
  }

  /** Abandons the current backup because the node needs the disk space. */
  lose(why: string): void {
    const current = this.#current
    if (current === null || current.lost !== null) return
    current.lost = why
    void this.#release()
  }

  close(): Promise<void> {
    return this.#end()
  }

  async #readFile(
    { path, end, content }: BackupFile,
    wanted: FileReadRequest,
    room: number,
  ): Promise<Omit<Piece, 'file' | 'checksum'>> {
    const { checksumBefore = null } = wanted
    let { position } = wanted
    if (content !== undefined)
      return { position, end: content.length, bytes: content.subarray(position, position + room) }
    if (end === 0) return { position, end, bytes: nothing }
    const file = await this.#deps.disk.openKept(path)
    if (file === null) return { position, end: -1, bytes: nothing }
    try {
      const size = await file.size()
      const whole = Math.min(end ?? size, size)
      if (checksumBefore !== null && (position > whole || (await this.#checksumOf(file, position)) !== checksumBefore))
        position = 0
      const bytes = Buffer.allocUnsafeSlow(Math.max(Math.min(whole - position, room), 0))
      const count = bytes.length === 0 ? 0 : await this.#deps.turns.take(() => file.read(bytes, position))
      return { position, end: whole, bytes: bytes.subarray(0, count) }
    } finally {
      await file.close()
    }
  }

  async #checksumOf(file: DiskFile, end: number): Promise<number> {
    const piece = Buffer.allocUnsafe(Math.min(pieceBytes, end))
    let checksum = 0
    for (let at = 0; at < end; ) {
      const wanted = piece.subarray(0, end - at)
      const count = await this.#deps.turns.take(() => file.read(wanted, at))
      if (count === 0) break
      checksum = crc32c(piece.subarray(0, count), checksum)
      at += count
      // The client is waiting for this checksum, so the backup must not expire as idle meanwhile.
      if (this.#current !== null) this.#current.usedAtMs = this.#deps.clock.monotonicMs()
    }
    return checksum
  }

  #use(id: number): Current | Refusal {
    const current = this.#current
    if (current === null || current.id !== id)
      return { refusal: 'the broker has abandoned this backup, or was restarted' }
    if (current.lost !== null) return this.#refusalOf(current)
    current.usedAtMs = this.#deps.clock.monotonicMs()
    return current
  }

  #refusalOf({ lost }: Current): Refusal {
    return { refusal: `the broker could not keep the files for this backup: ${lost ?? 'it has ended'}` }
  }

  /** Ends the backup after `idleMsMax` without a request. */
  #watch(current: Current): void {
    const { clock } = this.#deps
    const leftMs = current.usedAtMs + idleMsMax - clock.monotonicMs()
    if (leftMs <= 0) void this.end(current.id)
    else current.timer = clock.setTimer(leftMs, () => this.#watch(current))
  }

  async #end(): Promise<void> {
    const current = this.#current
    this.#current = null
    current?.timer?.cancel()
    if (current !== null) this.#endedMs = this.#deps.clock.monotonicMs()
    if (current !== null) this.#released = this.#release()
    await this.#released
  }

  /** Deletes the files kept for the backup. Errors are ignored, because the next start removes any leftovers. */
  async #release(): Promise<void> {
    await this.#deps.disk.release().catch(() => {})
  }
}

/**
 * Reads the identity, metadata and checkpoint files, which are small and replaced as a whole. Writers that replace
 * these files wait until the read has finished.
 */
async function readRoot(disk: Disk): Promise<BackupFile[]> {
  for (;;) {
    const found: BackupFile[] = []
    const names = (await disk.list('.')).filter(name => rootFiles.test(name))
    for (const name of names) {
      const content = await readWholeFile(disk, name).catch(error => {
        if (systemCode(error) === 'ENOENT') return null
        throw error
      })
      if (content !== null) found.push({ path: name, end: content.length, bytes: content.length, content })
    }
    // A listed file that has disappeared was replaced by a newer one, so list the directory again.
    if (found.length === names.length) return found
  }
}
