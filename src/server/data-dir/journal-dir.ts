/**
 * Keeps the journal on a separate disk (`--journal-dir`). Here `data` is the data directory, and `fast` the journal
 * directory:
 *
 *     data/journal       a file with a random id instead of the folder; earlier releases fail on it, and so lose nothing
 *     fast/owner         the same id
 *     fast/journal/      the journal's files
 *
 * Every move of the journal generates a new id, so a journal that was left behind is never mistaken for the current
 * one.
 */
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs/promises'
import { join, resolve, sep } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { journalFolder } from '../../log/disk/paths.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { copyFile, open, rename, rm } from '../../platform/disk/held-files.ts'
import { keptFolder } from '../../restore/backup/snapshot-disk.ts'
import { namesIn } from './content.ts'
import { makeDataDir } from './data-dir.ts'
import { readLabel, writeLabel } from './labels.ts'
import { type DataDirLock, lockDataDir } from './lock.ts'

/**
 * The fields of the two files that link a data directory and its journal directory. `directory` is the path of the
 * other one, for error messages and moves.
 */
const link = { id: '', directory: '' }
const ownerFile = 'owner'
/**
 * Temporary folder names while the journal is moved: `arriving` holds the new copy until the move is committed, and the
 * original is renamed to `leaving` just before the commit.
 */
const arriving = `${journalFolder}.moving-in`
const leaving = `${journalFolder}.moving-out`

/** Returns null if the journal is in the data directory. */
export async function journalDirOf(dataDir: string): Promise<string | null> {
  return (await readLabel(join(dataDir, journalFolder), link))?.directory ?? null
}

export interface TakenJournalDir {
  readonly lock: DataDirLock
  /** True if the data directory had a journal in another directory, and continues without it. */
  readonly isLost: boolean
  /** Writes the files that link the data directory and the journal directory. Call it after all checks have passed. */
  bind(): Promise<void>
}

/**
 * Checks and locks the journal directory of a locked data directory. Returns null if no journal directory is
 * configured.
 */
export async function takeJournalDir(
  dataDir: string,
  given: string | null,
  acceptDataLoss: boolean,
): Promise<TakenJournalDir | null> {
  await finishMove(dataDir)
  const known = await readLabel(join(dataDir, journalFolder), link)
  if (given === null) {
    if (known === null) return null
    const advice = `start with --journal-dir ${known.directory}, or bring it back with 'tidelog move-journal'`
    throw new TidelogError('CONFIG', `data directory ${dataDir}: its journal is on another disk; ${advice}`)
  }
  const path = resolve(given)
  const isOwn = async () => known !== null && (await readLabel(join(path, ownerFile), link))?.id === known.id
  const check = async () => {
    if (await isOwn()) return
    if ((await namesIn(join(dataDir, journalFolder))).length > 0) {
      const advice = `move it with 'tidelog move-journal --data-dir ${dataDir} --to ${path}', or start without --journal-dir`
      throw refusal(path, `the journal is still in the data directory; ${advice}`)
    }
    await mustBeUnused(path, dataDir)
    if (known === null || acceptDataLoss) return
    const advice =
      'if that disk is lost, start with --accept-data-loss to continue without the newest records and topics'
    throw refusal(path, `does not have the journal of ${dataDir}, and may not be mounted; ${advice}`)
  }
  // Also check before locking, so that a refused start leaves no files on an empty mount point.
  await check()
  await makeDataDir(path)
  const lock = await lockDataDir(path)
  try {
    await check()
    if (await isOwn()) await finishMove(path)
  } catch (error) {
    await lock.release()
    throw error
  }
  const bind = async () => {
    const id = known !== null && (await isOwn()) ? known.id : await claim(path, dataDir)
    if (known === null) await rm(join(dataDir, journalFolder), { recursive: true, force: true })
    if (known?.id !== id || known.directory !== path)
      await writeLabel(join(dataDir, journalFolder), { id, directory: path })
    await rm(join(path, keptFolder), { recursive: true, force: true })
  }
  return { lock, bind, isLost: known !== null && !(await isOwn()) }
}

/**
 * Moves the journal to `to`, which may be the data directory itself. The caller must hold the data directory's lock. At
 * every moment, the entry `journal` in the data directory identifies the valid copy, so an interrupted move loses
 * nothing.
 */
export async function moveJournal(dataDir: string, to: string): Promise<void> {
  const from = (await journalDirOf(dataDir)) ?? dataDir
  if (from === to) return
  const entry = join(dataDir, journalFolder)
  if (to === dataDir) {
    await copyJournal(from, to)
    await rm(entry)
  } else {
    await mustBeUnused(to, dataDir)
    await makeDataDir(to)
    const lock = await lockDataDir(to)
    try {
      await mustBeUnused(to, dataDir)
      await rm(join(to, journalFolder), { recursive: true, force: true })
      await copyJournal(from, to)
      const id = await claim(to, dataDir)
      if (from === dataDir) await rename(entry, join(dataDir, leaving))
      await writeLabel(entry, { id, directory: to })
      await finishMove(to)
    } finally {
      await lock.release()
    }
  }
  await finishMove(dataDir)
  if (from === dataDir) return
  for (const name of [journalFolder, ownerFile]) await rm(join(from, name), { recursive: true, force: true })
}

/**
 * Finishes an interrupted move. If `journal` is missing, the move's temporary folder is complete and is renamed to it.
 * Otherwise the temporary folder is deleted.
 */
async function finishMove(path: string): Promise<void> {
  const names = await namesIn(path)
  for (const name of [leaving, arriving].filter(one => names.includes(one))) {
    if (names.includes(journalFolder)) await rm(join(path, name), { recursive: true })
    else await rename(join(path, name), join(path, journalFolder))
    names.push(journalFolder)
    await syncFolder(path)
  }
}

async function copyJournal(from: string, to: string): Promise<void> {
  const folder = join(to, arriving)
  await rm(folder, { recursive: true, force: true })
  await fs.mkdir(folder)
  for (const name of (await namesIn(join(from, journalFolder))).filter(one => one.endsWith('.journal'))) {
    await copyFile(join(from, journalFolder, name), join(folder, name))
    await using file = await open(join(folder, name), 'r+')
    await file.sync()
  }
  await syncFolder(folder)
  await syncFolder(to)
}

async function claim(path: string, dataDir: string): Promise<string> {
  const id = randomBytes(16).toString('hex')
  await writeLabel(join(path, ownerFile), { id, directory: dataDir })
  return id
}

async function mustBeUnused(path: string, dataDir: string): Promise<void> {
  if (`${path}${sep}`.startsWith(`${dataDir}${sep}`)) throw refusal(path, 'must be outside the data directory')
  const names = await namesIn(path)
  if (names.includes('identity')) throw refusal(path, 'is a data directory; choose an empty directory')
  const owner = await readLabel(join(path, ownerFile), link)
  // Check the owner's link too: an interrupted move may have left the only copy of a journal here, under a temporary
  // name.
  const ownersLink = owner === null ? null : await readLabel(join(owner.directory, journalFolder), link)
  const isPromised = owner !== null && ownersLink?.id === owner.id
  if (!isPromised && (await namesIn(join(path, journalFolder))).length === 0) return
  const aside = 'move these files elsewhere, and keep them: they may be the last copy of its newest records'
  const isSamePath = owner?.directory === dataDir
  if (isSamePath && ownersLink !== null) {
    const advice = `mount the two disks that were last used together; only if one of them is lost, ${aside}`
    throw refusal(path, `has another journal than the one that ${dataDir} last used; ${advice}`)
  }
  const whose = owner === null ? '' : ` (last used with ${owner.directory})`
  const what = isSamePath
    ? `has the journal of another data directory, which was at ${dataDir} before`
    : `has a journal that does not belong to ${dataDir}${whose}`
  throw refusal(path, `${what}; check that both disks are mounted; only if that data directory is lost, ${aside}`)
}

const refusal = (path: string, what: string) => new TidelogError('CONFIG', `journal directory ${path}: ${what}`)
