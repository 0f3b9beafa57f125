/**
 * The interface to other nodes: sockets in production, the simulator's network in tests. The connection establishes the
 * sender's identity, which is passed along with each message. Delivery is not guaranteed.
 */
import type { DiskId, NodeId, TopicId } from '../base/ids.ts'
import type { Rope } from '../base/rope.ts'

/** Messages that must not queue behind record batches (Raft, leases, fences) use the separate `control` connection. */
export type Channel = 'control' | 'data'

export interface Network<Message> {
  /**
   * Queues a message. It is dropped silently if there is no connection, or if the channel's queue for that peer is
   * full, so senders must retry. Messages that arrive over one connection arrive in order.
   */
  send(to: NodeId, channel: Channel, message: Message): void
}

/**
 * Sends Kafka requests to the broker of another node, encoded as a client would send them. Requests and responses are
 * frames without the length prefix.
 */
export interface Calls {
  /**
   * Resolves with the response, which is empty if the request expects none. Rejects with `TIMED_OUT` if no response
   * came in time or the connection broke; the request may then have been executed or not. Rejects with `OVERLOADED` if
   * it was not sent, because the peer is not connected or its queue is full.
   */
  call(to: NodeId, frame: Rope, timeoutMs: number): Promise<Rope>
}

/**
 * The phases of a stateless node. The handshake encodes a phase as its index in this list.
 *
 * - `empty`: the node has no data directory.
 * - `fenced`: like `empty`, and the node leaves the cluster's restart to other nodes.
 * - `restoring`: the node is restarting the cluster from the object store.
 * - `leaderless` and `led`: the node runs without or with a controller.
 */
export const statelessPhases = ['empty', 'fenced', 'restoring', 'leaderless', 'led'] as const

/** The status that a stateless node reports to other nodes. Only nodes of the same era connect. */
export interface StatelessFacts {
  /**
   * The era of the node's data directory. If the node has no data directory, the newest era that it has seen in the
   * object store.
   */
  readonly era: number
  readonly phase: (typeof statelessPhases)[number]
  /** True if the node has been without a controller for longer than any election takes. */
  readonly isOverdue: boolean
}

export interface Neighbor {
  readonly nodeId: NodeId
  /** Null for an empty data directory. */
  readonly clusterId: TopicId | null
  /** Null for a node that is not stateless. */
  readonly stateless: StatelessFacts | null
  /** Disks that the neighbor's cluster has declared lost. */
  readonly lostDisks: readonly DiskId[]
}

/**
 * How a stateless node learns the status of other nodes, even before it belongs to a cluster or is connected to them.
 */
export interface Neighbors {
  /** The nodes of `--peers`; empty for a node that was started with `--join`. */
  readonly founders: readonly NodeId[]
  describe(facts: StatelessFacts): void
  /** Queries all known nodes. The result also includes nodes that have recently queried this one. */
  survey(): Promise<readonly Neighbor[]>
  /** Returns only the nodes that have recently queried this one. Sends no requests. */
  heard(): readonly Neighbor[]
}

export const isSameFacts = (a: StatelessFacts | null, b: StatelessFacts): boolean =>
  a?.era === b.era && a.phase === b.phase && a.isOverdue === b.isOverdue
