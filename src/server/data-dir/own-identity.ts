/** Checks that the data directory belongs to the configured node id. */
import { resolve } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { loadIdentity, newIdentity, saveIdentity } from '../../cluster/identity.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { nodeRandom } from '../../platform/random.ts'
import type { Settings } from '../settings/types.ts'

/**
 * Throws `CONFIG` if the data directory belongs to another node id. A standalone broker writes its id into a new
 * directory at once, while a cluster node first waits for the other nodes. No other process may be using the directory.
 */
export async function settleNodeId(
  { dataDir, nodeId: given, cluster, isStateless }: Settings,
  warn: (message: string) => void,
): Promise<void> {
  if (given === null) return
  const { nodeId, isRequired } = given
  const disk = nodeDisk(dataDir)
  const identity = await loadIdentity(disk)
  if (identity === null) {
    if (cluster === null && isStateless !== true) await saveIdentity(disk, newIdentity(nodeRandom, nodeId))
    return
  }
  if (identity.nodeId === nodeId) return
  const what = `data directory ${resolve(dataDir)}: belongs to node ${identity.nodeId}`
  if (!isRequired) return warn(`${what}, and keeps that id: the id ${nodeId} is ignored`)
  throw new TidelogError('CONFIG', `${what}, not to node ${nodeId}; correct --node-id, or choose another --data-dir`)
}
