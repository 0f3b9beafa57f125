/**
 * Checks the folder of `--journal-store` before startup changes anything. The folder has to outlive the node, so it
 * must not overlap with the node's data.
 */
import { accessSync, constants, existsSync, readlinkSync, realpathSync, statSync } from 'node:fs'
import { basename, dirname, join, parse, resolve, sep } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { holdsStore, whyNotFolder } from '../../platform/store/mistaken-folder.ts'
import type { Settings } from '../settings/types.ts'

type Folders = Pick<Settings, 'dataDir' | 'journalStore' | 'journalDir' | 'disks' | 'store'>

const linksMax = 40

/**
 * Throws `CONFIG` for an unusable folder. Returns a warning if the folder is probably not on a separate volume, and
 * null otherwise.
 */
export function checkJournalStore({ journalStore, dataDir, disks = [], journalDir, store }: Folders): string | null {
  if (journalStore === undefined) return null
  checkJournalStoreName(journalStore)
  const refusal = (why: string) => new TidelogError('CONFIG', `--journal-store ${resolve(journalStore)} ${why}`)
  const folder = realPath(journalStore)
  const others = [
    ...[dataDir, ...disks].map(path => ['the data directory', path] as const),
    ...(journalDir === undefined ? [] : [['the journal directory', journalDir] as const]),
    ...(store?.kind === 'folder' ? [['the object store', store.path] as const] : []),
    ...ancestorsOf(folder)
      .filter(path => existsSync(join(path, 'identity')) && existsSync(join(path, 'journal')))
      .map(path => ['the data directory', path] as const),
  ]
  const advice = 'choose a folder apart from it, on a volume that outlives the node'
  for (const [what, path] of others) {
    if (isWithin(folder, realPath(path))) throw refusal(`is inside ${what} ${resolve(path)}; ${advice}`)
    if (isWithin(realPath(path), folder)) throw refusal(`contains ${what} ${resolve(path)}; ${advice}`)
  }
  const existing = nearestExisting(folder)
  if (!statSync(existing).isDirectory()) throw refusal(`cannot be used: ${existing} is not a folder`)
  try {
    accessSync(existing, constants.R_OK | constants.W_OK | constants.X_OK)
  } catch (error) {
    throw refusal(`cannot be used: ${(error as Error).message}`)
  }
  const local = [nearestExisting(realPath(dataDir)), parse(folder).root]
  if (local.every(path => statSync(path).dev !== statSync(existing).dev)) return null
  return `--journal-store ${resolve(journalStore)} is on the file system of the data directory or of the root folder; if it does not outlive this machine, acknowledged records are lost with it`
}

/**
 * Throws `CONFIG` for a URL, an NFS address or the like, which would become a local folder. The text may hold a secret,
 * so no message quotes it.
 */
export function checkJournalStoreName(journalStore: string | undefined): void {
  if (journalStore === undefined || whyNotFolder(journalStore.trim()) === null) return
  const advice = holdsStore(join(journalStore, 'journals'))
    ? 'it is a folder on this machine that has a journal, so begin it with ./ and then stop the node gracefully, which uploads that'
    : 'mount the volume and give its mount point, or begin a folder with ./'
  throw new TidelogError('CONFIG', `--journal-store must be a folder, and looks like an address: ${advice}`)
}

const isWithin = (path: string, folder: string) => join(path, sep).startsWith(join(folder, sep))

/** The path itself, then each parent up to the root. */
const ancestorsOf = (path: string): string[] =>
  dirname(path) === path ? [path] : [path, ...ancestorsOf(dirname(path))]

const nearestExisting = (path: string) => ancestorsOf(path).find(existsSync) as string

/** Resolves symbolic links, even if the path or a link's target does not exist yet. */
function realPath(given: string, links = 0): string {
  const path = resolve(given)
  if (existsSync(path)) return realpathSync(path)
  if (dirname(path) === path) throw new TidelogError('CONFIG', `the drive ${path} does not exist`)
  const parent = realPath(dirname(path), links)
  const target = linkTarget(path)
  if (target === null) return join(parent, basename(path))
  if (links === linksMax) throw new TidelogError('CONFIG', `${path} is a symbolic link that leads to itself`)
  return realPath(resolve(parent, target), links + 1)
}

function linkTarget(path: string): string | null {
  try {
    return readlinkSync(path)
  } catch {
    return null
  }
}
