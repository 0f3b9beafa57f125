/** The view that a node's components have of the whole node. */
import type { LogIndex, NodeId } from '../base/ids.ts'
import type { Peer } from '../chain/messages.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { RaftStatus } from '../cluster/raft-status.ts'
import type { PeerMessage } from './peer-messages.ts'
import type { NodePorts, NodeSettings } from './ports.ts'

export interface NodeView {
  readonly ports: NodePorts
  readonly settings: NodeSettings
  readonly peer: Peer
  /** The metadata as applied on this node. Do not cache it, because a snapshot from the leader replaces the object. */
  readonly metadata: Metadata
  /** The last entry of the metadata's log that is applied here. */
  readonly applied: LogIndex
  readonly raft: RaftStatus
  readonly isLeader: boolean
  /** Null while this node knows of no leader. */
  readonly leader: NodeId | null
  readonly isRegistered: boolean
  /** True if this node is the only member of Raft, and the only node that ever registered. */
  readonly isAlone: boolean
  /** Every other node that may exist. */
  readonly others: readonly NodeId[]
  /** Sends on the control connection, so that the message does not queue behind record batches. */
  tell(to: NodeId, message: PeerMessage): void
}

/** A random integer in [0, `below`). */
export function draw({ ports }: Pick<NodeView, 'ports'>, below: number): number {
  return ports.random.bytes(4).readUInt32BE(0) % below
}
