/**
 * Long file writes bypass the page cache (O_DIRECT, Linux) while no consumer reads from files. Consumers that keep up
 * find everything in the log cache, and copying into fresh pages takes up to a third of the cost of producing. Once
 * files are being read, they are written through the page cache again, so that a lagging consumer finds the next
 * records there.
 *
 * Only whole file system blocks can bypass the cache. The bytes before and after them are written normally, and a sync
 * of the file covers both.
 */
import * as fs from 'node:fs'
import { systemCode } from '../../base/errors.ts'
import { giveMemory, idleMax, takeMemory } from './aligned-memory.ts'
import { writeAligned } from './direct-writes.ts'
import type { FileCalls } from './file-calls.ts'

/**
 * Shorter writes go through the page cache. Flushes are this long only while megabytes are produced each second, and
 * then CPU time matters more than the speed of a later read.
 */
export const bulkBytesMin = 512 << 10
/** The block size of the file systems in `knownTypes`. */
const blockBytes = 4096
/**
 * ext4 and XFS, by their statfs(2) magic numbers. On other file systems, cached reads may not see direct writes at
 * once.
 */
const knownTypes: ReadonlySet<number> = new Set([0xef53, 0x58465342])

/** Each write takes megabytes of aligned memory, so there are no more at once than buffers are kept for. */
let underWay = 0

/** Whether the file is on a file system that supports these direct writes. */
export function takesBulk(fd: number): Promise<boolean> {
  if (process.platform !== 'linux' || fs.constants.O_DIRECT === undefined) return Promise.resolve(false)
  return new Promise(resolve => {
    fs.statfs(`/proc/self/fd/${fd}`, (error, stats) => resolve(error === null && knownTypes.has(stats.type)))
  })
}

/** The part of `[position, position + bytes)` that consists of whole blocks. */
export function wholeBlocks(position: number, bytes: number): { readonly from: number; readonly to: number } {
  const from = Math.ceil(position / blockBytes) * blockBytes
  return { from, to: Math.max(Math.floor((position + bytes) / blockBytes) * blockBytes, from) }
}

/**
 * Writes whole blocks past the page cache. Returns false if the system refuses or is busy. The blocks' state is then unknown, and
 * the caller must write all of them normally.
 */
export async function writeBulk(
  calls: FileCalls,
  fd: number,
  chunks: readonly Buffer[],
  position: number,
): Promise<boolean> {
  if (underWay >= idleMax) return false
  underWay++
  return writeDirectly(calls, fd, chunks, position).finally(() => underWay--)
}

async function writeDirectly(
  calls: FileCalls,
  fd: number,
  chunks: readonly Buffer[],
  position: number,
): Promise<boolean> {
  const direct = await openAnew(fd)
  if (direct === null) return false
  const memory = takeMemory()
  try {
    if (memory === null) return false
    await writeThrough(calls, direct, memory, chunks, position)
    return true
  } catch (error) {
    if (systemCode(error) === 'EINVAL') return false
    throw error
  } finally {
    if (memory !== null) giveMemory(memory)
    await new Promise<void>(resolve => fs.close(direct, () => resolve()))
  }
}

async function writeThrough(
  calls: FileCalls,
  fd: number,
  memory: Buffer,
  chunks: readonly Buffer[],
  position: number,
): Promise<void> {
  let at = position
  let held = 0
  for (const chunk of chunks) {
    for (let from = 0; from < chunk.length; ) {
      const count = chunk.copy(memory, held, from)
      held += count
      from += count
      if (held < memory.length) continue
      await writeAligned(calls, fd, memory, at, blockBytes)
      at += held
      held = 0
    }
  }
  if (held > 0) await writeAligned(calls, fd, memory.subarray(0, held), at, blockBytes)
}

/**
 * Opens an O_DIRECT descriptor for just one write, because keeping a second one open for each file would use too many.
 */
function openAnew(fd: number): Promise<number | null> {
  return new Promise(resolve => {
    fs.open(`/proc/self/fd/${fd}`, fs.constants.O_RDWR | fs.constants.O_DIRECT, (error, direct) =>
      resolve(error === null ? direct : null),
    )
  })
}
