/**
 * Brings a node into its cluster: opens the peer port and determines the node's identity. This runs before anything
 * else is opened, because everything that the node writes includes its cluster id. The returned connections then carry
 * all traffic between nodes.
 */

import { floorLevel, newestFeatureLevel } from '../base/feature-levels.ts'
import type { NodeId } from '../base/ids.ts'
import {
  goesOn,
  hasRun,
  isRejoining,
  loadIdentity,
  type NodeIdentity,
  newIdentity,
  notStateless,
  saveIdentity,
} from '../cluster/identity.ts'
import type { Engine } from '../engine/engine.ts'
import type { Neighbors, StatelessFacts } from '../io/network.ts'
import { type ContactResponse, joiningDiskId, saveAdmission, untilAdmitted } from '../node/joining/join.ts'
import { loadKnownNodes, PeerAddressTracker } from '../node/joining/known-nodes.ts'
import type { NodeSettings } from '../node/ports.ts'
import { type Address, isLoopback } from '../platform/sockets/address.ts'
import { identityOf } from '../restore/stateless/entry.ts'
import { type Admitted, anyNode, type PeerAddress } from '../wire/peer-join.ts'
import type { ClusterOptions, StatelessEntry } from './cluster-options.ts'
import { settleLostState } from './lost-state.ts'
import { findCluster } from './peers/founding.ts'
import { admitJoiners, askForCluster, askToJoin } from './peers/joining.ts'
import { StatelessPeerDiscovery } from './peers/neighbors.ts'
import { type PeerDeps, PeerNetwork } from './peers/network.ts'
import { secretOf } from './peers/secret.ts'
import { surveyService } from './peers/service-survey.ts'
import type { PeerIdentity } from './peers/types.ts'
import { isRollbackDue, settleRollback } from './rolled-back.ts'
import { foundersOf, ownAddress } from './settings/cluster-settings.ts'

/** The connections to the other nodes, over any transport. */
export type ClusterPeers = Pick<PeerNetwork, 'addresses' | 'open' | 'send' | 'call' | 'close' | 'whenRefused'> &
  Partial<Pick<PeerNetwork, 'refuseDisks' | 'complaints'>>

export interface ClusterAttachment {
  readonly identity: NodeIdentity
  /**
   * The connections to the other nodes. They respond to handshakes at once, and carry regular traffic after `open`. The
   * caller must close them.
   */
  readonly peers: ClusterPeers
  /** Lets a `--stateless` node discover the other nodes. Undefined for other nodes. */
  readonly neighbors?: Neighbors
  /** Overrides the production settings of the node. */
  readonly settings?: NodeSettings
  /**
   * Starts accepting join requests, and returns the `PeerAddressTracker` that updates the peer connections as the metadata
   * changes. Undefined if the nodes have no addresses.
   */
  readonly attach?: (engine: Engine, onFailure: (error: unknown) => void) => PeerAddressTracker
}

/** Resolves to null if `signal` aborts first. */
export type EnterCluster = (options: ClusterOptions) => Promise<ClusterAttachment | null>

export async function enterCluster(
  options: ClusterOptions,
): Promise<(ClusterAttachment & { peers: PeerNetwork }) | null> {
  const { settings, disk, stateless, clock, rolledBack } = options
  let identity = stateless === undefined ? await loadIdentity(disk) : await statelessIdentityOf(options, stateless)
  const awaitsRollback = rolledBack !== undefined && (await isRollbackDue(disk, identity, rolledBack))
  // Nodes that were rolled back must take neither this one nor an empty one for a node that runs.
  const factsOf = (own: NodeIdentity): PeerIdentity => ({
    ...introductionOf(own),
    ...(rolledBack !== undefined && !hasRun(own) && { hasLostState: true }),
    ...(awaitsRollback && { hasLostState: true, awaitsRollback }),
  })
  if (identity === null && settings.join !== undefined) {
    identity = await join(settings.join, options)
    if (identity === null) return null
  }
  const nodeId = identity?.nodeId ?? (settings.nodeId === anyNode ? firstNodeId : settings.nodeId)
  const others = identity === null || settings.isOneMachine === true ? null : await loadKnownNodes(disk, identity)
  const peers = await listen(options, nodeId, identity === null ? undefined : factsOf(identity))
  try {
    identity ??= await firstIdentity(peers, options)
    if (identity !== null) peers.introduce(factsOf(identity))
    if (identity !== null && !(await findOthers(peers, identity, others, options))) identity = null
    if (identity !== null && awaitsRollback) identity = await settleRollback(peers, identity, rolledBack, options)
    if (identity?.hasLostState === true) identity = await settleLostState(peers, identity, options)
    if (identity !== null) {
      peers.introduce(factsOf(identity))
      const neighbors = stateless !== undefined && { neighbors: new StatelessPeerDiscovery(peers, settings, clock) }
      return {
        identity,
        peers,
        ...neighbors,
        ...(settings.isOneMachine !== true && { attach: attachTo(peers, options) }),
      }
    }
    await peers.close()
    return null
  } catch (error) {
    await peers.close()
    throw error
  }
}

const firstNodeId = 1 as NodeId

/**
 * The timeout for a stateless node's join. The node then starts over, because the cluster may have restarted in a later
 * era.
 */
const statelessJoinMs = 15_000

/** Determines the identity of a `--stateless` node. Rejects with the signal's reason if the signal aborts first. */
async function statelessIdentityOf(options: ClusterOptions, stateless: StatelessEntry): Promise<NodeIdentity> {
  const { settings, disk, random, clock, signal } = options
  const unknown = settings.nodeId === anyNode && settings.join === undefined ? firstNodeId : settings.nodeId
  for (;;) {
    const nodeId = (await loadIdentity(disk))?.nodeId ?? unknown
    const peers = await listen(options, nodeId, { stateless: { era: 0, phase: 'leaderless', isOverdue: false } })
    const entry = await stateless
      .enter(nodeId, new StatelessPeerDiscovery(peers, settings, clock))
      .finally(() => peers.close())
    if ('identity' in entry || settings.join === undefined) return identityOf(entry, { disk, random, nodeId })
    const late = new AbortController()
    const timer = clock.setTimer(statelessJoinMs, () => late.abort())
    const limited = { ...options, signal: AbortSignal.any([signal, late.signal]) }
    const identity = await join(settings.join, limited, entry.join.era).finally(() => timer.cancel())
    if (identity !== null) return identity
    signal.throwIfAborted()
  }
}

function listen(options: ClusterOptions, nodeId: NodeId, self: PeerDeps['self']): Promise<PeerNetwork> {
  const { settings, clock, random, log, transport } = options
  const { listen, join: contacts } = settings
  const secret = options.rotatingSecret ?? (settings.secret && secretOf([settings.secret]))
  const featureLevels = [floorLevel, newestFeatureLevel] as const
  const own = { nodeId, listen, address: ownAddress(settings), peers: foundersOf(settings), contacts, secret }
  return PeerNetwork.listen(own, { clock, random, log, featureLevels, self, transport })
}

/**
 * Joins the cluster through `contacts`. The peer port is open meanwhile, because the cluster connects back to the node.
 */
async function join(
  contacts: readonly Address[],
  options: ClusterOptions,
  statelessEra = notStateless,
): Promise<NodeIdentity | null> {
  const { settings, disk, clock, random } = options
  const diskId = await joiningDiskId(disk, random)
  const peers = await listen(options, settings.nodeId, { diskId, ...statelessFactsOf(statelessEra, 'empty') })
  try {
    const admitted = await askContacts(contacts, contact => askToJoin(peers, contact, clock), options)
    if (admitted === null) return null
    await options.checkAdmission?.(admitted)
    return await saveAdmission(disk, random, diskId, admitted, statelessEra)
  } finally {
    await peers.close()
  }
}

/**
 * Gives `peers` the node addresses saved by the last run, or else those that the `--join` contacts report. Returns
 * false if `signal` aborts first.
 */
async function findOthers(
  peers: PeerNetwork,
  identity: NodeIdentity,
  saved: readonly PeerAddress[] | null,
  options: ClusterOptions,
): Promise<boolean> {
  const { settings } = options
  if (saved !== null) peers.follow(saved, 'disk')
  // A formerly standalone node that is started with `--join` must query the contact nodes. It must not keep serving its
  // own one-node cluster as if it had joined.
  if (settings.join === undefined || (saved !== null && (identity.isGuest || saved.length > 0))) return true
  const found = await askContacts(settings.join, contact => askForCluster(peers, contact), options)
  if (found !== null) peers.follow(found.nodes, 'disk')
  return found !== null
}

async function askContacts(
  contacts: readonly Address[],
  ask: (contact: Address) => Promise<ContactResponse>,
  { clock, log, onWait, signal, dnsWaitMs }: ClusterOptions,
): Promise<Admitted | null> {
  const stopped = new Promise<ContactResponse>(resolve =>
    signal.addEventListener('abort', () => resolve({ is: 'silent', why: 'this node is stopping' }), { once: true }),
  )
  const admitted = await untilAdmitted({
    clock,
    dnsWaitMs,
    contacts: contacts.map(contact => () => Promise.race([ask(contact), stopped])),
    isStopped: () => signal.aborted,
    onWait(until) {
      log.info({ component: 'peers' }, `waiting to join: ${until}`)
      onWait(until)
    },
  })
  onWait(null)
  return admitted
}

function attachTo(
  peers: PeerNetwork,
  { settings, disk, log }: ClusterOptions,
): NonNullable<ClusterAttachment['attach']> {
  return (engine, onFailure) => {
    const { node, nodeId, identity } = engine
    const known = new PeerAddressTracker({
      disk,
      self: { nodeId, ...ownAddress(settings) },
      founders: foundersOf(settings),
      atStart: peers.addresses,
      onChange: others => peers.follow(others, 'metadata'),
      onFailure,
    })
    admitJoiners(peers, { node, clusterId: identity.clusterId, known: () => known.all }, log)
    return known
  }
}

const introductionOf = (identity: NodeIdentity): PeerIdentity => ({
  clusterId: identity.clusterId,
  diskId: identity.diskId,
  incarnation: identity.attempted,
  hasLostState: identity.hasLostState || identity.newLife !== goesOn || isRejoining(identity),
  ...statelessFactsOf(identity.statelessEra, 'leaderless'),
})

const statelessFactsOf = (era: number, phase: StatelessFacts['phase']) =>
  era === notStateless ? {} : { stateless: { era, phase, isOverdue: false } }

/**
 * How long a new node waits for an existing cluster to connect to it before founding one. A cluster tries to connect to
 * a missing node every second, but an attempt to another machine may first hang for three seconds.
 */
const listenMs = { local: 1_500, remote: 5_000 }

async function firstIdentity(peers: PeerNetwork, options: ClusterOptions): Promise<NodeIdentity | null> {
  const { settings, disk, clock, random, log, onWait, signal } = options
  const isLocal = settings.nodes.every(({ address }) => isLoopback(address.host))
  const { service } = settings
  const found = await findCluster(peers, {
    clock,
    survey: service && (() => surveyService(peers, service)),
    listenMs: settings.isOneMachine === true ? 0 : isLocal ? listenMs.local : listenMs.remote,
    signal,
    onWait(until) {
      log.info({ component: 'peers' }, `waiting: ${until}`)
      onWait(until)
    },
  })
  if (found === null) return null
  onWait(null)
  const identity = newIdentity(random, peers.facts.nodeId)
  const isGuest = found.do === 'join'
  log.info({ component: 'peers' }, isGuest ? 'joining the cluster of the other nodes' : 'founding a cluster')
  return saveIdentity(disk, isGuest ? { ...identity, clusterId: found.clusterId, isGuest } : identity)
}
