/**
 * The interface between the request handlers and the engine: nodes, topics, and one log per partition. The handlers
 * know nothing of journals, segments or Raft; the engine (`engine/engine.ts`) knows nothing of requests.
 *
 * Every node reports the same nodes, topics and leaders, except that its metadata may lag. Requests for a partition's
 * log go to its leader, or for consumers also to a read replica. Offsets reported by other nodes may be stale.
 */

import type { DiskId, NodeId, Offset, TopicId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { NodeAddress } from '../../cluster/state/nodes.ts'
import type { NodeRole } from '../../cluster/state/record-schemas.ts'
import type { SharedConfig } from '../../config/shared-configs.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { FailureSources } from '../../io/lifetime.ts'
import type { SegmentTransactions } from '../../log/producers/transactions.ts'
import type { ClusterClock } from '../../node/cluster-clock.ts'
import type { BackupService } from '../../restore/backup/backups.ts'
import type { RecoveryService, RestoreService } from '../../restore/requests.ts'
import type { ClusterNote, ClusterProblem, Findings, NodeProblem } from '../../wire/internal/cluster-findings.ts'
import type { AskNode } from '../../wire/internal/peer-api.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { BrokerConfigApi } from './broker-config-api.ts'
import type { ChangeOutcome } from './change-outcome.ts'
import type { DepartureService, Drain } from './departures.ts'
import type { Features } from './features.ts'
import type { GroupConfigApi } from './group-config-api.ts'
import type { Holds } from './holds.ts'
import type { MetadataApi } from './metadata-api.ts'
import type { FoundRecord, PartitionApi, ReadOutcome, ReadRequest } from './partition-api.ts'
import type { SecurityApi } from './security-api.ts'
import type {
  CorruptionReport,
  Erasure,
  LostObjects,
  RelayApi,
  RepairService,
  ReplicaReceiver,
  Sweeping,
  UploadService,
} from './services.ts'
import type { TableStore } from './table-store.ts'

export interface Storage {
  readonly clusterId: string
  readonly nodeId: NodeId
  /** The incarnation of this process. The cluster metadata may still have an older one. */
  readonly incarnation: number
  /**
   * Whether this node holds a lease and may act as a leader now, because no other node can have taken over. Always true
   * on a standalone broker.
   */
  readonly isLeased: boolean
  /** The time since this node's lease expired. 0 while it has one, and before its first. */
  readonly leaselessMs: number
  /**
   * Whether this node seems partitioned from the cluster: its lease expired longer ago than an election or a short
   * overload explains.
   */
  readonly isCutOff: boolean
  /** Whether this node is much slower than the others or keeps failing, so that it should not lead. */
  readonly isSick: boolean
  /** The cluster's agreed time, and which nodes' clocks are wrong. A standalone broker has none. */
  readonly clusterClock: ClusterClock | null
  /** All nodes of the cluster, up or down, ordered by id and including this one. A returned list is never modified. */
  nodes(): readonly ClusterNode[]
  /**
   * Brings this node's metadata up to the Raft leader's state at the time of the call. Returns false after a bounded
   * wait without a quorum. Always true on a standalone broker.
   *
   * True proves that no other node had taken over the partitions that this node leads. A lease does not prove this,
   * because the controller replaces a disconnected leader without waiting for its lease to expire.
   */
  catchUp(): Promise<boolean>
  /**
   * Calls `listener` after a metadata change: a topic was created, grown, configured or deleted, a partition's leader or leader
   * epoch changed, or a node joined or left. Returns a function that unsubscribes.
   */
  onChange(listener: (changed: ChangedTopics) => void): () => void
  /** All topics, in order of name. The list and its topics stay the same objects while only partitions change. */
  topics(): readonly Topic[]
  topicByName(name: string): Topic | undefined
  /** The name of another topic that differs from `name` only in dots and underscores. */
  collidingName(name: string): string | undefined
  topicById(id: TopicId): Topic | undefined
  /** Resolves when this node knows the topic and its partitions accept requests. A retry gets the same outcome. */
  createTopic(spec: TopicSpec): Promise<CreateOutcome>
  /** Resolves when the topic is removed from the metadata. Its files are deleted in the background. */
  deleteTopic(id: TopicId): Promise<KafkaErrorName>
  /**
   * Grows a topic to `total` partitions, placing the new ones by `assignments` if given. Resolves when they accept
   * requests. A retry of the same change is refused, not applied twice.
   */
  createPartitions(id: TopicId, total: number, assignments?: Assignments): Promise<GrowOutcome>
  /**
   * Reassigns partitions of a topic. Each move lists the new replicas, preferred leader first, or null to cancel a
   * reassignment in progress. Resolves with one outcome for each move once the metadata has them. The data then moves
   * in the background, and so does leadership if the leader is not a new replica.
   */
  reassign(id: TopicId, moves: readonly PartitionReassignment[]): Promise<readonly ChangeOutcome[]>
  /**
   * Removes a topic's explicit replica assignments. Fails with `UNSUPPORTED_VERSION` while a node runs an earlier
   * release.
   */
  unassign(id: TopicId): Promise<ChangeOutcome>
  /**
   * Sets a topic's replication factor. The cluster chooses where and when replicas are added or removed. Changing the
   * factor removes the topic's assignments.
   */
  replicate(id: TopicId, factor: number): Promise<ChangeOutcome>
  /**
   * Transfers the leadership of partitions to the named nodes. Resolves with one outcome for each election, in order,
   * once those nodes lead.
   */
  electLeaders(id: TopicId, elections: readonly Election[]): Promise<readonly ChangeOutcome[]>
  /**
   * Replaces all of a topic's config overrides with the already validated `configs`, if the topic is still at
   * `version`. When this resolves, the change is durable and in effect on the open partitions.
   */
  configureTopic(id: TopicId, version: number, configs: ReadonlyMap<string, string>): Promise<KafkaErrorName | 'STALE'>
  /** Returns why diskless topics (`tidelog.flush=store`) are not possible in this cluster, or null if they are. */
  whyNotStored(): Promise<string | null>
  /** Allocates a block of producer ids that is never given out again. */
  allocateProducerIds(): Promise<{ readonly first: number; readonly count: number }>
  /** The data directory, with the capacity and free space of its file system. */
  logDirs(): Promise<readonly LogDir[]>
  /** Users, ACLs and quotas. */
  readonly security: SecurityApi
  readonly metadata: MetadataApi
  readonly features: Features
  readonly brokerConfigs: BrokerConfigApi
  /** After a restore, no record, committed offset or transactional id is deleted by age for a while. */
  readonly isRetentionPaused: boolean
  readonly groupConfigs: GroupConfigApi
  /** The members of the metadata's Raft group, as this node knows them. */
  quorum(): Quorum
  readonly health: Health
  readonly holds: Holds
  /** The broker calls this to supply the way to read segments of which this node has no replica. */
  readRemotely(others: RemoteReplicas): void
  /** Receives the segments that other nodes have compacted. */
  readonly compactor: { readonly received: ReplicaReceiver }
  /** Serves the requests of other nodes that are repairing a corrupt replica. */
  readonly integrity: RepairService
  /** Null if this engine erases nothing. */
  readonly erasure: Erasure | null
  /** Tiered storage, including the uploader that takes the controller's upload orders. Null without an object store. */
  readonly tiering: {
    readonly uploader: UploadService
    readonly relayObjects: RelayApi
    readonly tables: TableStore
    readonly problem: string | null
    readonly warning: string | null
    missingObjects(): readonly NodeProblem[]
    lostObjects(partitions: readonly PartitionId[], isStopped: boolean): Promise<readonly LostObjects[]>
  } | null
  /** Null without an object store. */
  readonly diskless: { reachesStore(volume: string): Promise<boolean> } | null
  readonly history: History
  readonly backups: BackupService
  /** Null without an object store. */
  sweeping(): Sweeping | null
  readonly recovery: RecoveryService
  readonly restore: RestoreService
}

/**
 * The topics that a metadata change affects; null if it may affect all. Thousands of changes can follow each other, so
 * a listener checks only these topics, or postpones its scan.
 */
export type ChangedTopics = ReadonlySet<TopicId> | null

/** The inputs of the health report other than nodes and partitions. */
export interface Health {
  readonly departures: DepartureService
  /**
   * Declares the replication factor that an internal topic gets once there are enough nodes. Until the topic has it,
   * the cluster is not healthy.
   */
  expectReplicas(topicName: string, replicas: number): void
  /** The replication factor that a topic is about to be given; 0 if no change is due. */
  replicasDue(topic: Pick<Topic, 'name' | 'replicationFactor'>): number
  /** The health report's problems and warnings (notes) about the cluster's nodes. */
  findings(): Findings
  /** Registers a function whose results `ownProblems` includes. */
  addProblems(source: () => readonly NodeProblem[]): void
  /** Problems that only this node knows of. */
  ownProblems(): readonly NodeProblem[]
  /** Registers a function whose results `ownNotes` includes. */
  addNotes(source: () => readonly ClusterNote[]): void
  /** Warnings that leave the cluster healthy, and that only this node knows of. */
  ownNotes(): readonly ClusterNote[]
  /** This node's disks that have stopped responding. A journal inside the data directory counts as `data`. */
  readonly hungDisks: readonly ('data' | 'journal')[]
  /** The corrupt replicas of this node. */
  ownCorruption(): CorruptionReport
  /** True if this node started from a backup and the metadata may still list replicas that the backup lacks. */
  readonly isRestoring: boolean
  /** Whether producers of diskless topics have waited a long time for the object store on this node. */
  readonly waitsForStore: boolean
  readonly failureSources: FailureSources
  /** The error messages of `failureSources`: those of this node's failing worker threads and background tasks. */
  readonly serviceFailures: readonly string[]
  readonly sharedConfigs: readonly SharedConfig[]
  /** Asks all nodes that are up for their corrupt replicas, and for other problems that only they know of. */
  askNodes(): Promise<{
    readonly corruption: CorruptionReport
    readonly nodeProblems: readonly ClusterProblem[]
    readonly nodeNotes: readonly ClusterNote[]
  }>
}

/**
 * Reports how much of a partition the last restore from the object store recovered, and waits until a future restore
 * would recover newer records.
 */
export interface History {
  /**
   * The partition's end offset at the cluster's last restore, or a later offset if that part of the log has since been
   * deleted. Null if the cluster was never restored.
   */
  restoredEnd(id: PartitionId): Offset | null
  /** Where the partition continued after the cluster's last restore from backups, or its last recovery. */
  generationStart?(id: PartitionId): Offset | null
  /**
   * Seals the open segment and waits, without a timeout, until a restore from the object store would recover the
   * partition up to that segment's end. Returns true then, or immediately without an object store. Returns false if
   * this node stops or loses the leadership.
   */
  whenStored(id: PartitionId): Promise<boolean>
}

/** Reads segment replicas on other nodes. Each method returns null if none of `holders` supplied a result in time. */
export interface RemoteReplicas {
  /** Sends a request to another node. Omitted if no segments are compacted or uploaded. */
  readonly ask?: AskNode
  /** The transactions of the whole segment that contains the offset `within`. */
  transactions(id: PartitionId, holders: readonly NodeId[], within: Offset): Promise<SegmentTransactions | null>
  /**
   * Pass `onRefusal` if a batch is known to exist at the offset. The callback receives the error of each node in
   * `holders` that responds without that batch.
   */
  read(
    id: PartitionId,
    holders: readonly NodeId[],
    request: ReadRequest,
    onRefusal?: (error: KafkaErrorName) => void,
  ): Promise<ReplicaRead | null>
  /**
   * Finds a record by timestamp in the segment that contains the offset `within`. A null timestamp finds the highest
   * one.
   */
  find(
    id: PartitionId,
    holders: readonly NodeId[],
    within: Offset,
    timestampMs: number | null,
  ): Promise<FoundRecord | 'nothing' | null>
}

export type ReplicaRead = Pick<ReadOutcome, 'records'>

export interface TopicSpec {
  /** Random by default. Only the reset of an embedded broker creates a topic again under its id. */
  readonly id?: TopicId | undefined
  readonly name: string
  readonly partitions: number
  readonly replicationFactor: number
  /** The replicas of each partition. If omitted, the cluster chooses them. */
  readonly assignments?: Assignments
  /** Overrides as given by the client, already validated by `config/topic-settings.ts`. */
  readonly configs: ReadonlyMap<string, string>
}

export type CreateOutcome =
  | { readonly error: 'NONE'; readonly topic: Topic }
  | { readonly error: Exclude<KafkaErrorName, 'NONE'>; readonly message: string }

export type GrowOutcome = ChangeOutcome

/** The replicas of each partition, preferred leader first. */
export type Assignments = readonly (readonly NodeId[])[]

export interface PartitionReassignment {
  readonly partition: number
  readonly replicas: readonly NodeId[] | null
}

export interface Election {
  readonly partition: number
  readonly leader: NodeId
}

export interface ClusterNode {
  readonly nodeId: NodeId
  readonly isUp: boolean
  readonly diskId: DiskId
  /** The node's latest known incarnation. The number rises with each start of its process. */
  readonly incarnation: number
  readonly rack: string | null
  /** Omitted for a node that is both a broker and a storage node. */
  readonly role?: NodeRole
  /** Omitted unless the node is draining or lost. */
  readonly state?: Drain['state']
  /**
   * The listener addresses that the node registered. Empty for a node that never had peers, which advertises to each
   * client the address that the client connected to.
   */
  readonly addresses: readonly NodeAddress[]
}

export interface LogDir {
  readonly path: string
  readonly totalBytes: number
  readonly usableBytes: number
}

export interface Quorum {
  /** The cluster's controller; -1 if none is known. */
  readonly leaderId: NodeId
  readonly leaderEpoch: number
  /** The index of the last committed entry of the metadata log. */
  readonly highWatermark: number
  readonly voters: readonly QuorumMember[]
  readonly observers: readonly QuorumMember[]
}

export interface QuorumMember {
  readonly nodeId: NodeId
  /** The id of the node's disk: 32 hex digits. */
  readonly directoryId: DiskId
  readonly logEndOffset: number
  /**
   * `lastFetchMs` and `lastCaughtUpMs` are wall clock times as the Raft leader knows them: the current time for the
   * leader itself, and -1 if unknown.
   */
  readonly lastFetchMs: number
  readonly lastCaughtUpMs: number
  /** True for an observer that is not waiting to become a voter, because there are enough voters. */
  readonly staysLearner?: boolean
}

export interface Topic {
  readonly id: TopicId
  readonly name: string
  /** Rises with every change of the topic's configs or number of partitions. */
  readonly version: number
  /**
   * Whether this is one of Kafka's internal topics (`config/topic-names.ts`), which clients can neither write nor
   * delete.
   */
  readonly internal: boolean
  readonly configs: ReadonlyMap<string, string>
  readonly settings: TopicSettings
  /** The target number of replicas for each partition, reached once there are enough nodes. */
  readonly replicationFactor: number
  readonly partitions: readonly PartitionApi[]
  /** Returns why the topic's tenant may store no more records, or null if it may. */
  readonly whyFull: () => string | null
  /** The stored bytes of the topic's tenant as a share of its limit. 0 without a limit. */
  readonly fullness: () => number
}

export type * from './partition-api.ts'
