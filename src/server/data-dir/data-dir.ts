/** Creates the data directory and checks that it is usable. */
import * as fs from 'node:fs/promises'
import { resolve } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { closedMode } from '../../platform/disk/closed-folders.ts'
import { makeSyncedFolder } from '../../platform/disk/new-folder.ts'

/** Creates the directory durably if it is missing. Throws `CONFIG` if it cannot be used. */
export async function makeDataDir(dataDir: string): Promise<void> {
  const path = resolve(dataDir)
  try {
    await makeSyncedFolder(path, closedMode)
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
