/** Chooses what `tidelog restore` copies: a single backup, or a node's part of a set. */
import { exitCodes } from '../../base/errors.ts'
import { backupsIn, findBackup, type Stored } from '../backup-folder/folder.ts'
import { isComplete, isSetFolder, partOf, readSet, type StoredSet, setsIn } from '../backup-folder/set-folder.ts'
import { CliError } from '../terminal/failure.ts'
import { note } from '../terminal/output.ts'

export async function chooseBackup(folder: string, nodeId: number | undefined): Promise<Stored> {
  if (isSetFolder(folder)) return choosePart(await readSet(folder), nodeId)
  const sets = await setsIn(folder)
  const [newest] = sets
  // Without --node-id, a directory with both kinds gives what it gave before there were sets.
  if (newest !== undefined && (nodeId !== undefined || (await backupsIn(folder)).length === 0))
    return choosePart(await newestComplete(newest, sets), nodeId)
  const backup = await findBackup(folder)
  if (nodeId !== undefined && backup.manifest.nodeId !== nodeId)
    throw new CliError(exitCodes.usage, `${backup.path} is not a backup of node ${nodeId}`)
  if (newest !== undefined && newest.manifest.takenAtMs > backup.manifest.takenAtMs)
    note(`${newest.path} is newer than this backup; --node-id restores a node from a set`)
  return backup
}

/** The choice does not depend on the node, so that all nodes are restored from one set. */
async function newestComplete(newest: StoredSet, sets: readonly StoredSet[]): Promise<StoredSet> {
  for (const set of sets) {
    if (!(await isComplete(set))) continue
    if (set !== newest) note(`using ${set.path}, because the newer ${newest.path} is incomplete`)
    return set
  }
  throw new CliError(exitCodes.notFound, `no set is complete; to restore an incomplete one, name it: ${newest.path}`)
}

async function choosePart(set: StoredSet, given: number | undefined): Promise<Stored> {
  const nodeIds = set.manifest.parts.map(({ nodeId }) => nodeId)
  const nodeId = given ?? (nodeIds.length === 1 ? nodeIds[0] : undefined)
  if (nodeId === undefined)
    throw new CliError(exitCodes.usage, `${set.path} has the nodes ${nodeIds.join(', ')}; choose one with --node-id`)
  const part = await partOf(set, nodeId)
  if (part === null) throw new CliError(exitCodes.notFound, `${set.path} has no readable part of node ${nodeId}`)
  if (!(await isComplete(set))) note(`${set.path} is incomplete; tidelog inspect --check says what it lacks`)
  return part
}
