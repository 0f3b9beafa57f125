/**
 * An LRU cache of open segment files. A file that was written is closed only after a successful sync, because a
 * reopened file could miss the error of a write-back that failed in between. If a sync fails because the disk is full,
 * the descriptor is retired: current readers finish with it, and later callers get a new one.
 */
import { isDiskFull, systemCode, TidelogError } from '../../base/errors.ts'
import type { Disk, DiskFile, OpenMode } from '../../io/disk.ts'
import { syncFile } from '../disk/whole-file.ts'
import { SegmentMemory } from './segment-memory.ts'

interface OpenDescriptor {
  readonly opening: Promise<DiskFile>
  users: number
  dirty: boolean
  onUnused: (() => void) | null
}

export class FileDescriptorCache {
  /** Called when a read finds a file missing or corrupt. The file may simply have been deleted a moment ago. */
  onUnreadable: (path: string) => void = () => {}
  /** Of the segments that are read through these descriptors. */
  readonly memory: SegmentMemory
  readonly #disk: Disk
  readonly #limit: number
  /** Least recently used first. */
  readonly #held = new Map<string, OpenDescriptor>()
  readonly #closing = new Set<Promise<void>>()
  readonly #replacing = new Set<string>()
  #closed = false

  constructor(disk: Disk, limit: number, memory = new SegmentMemory()) {
    this.memory = memory
    this.#disk = disk
    this.#limit = limit
  }

  /** Runs `task` with the file at `path`, which stays open at least until the task ends. */
  async use<T>(path: string, mode: OpenMode, task: (file: DiskFile) => Promise<T>): Promise<T> {
    if (this.#closed) throw new TidelogError('CLOSED', 'the log is closed')
    const held = this.#hold(path, mode)
    held.users++
    if (this.#replacing.has(path)) void this.#retire(path, held)
    try {
      return await task(await held.opening)
    } catch (error) {
      // Do not cache a failed open, so that the next call tries again.
      if (
        await held.opening.then(
          () => false,
          () => true,
        )
      ) {
        if (this.#held.get(path) === held) this.#held.delete(path)
      }
      const code = error instanceof TidelogError ? error.code : systemCode(error)
      if (mode === 'read' && (code === 'CORRUPT' || code === 'ENOENT' || code === 'EIO')) this.onUnreadable(path)
      throw error
    } finally {
      held.users--
      if (held.users === 0) held.onUnused?.()
      this.#shrink()
    }
  }

  /**
   * Writes and syncs. If the disk is full, the caller must write all chunks again. After any other failed sync the node
   * must stop.
   */
  writeSynced(path: string, chunks: readonly Buffer[], position: number): Promise<void> {
    return this.changeSynced(path, file => file.write(chunks, position))
  }

  /** The same for any change. Every sync of a cached descriptor must come through here, so that a failed one retires it. */
  async changeSynced(path: string, change: (file: DiskFile) => Promise<void>): Promise<void> {
    await this.use(path, 'create', async file => {
      const held = this.#held.get(path)
      if (held !== undefined) held.dirty = true
      await change(file)
      try {
        await syncFile(file, path)
      } catch (error) {
        if (held !== undefined && isDiskFull(error)) this.#retire(path, held)
        throw error
      }
      if (held !== undefined) held.dirty = false
    })
  }

  /** Closes the file at `path` if it is open, once its current users are done. */
  async forget(path: string): Promise<void> {
    const held = this.#held.get(path)
    if (held === undefined) return
    if (held.users > 0) return this.#retire(path, held)
    this.#held.delete(path)
    await this.#close(held)
  }

  /**
   * Runs `task`, which replaces the file at `path`. Windows cannot replace an open file, so the file is closed first.
   * Readers that come meanwhile do not wait, and close it again when they are done.
   */
  async replace(path: string, task: () => Promise<void>): Promise<void> {
    this.#replacing.add(path)
    try {
      await this.forget(path)
      await task()
    } finally {
      this.#replacing.delete(path)
    }
  }

  /** Stops handing out this descriptor, and closes it when its last user is done. */
  #retire(path: string, held: OpenDescriptor): Promise<void> {
    if (this.#held.get(path) === held) this.#held.delete(path)
    const unused = new Promise<void>(resolve => (held.onUnused = resolve)).then(() => this.#close(held))
    const retiring = unused.finally(() => this.#closing.delete(retiring))
    this.#closing.add(retiring)
    return retiring
  }

  async #close(held: OpenDescriptor): Promise<void> {
    const closing = held.opening
      .then(file => file.close())
      .catch(() => {})
      .finally(() => this.#closing.delete(closing))
    this.#closing.add(closing)
    await closing
  }

  /** Closes all files once their users are done. Later calls of `use` fail. */
  async close(): Promise<void> {
    this.#closed = true
    for (const path of [...this.#held.keys()]) await this.forget(path)
    await Promise.all(this.#closing)
  }

  #hold(path: string, mode: OpenMode): OpenDescriptor {
    const known = this.#held.get(path)
    if (known !== undefined) {
      this.#held.delete(path)
      this.#held.set(path, known)
      return known
    }
    const held: OpenDescriptor = {
      opening: this.#disk.open(path, mode === 'read' ? 'write' : mode),
      users: 0,
      dirty: false,
      onUnused: null,
    }
    held.opening.catch(() => {})
    this.#held.set(path, held)
    return held
  }

  #shrink(): void {
    if (this.#held.size <= this.#limit) return
    for (const [path, held] of this.#held) {
      if (held.users > 0 || held.dirty) continue
      void this.forget(path)
      if (this.#held.size <= this.#limit) return
    }
  }
}
