/**
 * Discovers the state of the other nodes from outgoing and incoming handshakes, for a node that runs with
 * `--stateless`.
 */
import type { NodeId } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import { isSameFacts, type Neighbor, type Neighbors, type StatelessFacts } from '../../io/network.ts'
import type { NodeFacts } from '../../wire/peer-handshake.ts'
import { anyNode } from '../../wire/peer-join.ts'
import { type ClusterSettings, foundersOf } from '../settings/cluster-settings.ts'
import type { PeerNetwork } from './network.ts'

/**
 * How long the state that a peer reported in an incoming handshake stays valid. A peer without a connection repeats its
 * handshake sooner than that.
 */
const heardMs = 1500
/** The timeout for polling one node, so that a hung node does not delay the poll of all nodes for long. */
const askMs = 2000

export class StatelessPeerDiscovery implements Neighbors {
  readonly founders: readonly NodeId[]
  readonly #peers: PeerNetwork
  readonly #settings: ClusterSettings
  readonly #clock: Clock
  readonly #heard = new Map<NodeId, { readonly facts: NodeFacts; readonly atMs: number }>()

  constructor(peers: PeerNetwork, settings: ClusterSettings, clock: Clock) {
    this.founders =
      settings.join === undefined ? [peers.facts.nodeId, ...foundersOf(settings).map(one => one.nodeId)] : []
    this.#peers = peers
    this.#settings = settings
    this.#clock = clock
    peers.onAsked = facts => {
      if (facts.nodeId !== anyNode) this.#heard.set(facts.nodeId, { facts, atMs: clock.monotonicMs() })
    }
  }

  describe(facts: StatelessFacts): void {
    if (!isSameFacts(this.#peers.facts.stateless ?? null, facts)) this.#peers.describe(facts)
  }

  async survey(): Promise<readonly Neighbor[]> {
    const peers = this.#peers
    const known = new Map(peers.addresses.map(address => [address.nodeId, address]))
    // Also poll the nodes in `--peers` that were removed from the cluster, and whose addresses the metadata therefore
    // lacks.
    const others = [
      ...foundersOf(this.#settings).filter(({ nodeId }) => !known.has(nodeId)),
      ...(this.#settings.join ?? []),
    ]
    const round = Promise.all([
      ...[...known.values()].map(address => peers.ask(address, askMs)),
      ...others.map(async address => {
        const greeting = await peers.greetAt(address, 'ask', anyNode, askMs)
        if (greeting.is !== 'agreed') return null
        greeting.stream.destroy()
        return greeting.agreement.peer
      }),
    ])
    const responses = await Promise.race([round, peers.whenRefused])
    const all = [...this.heard(), ...responses.flatMap(facts => (facts === null ? [] : [neighborOf(facts)]))]
    return [...new Map(all.map(one => [one.nodeId, one])).values()]
  }

  heard(): readonly Neighbor[] {
    const nowMs = this.#clock.monotonicMs()
    for (const [nodeId, { atMs }] of this.#heard) if (nowMs - atMs > heardMs) this.#heard.delete(nodeId)
    return [...this.#heard.values()].map(({ facts }) => neighborOf(facts))
  }
}

const neighborOf = ({ nodeId, clusterId, stateless, lostDisks }: NodeFacts): Neighbor => ({
  nodeId,
  clusterId,
  stateless: stateless ?? null,
  lostDisks,
})
