/**
 * The first phase of a start: it stops a rolling upgrade that skips a release, while the node can still go back. It only
 * reads the data directory.
 */
import { BufferPool } from '../base/buffer-pool.ts'
import { TidelogError } from '../base/errors.ts'
import { floorLevel, newestFeatureLevel } from '../base/feature-levels.ts'
import { ResourceStack } from '../base/resource-stack.ts'
import { hasRun, loadIdentity } from '../cluster/identity.ts'
import { loadKnownNodes } from '../node/joining/known-nodes.ts'
import { nodeClock } from '../platform/clock.ts'
import { nodeDisk } from '../platform/disk/disk.ts'
import { nodeRandom } from '../platform/random.ts'
import { type Address, addressText } from '../platform/sockets/address.ts'
import { DialerHandshake, type NodeFacts, nonceBytes } from '../wire/peer-handshake.ts'
import { anyNode } from '../wire/peer-join.ts'
import { openTls, peerTransport } from './open-tls.ts'
import { factsOf, runHandshake } from './peers/handshake.ts'
import { floorRelease, isOldRelease } from './peers/refusal-text.ts'
import { secretOf } from './peers/secret.ts'
import { type PeerTransport, plainTransport } from './peers/transport.ts'
import { type ClusterSettings, foundersOf } from './settings/cluster-settings.ts'
import type { Startup } from './startup.ts'

/** An old node that responds later is refused in the handshake, like one that returns. */
const timeoutMs = 5_000

/**
 * Throws if a node of a release before `floorRelease` runs, and this node's directory is from such a release too. A
 * restore from the object store throws as well, because it would take that node for dead.
 */
export async function refuseBesideOldNodes(startup: Startup): Promise<void> {
  const { settings, host } = startup
  const { cluster } = settings
  if (cluster === null || cluster.isOneMachine || host.disk !== null) return
  const disk = nodeDisk(settings.dataDir)
  // A later phase reports a file that cannot be read.
  const identity = await loadIdentity(disk).catch(() => null)
  // Nodes keep a term limit from release 0.9.0 on.
  const isDue = identity === null ? settings.restore !== false : hasRun(identity) && identity.termLimit < 0
  if (!isDue) return
  const known = identity === null ? null : await loadKnownNodes(disk, identity).catch(() => null)
  const others: readonly Address[] = [...(known ?? []), ...foundersOf(cluster), ...(cluster.join ?? [])]
  const found = await factsOfAll(others, cluster, startup)
  for (const [at, peer] of found.entries()) {
    if (peer?.clusterId == null || !isOldRelease(peer)) continue
    if (identity !== null && peer.clusterId !== identity.clusterId) continue
    const fact = `node ${peer.nodeId} at ${addressText(others[at] as Address)} runs a release before ${floorRelease}`
    const advice = `stop all nodes and then start them with this release, or first upgrade one node at a time to ${floorRelease}`
    throw new TidelogError('CONFIG', `${fact}, so this node does not start, and its data is unchanged: ${advice}`)
  }
}

async function factsOfAll(addresses: readonly Address[], cluster: ClusterSettings, startup: Startup) {
  const opened = new ResourceStack()
  try {
    // Without authorities the nodes use no TLS, and `openTls` might generate a certificate in the data directory.
    const tls = startup.settings.tls?.authorities == null ? null : await openTls({ ...startup, opened })
    const transport = (tls && (await peerTransport(startup, tls))) ?? plainTransport
    return await Promise.all(addresses.map(address => factsAt(address, cluster, transport)))
  } finally {
    await opened.disposeAsync()
  }
}

/** What the node at an address says of itself. The handshake ends there, so no node takes this one for present. */
function factsAt(address: Address, cluster: ClusterSettings, transport: PeerTransport): Promise<NodeFacts | null> {
  const self: NodeFacts = {
    clusterId: null,
    nodeId: anyNode,
    diskId: null,
    incarnation: 0,
    featureLevels: [floorLevel, newestFeatureLevel],
    members: [],
    lostDisks: [],
    address: null,
  }
  const secret = cluster.secret && secretOf([cluster.secret])
  const nonce = nodeRandom.bytes(nonceBytes)
  const handshake = new DialerHandshake(
    { self, secret, nonce, judge: () => 'not ready', isCurrent: () => true },
    'ask',
    anyNode,
  )
  const memory = new BufferPool(0)
  return new Promise(resolve =>
    runHandshake(
      { makeSocket: room => transport.connect(address, room), handshake, clock: nodeClock, timeoutMs, memory },
      greeting => resolve(factsOf(greeting)),
    ),
  )
}
