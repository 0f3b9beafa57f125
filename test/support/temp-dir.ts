/** Folders for the length of a test: gone when it ends, however it ends. */
import { readdirSync } from 'node:fs'
import { mkdtemp, realpath, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export interface TempDir extends AsyncDisposable {
  readonly path: string
}

export async function tempDir(parent = tmpdir()): Promise<TempDir> {
  // On macOS the temporary folder is behind a link, and programs report real paths.
  const path = await mkdtemp(join(await realpath(parent), 'tidelog-test-'))
  return {
    path,
    [Symbol.asyncDispose]: () => rm(path, { recursive: true, force: true, maxRetries: 3 }),
  }
}

/** Like a recursive `readdir`, which fails if a running broker deletes a subfolder meanwhile. */
export function pathsIn(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap(entry => {
    try {
      const inner = entry.isDirectory() ? pathsIn(join(folder, entry.name)) : []
      return [entry.name, ...inner.map(path => join(entry.name, path))]
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
      throw error
    }
  })
}
