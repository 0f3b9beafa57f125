/**
 * Obtains the identity of a node that starts with an empty data directory and `--join`. Such a node never founds a
 * cluster.
 *
 *     save a disk id ──► request until admitted ──► save the other nodes ──► save the identity
 *
 * The cluster always gives the same disk the same node id, so a join that is interrupted at any step is simply
 * repeated.
 */
import { nextBackoffMs } from '../../base/backoff.ts'
import { TidelogError } from '../../base/errors.ts'
import type { DiskId } from '../../base/ids.ts'
import { type NodeIdentity, newIdentity, notStateless, randomId, saveIdentity } from '../../cluster/identity.ts'
import { noDisk } from '../../cluster/peer-records.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Disk } from '../../io/disk.ts'
import type { Random } from '../../io/random.ts'
import type { Admitted, JoinResponse } from '../../wire/peer-join.ts'
import { loadPeersFile, savePeersFile } from './known-nodes.ts'

/** `silent` means that no cluster node responded at that address. */
export type ContactResponse = JoinResponse | { readonly is: 'silent'; readonly why: string }

export interface JoinOptions {
  readonly clock: Clock
  /** For each address of `--join`, a function that sends the join request there. None of them rejects. */
  readonly contacts: readonly (() => Promise<ContactResponse>)[]
  /** Called with the reason why the join is waiting, whenever that reason changes. */
  readonly onWait: (until: string) => void
  readonly isStopped: () => boolean
  /** How long a DNS cache may hide this node from the cluster. */
  readonly dnsWaitMs?: number | undefined
}

const restMsMin = 50
const restMsMax = 1_000
/**
 * How long the cluster may fail to reach this node before the join fails. A new machine's name may take a moment to
 * resolve.
 */
const unreachableMsMax = 3_000

export async function joiningDiskId(disk: Disk, random: Random): Promise<DiskId> {
  const saved = (await loadPeersFile(disk))?.joiningAs ?? noDisk
  if (saved !== noDisk) return saved
  const diskId = randomId(random) as string as DiskId
  await savePeersFile(disk, [], diskId)
  return diskId
}

/**
 * Repeats the join request until the cluster admits this node. Returns null if the node is stopped first. Rejects with
 * `CONFIG` if the cluster refuses the node.
 */
export async function untilAdmitted(options: JoinOptions): Promise<Admitted | null> {
  const { clock, contacts, onWait, isStopped, dnsWaitMs = 0 } = options
  let said = ''
  let unreachableSinceMs: number | null = null
  for (let restMs = restMsMin; !isStopped(); restMs = nextBackoffMs(restMs, restMsMax)) {
    const responses: Exclude<ContactResponse, Admitted>[] = []
    for (const ask of contacts) {
      const response = await ask()
      if (isStopped()) return null
      if (response.is === 'admitted') return response
      responses.push(response)
    }
    const first = (is: ContactResponse['is']) => responses.find(response => response.is === is)
    // One of several addresses may belong to another cluster by now, so a refusal counts only if no other node responds
    // with `wait` or `unreachable`.
    const decisive = first('wait') ?? first('unreachable') ?? first('refused')
    const nowMs = clock.monotonicMs()
    unreachableSinceMs = decisive?.is === 'unreachable' ? (unreachableSinceMs ?? nowMs) : null
    if (decisive?.is === 'refused' || nowMs - (unreachableSinceMs ?? nowMs) >= unreachableMsMax + dnsWaitMs) {
      throw new TidelogError('CONFIG', `this node cannot join the cluster: ${decisive?.why}`)
    }
    const until = decisive?.why ?? responses.map(({ why }) => why).join('; ')
    if (until !== said) onWait(until)
    said = until
    await sleep(clock, restMs)
  }
  return null
}

export async function saveAdmission(
  disk: Disk,
  random: Random,
  diskId: DiskId,
  admitted: Admitted,
  statelessEra = notStateless,
): Promise<NodeIdentity> {
  const { clusterId, nodeId, nodes } = admitted
  await savePeersFile(disk, nodes, diskId)
  return saveIdentity(disk, { ...newIdentity(random, nodeId), clusterId, diskId, isGuest: true, statelessEra })
}
