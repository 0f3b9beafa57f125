/**
 * The cluster's nodes as request handlers see them. The list stays the same object until a node changes, so that
 * callers can cache values derived from it.
 */
import type { NodeId } from '../base/ids.ts'
import type { Node } from '../cluster/state/nodes.ts'
import type { ClusterNode } from './api/storage.ts'

export class NodeList {
  /**
   * The nodes' metadata objects from which `#list` was built. They can be compared by identity, because a node's object
   * is replaced when the node changes.
   */
  #records: ReadonlyMap<NodeId, Node> = new Map()
  #list: readonly ClusterNode[] = []
  #states = ''
  /** The list that `#states` describes. */
  #compared: readonly ClusterNode[] = []

  /** Whether any node has gone down, has started, or has entered or left the draining or lost state since the last call. */
  haveStatesChanged(records: ReadonlyMap<NodeId, Node>): boolean {
    const list = this.of(records)
    if (list === this.#compared) return false
    this.#compared = list
    const before = this.#states
    this.#states = ''
    for (const [nodeId, { state, isUp, incarnation }] of records)
      this.#states += `${nodeId} ${state} ${isUp ? incarnation : 'down'},`
    return this.#states !== before
  }

  of(records: ReadonlyMap<NodeId, Node>): readonly ClusterNode[] {
    if (
      records.size === this.#list.length &&
      this.#list.every(({ nodeId }) => records.get(nodeId) === this.#records.get(nodeId))
    )
      return this.#list
    this.#records = new Map(records)
    this.#list = [...records]
      .sort(([a], [b]) => a - b)
      .map(([nodeId, { isUp, diskId, incarnation, rack, role = 'both', addresses, state }]) => {
        const node = { nodeId, isUp, diskId, incarnation, rack: rack === '' ? null : rack, role, addresses }
        return state === 'active' ? node : { ...node, state }
      })
    return this.#list
  }
}
