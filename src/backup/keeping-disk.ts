/**
 * A disk that can keep files as they are at one moment, while everybody goes on with them. Nobody waits for that: a file that is removed
 * goes to a folder of its own instead, and leaves its name free. Files only grow behind what is kept of them; those that are replaced
 * as a whole, in the data directory itself, are small and are read at once.
 *
 * What it costs is room, for what would be gone by now. Past its bound the moment is given up, and the files go.
 */
import { systemCode } from '../base/errors.ts'
import type { Disk, DiskFile, DiskSpace, OpenMode } from '../io/disk.ts'

/** Where removed files stay until the moment ends. A process that was killed leaves it to the next start. */
export const keptFolder = 'kept'

interface Kept {
  readonly bytes: number
  /** Where it is. */
  place: string
  /** On its way to another place; never rejects. */
  moving: Promise<void> | null
}

export interface Keeping {
  /** By path, with their sizes. */
  readonly files: ReadonlyMap<string, number>
  /** Of files that are gone by now. */
  readonly goneBytesMax: number
  /** Told once, when the files cannot be kept any longer, with the reason. */
  readonly onLost: (why: string) => void
}

export class KeepingDisk implements Disk {
  readonly #disk: Disk
  readonly #kept = new Map<string, Kept>()
  #keeping: Keeping | null = null
  #goneBytes = 0
  #places = 0
  /** While the files of the data directory itself are read, they are not replaced. */
  #reading: Promise<unknown> | null = null

  constructor(disk: Disk) {
    this.#disk = disk
  }

  /** Before anything is kept. */
  prepare(): Promise<void> {
    return this.#disk.makeDirectory(keptFolder)
  }

  /** From now on; in one turn with whoever knows which files there are. */
  keep(keeping: Keeping): void {
    this.#kept.clear()
    this.#keeping = keeping
    this.#goneBytes = 0
    for (const [path, bytes] of keeping.files) this.#kept.set(path, { bytes, place: path, moving: null })
  }

  /** Has nobody change the files of the data directory itself until `task` is done, which begins at once. */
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

  /** The file as it was kept; null where it was on its way out already. The caller closes it. */
  async openKept(path: string): Promise<DiskFile | null> {
    for (;;) {
      const kept = this.#kept.get(path)
      if (kept === undefined) return null
      await kept.moving
      const { place } = kept
      const file = await this.#disk.open(place, 'read').catch(error => {
        if (systemCode(error) === 'ENOENT') return null
        throw error
      })
      // Another file may have its name by now.
      if (kept.place === place && kept.moving === null) return file
      await file?.close()
    }
  }

  /** Nothing is kept any more. The folder stays: somebody may be on the way there. */
  async release(): Promise<void> {
    this.#keeping = null
    const kept = [...this.#kept]
    this.#kept.clear()
    // One on its way finds out by itself.
    for (const [path, { moving, place }] of kept) if (moving === null && place !== path) await this.#disk.remove(place)
  }

  isKept(path: string): boolean {
    return this.#kept.has(path)
  }

  open(path: string, mode: OpenMode): Promise<DiskFile> {
    return mode === 'read' ? this.#disk.open(path, mode) : this.#inTurn(path, () => this.#disk.open(path, mode))
  }

  rename(from: string, to: string): Promise<void> {
    return this.#inTurn(to, () => this.#disk.rename(from, to))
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

  space(path?: string): Promise<DiskSpace> {
    return this.#disk.space(path)
  }

  #inTurn<T>(path: string, task: () => Promise<T>): Promise<T> {
    return this.#reading === null || path.includes('/') ? task() : this.#reading.then(task)
  }

  async #move(path: string, kept: Kept): Promise<void> {
    const place = `${keptFolder}/${++this.#places}`
    const keeping = this.#keeping
    try {
      await this.#disk.rename(path, place)
    } catch (error) {
      if (systemCode(error) === 'ENOENT') return
      // Whoever removes a file from a full disk must get its room.
      if (keeping === this.#keeping) keeping?.onLost((error as Error).message)
      return this.#disk.remove(path)
    }
    kept.place = place
    this.#goneBytes += kept.bytes
    if (keeping !== null && keeping === this.#keeping && this.#goneBytes > keeping.goneBytesMax)
      keeping.onLost(`the broker has since deleted ${this.#goneBytes} bytes that it had to keep for the backup`)
    // The moment may have ended, just now or meanwhile, and left this one out.
    if (this.#kept.get(path) !== kept) await this.#disk.remove(place)
  }
}
