/**
 * The nodes that the cluster has removed, according to its metadata in the object store. A node without a controller
 * cannot learn that from its own disk.
 */
import type { NodeId } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import type { Neighbor } from '../../io/network.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { newestMetadata } from '../../objects/cluster-kinds.ts'
import type { ClusterId } from '../../objects/keys.ts'

/**
 * How long the list of removed nodes is cached, because each update reads all metadata. An outdated list can only delay
 * a cluster restart or cause an unnecessary one.
 */
const keptMs = 30_000

export class RemovedNodesCache {
  nodeIds: readonly NodeId[] = []
  readonly #store: Pick<ObjectStore, 'list' | 'get'>
  readonly #clock: Clock
  #readMs = Number.NEGATIVE_INFINITY

  constructor(store: Pick<ObjectStore, 'list' | 'get'>, clock: Clock) {
    this.#store = store
    this.#clock = clock
  }

  /**
   * Updates the list of removed nodes from the object store, but only if the list matters: this node is in `--peers`,
   * and another such node does not respond.
   */
  async update(clusterId: ClusterId, self: NodeId, founders: readonly NodeId[], others: readonly Neighbor[]) {
    const isPresent = (id: NodeId) => id === self || others.some(one => one.nodeId === id && one.stateless !== null)
    if (!founders.includes(self) || founders.every(isPresent)) return
    if (this.#clock.monotonicMs() - this.#readMs < keptMs) return
    const state = await newestMetadata(this.#store, clusterId)
    if (state !== null) this.nodeIds = [...state.departedNodes]
    this.#readMs = this.#clock.monotonicMs()
  }
}
