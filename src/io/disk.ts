/**
 * What the log asks of a file system, and no more. Paths are relative to the data directory, with `/` between parts.
 * Every method may reject with a system error (`ENOSPC`, `EIO`, `EMFILE`, `ENOENT` …) that carries its `code`.
 *
 * What survives a power loss: file contents and sizes as of the last resolved `sync` of that file; names as of the last
 * resolved `syncDirectory` of their folder. A resolved `write` alone survives the process, not the machine.
 */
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
  /** Whether somebody still reads the file as it is. Such a file is not used again; to remove it is all right. */
  isKept?(path: string): boolean
  /** The journal's folder is in a directory of its own, usually on another file system. */
  readonly hasJournalApart?: boolean
  /** Where the data directory is, and what room its file system has; for health and reports. With `path`: of the one that holds it. */
  space(path?: string): Promise<DiskSpace>
}

export interface DiskSpace {
  readonly path: string
  readonly totalBytes: number
  /** For this process. */
  readonly freeBytes: number
}

/** `read`: must exist. `write`: must exist, for reading and writing. `create`: made if missing, kept as it is if not. */
export type OpenMode = 'read' | 'write' | 'create'

export interface DiskFile {
  /** Reads up to `target.length` bytes; resolves to the count, short only at the end of the file. */
  read(target: Buffer, position: number): Promise<number>
  /**
   * As `read`, for who goes through a long file and will not be back soon: past the page cache where the system can, which takes a target and a
   * position that begin at a page, and a length of whole pages. Left out where there is no such cache.
   */
  scan?(target: Buffer, position: number): Promise<number>
  /** Writes all chunks in order from `position`; short writes are finished by the implementation. */
  write(chunks: readonly Buffer[], position: number): Promise<void>
  /**
   * The same, and the chunks are on stable storage when this resolves; in one call to the system where that can be had. It says nothing
   * of what was written before. After a rejection the file must not be trusted again.
   */
  writeSynced(chunks: readonly Buffer[], position: number): Promise<void>
  /** Contents and size are on stable storage when this resolves. After a rejection the file must not be trusted again. */
  sync(): Promise<void>
  truncate(size: number): Promise<void>
  size(): Promise<number>
  close(): Promise<void>
  /** For whoever hands on bytes that he need not see. Null, or left out, where there is no way to it, and while too many are lent. */
  lend?(): Promise<LentFile | null>
}

/** Stays open and whole until it is given back, also when the file is closed or removed meanwhile. */
export interface LentFile {
  /**
   * Sends `head` and then `length` bytes from `position` to a socket, as far as that takes them now. Resolves to how many of both it has taken,
   * and never rejects: who goes on by himself finds out why there were no more. `socket` is asked for its descriptor before each step; null
   * once it is closed.
   */
  send(socket: () => number | null, head: Buffer, position: number, length: number): Promise<number>
  read(target: Buffer, position: number): Promise<number>
  /** Not before what was asked of it has ended. A second time it does nothing. */
  giveBack(): void
}
