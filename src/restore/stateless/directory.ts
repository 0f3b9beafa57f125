/**
 * The data directory of a stateless node. It holds nothing that the object store lacks, so the node may empty it. The
 * identity file marks the directory as stateless. A directory without that mark may hold the only replica of a record,
 * and is never emptied.
 */
import { TidelogError } from '../../base/errors.ts'
import { discardedEra, loadIdentity, type NodeIdentity, notStateless, saveIdentity } from '../../cluster/identity.ts'
import type { Disk } from '../../io/disk.ts'

const ownFolders = /^(?:journal|topics|cache|kept)$/
const ownFiles = /^(?:metadata|peers|reserve|checkpoint\.\d+)(?:\.tmp)?$/

/** Returns null for an empty directory. Throws `CONFIG` for the directory of a node that is not stateless. */
export async function statelessIdentity(disk: Disk): Promise<NodeIdentity | null> {
  const identity = await loadIdentity(disk)
  if (identity !== null && identity.statelessEra !== notStateless) return identity
  const names = await disk.list('.')
  // An interrupted restart from the object store leaves only the file `metadata`, so such a directory counts as empty.
  if (identity === null && !names.some(name => /^(?:journal$|topics$|checkpoint\.)/.test(name))) return null
  throw new TidelogError(
    'CONFIG',
    'the data directory was not created with --stateless, and may hold the only replicas of its topics; start without --stateless, or choose another --data-dir',
  )
}

/**
 * Empties a stateless node's data directory. The identity file is first marked as discarded and is deleted last, so
 * that a start that finds the directory half empty finishes the job. Files that tidelog did not create are kept.
 */
export async function emptyDirectory(disk: Disk): Promise<void> {
  const identity = await statelessIdentity(disk)
  if (identity !== null) await saveIdentity(disk, { ...identity, statelessEra: discardedEra })
  for (const name of await disk.list('.')) {
    if (ownFolders.test(name)) await removeFolder(disk, name)
    else if (ownFiles.test(name)) await disk.remove(name)
  }
  await disk.syncDirectory('.')
  if (identity === null) return
  await disk.remove('identity')
  await disk.syncDirectory('.')
}

async function removeFolder(disk: Disk, path: string): Promise<void> {
  for (const name of await disk.list(path)) {
    // `Disk.list` does not say which entries are folders, so try each as a file first.
    await disk.remove(`${path}/${name}`).catch(() => removeFolder(disk, `${path}/${name}`))
  }
  await disk.removeDirectory(path)
}
