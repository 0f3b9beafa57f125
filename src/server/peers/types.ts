/** What the peer network needs to know about its own node, and what it reports about the others. */
import type { NodeId } from '../../base/ids.ts'
import type { Peer } from '../../chain/messages.ts'
import type { PeerMessage } from '../../node/peer-messages.ts'
import type { ArrivedFrame } from '../../wire/frame.ts'
import type { NodeFacts } from '../../wire/peer-handshake.ts'
import type { PeerAddress } from '../../wire/peer-join.ts'
import type { SentRope } from './calls.ts'
import type { PeerStream } from './stream.ts'

/** This node's identity, once it belongs to a cluster. */
export type PeerIdentity = Pick<NodeFacts, 'incarnation' | 'hasLostState' | 'awaitsRollback'> & {
  readonly [Name in 'clusterId' | 'diskId']: NonNullable<NodeFacts[Name]>
}

/** The receiver of peer events and messages, which is the node (`node/node.ts`). */
export interface PeerListener {
  /** Called when a session with this incarnation of a node is up in both directions. */
  gainPeer(peer: Peer): void
  losePeer(nodeId: NodeId): void
  /** Adapts the timeouts to a slow cluster. If absent, they are fixed. */
  readonly conditions?: {
    /** The factor on the time for which this peer may be silent. */
    slowdownFor(nodeId: NodeId): number
    readonly slowdownMin: number
    /** Called after a silence of this peer that would have ended the session with the lowest factor. */
    noteSilence(nodeId: NodeId): void
  }
  /**
   * Delivers a message from another node. The memory of its batches is reused after this call returns, unless the
   * receiver pins it (`StoredBatch`).
   */
  receive(from: Peer, message: PeerMessage): void
}

/**
 * Handles another node's request to this node's broker. Resolves to null if the request expects no response. The
 * handler may release the frame's memory when it is done with it.
 */
export type PeerCallHandler = (from: Peer, frame: ArrivedFrame) => Promise<SentRope | null>

/** The state of the connection to another node, for display to operators. */
export interface PeerStatus extends PeerAddress {
  readonly isUp: boolean
  /** Why the node is not up, if that is known. */
  readonly why: string | null
}

/** A node that wants to join the cluster. It has proved that it has the cluster secret, and requests a node id. */
export interface Joiner {
  readonly peer: NodeFacts
  /** The stream for the response. The receiver must close it. */
  readonly stream: PeerStream
  /** False if the node's certificate does not name its address. */
  readonly isVouchedFor: boolean
}
