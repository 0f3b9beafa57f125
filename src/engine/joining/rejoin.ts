/**
 * A data directory that the cluster refuses becomes a new disk, and keeps its files (docs/internals/decisions/0074-a-refused-disk-rejoins.md).
 * No vote, acknowledgement or replica of the old disk counts for the new one. Its first start offers the cluster what only it has
 * (`recovery/take-back.ts`).
 */

import { TidelogError } from '../../base/errors.ts'
import type { DiskId, NodeId } from '../../base/ids.ts'
import {
  inLife,
  isRejoining,
  journalDiskOf,
  type NodeIdentity,
  notStateless,
  ofOlderState,
  randomId,
  saveIdentity,
} from '../../cluster/identity.ts'
import { type RefusedDisk, rejoinAdvice, statelessAdvice } from '../../cluster/refused-disk.ts'
import type { Disk } from '../../io/disk.ts'
import type { Random } from '../../io/random.ts'
import type { NodeDisk } from '../../node/node-disk.ts'
import type { NodeFacts } from '../../wire/peer-handshake.ts'
import { loadKnownNodes, savePeersFile } from './known-nodes.ts'

export async function rejoin(
  disk: Disk,
  random: Random,
  identity: NodeIdentity,
  nodeId: NodeId = identity.nodeId,
): Promise<NodeIdentity> {
  const known = await loadKnownNodes(disk, identity)
  // The file may name the old disk, and would be ignored then.
  if (known !== null) await savePeersFile(disk, known)
  const { confirmed, attempted, takesBack, hasLostState } = identity
  return saveIdentity(disk, {
    ...identity,
    ...inLife,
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

/** No other node has more. A rejoin that the cluster has not accepted is undone, as no disk would be left to accept it. */
export function goOnAsBackup(disk: Disk, identity: NodeIdentity): Promise<NodeIdentity> {
  const diskId = isRejoining(identity) ? journalDiskOf(identity) : identity.diskId
  return saveIdentity(disk, { ...identity, ...ofOlderState, diskId, hasLostState: false, takesBack: -1 })
}

/** Lets `tidelog rejoin` change the directory, and returns the error with that advice. A stateless node needs nothing of its directory. */
export async function noteRefusal(disk: NodeDisk | null, identity: NodeIdentity, refusal: RefusedDisk): Promise<Error> {
  const isStateless = identity.statelessEra !== notStateless
  // If the disk fails, that is reported by itself.
  if (!isStateless) await disk?.noteRefusal(refusal).catch(() => {})
  return new TidelogError('CONFIG', `${refusal.message}. ${isStateless ? statelessAdvice : rejoinAdvice}`)
}

/**
 * What a node does that has lost state, when an operator has accepted that. `answers`: of the other nodes that it knows; null for one that
 * is silent or empty. One intact node knows more than this one. Where none is, the directories are like backups of different times.
 */
export function afterLostState(
  answers: readonly (Pick<NodeFacts, 'hasLostState'> | null)[],
): 'rejoin' | 'go on as a backup' | 'wait' {
  if (answers.some(answer => answer !== null && answer.hasLostState !== true)) return 'rejoin'
  return answers.includes(null) ? 'wait' : 'go on as a backup'
}
