/** Creates folders that survive a power loss. Even a synced file is lost if its folder's directory entry is lost. */
import * as fs from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { syncFolder } from './folder-sync.ts'

/** Creates the folder and its parents if they are missing. The parents may hold other things, so only the folder gets `mode`. */
export async function makeSyncedFolder(folder: string, mode = 0o777): Promise<void> {
  const path = resolve(folder)
  const firstMade = await makeFolder(path, mode)
  if (firstMade !== null) await syncParents(path, firstMade)
}

/**
 * Creates a folder and its missing parents. Returns the outermost folder created, or null if the folder existed. Node's
 * recursive mkdir is avoided because it hangs where a folder can neither be found nor created, as under /proc.
 */
async function makeFolder(path: string, mode: number): Promise<string | null> {
  const error = await tryMkdir(path, mode)
  if (error === null) return path
  if (error.code !== 'ENOENT' || dirname(path) === path) {
    const isThere = await fs.stat(path).then(
      found => found.isDirectory(),
      () => false,
    )
    if (isThere) return null
    throw error
  }
  const outermost = await makeFolder(dirname(path), 0o777)
  const again = await tryMkdir(path, mode)
  // Another process may have created it meanwhile.
  if (again !== null && again.code !== 'EEXIST') throw again
  return outermost ?? path
}

async function tryMkdir(path: string, mode: number): Promise<NodeJS.ErrnoException | null> {
  return fs.mkdir(path, mode).then(
    () => null,
    error => error as NodeJS.ErrnoException,
  )
}

/** Syncs the parent of each newly created folder, innermost first. */
async function syncParents(path: string, firstMade: string): Promise<void> {
  for (let made = path; ; made = dirname(made)) {
    await syncFolder(dirname(made))
    if (made === firstMade || made === dirname(made)) return
  }
}
