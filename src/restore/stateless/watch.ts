/**
 * Watches a running stateless node for the moment at which its data directory becomes obsolete: the store has a later
 * era, or the cluster has lost its majority and this node must restart the cluster. The caller then closes the node and
 * enters the cluster again (`entry.ts`).
 *
 * This class also writes the controller's heartbeat to the store. No record's safety depends on the heartbeat, because
 * the metadata log and the seals of journals fence an old era immediately.
 */

import type { NodeId } from '../../base/ids.ts'
import type { NodeIdentity } from '../../cluster/identity.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { Neighbor, Neighbors, StatelessFacts } from '../../io/network.ts'
import { isStoreError, type ObjectStore } from '../../io/object-store.ts'
import type { Node } from '../../node/node.ts'
import { HeartbeatWatch, keepBeating } from '../../objects/heartbeat.ts'
import { listMetadata } from '../../objects/metadata-folder.ts'
import { newestEra } from '../../objects/store-ownership.ts'
import { AbsentNodeRemover } from './absent-nodes.ts'
import { decide, overdueMs, type StoredCluster } from './decision.ts'
import type { Discard } from './entry.ts'
import { RemovedNodesCache } from './removed-nodes.ts'

export interface WatchDeps {
  readonly engine: {
    readonly node: Node
    readonly nodeId: NodeId
    readonly identity: NodeIdentity
    readonly tiering: {
      readonly problem: string | null
      readonly snapshots: { readonly isOpen: boolean; readonly isOlder: boolean }
    } | null
    onChange(listener: () => void): () => void
  }
  readonly store: Pick<ObjectStore, 'list' | 'get' | 'put'>
  /** Null for a standalone node. */
  readonly neighbors: Neighbors | null
  readonly clock: Clock
  /** Called once, when the data directory must be discarded. `why` is a message for the broker log. */
  readonly onDiscard: (discard: Discard, why: string) => void
  readonly fail: (error: unknown) => void
}

const checkMs = 500
/**
 * The interval between listings of the store when nothing hints at a later era: `leaderlessListMs` on a node without a
 * controller, and `leaderListMs` on the controller.
 */
const leaderlessListMs = 5000
const leaderListMs = 60_000

export class ObsoleteDirectoryWatch {
  readonly #lifetime: ServiceLifetime
  readonly #deps: WatchDeps
  readonly #absent = new AbsentNodeRemover()
  readonly #removed: RemovedNodesCache
  /** Watches the cluster's heartbeat in the object store. Set only on a node of `--peers` that has no controller. */
  #heartbeat: HeartbeatWatch | null = null
  #leaderlessSinceMs: number | null
  #listedMs: number

  constructor(deps: WatchDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#removed = new RemovedNodesCache(deps.store, deps.clock)
    this.#listedMs = deps.clock.monotonicMs()
    this.#leaderlessSinceMs = this.#listedMs
    this.#lifetime.onEnd(deps.engine.onChange(() => this.#describe()))
    const { node, nodeId, tiering } = deps.engine
    // A controller writes the heartbeat only after confirming that its cluster owns the object store. Otherwise, as
    // after a start from a backup, the heartbeat would keep other nodes from using the store.
    const isWanted = () => node.isLeader && !node.isOver && tiering?.snapshots.isOpen === true
    const beating = keepBeating({ ...deps, nodeId }, this.#era, isWanted)
    this.#lifetime.onEnd(() => beating.cancel())
    this.#describe()
    const fail = (error: unknown) => void (isStoreError(error) || this.#lifetime.isOver || deps.fail(error))
    this.#lifetime.repeat(checkMs, () => this.#check().catch(fail))
  }

  close(): void {
    this.#lifetime.end()
  }

  get #era(): StoredCluster {
    const { clusterId, statelessEra: era } = this.#deps.engine.identity
    return { clusterId, era }
  }

  async #check(): Promise<void> {
    const { engine, neighbors, store, clock } = this.#deps
    const { clusterId, statelessEra: era, diskId } = engine.identity
    this.#describe()
    this.#absent.check(engine.node, clock.monotonicMs(), clock.nowMs())
    const others = (this.#waitedMs >= checkMs ? await neighbors?.survey() : neighbors?.heard()) ?? []
    if (others.some(one => one.clusterId === clusterId && one.lostDisks.includes(diskId))) {
      return this.#discard('outdated', 'the cluster has removed this node while it was away')
    }
    const watches = this.#waitedMs >= checkMs && neighbors?.founders.includes(engine.nodeId) === true
    this.#heartbeat = watches ? (this.#heartbeat ?? new HeartbeatWatch(store, clock, this.#era)) : null
    await this.#heartbeat?.check()
    if (this.#waitedMs >= overdueMs)
      await this.#removed.update(clusterId, engine.nodeId, neighbors?.founders ?? [], others)
    if (!this.#hasReasonToList(others) && !this.#isToRestart(others)) return
    const newest = newestEra(await listMetadata(store, clusterId))
    this.#listedMs = clock.monotonicMs()
    if (newest > era) {
      const why = `the cluster was restarted from its object store (era ${newest}, and this node is of era ${era})`
      this.#discard(engine.node.leader === null ? 'outdated' : 'fenced', why)
    } else if (engine.tiering?.snapshots.isOlder === true) {
      this.#discard('older', 'the data directory is older than the object store, and the cluster restarts from there')
    } else if (this.#isToRestart(others)) {
      this.#discard('silent', 'the cluster has lost its majority, and restarts from its object store')
    }
  }

  #hasReasonToList(others: readonly Neighbor[]): boolean {
    const { engine, clock } = this.#deps
    const agoMs = clock.monotonicMs() - this.#listedMs
    if (others.some(({ stateless }) => (stateless?.era ?? 0) > engine.identity.statelessEra)) return true
    if (engine.node.leader === null) return agoMs >= leaderlessListMs
    return (engine.tiering?.problem ?? null) !== null || (engine.node.isLeader && agoMs >= leaderListMs)
  }

  #isToRestart(others: readonly Neighbor[]): boolean {
    const { engine, neighbors } = this.#deps
    const self = this.#describe()
    if (neighbors === null || !self.isOverdue) return false
    const ofStore = { stored: this.#era, isSilent: this.#heartbeat?.pulse === 'silent', removed: this.#removed.nodeIds }
    const situation = { nodeId: engine.nodeId, self, waitedMs: this.#waitedMs, founders: neighbors.founders }
    return decide({ ...situation, ...ofStore, neighbors: others }).do === 'restart'
  }

  #describe(): StatelessFacts {
    const { engine, neighbors, clock } = this.#deps
    const isLed = engine.node.leader !== null
    this.#leaderlessSinceMs = isLed ? null : (this.#leaderlessSinceMs ?? clock.monotonicMs())
    const isOverdue = this.#waitedMs >= overdueMs
    const facts: StatelessFacts = { era: engine.identity.statelessEra, phase: isLed ? 'led' : 'leaderless', isOverdue }
    if (!this.#lifetime.isOver) neighbors?.describe(facts)
    return facts
  }

  get #waitedMs(): number {
    return this.#leaderlessSinceMs === null ? 0 : this.#deps.clock.monotonicMs() - this.#leaderlessSinceMs
  }

  #discard(discard: Discard, why: string): void {
    if (this.#lifetime.isOver) return
    this.close()
    this.#deps.onDiscard(discard, why)
  }
}
