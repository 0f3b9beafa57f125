/**
 * The world as a node of a cluster needs it. Production and the simulator each bring their own: clock, chance, sockets and disk
 * are theirs, everything between is `node.ts`.
 */
import type { NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'
import type { ChainEffect, ChainEvent, ChainRecord, RestoredSegment } from '../chain/events.ts'
import type { Peer } from '../chain/messages.ts'
import type { Partition, PartitionId } from '../chain/segment.ts'
import type { ChainSettings } from '../chain/settings.ts'
import type { SegmentStore } from '../chain/store.ts'
import type { Space } from '../cluster/control/disk-relief.ts'
import type { GrantorEffect, LivenessSettings } from '../cluster/control/liveness.ts'
import type { BalanceStatus, TrafficCounters } from '../cluster/control/load-reports.ts'
import type { ControllerSettings } from '../cluster/control/round.ts'
import type { NodeAddress } from '../cluster/metadata.ts'
import type { NodeRole } from '../cluster/record-tables.ts'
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
  /** The same as `clock`, where that is compared with the other nodes' clocks. */
  readonly clusterClock?: ClusterClock | null
  readonly random: Random
  readonly network: Network<PeerMessage>
  readonly store: NodeStore
  readonly hooks: NodeHooks
  /** The bytes that clients have produced to a partition and fetched from it here so far; always the same object. */
  readonly trafficOf?: (partition: PartitionId) => TrafficCounters | undefined
  /** Sees what the cores do. Production has none. */
  readonly observer?: NodeObserver
}

export type RaftSave = Extract<RaftEffect, { do: 'persist' | 'saveSnapshot' }>

/**
 * Which disk this is, and which boots of the node it knows of: `attempted` is on the disk before the cluster is asked to register
 * that boot, `confirmed` afterwards.
 */
export interface BootIdentity {
  readonly nodeId: NodeId
  readonly diskId: Peer['diskId']
  readonly confirmed: number
  readonly attempted: number
}

/**
 * The node's disk. Nothing here waits: when something is durable, the node is told (`raftSaved`, `written`, `identitySaved`),
 * never from within the call that asked for it. Each of the three kinds becomes durable in its own order, and says nothing of
 * the other two. A store that cannot keep something tells whoever runs the node, who ends it.
 */
export interface NodeStore extends SegmentStore {
  /** What Raft must not forget. After `replacesLog` no entry that was saved before may come back, be it below or above. */
  saveRaft(save: RaftSave): void
  /** The segments' records, numbered 1, 2, 3 …; they are visible to the questions of `SegmentStore` at once. */
  write(write: number, record: ChainRecord): void
  saveIdentity(identity: BootIdentity): void
  /** It waits for room on its disk: others send it nothing new while they can do without. */
  readonly isFull: boolean
  /** The last group of its journal that is synced. It never goes back, over restarts too. Left out where there is no such number. */
  readonly durableGroup?: number
  /** Its journal commits at intervals now. Left out for no. */
  readonly isPaced?: boolean
  /** Of its disk, some seconds ago. Null or left out where that is not known. */
  readonly space?: Space | null
  /** Whether files are left of a copy that was dropped; of any copy of a topic. */
  hasFiles(segment: SegmentId): boolean
  hasFilesOf(topicId: TopicId): boolean
  /** Copies that compaction made here, and that the record names from now on. Left out where there are none. */
  adopt?(partition: PartitionId, record: Partition | null): readonly RestoredSegment[]
  /** What the disk held of segments when the node started. Asked once, when the cluster knows this boot. */
  restored(): readonly RestoredSegment[]
}

/** What the rest of the process hears. Called between two steps of the cores, so that all of the node may be asked and told. */
export interface NodeHooks {
  /** The cluster knows this boot: `chain` is there, and the node takes part. */
  readonly onRegistered?: () => void
  /** Only with `takesBack`: the metadata is current. The chain begins when `Node.tookBack` is called. */
  readonly onTakeBack?: () => void
  /** The metadata has changed: these topics were made, altered or deleted, or partitions of them were. Null: anything may have. */
  readonly onTopics?: (changed: ReadonlySet<TopicId> | null) => void
  /** Entries of the metadata's log were applied. */
  readonly onApplied?: () => void
  /** The start found something of these, and the cluster has no such topics: it goes now. */
  readonly onUnknown?: (partitions: readonly PartitionId[]) => void
  /** There may be fewer users than before: who has logged in as one of them must go. */
  readonly onUsersGone?: () => void
  /** Readers of this partition may see more, at this node. */
  readonly onReadable?: (partition: PartitionId, highWatermark: Offset) => void
  /** The Raft leader is another one, or none that this node knows. */
  readonly onLeader?: (leader: NodeId | null) => void
  /** The controller has told how the load is spread; about once a second. */
  readonly onBalance?: (status: BalanceStatus) => void
  /** Others vote than before, or are to. */
  readonly onMembership?: () => void
  /**
   * The node goes on as another boot than the one that it introduced itself as: connections made as `peer` was before are to be
   * made anew. Only a new disk under the id of a node that was there before comes to this.
   */
  readonly onRenamed?: (peer: Peer) => void
  /**
   * The node has stopped and answers nothing more: something that must never be, a refused registration among it. `cause`: what was
   * thrown, if it was.
   */
  readonly onHalt: (sentence: string, cause?: unknown) => void
}

/** For a witness; called right where it happens. It must change nothing. */
export interface NodeObserver {
  readonly onRaftSend: (message: RaftMessage) => void
  readonly onRole: (role: Role, term: number) => void
  /** Before it is applied. */
  readonly onEntry: (entry: RaftEntry) => void
  readonly onRestore: () => void
  readonly onChainStart: (restored: readonly RestoredSegment[]) => void
  /** Before the effects are performed. */
  readonly onChainStep: (event: ChainEvent, effects: readonly ChainEffect[]) => void
  readonly onLeaseOver: (lease: GrantorEffect) => void
  readonly trace: (line: () => string) => void
}

export interface NodeSettings {
  readonly raft: RaftSettings
  readonly chain: ChainSettings
  readonly liveness: LivenessSettings
  readonly controller: ControllerSettings
  /** How often the cores are told the time while this node has others around it. */
  readonly tickMs: number
  readonly raftTickMs: number
  /** Between two looks of the Raft leader at everything. */
  readonly controlMs: number
  /** A command without an answer is asked for again after this. */
  readonly proposeTimeoutMs: number
  /** Entries of the metadata's log between two snapshots; 0: only `saveSnapshot` takes any. */
  readonly snapshotEntries: number
}

/** What a node begins with. */
export interface NodeStart {
  readonly settings: NodeSettings
  readonly identity: BootIdentity
  /** What the disk has of Raft's. */
  readonly raft: RaftOptions['restored']
  /** A founder's cluster; empty for a node that is to be let in. Counts where `raft` names no members. */
  readonly initialMembership: Membership
  /** Whom to ask before a leader is known: every node that there may be. */
  readonly nodeIds: () => readonly NodeId[]
  readonly addresses: readonly NodeAddress[]
  readonly rack: string
  /** Left out for `both`. */
  readonly role?: NodeRole | undefined
  /** The life before this one ended in order, and the disk has all that it ever acknowledged. */
  readonly wasClean: boolean
  /** The disk is a backup of one of several nodes, and has not seen the cluster begin a new life yet. */
  readonly isRestored?: boolean
  /** The disk has rejoined, and has replicas that the cluster may lack. */
  readonly takesBack?: boolean
}
