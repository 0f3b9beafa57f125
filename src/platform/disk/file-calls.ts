/**
 * The individual system calls that read, write and sync files. This file makes them through libuv's thread pool;
 * `platform/native/io-ring.ts` makes them through io_uring.
 */
import * as fs from 'node:fs'
import { defaultDiskThreads } from '../../io/disk.ts'

/** The most chunks that one `writev` accepts (IOV_MAX on Linux and macOS). */
export const chunksPerWriteMax = 1024

/**
 * Reads and writes resolve to the byte count of one system call, which may be short. The caller must not touch the
 * buffers until the promise settles.
 */
export interface FileCalls {
  /** How many calls can run at once. */
  readonly threads: number
  read(fd: number, target: Buffer, position: number): Promise<number>
  /** `chunks` must not be empty. */
  write(fd: number, chunks: readonly Buffer[], position: number): Promise<number>
  /** A write to a descriptor with O_DIRECT and O_DSYNC, for which producers may be waiting. */
  writeThrough(fd: number, chunk: Buffer, position: number): Promise<number>
  /**
   * Uses fdatasync, which also persists a changed file size (fdatasync(2)). On macOS, libuv requests a full flush of
   * the drive.
   */
  sync(fd: number): Promise<void>
  /** A write followed by a sync. The sync is skipped if the write was short. */
  writeAndSync(fd: number, chunks: readonly Buffer[], position: number): Promise<number>
  /** Lends a small page-aligned buffer, which spares a short write one of the large ones. Null if none is free. */
  lend(bytes: number): Buffer | null
  release(memory: Buffer): void
}

/** Uses the callback API of `node:fs`, which costs a third less per call than file handles. */
export const threadCalls: FileCalls = {
  threads: Number(process.env['UV_THREADPOOL_SIZE']) || defaultDiskThreads,

  read: (fd, target, position) =>
    new Promise((resolve, reject) => {
      fs.read(fd, target, 0, target.length, position, (error, count) => (error ? reject(error) : resolve(count)))
    }),

  write: (fd, chunks, position) =>
    new Promise((resolve, reject) => {
      fs.writev(fd, chunks as Buffer[], position, (error, count) => (error ? reject(error) : resolve(count)))
    }),

  writeThrough(fd, chunk, position) {
    return this.write(fd, [chunk], position)
  },

  sync: fd =>
    new Promise((resolve, reject) => {
      fs.fdatasync(fd, error => (error ? reject(error) : resolve()))
    }),

  async writeAndSync(fd, chunks, position) {
    const count = await this.write(fd, chunks, position)
    if (count === lengthOf(chunks)) await this.sync(fd)
    return count
  },

  lend: () => null,
  release: () => undefined,
}

export function lengthOf(chunks: readonly Buffer[]): number {
  let bytes = 0
  for (const chunk of chunks) bytes += chunk.length
  return bytes
}
