/** Taking the data directory for this process, in the order that leaves a directory which it cannot have as it was. */
import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { keptFolder } from '../../backup/keeping-disk.ts'
import { TidelogError } from '../../base/errors.ts'
import { discardedEra, goesOn, loadIdentity, notStateless, saveIdentity } from '../../cluster/identity.ts'
import { statelessIdentity } from '../../engine/stateless/directory.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { checkOwner, checkShards, checkWhole } from './content.ts'
import { makeDataDir } from './data-dir.ts'
import { checkDisk, type DiskLabel } from './disks.ts'
import { takeJournalDir } from './journal-dir.ts'
import { type DataDirLock, lockDataDir } from './lock.ts'

export interface TakeOptions {
  /** Whether to go on without what a copy lacks. */
  readonly acceptDataLoss: boolean
  /** Whether a restore that was cut off may be begun anew. */
  readonly restore?: boolean
  readonly isStateless?: boolean
  /** Other nodes may rely on what it has stored. */
  readonly isMember?: boolean
  /** How many shards the machine has (`server/settings/shards.ts`). */
  readonly shards?: number
  /** Which of several data disks it is. */
  readonly disk?: Pick<DiskLabel, 'index' | 'count'> | null
  readonly journalDir?: string | null | undefined
  readonly warn: (message: string) => void
}

/**
 * Makes the directory if it is missing, and keeps every other process out of it; what that cannot keep out is warned of. One that
 * cannot be used, or is not whole, is refused before any of its files is changed.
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
      const isWhole = await checkWhole(path, { acceptDataLoss, restore }, journalDir ?? path)
      await checkOrdinary(path)
      // Before a new journal hides the loss.
      if (isMember && (!isWhole || journal?.isLost === true)) await noteLostState(path)
    }
    await journal?.bind()
  } catch (error) {
    await release()
    throw error
  }
  // What a backup still needed when the process before was killed.
  await rm(join(path, keptFolder), { recursive: true, force: true })
  for (const { gap } of locks) if (gap !== null) warn(gap)
  return { ...lock, release }
}

async function noteLostState(path: string): Promise<void> {
  const disk = nodeDisk(path)
  const identity = await loadIdentity(disk)
  // One that rejoins, or goes on as a backup, promises nothing.
  if (identity !== null && identity.confirmed > 0 && identity.newLife === goesOn)
    await saveIdentity(disk, { ...identity, hasLostState: true })
}

/** A stateless node needs nothing of a directory that is not whole, and has it emptied. */
async function checkStateless(path: string): Promise<void> {
  const disk = nodeDisk(path)
  const identity = await statelessIdentity(disk)
  if (identity === null) return
  try {
    await checkWhole(path, { acceptDataLoss: false, restore: false })
  } catch (error) {
    if (!(error instanceof TidelogError && error.code === 'CORRUPT')) throw error
    await saveIdentity(disk, { ...identity, statelessEra: discardedEra })
  }
}

/** Whatever is wrong with an identity that cannot be read is reported when it is needed. */
async function checkOrdinary(path: string): Promise<void> {
  const identity = await loadIdentity(nodeDisk(path)).catch(() => null)
  if (identity === null || identity.statelessEra === notStateless) return
  throw new TidelogError('CONFIG', `data directory ${path}: belongs to a stateless cluster; start with --stateless`)
}
