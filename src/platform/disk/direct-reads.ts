/**
 * Reads that bypass the page cache (O_DIRECT, Linux). They allocate no fresh pages, and evict nothing that consumers
 * will need.
 */
import * as fs from 'node:fs'
import type { FileCalls } from './file-calls.ts'

/**
 * Makes one direct read, and returns its byte count. Returns null if the system refuses it for any reason; a normal
 * read then reports the error. The file is reopened for each call, because keeping a second descriptor open for each
 * file would use too many.
 */
export function readDirect(calls: FileCalls, fd: number, memory: Buffer, position: number): Promise<number | null> {
  return new Promise(resolve => {
    fs.open(`/proc/self/fd/${fd}`, fs.constants.O_RDONLY | fs.constants.O_DIRECT, (error, direct) => {
      if (error !== null) return resolve(null)
      const end = (count: number | null) => fs.close(direct, () => resolve(count))
      calls.read(direct, memory, position).then(end, () => end(null))
    })
  })
}
