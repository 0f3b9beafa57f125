/**
 * Assigns a new disk id to a data directory that the cluster refuses, and keeps its files
 * (decision 12). No vote, acknowledgement or replica under the old disk id
 * counts for the new one. At its first start the node offers the cluster the data that no other node has
 * (`take-back.ts`).
 */

import { TidelogError } from '../../base/errors.ts'
import type { DiskId, NodeId } from '../../base/ids.ts'
import {
  inGeneration,
  isRejoining,
  journalDiskOf,
  type NodeIdentity,
  notStateless,
  ofOlderState,
  randomId,
  saveIdentity,
} from '../../cluster/identity.ts'
import { leftBehindAdvice, type RefusedDiskError, rejoinAdvice, statelessAdvice } from '../../cluster/refused-disk.ts'
import type { Disk } from '../../io/disk.ts'
import type { Random } from '../../io/random.ts'
import { loadKnownNodes, savePeersFile } from '../../node/joining/known-nodes.ts'
import type { NodeDisk } from '../../node/node-disk.ts'
import type { NodeFacts } from '../../wire/peer-handshake.ts'

export async function rejoin(
  disk: Disk,
  random: Random,
  identity: NodeIdentity,
  nodeId: NodeId = identity.nodeId,
): Promise<NodeIdentity> {
  const known = await loadKnownNodes(disk, identity)
  // Rewrite the peers file, because it may name the old disk id and would then be ignored.
  if (known !== null) await savePeersFile(disk, known)
  const { confirmed, attempted, takesBack, hasLostState } = identity
  return saveIdentity(disk, {
    ...identity,
    ...inGeneration,
    nodeId,
    diskId: randomId(random) as string as DiskId,
    journalDiskId: journalDiskOf(identity),
    confirmed: 0,
    attempted: Math.max(confirmed, attempted),
    isGuest: true,
    wasStopped: false,
    wasRefused: false,
    hasLostState: false,
    takesBack: hasLostState ? 0 : takesBack >= 0 ? takesBack : confirmed,
  })
}

/**
 * Treats the data directory as a backup, because no other node has newer state. A rejoin that the cluster has not
 * accepted yet is undone, since no intact node is left to accept it.
 */
export function continueAsBackup(disk: Disk, identity: NodeIdentity): Promise<NodeIdentity> {
  const diskId = isRejoining(identity) ? journalDiskOf(identity) : identity.diskId
  return saveIdentity(disk, { ...identity, ...ofOlderState, diskId, hasLostState: false, takesBack: -1 })
}

/**
 * Records on disk that the cluster has refused this data directory, which allows `tidelog rejoin` to change it. Returns
 * an error that recommends that command. A stateless node records nothing, because it does not need its directory.
 */
export async function noteRefusal(
  disk: NodeDisk | null,
  identity: NodeIdentity,
  refusal: RefusedDiskError,
): Promise<Error> {
  const isStateless = identity.statelessEra !== notStateless
  // A disk failure is reported separately.
  if (!isStateless) await disk?.noteRefusal(refusal).catch(() => {})
  const advice = isStateless ? statelessAdvice : refusal.hasLostState ? rejoinAdvice : leftBehindAdvice
  return new TidelogError('CONFIG', `${refusal.message}. ${advice}`)
}

/**
 * Decides how a node that has lost state continues, after an operator has accepted the loss. `answers` has the
 * responses of the other known nodes, with null for one that is unreachable or empty. If any node is intact, its state
 * is newer, so this node rejoins. Otherwise all data directories are treated as backups from different times.
 */
export function afterLostState(
  answers: readonly (Pick<NodeFacts, 'hasLostState'> | null)[],
): 'rejoin' | 'go on as a backup' | 'wait' {
  if (answers.some(answer => answer !== null && answer.hasLostState !== true)) return 'rejoin'
  return answers.includes(null) ? 'wait' : 'go on as a backup'
}
