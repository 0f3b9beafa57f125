/** The folder and the version of tidelog's own npm package. */
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/**
 * Searches upwards for `package.json`, because this file is at different depths in the sources and in `dist/`. Node has
 * `findPackageJSON` for this, but Bun does not.
 */
export function packageFolder(): string {
  for (let folder = import.meta.dirname; ; folder = dirname(folder)) {
    if (existsSync(join(folder, 'package.json'))) return folder
    if (folder === dirname(folder)) throw new Error(`there is no package.json above ${import.meta.dirname}`)
  }
}

export function version(): string {
  const manifest = readFileSync(join(packageFolder(), 'package.json'), 'utf8')
  return (JSON.parse(manifest) as { version: string }).version
}
