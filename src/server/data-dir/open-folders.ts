/** Names the folders with data that other accounts can read. A start never changes the mode of a folder that exists. */
import { readdir, stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { isOpenToOthers, tablesFolder } from '../../platform/disk/closed-folders.ts'
import { isInImage } from '../settings/environment.ts'
import type { Settings } from '../settings/types.ts'

/** Returns a warning, or null. A folder that cannot be examined is left to the step that uses it. */
export async function openFoldersWarning({ dataDir, journalDir, store }: Settings): Promise<string | null> {
  const folders = [dataDir, journalDir ?? [], store?.kind === 'folder' ? await foldersOfStore(store.path) : []].flat()
  const open = []
  for (const folder of folders) if (await isWorthNaming(folder).catch(() => false)) open.push(resolve(folder))
  if (open.length === 0) return null
  return `other accounts of this machine can read records and credentials; to close their folders, give them to the broker's user or group, and run: chmod o-rwx ${open.map(forShell).join(' ')}`
}

const forShell = (path: string) => (/^[\w./-]+$/.test(path) ? path : `'${path.replaceAll("'", `'\\''`)}'`)

async function foldersOfStore(path: string): Promise<string[]> {
  const names = await readdir(path).catch(() => [])
  return names.filter(name => name !== tablesFolder).map(name => join(path, name))
}

/** The image's volume belongs to root and is open, so that any user id can run it. A container has no other accounts. */
async function isWorthNaming(folder: string): Promise<boolean> {
  if (isInImage(process.env) && (await stat(folder)).uid !== process.getuid?.()) return false
  return await isOpenToOthers(folder)
}
