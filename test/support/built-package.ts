/** The files of the package, built from the sources as they are now. It needs no registry: dependencies are those of this checkout. */
import { cpSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { mustRun } from './commands.ts'
import { root } from './source.ts'
import { type TempDir, tempDir } from './temp-dir.ts'

export async function builtPackage(): Promise<TempDir> {
  const dir = await tempDir()
  for (const name of ['package.json', 'bin', 'scripts/bundle.mjs', 'scripts/console.mjs']) {
    cpSync(join(root, name), join(dir.path, name), { recursive: true })
  }
  for (const name of ['src', 'node_modules']) symlinkSync(join(root, name), join(dir.path, name))
  await mustRun({ cwd: dir.path }, process.execPath, 'scripts/bundle.mjs')
  return dir
}
