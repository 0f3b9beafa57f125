/**
 * Long writes to files go past the page cache (O_DIRECT, Linux) while nobody reads any: consumers that keep up find all in the log cache,
 * and a copy in fresh pages costs as much as a third of producing. Once somebody reads files, they are written through the page cache
 * again, where a consumer that lags finds what comes next.
 *
 * Only whole blocks of the file system can go that way; what lies before and behind them is written in the ordinary way. A sync of the file
 * covers both.
 */
import * as fs from 'node:fs'
import { systemCode } from '../../base/errors.ts'
import { giveMemory, takeMemory } from './aligned-memory.ts'
import { writeAligned } from './direct-writes.ts'
import type { FileCalls } from './file-calls.ts'

/**
 * Shorter writes are not worth it. Runs are as long only while megabytes are produced each second: then the time of
 * the processor counts more than a later reader's.
 */
export const bulkBytesMin = 512 << 10
/** Of the file systems below. */
const blockBytes = 4096
/** ext4 and XFS, by the numbers of statfs(2). Others may not show at once to readers of the cache what went past it. */
const knownTypes: ReadonlySet<number> = new Set([0xef53, 0x58465342])

/** Whether the file lies where that can be done. */
export function takesBulk(fd: number): Promise<boolean> {
  if (process.platform !== 'linux' || fs.constants.O_DIRECT === undefined) return Promise.resolve(false)
  return new Promise(resolve => {
    fs.statfs(`/proc/self/fd/${fd}`, (error, stats) => resolve(error === null && knownTypes.has(stats.type)))
  })
}

/** The part of `[position, position + bytes)` that is whole blocks. */
export function wholeBlocks(position: number, bytes: number): { readonly from: number; readonly to: number } {
  const from = Math.ceil(position / blockBytes) * blockBytes
  return { from, to: Math.max(Math.floor((position + bytes) / blockBytes) * blockBytes, from) }
}

/** Writes whole blocks past the cache. False where the system refuses to: then nothing is known of them, and all are to be written. */
export async function writeBulk(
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

/** For one write: a descriptor that stays open for each file would take many. */
function openAnew(fd: number): Promise<number | null> {
  return new Promise(resolve => {
    fs.open(`/proc/self/fd/${fd}`, fs.constants.O_RDWR | fs.constants.O_DIRECT, (error, direct) =>
      resolve(error === null ? direct : null),
    )
  })
}
