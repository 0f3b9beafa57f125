/**
 * Refuses to start a cluster node without its cluster options. The node would have no inter-node port, and would wait
 * for a quorum forever.
 */
import { TidelogError } from '../../base/errors.ts'
import type { NodeIdentity } from '../../cluster/identity.ts'
import type { Disk } from '../../io/disk.ts'
import { isVoter, type Membership } from '../../raft/membership.ts'
import { nodesText } from '../../wire/internal/cluster-findings.ts'
import { loadKnownNodes } from './known-nodes.ts'

/** Throws `CONFIG` unless this node is the whole metadata quorum, as after a restore from the store or the removal of all others. */
export async function mustBeStandalone(disk: Disk, identity: NodeIdentity, membership: Membership): Promise<void> {
  if (membership.length === 1 && isVoter(membership, identity)) return
  const others = membership.map(({ nodeId }) => nodeId).filter(nodeId => nodeId !== identity.nodeId)
  const [known] = (await loadKnownNodes(disk, identity)) ?? []
  const host = known?.host.includes(':') ? `[${known.host}]` : known?.host
  const join = `--join ${known === undefined ? 'HOST:PORT' : `${host}:${known.port}`}`
  const options = identity.isGuest
    ? `${join} or --peers`
    : `--peers, ${join}, or --peer-port with --cluster-secret-file`
  const cluster = others.length === 0 ? 'a cluster' : `a cluster with ${nodesText(others)}`
  throw new TidelogError(
    'CONFIG',
    `this data directory belongs to node ${identity.nodeId} of ${cluster}, and cannot run standalone; start it with the cluster options that it had before: ${options}`,
  )
}
