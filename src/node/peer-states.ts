/** What a node knows about the other nodes from its own connections, in addition to the metadata. */
import type { NodeId } from '../base/ids.ts'
import type { Peer } from '../chain/messages.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { NodeView } from './view.ts'

interface Connection {
  readonly peer: Peer
  /**
   * True once the peer's incarnation is registered and the replication state machine has been notified that the peer is
   * reachable.
   */
  isGreeted: boolean
}

export class PeerStates {
  readonly #connections = new Map<NodeId, Connection>()
  readonly #lost = new Set<NodeId>()
  readonly #heardMs = new Map<NodeId, number>()
  /** The incarnation of each node that has announced its shutdown. */
  readonly #leaving = new Map<NodeId, number>()

  get connected(): Iterable<NodeId> {
    return this.#connections.keys()
  }

  get peers(): readonly Peer[] {
    return Array.from(this.#connections.values(), ({ peer }) => peer)
  }

  /** Nodes whose connection broke and has not been re-established. */
  get lost(): ReadonlySet<NodeId> {
    return this.#lost
  }

  gain(peer: Peer): void {
    this.#connections.set(peer.nodeId, { peer, isGreeted: false })
  }

  lose(nodeId: NodeId): void {
    this.#connections.delete(nodeId)
    this.#lost.add(nodeId)
  }

  /**
   * Calls `onUp` for each connection whose peer's incarnation has become registered. An unregistered incarnation holds
   * no replicas, so its connection does not count yet.
   */
  greet(view: Pick<NodeView, 'metadata'>, onUp: (peer: Peer) => void): void {
    for (const [nodeId, connection] of this.#connections) {
      const { peer, isGreeted } = connection
      if (isGreeted || view.metadata.nodes.get(nodeId)?.incarnation !== peer.incarnation) continue
      connection.isGreeted = true
      this.#lost.delete(nodeId)
      onUp(peer)
    }
  }

  heard(nodeId: NodeId, nowMs: number): void {
    this.#heardMs.set(nodeId, nowMs)
  }

  heardMs(nodeId: NodeId): number | null {
    return this.#heardMs.get(nodeId) ?? null
  }

  leaves(nodeId: NodeId, incarnation: number): void {
    this.#leaving.set(nodeId, incarnation)
  }

  isLeaving(nodeId: NodeId, { nodes }: Metadata): boolean {
    return this.#leaving.size > 0 && this.#leaving.get(nodeId) === nodes.get(nodeId)?.incarnation
  }
}
