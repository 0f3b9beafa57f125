/** Chooses what `tidelog restore` copies. Where the folder allows two answers, it asks for a name. */
import { basename } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { CliError } from '../terminal/failure.ts'
import type { BackupChecks } from './checks.ts'
import {
  type Backup,
  backupOf,
  clusterOf,
  isBackupFolder,
  isSetFolder,
  type Listing,
  listBackups,
  nameOfTime,
  nodesOf,
  partOf,
  readBackup,
} from './folder.ts'
import { isVerifiedSound } from './keep.ts'
import { type Part, readPart } from './part.ts'

export interface ChoiceDeps {
  readonly nodeId: number | undefined
  readonly isIntoStore: boolean
  readonly nowMs: number
  readonly checks: BackupChecks
  readonly note: (text: string) => void
}

/** How far the clocks of a broker and of this machine may differ. */
const skewMsMax = 10 * 60_000

export async function chooseBackup(path: string, deps: ChoiceDeps): Promise<Part> {
  if (!isBackupFolder(path)) return choosePart(await newestSound(path, deps), deps.nodeId)
  // The part of a single backup can be restored without its summary.
  const backup = await readBackup(path).catch(async error => {
    if (isSetFolder(path)) throw error
    return backupOf(await readPart(path))
  })
  const part = await choosePart(backup, deps.nodeId)
  if ((await deps.checks.wasSound(backup)) === false)
    deps.note(`${path} is incomplete; ${backup.problems?.join('; ') || 'tidelog inspect --check says what it lacks'}`)
  return part
}

async function newestSound(folder: string, deps: ChoiceDeps): Promise<Backup> {
  const listing = await listBackups(folder)
  const backups = candidatesIn(listing, deps)
  const [newest] = backups
  if (newest === undefined) {
    const why = listing.unreadable.map(({ why }) => why).join('; ')
    if (why !== '') throw new CliError(exitCodes.runtime, why)
    throw new CliError(exitCodes.notFound, `${folder} has no backup; create one with tidelog backup`)
  }
  const clusters = [...Map.groupBy(backups, clusterOf).values()].map(ofCluster => ofCluster[0] as Backup)
  if (clusters.length > 1) throw askForName(`${folder} has backups of several clusters`, clusters, describeCluster)
  // The choice among sets does not depend on the node, so that all nodes are restored from one set.
  const kinds = Map.groupBy(backups, backup => (backup.isSet ? 'sets' : nodesOf(backup)[0])).values()
  const best: Backup[] = []
  const sound = new Set<Backup>()
  for (const ofKind of kinds) {
    const found = await firstSound(ofKind, deps.checks)
    if (found !== null) sound.add(found)
    best.push(found ?? (ofKind[0] as Backup))
  }
  if (new Set(best.map(backup => nodesOf(backup).join())).size > 1)
    throw askForName(
      `the backups in ${folder} differ in their nodes`,
      best,
      backup => `nodes ${nodesOf(backup).join(', ')}`,
    )
  const chosen = backups.find(backup => sound.has(backup))
  if (chosen === undefined) {
    const fact = `no ${newest.isSet ? 'set' : 'backup'} is complete`
    throw new CliError(exitCodes.notFound, `${fact}; to restore an incomplete one, name it: ${newest.path}`)
  }
  refuseUncertainOrder(chosen, backups, listing, deps)
  if (chosen !== newest) deps.note(`using ${chosen.path}, because the newer ${newest.path} is incomplete or corrupt`)
  return chosen
}

/** If nothing fits the options, all backups are left, so that the error can say what the folder has. */
function candidatesIn({ backups }: Listing, { nodeId, isIntoStore }: ChoiceDeps): readonly Backup[] {
  const fitting = backups
    .filter(({ scope }) => (scope === 'store') === isIntoStore)
    .filter(backup => nodeId === undefined || backup.isSet || backup.scope !== 'node' || nodesOf(backup)[0] === nodeId)
  return fitting.length > 0 ? fitting : backups
}

/** The restore verifies what it copies, so the newest backup is not read twice. */
async function firstSound(backups: readonly Backup[], checks: BackupChecks): Promise<Backup | null> {
  for (const backup of backups) {
    const mayTrust = backup === backups[0] && isVerifiedSound(backup)
    if (await (mayTrust ? checks.wasSound(backup) : checks.isSound(backup))) return backup
  }
  return null
}

function refuseUncertainOrder(chosen: Backup, backups: readonly Backup[], { unreadable }: Listing, deps: ChoiceDeps) {
  const isAhead = ({ sequence, takenAtMs }: Backup) => sequence === undefined && takenAtMs > deps.nowMs + skewMsMax
  const ahead = chosen.sequence === undefined ? backups.find(isAhead) : undefined
  if (ahead !== undefined) {
    const both = [ahead, ...backups.filter(backup => !isAhead(backup)).slice(0, 1)]
    const describe = (backup: Backup) => (backup === ahead ? 'dated in the future' : 'the newest by its date')
    throw askForName('a wrong clock has made the order of the backups unknown', both, describe)
  }
  for (const { path, why } of unreadable) {
    if (basename(path).replace('set-', '') < nameOfTime(chosen.takenAtMs)) deps.note(`${why}; that backup is ignored`)
    else throw askForName(`${why}, and that backup may be the newest`, [chosen], () => 'the newest that can be read')
  }
}

const describeCluster = (backup: Backup) =>
  `the newest of ${backup.clusterId === '' ? 'an unknown cluster' : `cluster ${clusterOf(backup)}`}`

function askForName(fact: string, choices: readonly Backup[], describe: (backup: Backup) => string): CliError {
  const listed = choices.map(backup => `${backup.path} (${describe(backup)})`)
  return new CliError(exitCodes.usage, `${fact}; name the backup to restore: ${listed.join(', ')}`)
}

async function choosePart(backup: Backup, given: number | undefined): Promise<Part> {
  const { path, isSet, namedNodeId } = backup
  const nodeIds = nodesOf(backup)
  const nodeId = given ?? namedNodeId ?? (nodeIds.length === 1 ? nodeIds[0] : undefined)
  if (nodeId === undefined)
    throw new CliError(exitCodes.usage, `${path} has the nodes ${nodeIds.join(', ')}; choose one with --node-id`)
  if (!isSet && nodeId !== nodeIds[0]) throw new CliError(exitCodes.usage, `${path} is not a backup of node ${nodeId}`)
  const part = await partOf(backup, nodeId)
  if (part === null) throw new CliError(exitCodes.notFound, `${path} has no readable part of node ${nodeId}`)
  return part
}
