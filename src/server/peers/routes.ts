/**
 * The nodes that this node connects to. The known nodes come from `--peers` at first, and from the cluster metadata
 * once that stores addresses. Further nodes are learned from a handshake or from a peer, and are kept while this node's
 * metadata may be too old to include them.
 */
import type { NodeId } from '../../base/ids.ts'
import type { Address } from '../../platform/sockets/address.ts'
import type { PeerAddress } from '../../wire/peer-join.ts'
import { PeerRoute } from './route.ts'

export class PeerRoutes {
  #known: ReadonlyMap<NodeId, PeerAddress>
  readonly #routes = new Map<NodeId, PeerRoute>()
  readonly #newRoute: (address: Address) => PeerRoute
  #source: 'settings' | 'disk' | 'metadata' = 'settings'

  constructor(founders: readonly PeerAddress[], firstWaitMs: number, waitMsMax: number) {
    this.#newRoute = address => new PeerRoute(address, firstWaitMs, waitMsMax)
    this.#known = new Map(founders.map(peer => [peer.nodeId, peer]))
    for (const peer of founders) this.#routes.set(peer.nodeId, this.#newRoute(peer))
  }

  get known(): ReadonlyMap<NodeId, PeerAddress> {
    return this.#known
  }

  /** The ids of both known and learned nodes. */
  get nodeIds(): readonly NodeId[] {
    return [...this.#routes.keys()]
  }

  /**
   * Whether the cluster metadata stores node addresses, in which case nodes may have moved from their `--peers`
   * addresses.
   */
  get areRecorded(): boolean {
    return this.#source !== 'settings'
  }

  to(nodeId: NodeId): PeerRoute | undefined {
    return this.#routes.get(nodeId)
  }

  /** Replaces the known nodes. Returns the new or moved ones, which should be dialled now. */
  follow(nodes: readonly PeerAddress[], source: 'disk' | 'metadata'): NodeId[] {
    const before = this.#known
    this.#known = new Map(nodes.map(peer => [peer.nodeId, peer]))
    this.#source = source
    for (const nodeId of before.keys()) if (!this.#known.has(nodeId)) this.#routes.delete(nodeId)
    for (const peer of nodes) this.#routeAt(peer).record(peer)
    const isNew = ({ nodeId, host, port }: PeerAddress) =>
      before.get(nodeId)?.host !== host || before.get(nodeId)?.port !== port
    return nodes.filter(isNew).map(({ nodeId }) => nodeId)
  }

  /** Records an address that a running node has announced. */
  learn(peer: PeerAddress): void {
    this.#routeAt(peer).announce(peer)
  }

  /**
   * Stops dialling an unreachable node that the current metadata does not have, such as one whose join was abandoned.
   */
  forgetIfUnknown(nodeId: NodeId): boolean {
    return this.#source === 'metadata' && !this.#known.has(nodeId) && this.#routes.delete(nodeId)
  }

  #routeAt(peer: PeerAddress): PeerRoute {
    const route = this.#routes.get(peer.nodeId) ?? this.#newRoute(peer)
    this.#routes.set(peer.nodeId, route)
    return route
  }
}
