/** Creates the data directory and checks that it is usable. */
import * as fs from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'

/** Creates the directory durably if it is missing. Throws `CONFIG` if it cannot be used. */
export async function makeDataDir(dataDir: string): Promise<void> {
  const path = resolve(dataDir)
  try {
    const firstMade = await makeFolder(path)
    if (firstMade !== null) await syncParents(path, firstMade)
    await fs.access(path, fs.constants.R_OK | fs.constants.W_OK | fs.constants.X_OK)
  } catch (error) {
    const why = (error as Error).message
    throw new TidelogError(
      'CONFIG',
      `data directory ${path}: cannot be used (${why}); check the path and its permissions`,
      error,
    )
  }
}

/**
 * Creates a folder and its missing parents. Returns the outermost folder created, or null if the folder existed. Node's
 * recursive mkdir is avoided because it hangs where a folder can neither be found nor created, as under /proc.
 */
async function makeFolder(path: string): Promise<string | null> {
  const error = await tryMkdir(path)
  if (error === null) return path
  if (error.code !== 'ENOENT' || dirname(path) === path) {
    const isThere = await fs.stat(path).then(
      found => found.isDirectory(),
      () => false,
    )
    if (isThere) return null
    throw error
  }
  const outermost = await makeFolder(dirname(path))
  const again = await tryMkdir(path)
  // Another process may have created it meanwhile.
  if (again !== null && again.code !== 'EEXIST') throw again
  return outermost ?? path
}

async function tryMkdir(path: string): Promise<NodeJS.ErrnoException | null> {
  return fs.mkdir(path).then(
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
