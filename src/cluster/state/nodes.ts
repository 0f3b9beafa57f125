/** What the metadata records about nodes. */
import type { DiskId, NodeId, TopicId } from '../../base/ids.ts'
import type { NodeRole } from './record-schemas.ts'

/** A node's current registration. */
export interface RegisteredNode {
  readonly diskId: DiskId
  readonly incarnation: number
  /** Absent if the node has both roles. */
  readonly role?: NodeRole
}

export interface NodeAddress {
  /** The listener's name. */
  readonly name: string
  /** A host name or address, or `sameHost` (`cluster/metadata.ts`). */
  readonly host: string
  readonly port: number
}

/** A draining node hands over its work and gets no new work. A lost node's disk is gone for good. */
export type NodeState = 'active' | 'draining' | 'lost'

export interface Node extends RegisteredNode {
  /** Always `active` below feature level 10. */
  readonly state: NodeState
  /** Always `both` below feature level 10. It changes only when the node registers. */
  readonly role?: NodeRole
  readonly diskId: DiskId
  readonly incarnation: number
  /** False once the node's lease is known to have expired. */
  readonly isUp: boolean
  /** Empty if no rack is configured. */
  readonly rack: string
  readonly addresses: readonly NodeAddress[]
  /** Whether the node's previous incarnation shut down gracefully. */
  readonly wasClean: boolean
  readonly featureLevel: number
  /** The request that registered this incarnation. */
  readonly registeredBy: TopicId
}

export interface PeerRecord {
  /** The disk that was last assigned this node id, or `noDisk` for a node that founded the cluster. */
  readonly diskId: DiskId
  /** Empty if the address is unknown. */
  readonly host: string
  readonly port: number
}

/** The nodes and disks that belong to the cluster, or once did. `Metadata` explains each field. */
export interface Membership {
  readonly nodes: Map<NodeId, Node>
  readonly removedNodes: Map<NodeId, number>
  readonly departedNodes: Set<NodeId>
  readonly peers: Map<NodeId, PeerRecord>
  readonly lostDisks: Set<DiskId>
  retiredDisks: number
}
