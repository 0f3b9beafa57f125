/**
 * Checks and locks the data directory for this process. The steps are ordered so that a rejected directory is left
 * unchanged.
 */
import { join, resolve } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { discardedEra, goesOn, loadIdentity, notStateless, saveIdentity } from '../../cluster/identity.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { rm } from '../../platform/disk/held-files.ts'
import { keptFolder } from '../../restore/backup/snapshot-disk.ts'
import { statelessIdentity } from '../../restore/stateless/directory.ts'
import { checkDataDirComplete, checkOwner, checkShards } from './content.ts'
import { makeDataDir } from './data-dir.ts'
import { checkDisk, type DiskLabel } from './disks.ts'
import { takeJournalDir } from './journal-dir.ts'
import { type DataDirLock, lockDataDir } from './lock.ts'

export interface TakeOptions {
  /** Whether the node may start from an incomplete data directory, without the missing data. */
  readonly acceptDataLoss: boolean
  /** Whether an interrupted restore may be restarted. */
  readonly restore?: boolean
  readonly isStateless?: boolean
  /** True for a cluster node, on whose stored data other nodes may rely. */
  readonly isMember?: boolean
  /** How many shards the machine has (`server/settings/shards.ts`). */
  readonly shards?: number
  /** The directory's position among several data disks. */
  readonly disk?: Pick<DiskLabel, 'index' | 'count'> | null
  readonly journalDir?: string | null | undefined
  readonly warn: (message: string) => void
}

/**
 * Creates the directory if it is missing, and locks it against all other processes. Warns if the lock cannot keep all
 * of them out. An unusable or incomplete directory is rejected before any of its files is changed.
 */
export async function takeDataDir(
  dataDir: string,
  {
    acceptDataLoss,
    restore = false,
    isStateless = false,
    isMember = false,
    shards = 1,
    disk = null,
    journalDir = null,
    warn,
  }: TakeOptions,
): Promise<DataDirLock> {
  const path = resolve(dataDir)
  await makeDataDir(path)
  await checkOwner(path)
  await checkShards(path, disk === null ? shards : 1)
  await checkDisk(path, disk ?? { index: 0, count: 1 })
  const lock = await lockDataDir(path)
  const locks = [lock]
  const release = async () => {
    for (const one of locks.toReversed()) await one.release()
  }
  try {
    const journal = await takeJournalDir(path, journalDir, acceptDataLoss)
    if (journal !== null) locks.push(journal.lock)
    if (isStateless) await checkStateless(path)
    else {
      const isWhole = await checkDataDirComplete(path, { acceptDataLoss, restore }, journalDir ?? path)
      await checkOrdinary(path)
      // Record the data loss in the identity file now, before a new journal makes the directory appear complete.
      if (isMember && (!isWhole || journal?.isLost === true)) await noteLostState(path)
    }
    await journal?.bind()
  } catch (error) {
    await release()
    throw error
  }
  // Remove the files that a killed process had set aside for a backup in progress.
  await rm(join(path, keptFolder), { recursive: true, force: true })
  for (const { gap } of locks) if (gap !== null) warn(gap)
  return { ...lock, release }
}

async function noteLostState(path: string): Promise<void> {
  const disk = nodeDisk(path)
  const identity = await loadIdentity(disk)
  // Skip a node that is rejoining or continuing from a backup. The cluster does not rely on its earlier state.
  if (identity !== null && identity.confirmed > 0 && identity.newLife === goesOn)
    await saveIdentity(disk, { ...identity, hasLostState: true })
}

/**
 * Marks an incomplete data directory to be emptied instead of rejecting it, because a stateless node needs nothing from
 * it.
 */
async function checkStateless(path: string): Promise<void> {
  const disk = nodeDisk(path)
  const identity = await statelessIdentity(disk)
  if (identity === null) return
  try {
    await checkDataDirComplete(path, { acceptDataLoss: false, restore: false })
  } catch (error) {
    if (!(error instanceof TidelogError && error.code === 'CORRUPT')) throw error
    await saveIdentity(disk, { ...identity, statelessEra: discardedEra })
  }
}

/** Rejects the directory of a stateless cluster. An unreadable identity file is reported later, when it is needed. */
async function checkOrdinary(path: string): Promise<void> {
  const identity = await loadIdentity(nodeDisk(path)).catch(() => null)
  if (identity === null || identity.statelessEra === notStateless) return
  throw new TidelogError('CONFIG', `data directory ${path}: belongs to a stateless cluster; start with --stateless`)
}
