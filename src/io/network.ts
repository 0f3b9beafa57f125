/**
 * Other nodes as an interface: sockets in production, the simulator's network in tests. Who speaks is established by the
 * connection and told with each message; whether anything arrives is not.
 */
import type { DiskId, NodeId, TopicId } from '../base/ids.ts'
import type { Rope } from '../base/rope.ts'

/** What must not wait behind record batches (Raft, leases, fences) has a connection of its own. */
export type Channel = 'control' | 'data'

export interface Network<Message> {
  /**
   * Hands over a message. It is lost without a word where there is no connection, or where so much waits for the peer that the
   * channel's bound is reached: senders ask again. What does arrive over one connection arrives in order.
   */
  send(to: NodeId, channel: Channel, message: Message): void
}

/** Requests to the broker of another node, as its clients send them: a frame without its length, and the answer likewise. */
export interface Calls {
  /**
   * Empty for a request that wants no answer. Rejects with `TIMED_OUT` when none came in time, or the connection broke; then nobody
   * knows whether the request was carried out. With `OVERLOADED` it was not sent: nobody is there, or too much waits already.
   */
  call(to: NodeId, frame: Rope, timeoutMs: number): Promise<Rope>
}

/**
 * By their numbers in the handshake. `empty`: the node has no data directory. `fenced`: the same, and it leaves the restart to others.
 * `restoring`: it is restarting the cluster from the object store. `leaderless` and `led`: it runs without or with a controller.
 */
export const statelessPhases = ['empty', 'fenced', 'restoring', 'leaderless', 'led'] as const

/** What a stateless node tells the others. Only nodes of the same era connect. */
export interface StatelessFacts {
  /** Of its directory; without one, the newest that it has seen in the store. */
  readonly era: number
  readonly phase: (typeof statelessPhases)[number]
  /** It has been without a controller for longer than any election takes. */
  readonly isOverdue: boolean
}

export interface Neighbor {
  readonly nodeId: NodeId
  /** Null for an empty data directory. */
  readonly clusterId: TopicId | null
  /** Null for an ordinary node. */
  readonly stateless: StatelessFacts | null
  /** Disks that its cluster has given up. */
  readonly lostDisks: readonly DiskId[]
}

/** How a stateless node learns about other nodes, also without a cluster or a connection. */
export interface Neighbors {
  /** The nodes of `--peers`; empty for a node that was started with `--join`. */
  readonly founders: readonly NodeId[]
  describe(facts: StatelessFacts): void
  /** Asks all nodes that it knows of; also has those that have just asked this one. */
  survey(): Promise<readonly Neighbor[]>
  /** Only those that have just asked. It costs nothing. */
  heard(): readonly Neighbor[]
}

export const isSameFacts = (a: StatelessFacts | null, b: StatelessFacts): boolean =>
  a?.era === b.era && a.phase === b.phase && a.isOverdue === b.isOverdue
