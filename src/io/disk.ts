/**
 * The minimal file system interface that the log needs. Paths are relative to the data directory, with `/` between
 * parts. Every method may reject with a system error (`ENOSPC`, `EIO`, `EMFILE`, `ENOENT` …) that carries its `code`.
 *
 * What survives a power loss: file contents and sizes as of the last resolved `sync` of that file, and names as of the
 * last resolved `syncDirectory` of their folder. A resolved `write` without a sync survives a process crash, but not a
 * machine crash.
 */
import type { BufferPool } from '../base/buffer-pool.ts'
import type { Offset } from '../base/ids.ts'

export interface Disk {
  open(path: string, mode: OpenMode): Promise<DiskFile>
  /** The names in a folder, sorted; empty when the folder does not exist. */
  list(path: string): Promise<string[]>
  /** Creates a folder and its missing parents. The caller syncs the parents. */
  makeDirectory(path: string): Promise<void>
  rename(from: string, to: string): Promise<void>
  /** Removes a file; succeeds when it is not there. */
  remove(path: string): Promise<void>
  /** Removes an empty folder; succeeds when it is not there or not empty. */
  removeDirectory(path: string): Promise<void>
  syncDirectory(path: string): Promise<void>
  /**
   * Whether a reader still depends on the file's current contents. Such a file must not be reused, but it may be
   * removed.
   */
  isKept?(path: string): boolean
  /** True if the journal has a separate directory, usually on another file system. */
  readonly hasJournalApart?: boolean
  /** How many operations can run at once; further ones wait in order. `defaultDiskThreads` if absent. */
  threads?(): number
  /**
   * The path of the data directory and the capacity of its file system, for health checks and reports. With `path`,
   * describes the file system that holds that path, which must exist.
   */
  space(path?: string): Promise<DiskSpace>
}

/** The default size of libuv's thread pool. */
export const defaultDiskThreads = 4

export interface DiskSpace {
  readonly path: string
  readonly totalBytes: number
  /** Bytes available to this process. */
  readonly freeBytes: number
  /** True if overwriting a file needs free space. */
  readonly copiesOnWrite?: boolean
}

/**
 * How a file is opened. With `read` and `write` it must exist, and `write` also allows reading. `create` creates a
 * missing file and leaves an existing one unchanged.
 */
export type OpenMode = 'read' | 'write' | 'create'

export interface DiskFile {
  /** Reads up to `target.length` bytes; resolves to the count, short only at the end of the file. */
  read(target: Buffer, position: number): Promise<number>
  /**
   * Like `read`, for a sequential pass over a long file that will not be read again soon. Bypasses the page cache if
   * the system can, which requires a page-aligned target, position and length. Absent if there is no page cache.
   */
  scan?(target: Buffer, position: number): Promise<number>
  /** Writes all chunks in order from `position`; short writes are finished by the implementation. */
  write(chunks: readonly Buffer[], position: number): Promise<void>
  /**
   * Like `write`, but the chunks are on stable storage when this resolves. Uses one system call if possible. It
   * guarantees nothing about earlier writes. After a rejection the file must not be trusted again.
   */
  writeSynced(chunks: readonly Buffer[], position: number): Promise<void>
  /** Contents and size are on stable storage when this resolves. After a rejection the file must not be trusted again. */
  sync(): Promise<void>
  truncate(size: number): Promise<void>
  size(): Promise<number>
  close(): Promise<void>
  /**
   * Has another thread read a range and verify its batches, as `wire/verify-batches.ts` does. Resolves to null if there
   * is no such thread. The memory is the disk's own, or from `pool`. An I/O error looks like a corrupt first batch.
   */
  readBatches?(position: number, length: number, expected: BatchRange, pool: BufferPool): Promise<ReadBatches | null>
}

export interface ReadBatches {
  /** Only the verified batches at its start can be trusted. */
  readonly bytes: Buffer
  readonly run: VerifiedBatches
  readonly release: () => void
}

export interface BatchRange {
  /** The base offset of the first batch. Each later one must continue its predecessor. */
  readonly base: Offset
  readonly leaderEpoch: number
  /** Stops before a batch that ends above this offset. */
  readonly limit?: number
}

export interface VerifiedBatches {
  readonly bytes: number
  readonly end: Offset
  /** -1 if no batch has a later one. */
  readonly maxTimestamp: number
}
