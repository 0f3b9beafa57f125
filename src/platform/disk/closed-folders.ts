/** Keeps other accounts of the machine from the records and the credentials. Only the top folders need to be closed. */
import { realpath, stat } from 'node:fs/promises'
import { dirname } from 'node:path'

/** Before the umask. The group keeps its access, for `fsGroup` and for nodes that share a folder. */
export const closedMode = 0o770
/** The only entry of a folder store that stays open. */
export const tablesFolder = 'tables'

/** Whether an account outside the folder's group may enter it and all its parents. Windows has no such modes. */
export async function isOpenToOthers(folder: string): Promise<boolean> {
  if (process.platform === 'win32') return false
  for (let at = await realpath(folder); ; at = dirname(at)) {
    const found = await stat(at)
    if (!found.isDirectory() || (found.mode & 0o001) === 0) return false
    if (at === dirname(at)) return true
  }
}
