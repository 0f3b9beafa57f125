/** The package as npm packs it, and the runtimes in which it promises to work. */
import { readdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { missingRegistry, mustRun } from './commands.ts'
import { repositoryIn } from './repository.ts'
import { root } from './source.ts'

/** Makes the folder `checkout` in `folder`, packs it, and returns the tarball's path. */
export async function packIn(folder: string): Promise<string> {
  const checkout = join(folder, 'checkout')
  await repositoryIn(checkout)
  symlinkSync(join(root, 'node_modules'), join(checkout, 'node_modules'), 'junction')
  await mustRun({ cwd: checkout }, 'npm', 'pack', '--loglevel=error', '--pack-destination', folder)
  return join(folder, readdirSync(folder).find(file => file.endsWith('.tgz')) ?? 'no package was made')
}

const install = ['install', '--no-audit', '--no-fund', '--prefer-offline', '--loglevel=error']

/** Installs packages. Null when it is done, else why the test is skipped. */
export const missing = (cwd: string, ...packages: string[]) => missingRegistry({ cwd }, 'npm', ...install, ...packages)

/** The oldest that the package promises to run under. */
export const oldestNode = `npm:node-${process.platform}-${process.arch}@22.22.0`
export const noOldest = process.platform === 'linux' ? false : 'for Linux'

/** The official packages; each installs its program for this machine. */
export const runtimes = {
  bun: { version: '1.5.0', words: ['--no-install'] },
  deno: { version: '2.9.6', words: ['run', '--allow-all', '--no-remote'] },
}

/** Keeps Bun and Deno off the network, and their caches in `home`. */
export const runtimeEnv = (home: string) => ({
  DO_NOT_TRACK: '1',
  BUN_RUNTIME_TRANSPILER_CACHE_PATH: '0',
  DENO_NO_UPDATE_CHECK: '1',
  DENO_DIR: home,
})

export const bundlers = ['esbuild@0.28.2', 'webpack@5.114.4']
