/**
 * Reads that bypass the page cache (O_DIRECT, Linux). They allocate no fresh pages, and evict nothing that consumers
 * will need.
 */
import * as fs from 'node:fs'
import type { FileCalls } from './file-calls.ts'

/** A second descriptor of a file. Keep it only while it is read, because one for each open file would be too many. */
export class DirectReader {
  readonly #direct: Promise<number | null>

  constructor(fd: number) {
    const flags = fs.constants.O_RDONLY | fs.constants.O_DIRECT
    this.#direct = new Promise(resolve => {
      fs.open(`/proc/self/fd/${fd}`, flags, (error, direct) => resolve(error === null ? direct : null))
    })
  }

  /** Returns the byte count, or null if the system refuses for any reason; a normal read then reports the error. */
  async read(calls: FileCalls, memory: Buffer, position: number): Promise<number | null> {
    const direct = await this.#direct
    return direct === null ? null : calls.read(direct, memory, position).catch(() => null)
  }

  /** No read may be in flight. */
  async close(): Promise<void> {
    const direct = await this.#direct
    if (direct !== null) await new Promise(resolve => fs.close(direct, resolve))
  }
}

/** Makes one read with a `DirectReader` of its own. */
export function readDirect(calls: FileCalls, fd: number, memory: Buffer, position: number): Promise<number | null> {
  const reader = new DirectReader(fd)
  return reader.read(calls, memory, position).finally(() => reader.close())
}
