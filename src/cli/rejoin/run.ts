/**
 * Gives a new disk identity to a data directory that the cluster refused, and to its refused shards, so that they can
 * join again. Running the command again changes nothing.
 */
import { resolve } from 'node:path'
import { exitCodes, TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { isRejoining, loadIdentity } from '../../cluster/identity.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { nodeRandom } from '../../platform/random.ts'
import { continueAsBackup, rejoin } from '../../restore/rejoin/rejoin.ts'
import { namesIn } from '../../server/data-dir/content.ts'
import { lockDataDir } from '../../server/data-dir/lock.ts'
import { dataDirOf, shardsWith } from '../../server/settings/shards.ts'
import { CliError } from '../terminal/failure.ts'
import { note } from '../terminal/output.ts'

interface Flags {
  readonly dataDir: string
  readonly nodeId?: NodeId
  readonly last?: boolean
}

export async function rejoinDirectory(flags: Flags): Promise<void> {
  const dataDir = resolve(flags.dataDir)
  const names = await namesIn(dataDir)
  if (!names.includes('identity')) throw new CliError(exitCodes.config, `${dataDir} is not a data directory`)
  const shards = Math.max(...names.map(name => shardsWith(name) ?? 1))
  if (flags.nodeId !== undefined && (shards > 1 || flags.last === true))
    throw new CliError(exitCodes.usage, '--node-id does not go with --last, or with a directory that has shards')
  const said: string[] = []
  try {
    for (let index = 0; index < shards; index++) said.push(...(await rejoinOne(dataDirOf(dataDir, index), flags)))
  } catch (error) {
    throw error instanceof TidelogError ? new CliError(error.exitCode, error.message) : error
  }
  // Directories that the cluster has not refused are left unchanged on purpose. A rejoining node loses its vote, so
  // running the command on intact nodes could leave the cluster without voters.
  if (said.length === 0)
    throw new CliError(
      exitCodes.config,
      `the cluster has not refused ${dataDir}, so nothing was changed; start the node`,
    )
  for (const line of said) note(line)
}

async function rejoinOne(path: string, { nodeId, last = false }: Flags): Promise<string[]> {
  const lock = await lockDataDir(path)
  try {
    const disk = nodeDisk(path)
    const identity = await loadIdentity(disk)
    if (identity === null) return []
    const isPending = isRejoining(identity)
    if (last) {
      if (!identity.hasLostState && !isPending) return []
      await continueAsBackup(disk, identity)
      return [`start node ${identity.nodeId}, then run tidelog cluster recover against it`]
    }
    if (!identity.wasRefused && !identity.hasLostState && !isPending) return []
    const isDone = isPending && !identity.wasRefused && (nodeId ?? identity.nodeId) === identity.nodeId
    const next = isDone ? identity : await rejoin(disk, nodeRandom, identity, nodeId)
    const how = nodeId === undefined ? 'its usual options' : `--node-id ${nodeId} and --join`
    return [
      `${path} joins as a new disk of node ${next.nodeId}; start it with ${how}, then run tidelog cluster health --wait 1h`,
    ]
  } finally {
    await lock.release()
  }
}
