/**
 * The interfaces through which a cluster node reaches its environment. Production and the simulator each supply their
 * own clock, randomness, sockets and disk. Everything in between is `node.ts`.
 */
import type { NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'
import type { ChainEffect, ChainEvent, ChainRecord, RestoredSegment } from '../chain/events.ts'
import type { Peer } from '../chain/messages.ts'
import type { Partition, PartitionId } from '../chain/segment.ts'
import type { ChainSettings } from '../chain/settings.ts'
import type { SegmentStorage } from '../chain/storage.ts'
import type { Space } from '../cluster/control/disk-relief.ts'
import type { GrantorEffect, LivenessSettings } from '../cluster/control/liveness.ts'
import type { BalanceStatus, TrafficCounters } from '../cluster/control/load-reports.ts'
import type { ControllerSettings } from '../cluster/control/round.ts'
import type { SoleRange } from '../cluster/holdings.ts'
import type { NodeAddress } from '../cluster/state/nodes.ts'
import type { NodeRole } from '../cluster/state/record-schemas.ts'
import type { Clock } from '../io/clock.ts'
import type { Network } from '../io/network.ts'
import type { Random } from '../io/random.ts'
import type { Effect as RaftEffect, RaftOptions, RaftSettings, Role } from '../raft/events.ts'
import type { Membership } from '../raft/membership.ts'
import type { Message as RaftMessage } from '../raft/messages.ts'
import type { RaftEntry } from '../raft/storage.ts'
import type { ClusterClock } from './cluster-clock.ts'
import type { PeerMessage } from './peer-messages.ts'

export interface NodePorts {
  readonly clock: Clock
  /** The same object as `clock`, if that clock follows the time of the cluster's majority. */
  readonly clusterClock?: ClusterClock | null
  readonly random: Random
  readonly network: Network<PeerMessage>
  readonly storage: DiskStorage
  readonly hooks: NodeHooks
  /**
   * The byte counters of what clients have produced to a partition and fetched from it on this node. Always returns the
   * same object for a partition.
   */
  readonly trafficOf?: (partition: PartitionId) => TrafficCounters | undefined
  /** Lets the simulator observe the Raft and replication state machines. Not set in production. */
  readonly observer?: NodeObserver
}

export type RaftSave = Extract<RaftEffect, { do: 'persist' | 'saveSnapshot' }>

/**
 * The node's and disk's ids, and the node's incarnation numbers as saved on disk. `attempted` is saved before the
 * cluster is asked to register that incarnation, and `confirmed` afterwards.
 */
export interface IncarnationIdentity {
  readonly nodeId: NodeId
  readonly diskId: Peer['diskId']
  readonly confirmed: number
  readonly attempted: number
}

/**
 * The node's disk. No method blocks. When something is durable, the node is notified (`raftSaved`, `written`,
 * `identitySaved`), but never from within the call that requested it. Each of these three kinds of writes becomes
 * durable in its own order, and implies nothing about the other two. If a write fails, the storage reports that to the
 * code that runs the node, which stops it.
 */
export interface DiskStorage extends SegmentStorage {
  /**
   * Persists Raft's state. After a save with `replacesLog`, no entry that was saved earlier may reappear, whatever its
   * index.
   */
  saveRaft(save: RaftSave): void
  /**
   * Persists a change to a segment replica, such as an append or a fence. Writes are numbered 1, 2, 3 …, and the
   * queries of `SegmentStorage` see them at once.
   */
  write(write: number, record: ChainRecord): void
  saveIdentity(identity: IncarnationIdentity): void
  /** True while the disk is full or hangs. Other nodes then send this one no new work if they can avoid it. */
  readonly isFull: boolean
  /**
   * The sequence number of the journal's last synced group commit. It never decreases, even across restarts. Absent if
   * the storage has no such number.
   */
  readonly durableGroup?: number
  /** True while the journal commits at intervals. Defaults to false. */
  readonly isPaced?: boolean
  /** Whether a steady stream of records is arriving. Defaults to false. */
  readonly isLoaded?: boolean
  /** The disk's space as of a few seconds ago. Null or absent if unknown. */
  readonly space?: Space | null
  /** Whether a dropped replica still has files. `hasFilesOf` checks the same for all replicas of a topic. */
  hasFiles(segment: SegmentId): boolean
  hasFilesOf(topicId: TopicId): boolean
  /**
   * Returns the replicas that compaction wrote on this node and that the partition's metadata now lists. Absent if the
   * store has no such replicas.
   */
  adopt?(partition: PartitionId, record: Partition | null): readonly RestoredSegment[]
  /** The segments that the disk held when the node started. Called once, when this incarnation is registered. */
  restored(): readonly RestoredSegment[]
}

/**
 * The node's notifications to the rest of the process. They are never called in the middle of a state machine's step,
 * so a hook may call any method of the node.
 */
export interface NodeHooks {
  /**
   * Called when this incarnation is registered with the cluster. `chain` then exists, and the node takes part in
   * replication.
   */
  readonly onRegistered?: () => void
  /**
   * Called on a rejoined disk (`takesBack`) once the metadata is current, so that the cluster can recover records that
   * only this disk has. Replication starts when `Node.tookBack` is called.
   */
  readonly onTakeBack?: () => void
  /** The metadata has applied `restoreChain`. Also called when a start replays that command. */
  readonly onChainRestored?: (partition: PartitionId) => void
  /**
   * Whether this node was restored from a backup, and the partition is not settled yet. Replication then gets neither
   * its metadata nor its appends and fences, so its replicas stay as they are until `NodePartitions.release`.
   */
  readonly isUnsettled?: (partition: PartitionId) => boolean
  /**
   * These topics, or partitions of them, were created, altered or deleted. Null means that any topic may have changed.
   */
  readonly onTopics?: (changed: ReadonlySet<TopicId> | null) => void
  /** Entries of the metadata's log were applied. */
  readonly onApplied?: () => void
  /** The metadata's log has grown by so many bytes that a snapshot should replace it. */
  readonly onLongLog?: () => void
  /** A command has given up records. Also called when a start replays that command. */
  readonly onLosses?: (losses: readonly SoleRange[]) => void
  /**
   * This node found data of these partitions at startup, but the cluster has no such topics. The data is now deleted.
   */
  readonly onUnknown?: (partitions: readonly PartitionId[]) => void
  /** Users may have been deleted. Connections that are authenticated as one of them must be closed. */
  readonly onUsersGone?: () => void
  /** More records of this partition may be readable on this node. */
  readonly onReadable?: (partition: PartitionId, highWatermark: Offset) => void
  /** The Raft leader has changed. `leader` is null if this node knows of none. */
  readonly onLeader?: (leader: NodeId | null) => void
  /** The controller has reported how the load is spread. Called about once a second. */
  readonly onBalance?: (status: BalanceStatus) => void
  /** Called periodically while nodes are slow or sick. */
  readonly onSymptoms?: () => void
  /** The set of voters has changed, or is about to. */
  readonly onMembership?: () => void
  /**
   * The node continues with a different incarnation than it first announced, so connections made under the old one must
   * be re-established. This happens only to a new disk that takes the id of an earlier node.
   */
  readonly onRenamed?: (peer: Peer) => void
  /**
   * The node has stopped after a fatal condition, such as a refused registration, and no longer responds. `cause` is
   * the thrown error, if any.
   */
  readonly onHalt: (sentence: string, cause?: unknown) => void
}

/** Hooks for the simulator's invariant checks, called synchronously as things happen. They must not change anything. */
export interface NodeObserver {
  readonly onRaftSend: (message: RaftMessage) => void
  readonly onRole: (role: Role, term: number) => void
  /** Called before the entry is applied. */
  readonly onEntry: (entry: RaftEntry) => void
  readonly onRestore: () => void
  readonly onChainStart: (restored: readonly RestoredSegment[]) => void
  /** Called before the effects are performed. */
  readonly onChainStep: (event: ChainEvent, effects: readonly ChainEffect[]) => void
  readonly onLeaseOver: (lease: GrantorEffect) => void
  readonly trace: (line: () => string) => void
}

export interface NodeSettings {
  readonly raft: RaftSettings
  readonly chain: ChainSettings
  readonly liveness: LivenessSettings
  readonly controller: ControllerSettings
  /** The range of the factor on timeouts (`conditions/`). If absent, timeouts are fixed and no node counts as sick. */
  readonly slowdown?: { readonly min: number; readonly max: number } | undefined
  /** The tick interval of the node's state machines while work waits for a tick (`ticker.ts`). */
  readonly tickMs: number
  readonly raftTickMs: number
  /** The interval between the controller's checks of the cluster. */
  readonly controlMs: number
  /** A command without a response is sent again after this long. */
  readonly proposeTimeoutMs: number
  /** The number of metadata log entries between two snapshots. With 0, only `saveSnapshot` takes snapshots. */
  readonly snapshotEntries: number
  /** How many metadata commands a Raft follower applies before it serves other events. No limit if absent. */
  readonly appliedAtOnceMax?: number
}

/** The state with which a node starts. */
export interface NodeStart {
  readonly settings: NodeSettings
  readonly identity: IncarnationIdentity
  /** The Raft state recovered from disk. */
  readonly raft: RaftOptions['restored']
  /** The members of a newly founded cluster; empty for a joining node. Used only if `raft` names no members. */
  readonly initialMembership: Membership
  /** The nodes to contact before a leader is known: every node that may exist. */
  readonly nodeIds: () => readonly NodeId[]
  readonly addresses: readonly NodeAddress[]
  readonly rack: string
  /** Defaults to `both`. */
  readonly role?: NodeRole | undefined
  /**
   * True if the previous incarnation shut down gracefully, so that the disk has everything that it ever acknowledged.
   */
  readonly wasClean: boolean
  /**
   * True if the disk was restored from a backup of one of several nodes, and has not yet seen the cluster begin a new
   * generation.
   */
  readonly isRestored?: boolean
  /** True if the disk has rejoined, and has replicas that the cluster may lack. */
  readonly takesBack?: boolean
}
