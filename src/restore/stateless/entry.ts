/**
 * Brings a stateless node into its cluster, before its engine opens:
 *
 *     directory of the newest era ──► continue with it
 *     older, discarded or empty   ──► empty it ──► query the others and the store ──► join, or restart the cluster from the store
 *
 * A new cluster is a restart from an empty snapshot. A directory therefore never belongs to a cluster that its store
 * lacks.
 */

import { TidelogError } from '../../base/errors.ts'
import type { NodeId, TopicId } from '../../base/ids.ts'
import { type NodeIdentity, newIdentity, randomId, saveIdentity } from '../../cluster/identity.ts'
import { type Clock, sleep, type Timer } from '../../io/clock.ts'
import type { Neighbor, Neighbors, StatelessFacts } from '../../io/network.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { requireAtomicPuts, rounds } from '../../objects/diskless/only-new.ts'
import { checkMs, HeartbeatWatch, keepBeating } from '../../objects/heartbeat.ts'
import { withSecondAttempts } from '../../objects/hedged-requests.ts'
import type { ClusterId } from '../../objects/keys.ts'
import { needsOperator, retryingStore } from '../../objects/retry.ts'
import type { RestoreIo } from '../from-store/restore-io.ts'
import { restoreDisk } from '../from-store/restoring.ts'
import { type Decision, decide, listenMs, overdueMs, type StoredCluster, watchingStore } from './decision.ts'
import { emptyDirectory, statelessIdentity } from './directory.ts'
import { RemovedNodesCache } from './removed-nodes.ts'
import { findCluster, foundCluster, mustBeStateless, storedCluster } from './store.ts'

/**
 * Why a running node discards its directory:
 * - `fenced`: the node had a controller, but the cluster was restarted anyway.
 * - `older`: the store has newer metadata of this era than the controller, as after a start from a backup.
 * - `silent`: the node's era has no controller any more, and the node has seen its heartbeat in the store stop.
 * - `outdated`: any other reason.
 */
export type Discard = 'outdated' | 'fenced' | 'older' | 'silent'

export interface EntryDeps extends Omit<RestoreIo, 'nowMs' | 'store' | 'isStateless'> {
  readonly store: ObjectStore
  /** The store without retries. Set when `store` has been wrapped with retries. */
  readonly racing?: ObjectStore
  readonly nodeId: NodeId
  /** Null for a standalone node. */
  readonly neighbors: Neighbors | null
  /** The cluster id that the operator gave, to choose among several clusters in the store. */
  readonly named: string | null
  /** Set if the node has just discarded its directory within this process. */
  readonly discard: Discard | null
  /** If true, the node restarts the cluster without waiting for the heartbeat in the store to stop. */
  readonly takesOver: boolean
  readonly clock: Clock
  readonly signal: AbortSignal
  readonly info: (message: string) => void
  /** Called with the reason for waiting, each time that it changes. */
  readonly onWait: (until: string) => void
}

/**
 * The result of a stateless node's startup. With `join`, the data directory is empty and the node has yet to join the
 * cluster.
 */
export type Entry = { readonly identity: NodeIdentity } | { readonly join: StoredCluster }

/** `directStore` is the object store without retries, as the heartbeat needs it. */
type Deps = EntryDeps & { readonly directStore: ObjectStore }

const roundMs = 200
const storeRetryMsMax = 1000

/**
 * Prepares a stateless node to continue in, join or restart its cluster. Rejects with the abort reason of `signal`, or
 * with `CONFIG` for a problem that an operator must correct.
 */
export async function enterStateless(given: EntryDeps): Promise<Entry> {
  const deps = withRetries(given)
  const { disk, store, neighbors, discard, named, info } = deps
  const identity = await statelessIdentity(disk)
  if (identity !== null) {
    const { statelessEra, clusterId } = identity
    const isKept = discard === null && statelessEra > 0
    if (isKept) neighbors?.describe({ era: statelessEra, phase: 'leaderless', isOverdue: false })
    const { era } = await storedCluster(store, clusterId)
    if (isKept && era <= statelessEra) {
      await requireAtomicPuts(deps, rounds.quick)
      return { identity }
    }
    info('emptying the data directory: the cluster continues from its object store')
  }
  if (neighbors === null && discard === 'fenced') {
    const sentence = 'another process has started this cluster from the object store; run only one of the two'
    throw new TidelogError('CONFIG', sentence)
  }
  await emptyDirectory(disk)
  if (neighbors !== null) return new StatelessBootstrap(deps, neighbors, identity).enter()
  const clusterId = identity?.clusterId ?? (await findCluster(store, named, null))
  if (clusterId !== null && !deps.takesOver) await mustFallSilent(deps, clusterId)
  return { identity: await restart(deps, clusterId) }
}

/**
 * Waits until the stored cluster's heartbeat has stopped, and throws if that cluster is running. A standalone node
 * cannot join the cluster, and by waiting longer would take over the store at the cluster's next pause.
 */
async function mustFallSilent({ store, clock, signal, onWait }: Deps, clusterId: ClusterId): Promise<void> {
  let watch = new HeartbeatWatch(store, clock, await storedCluster(store, clusterId))
  for (; (await watch.check()) !== 'running'; await sleep(clock, checkMs)) {
    signal.throwIfAborted()
    if (watch.pulse === 'silent') {
      const stored = await storedCluster(store, clusterId)
      if (stored.era === watch.era) return
      watch = new HeartbeatWatch(store, clock, stored)
    }
    onWait(watchingStore)
  }
  throw new TidelogError(
    'CONFIG',
    'the cluster in the object store is running on other nodes; add this node to it with --join, or choose another --store. To continue here instead, stop those nodes, or start once with --take-over',
  )
}

/** Creates the identity of a node that knows its id. A node with `--join` gets its id from the cluster instead. */
export async function identityOf(
  entry: Entry,
  { disk, random, nodeId }: Pick<EntryDeps, 'disk' | 'random' | 'nodeId'>,
): Promise<NodeIdentity> {
  if ('identity' in entry) return entry.identity
  const { clusterId, era: statelessEra } = entry.join
  return saveIdentity(disk, {
    ...newIdentity(random, nodeId),
    clusterId: clusterId as TopicId,
    isGuest: true,
    statelessEra,
  })
}

function withRetries(deps: EntryDeps): Deps {
  const { clock, signal } = deps
  let said = ''
  const onWait = (until: string) => {
    if (until !== said) deps.onWait(until)
    said = until
  }
  const racing = withSecondAttempts(deps.store, clock)
  const store = retryingStore(racing, async (waitMs, error) => {
    if (needsOperator(error))
      throw new TidelogError('CONFIG', `the object store cannot be used: ${error.message}`, error)
    if (!said.startsWith('the object store')) onWait(`the object store must respond (${error.message})`)
    await sleep(clock, Math.min(waitMs, storeRetryMsMax))
    signal.throwIfAborted()
  })
  return { ...deps, store, racing, directStore: deps.store, onWait }
}

class StatelessBootstrap {
  readonly #deps: Deps
  readonly #neighbors: Neighbors
  /** The era of the discarded data directory if it was older than the object store; otherwise -1. */
  readonly #olderEra: number
  readonly #removed: RemovedNodesCache
  #clusterId: ClusterId | null
  #stored: StoredCluster | null = null
  #heartbeat: HeartbeatWatch | null = null
  /** Whether other nodes have taken over the cluster. This node may then join them, but never restarts the cluster. */
  #isFenced: boolean
  #hasAskedStore = false
  #sinceMs: number

  constructor(deps: Deps, neighbors: Neighbors, before: NodeIdentity | null) {
    this.#deps = deps
    this.#neighbors = neighbors
    this.#removed = new RemovedNodesCache(deps.store, deps.clock)
    this.#clusterId = before?.clusterId ?? null
    this.#olderEra = deps.discard === 'older' && before !== null ? before.statelessEra : -1
    this.#isFenced = deps.discard === 'fenced'
    if (deps.discard === 'silent' && before !== null) {
      const silent = { clusterId: before.clusterId, era: before.statelessEra }
      this.#heartbeat = new HeartbeatWatch(deps.store, deps.clock, silent, true)
    }
    this.#sinceMs = deps.clock.monotonicMs()
  }

  async enter(): Promise<Entry> {
    const { clock, random, signal, onWait, warn } = this.#deps
    for (; ; await sleep(clock, roundMs)) {
      signal.throwIfAborted()
      const decision = await this.#decide()
      if (decision.do === 'refuse') throw new TidelogError('CONFIG', decision.why)
      if (decision.do === 'join') return { join: decision.cluster }
      if (decision.do === 'wait') {
        onWait(decision.until)
        continue
      }
      this.#neighbors.describe({ ...this.#facts, phase: 'restoring' })
      try {
        return { identity: await restart(this.#deps, this.#clusterId) }
      } catch (error) {
        // Another node has claimed an era at the same time. A random delay makes the two retry at different times.
        if (!(error instanceof TidelogError && error.code === 'REFUSED')) throw error
        warn(error.message)
        this.#sinceMs = clock.monotonicMs() + (listenMs * (random.bytes(1)[0] as number)) / 256
        this.#hasAskedStore = false
      }
    }
  }

  /**
   * Decides whether to join, restart or wait. Queries the object store after the other nodes, so that the store's
   * listing includes every era that they report. A node that is only waiting rarely queries the store again.
   */
  async #decide(): Promise<Decision> {
    const { nodeId, clock, store, named } = this.#deps
    const { founders } = this.#neighbors
    this.#neighbors.describe(this.#facts)
    const neighbors = await this.#neighbors.survey()
    const decideNow = async (): Promise<Decision> => {
      const stored = this.#stored
      const isSilent = await this.#isSilent(neighbors)
      // This node's era has older metadata than the object store. Do not join the other nodes of that era, because they
      // share the old metadata.
      if (stored?.era === this.#olderEra && !this.#isFenced)
        return isSilent ? { do: 'restart' } : { do: 'wait', until: watchingStore }
      const isLed = neighbors.some(({ stateless }) => stateless?.phase === 'led' && stateless.era === stored?.era)
      if (stored !== null && !isLed && this.#waitedMs >= listenMs)
        await this.#removed.update(stored.clusterId, nodeId, founders, neighbors)
      const ofStore = { stored, isSilent, removed: this.#removed.nodeIds }
      return decide({ nodeId, self: this.#facts, waitedMs: this.#waitedMs, founders, neighbors, ...ofStore })
    }
    // Reset this node's waiting time while another node is restarting the cluster, so that it can finish.
    if (neighbors.some(({ stateless }) => stateless?.phase === 'restoring')) this.#sinceMs = clock.monotonicMs()
    const before = this.#stored?.era ?? 0
    const isAhead = neighbors.some(({ stateless }) => (stateless?.era ?? 0) > before)
    const early = await decideNow()
    if (this.#hasAskedStore && !isAhead && early.do === 'wait') return early
    const running = neighbors.find(({ stateless, clusterId }) => stateless !== null && clusterId !== null)
    // Look up the cluster in the store only if a running node names it, or if this node is in `--peers` and so may have
    // to restart the cluster.
    if (running !== undefined || founders.includes(nodeId))
      this.#clusterId ??= await findCluster(store, named, running?.clusterId ?? null)
    this.#stored = this.#clusterId === null ? null : await storedCluster(store, this.#clusterId)
    if (this.#hasAskedStore && (this.#stored?.era ?? 0) > before) this.#sinceMs = clock.monotonicMs()
    this.#hasAskedStore = true
    return decideNow()
  }

  /**
   * Whether the heartbeat in the store has stopped. It is watched concurrently with the other waits, so it adds little
   * to a restart.
   */
  async #isSilent(neighbors: readonly Neighbor[]): Promise<boolean> {
    const { store, clock, nodeId, takesOver } = this.#deps
    const stored = this.#stored
    if (stored === null || takesOver) return true
    const mayRestart = this.#neighbors.founders.includes(nodeId) || stored.era === this.#olderEra
    // A peer that is restarting the cluster writes the heartbeat too, so the heartbeat then does not indicate another
    // running cluster.
    const isOfNeighbor = neighbors.some(({ stateless }) => stateless?.phase === 'restoring')
    if (this.#isFenced || !mayRestart || isOfNeighbor) {
      this.#heartbeat = null
      return false
    }
    if (this.#heartbeat?.era !== stored.era) this.#heartbeat = new HeartbeatWatch(store, clock, stored)
    const pulse = await this.#heartbeat.check()
    this.#isFenced = pulse === 'running'
    return pulse === 'silent'
  }

  get #waitedMs(): number {
    return this.#deps.clock.monotonicMs() - this.#sinceMs
  }

  get #facts(): StatelessFacts {
    const phase = this.#isFenced ? 'fenced' : 'empty'
    return { era: this.#stored?.era ?? 0, phase, isOverdue: this.#waitedMs >= overdueMs }
  }
}

/** Restarts the cluster from the store, or founds one if `stored` is null because the store is empty. */
async function restart(deps: Deps, stored: ClusterId | null): Promise<NodeIdentity> {
  const { store, disk, random, clock, nodeId, info } = deps
  const clusterId = stored ?? randomId(random)
  await requireAtomicPuts(deps, stored === null ? rounds.thorough : rounds.quick)
  if (stored === null) await foundCluster(store, clusterId, nodeId)
  else await mustBeStateless(store, clusterId)
  let isWhole = true
  const warn = (message: string) => {
    isWhole = false
    deps.warn(message)
  }
  // Write the heartbeat during the restore, which may take longer than other nodes wait for a heartbeat.
  let beating: Timer | undefined
  const onClaimed = (era: number) => {
    beating = keepBeating({ store: deps.directStore, clock, nodeId }, { clusterId, era })
  }
  const io = { ...deps, warn, onClaimed, nowMs: clock.nowMs(), isStateless: true }
  const { topics, volumes } = await restoreDisk(io, clusterId, nodeId).finally(() => beating?.cancel())
  const missing = topics.reduce((sum, topic) => sum + topic.missing, 0)
  const whole =
    volumes.length > 0 ? `the newest records follow from the volumes ${volumes.join(', ')}` : 'nothing missing'
  const loss = missing > 0 ? `at least ${missing} records missing` : isWhole ? whole : 'see the warnings above'
  const count = `${topics.length} ${topics.length === 1 ? 'topic' : 'topics'}`
  info(stored === null ? 'founded a stateless cluster in the object store' : `back from the store: ${count}, ${loss}`)
  return (await statelessIdentity(disk)) as NodeIdentity
}
