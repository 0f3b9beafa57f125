/** Facts about the volume of a path that may not exist yet. */
import type { StatsFs } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { noInodes, systemCode } from '../../base/errors.ts'

/** With fewer free blocks, a volume counts as full rather than out of inodes. A full XFS reports no free inodes. */
const freeBlocksMin = 1024

/** Null if the system does not tell. */
export function volumeStats(path: string): Promise<StatsFs | null> {
  return statfs(path).catch(error =>
    systemCode(error) === 'ENOENT' && dirname(path) !== path ? volumeStats(dirname(path)) : null,
  )
}

/** Whether the volume has free space but no free inodes. A file system without an inode limit reports a total of 0. */
export async function lacksInodes(path: string): Promise<boolean> {
  const stats = await volumeStats(path)
  return stats !== null && stats.files > 0 && stats.ffree === 0 && stats.bavail >= freeBlocksMin
}

/** Rethrows an error from creating a file in `path`. The system says "no space left" for a lack of inodes too. */
export async function throwWithTrueCause(error: Error, path: string): Promise<never> {
  if (systemCode(error) === 'ENOSPC' && (await lacksInodes(path))) error.message = noInodes
  throw error
}
