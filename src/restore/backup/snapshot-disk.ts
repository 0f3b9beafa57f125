/**
 * A `Disk` wrapper that preserves a point-in-time view of files for a backup without blocking writers. A file that is
 * removed during the backup is moved to a separate folder instead, which frees its name. Files are append-only beyond
 * their recorded size. The exceptions are the files at the top of the data directory, which are replaced as a whole;
 * they are small and are read immediately.
 *
 * The cost is disk space for files that would otherwise be deleted. Above a limit, the backup is abandoned and the
 * files are deleted.
 */
import { systemCode } from '../../base/errors.ts'
import { type Disk, type DiskFile, type DiskSpace, defaultDiskThreads, type OpenMode } from '../../io/disk.ts'

/** Folder that holds removed files until the backup ends. After a kill, the next start cleans it up. */
export const keptFolder = 'kept'

interface KeptFile {
  readonly bytes: number
  /** The file's current path. */
  place: string
  /** Set while the file is being moved to `keptFolder`. The promise never rejects. */
  moving: Promise<void> | null
}

export interface KeepOptions {
  /** The files to keep: size by path. */
  readonly files: ReadonlyMap<string, number>
  /** Limit on the total size of files that were removed but are still kept. */
  readonly goneBytesMax: number
  /** Called once, with the reason, when the files can no longer be kept. */
  readonly onLost: (why: string) => void
}

export class SnapshotDisk implements Disk {
  readonly #disk: Disk
  readonly #kept = new Map<string, KeptFile>()
  #keeping: KeepOptions | null = null
  /** Renames in flight, by target. One that began before the backup may still replace a kept file. */
  readonly #renaming = new Map<string, Promise<unknown>>()
  #goneBytes = 0
  #places = 0
  /** Pending while a backup reads the top-level files of the data directory. Changes to those files wait for it. */
  #reading: Promise<unknown> | null = null

  constructor(disk: Disk) {
    this.#disk = disk
  }

  /** Creates `keptFolder`. Call it before `keep`. */
  prepare(): Promise<void> {
    return this.#disk.makeDirectory(keptFolder)
  }

  /** Starts preserving the given files for a backup. The caller must not `await` between listing them and this call. */
  keep(keeping: KeepOptions): void {
    this.#kept.clear()
    this.#keeping = keeping
    this.#goneBytes = 0
    for (const [path, bytes] of keeping.files) this.#kept.set(path, { bytes, place: path, moving: null })
  }

  /**
   * Runs `task` immediately, and delays all changes to the files at the top of the data directory until it has
   * finished.
   */
  async holdingRoot<T>(task: (disk: Disk) => Promise<T>): Promise<T> {
    const reading = task(this.#disk)
    const settled = reading.catch(() => {})
    this.#reading = settled
    try {
      return await reading
    } finally {
      if (this.#reading === settled) this.#reading = null
    }
  }

  /**
   * Opens the kept version of a file. Returns null if the file was already being deleted. The caller closes the file.
   */
  async openKept(path: string): Promise<DiskFile | null> {
    for (;;) {
      const kept = this.#kept.get(path)
      if (kept === undefined) return null
      await this.#renaming.get(path)
      await kept.moving
      const { place } = kept
      const file = await this.#disk.open(place, 'read').catch(error => {
        if (systemCode(error) === 'ENOENT') return null
        throw error
      })
      // If the file was moved during the open, a different file may now have that path, so try again.
      if (kept.place === place && kept.moving === null) return file
      await file?.close()
    }
  }

  /** Stops keeping files and deletes the moved ones. The folder stays, because a move into it may be in progress. */
  async release(): Promise<void> {
    this.#keeping = null
    const kept = [...this.#kept]
    this.#kept.clear()
    // A file that is being moved is deleted by `#move` when the move completes.
    for (const [path, { moving, place }] of kept) if (moving === null && place !== path) await this.#disk.remove(place)
  }

  isKept(path: string): boolean {
    return this.#kept.has(path)
  }

  open(path: string, mode: OpenMode): Promise<DiskFile> {
    return mode === 'read' ? this.#disk.open(path, mode) : this.#inTurn(path, () => this.#disk.open(path, mode))
  }

  rename(from: string, to: string): Promise<void> {
    const renaming = this.#inTurn(to, () => this.#disk.rename(from, to))
    const forget = () => this.#renaming.delete(to)
    if (to.includes('/')) this.#renaming.set(to, renaming.then(forget, forget))
    return renaming
  }

  remove(path: string): Promise<void> {
    const kept = this.#kept.get(path)
    if (kept === undefined || kept.place !== path || kept.moving !== null)
      return this.#inTurn(path, () => this.#disk.remove(path))
    const moving = this.#move(path, kept)
    kept.moving = moving.catch(() => {}).finally(() => (kept.moving = null))
    return moving
  }

  list(path: string): Promise<string[]> {
    return this.#disk.list(path)
  }

  makeDirectory(path: string): Promise<void> {
    return this.#disk.makeDirectory(path)
  }

  removeDirectory(path: string): Promise<void> {
    return this.#disk.removeDirectory(path)
  }

  syncDirectory(path: string): Promise<void> {
    return this.#disk.syncDirectory(path)
  }

  get hasJournalApart(): boolean {
    return this.#disk.hasJournalApart === true
  }

  threads(): number {
    return this.#disk.threads?.() ?? defaultDiskThreads
  }

  space(path?: string): Promise<DiskSpace> {
    return this.#disk.space(path)
  }

  #inTurn<T>(path: string, task: () => Promise<T>): Promise<T> {
    return this.#reading === null || path.includes('/') ? task() : this.#reading.then(task)
  }

  async #move(path: string, kept: KeptFile): Promise<void> {
    const place = `${keptFolder}/${++this.#places}`
    const keeping = this.#keeping
    try {
      await this.#disk.rename(path, place)
    } catch (error) {
      if (systemCode(error) === 'ENOENT') return
      // The move failed, so delete the file: a removal from a full disk must free its space.
      if (keeping === this.#keeping) keeping?.onLost((error as Error).message)
      return this.#disk.remove(path)
    }
    kept.place = place
    this.#goneBytes += kept.bytes
    if (keeping !== null && keeping === this.#keeping && this.#goneBytes > keeping.goneBytesMax)
      keeping.onLost(`the broker has since deleted ${this.#goneBytes} bytes that it had to keep for the backup`)
    // If the backup ended during the move, `release` skipped this file, so delete it here.
    if (this.#kept.get(path) !== kept) await this.#disk.remove(place)
  }
}
