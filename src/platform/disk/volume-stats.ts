/** Facts about the volume of a path that may not exist yet. */
import type { StatsFs } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { noInodes, systemCode } from '../../base/errors.ts'

/** XFS makes inodes from free space, and so reports none when it is simply full. */
const freeBlocksMin = 1024

/** Null if the system does not tell. */
export function volumeStats(path: string): Promise<StatsFs | null> {
  return statfs(path).catch(error =>
    systemCode(error) === 'ENOENT' && dirname(path) !== path ? volumeStats(dirname(path)) : null,
  )
}

/** A file system without a limit on inodes reports a total of 0. */
export async function lacksInodes(path: string): Promise<boolean> {
  const stats = await volumeStats(path)
  return stats !== null && stats.files > 0 && stats.ffree === 0 && stats.bavail >= freeBlocksMin
}

/** Rethrows an error from creating a file in `path`. The system says "no space left" for a lack of inodes too. */
export async function throwWithTrueCause(error: Error, path: string): Promise<never> {
  if (systemCode(error) === 'ENOSPC' && (await lacksInodes(path))) error.message = noInodes
  throw error
}
