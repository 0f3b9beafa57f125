/**
 * What the request handlers ask of the engine beneath them: nodes, topics, and one log per partition. The handlers know nothing
 * of journals, segments or Raft; the engine (`engine/engine.ts`) knows nothing of requests.
 *
 * Every node tells the same of nodes, topics and leaders, each as far as its metadata has come. A partition's log is asked
 * of its leader, and by consumers of a read replica: what others tell of its offsets may be old.
 */

import type { Backups } from '../../backup/backups.ts'
import type { DiskId, LeaderEpoch, NodeId, Offset, SegmentId, TopicId } from '../../base/ids.ts'
import type { Rope } from '../../base/rope.ts'
import type { PartitionId, SealReason, SegmentState } from '../../chain/segment.ts'
import type { Command } from '../../cluster/commands.ts'
import type { NodeAddress } from '../../cluster/metadata.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import type { NodeRole } from '../../cluster/record-tables.ts'
import type { Redundancy } from '../../cluster/redundancy.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { SegmentTransactions } from '../../log/transactions.ts'
import type { ClusterClock } from '../../node/cluster-clock.ts'
import type { TransactionPart } from '../../wire/control-batch.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import type { BrokerConfigStore } from './broker-config-store.ts'
import type { ChangeOutcome } from './change-outcome.ts'
import type { ClusterNote, ClusterProblem, Findings, NodeProblem } from './cluster-findings.ts'
import type { DepartureService, Drain } from './departures.ts'
import type { AskNode } from './peer-api.ts'
import type { SecurityStore } from './security-store.ts'
import type {
  CorruptionReport,
  RecoveryService,
  RelayStore,
  RepairService,
  ReplicaReceiver,
  Sweeping,
  UploadService,
} from './services.ts'

export interface Storage {
  readonly clusterId: string
  readonly nodeId: NodeId
  /** Of this process; what the cluster knows may be behind. */
  readonly incarnation: number
  /** Whether this node may act as a leader at this moment: nobody can have taken over from it. Always true for a node by itself. */
  readonly isLeased: boolean
  /** It has had no lease for longer than an election or a busy moment explains. Left out where there are no leases. */
  readonly isCutOff?: boolean
  /** The time that the cluster goes by, and which nodes' clocks are wrong. A standalone node has none. */
  readonly clusterClock?: ClusterClock | null
  /** The members of the cluster, alive or not, in order of id; this one is among them. A list is never changed afterwards. */
  nodes(): readonly ClusterNode[]
  /**
   * Brings this node's metadata to where Raft's leader was when it was asked. False after a bounded wait without a quorum.
   * True proves more than a lease does, because the controller replaces a leader whose connection broke before its lease is over: no
   * other node had taken over what this node leads now. Always true on a standalone node.
   */
  catchUp(): Promise<boolean>
  /**
   * Calls back after the metadata changed: topics came, grew or went, a partition has another leader or leader epoch, a node came
   * or went. Returns the unsubscriber.
   */
  onChange(listener: () => void): () => void
  /** All topics, in order of name. */
  topics(): readonly Topic[]
  topicByName(name: string): Topic | undefined
  topicById(id: TopicId): Topic | undefined
  /** Resolves when this node knows the topic and its partitions take requests; its outcome is the same for a retry. */
  createTopic(spec: TopicSpec): Promise<CreateOutcome>
  /** Resolves when the topic is gone from the metadata; its files go in the background. */
  deleteTopic(id: TopicId): Promise<KafkaErrorName>
  /**
   * Lets a topic grow to `total` partitions, the new ones on the nodes of `assignments` where it is given. Resolves when they take
   * requests; a retry of the same is refused, not repeated.
   */
  createPartitions(id: TopicId, total: number, assignments?: Assignments): Promise<GrowOutcome>
  /**
   * Gives partitions of a topic other replicas, the preferred leader first; null stops a move that is under way. One outcome each,
   * in order, when the metadata has them; copies follow by themselves, the leader too where it is not among them.
   */
  reassign(id: TopicId, moves: readonly Move[]): Promise<readonly ChangeOutcome[]>
  /** Removes all assignments of a topic. `UNSUPPORTED_VERSION` while a node runs an earlier release. */
  unassign?(id: TopicId): Promise<ChangeOutcome>
  /** Lets each partition of a topic have so many replicas; where and when is the cluster's to choose. Another factor removes its assignments. */
  replicate(id: TopicId, factor: number): Promise<ChangeOutcome>
  /** Hands partitions of a topic over to the node named; one outcome each, in order, when it leads. */
  electLeaders(id: TopicId, elections: readonly Election[]): Promise<readonly ChangeOutcome[]>
  /**
   * Puts `configs`, already validated, in the place of all of a topic's overrides, if it is still at `version`. Durable, and in
   * effect on the open partitions, when it resolves.
   */
  configureTopic(id: TopicId, version: number, configs: ReadonlyMap<string, string>): Promise<KafkaErrorName | 'STALE'>
  /** Before a topic leaves the object store: null when what that has of it can be forgotten, as all nodes know how. */
  whyNoTopicLeavesStore?(): Promise<string | null>
  /** Why no topic can have `tidelog.flush=store`; null where one can. */
  whyNotStored?(): Promise<string | null>
  /** A block of producer ids nobody else ever gets. */
  allocateProducerIds(): Promise<{ readonly first: number; readonly count: number }>
  /** Where the data lies, and the room on that file system. */
  logDirs(): Promise<readonly LogDir[]>
  /** Users, rules and quotas. */
  readonly security: SecurityStore
  readonly brokerConfigs: BrokerConfigStore
  /** The members of the metadata's Raft group, as this node knows them. */
  quorum(): Quorum
  /** Left out where there is no cluster beneath it. */
  readonly health?: Health
  /** Told by the broker how segments are read that this node has no copy of; left out where there are no other nodes. */
  readElsewhere?(others: OtherCopies): void
  /** What other nodes bring here that they have compacted. */
  readonly compactor?: { readonly received: ReplicaReceiver }
  /** What other nodes need from this one to repair a corrupt replica. */
  readonly integrity?: RepairService
  /** Who is told by the controller what to bring into the object store; null where there is none. */
  readonly archive?: {
    readonly uploader: UploadService
    readonly relayObjects?: RelayStore
    readonly problem: string | null
    readonly warning: string | null
    missingObjects?(): readonly NodeProblem[]
  } | null
  readonly diskless?: { reachesStore(volume: string): Promise<boolean> } | null
  /** Left out where there can be neither an object store nor a restore. */
  readonly history?: History
  /** Left out where there is no disk. */
  readonly backups?: Backups
  /** Null without an object store. */
  sweeping?(): Sweeping | null
  /** Left out where there are no other nodes to lose. */
  readonly recovery?: RecoveryService
}

/** What health needs to know beside nodes and partitions. */
export interface Health {
  readonly departures: DepartureService
  /** An internal topic gets so many replicas as soon as there are nodes for them. Until it has, the cluster is not healthy. */
  expectReplicas(topicName: string, replicas: number): void
  /** The replication factor that a topic is about to be given; 0 where it has what it should. */
  replicasDue(topic: Pick<Topic, 'name' | 'replicationFactor'>): number
  /** About the members of the cluster. */
  findings(): Findings
  /** Adds a source of `ownProblems`. */
  addProblems(source: () => readonly NodeProblem[]): void
  /** What only this node knows of. */
  ownProblems(): readonly NodeProblem[]
  /** Adds a source of `ownNotes`. */
  addNotes(source: () => readonly ClusterNote[]): void
  /** The notes that only this node knows of. */
  ownNotes(): readonly ClusterNote[]
  /** The corrupt replicas of this node. */
  ownCorruption(): CorruptionReport
  /** This node started from a backup, and has not yet corrected what the metadata says of its replicas. */
  readonly isRestoring: boolean
  /** Producers of stored topics have waited long for the object store at this node. */
  readonly waitsForStore: boolean
  /** A sentence for each worker thread or background task of this node that does not work. */
  readonly serviceFailures: readonly string[]
  /** Asks all nodes that are up for their corrupt replicas, and for other problems that only they know of. */
  askNodes(): Promise<{
    readonly corruption: CorruptionReport
    readonly nodeProblems: readonly ClusterProblem[]
    readonly nodeNotes: readonly ClusterNote[]
  }>
  /** A command of feature level 10, which a node of an earlier release that is down does not block. */
  proposeRepair(command: Command): Promise<Outcome>
}

/** What came out of an object store, and what is in it. */
export interface History {
  /** Where a partition ended when its cluster was last restored; later where that is deleted by now. Null: it never was. */
  restoredEnd(id: PartitionId): Offset | null
  /**
   * Ends the open segment. True when the store has all of the partition up to there, and would give it back: at once without a store,
   * after any time with one. False when this node stops.
   */
  whenStored(id: PartitionId): Promise<boolean>
}

/** Copies of segments on other nodes. Null where no holder gave anything in time. */
export interface OtherCopies {
  /** Left out where nothing is compacted or uploaded. */
  readonly ask?: AskNode
  /** Of the whole segment at `within`. */
  transactions(id: PartitionId, holders: readonly NodeId[], within: Offset): Promise<SegmentTransactions | null>
  /** With `onRefusal` the caller knows that there is a batch at the offset, and is told the error of each holder that responds without it. */
  read(
    id: PartitionId,
    holders: readonly NodeId[],
    request: ReadRequest,
    onRefusal?: (error: KafkaErrorName) => void,
  ): Promise<CopyRead | null>
  /** In the segment at `within`; a time of null is the highest. */
  find(
    id: PartitionId,
    holders: readonly NodeId[],
    within: Offset,
    timestampMs: number | null,
  ): Promise<FoundRecord | 'nothing' | null>
}

export type CopyRead = Pick<ReadOutcome, 'records'>

export interface TopicSpec {
  readonly name: string
  readonly partitions: number
  readonly replicationFactor: number
  /** Where each partition's replicas lie; chosen by the cluster when left out. */
  readonly assignments?: Assignments
  /** Overrides as given by the client, already validated by `config/topic-settings.ts`. */
  readonly configs: ReadonlyMap<string, string>
}

export type CreateOutcome =
  | { readonly error: 'NONE'; readonly topic: Topic }
  | { readonly error: Exclude<KafkaErrorName, 'NONE'>; readonly message: string }

export type GrowOutcome = ChangeOutcome

/** Of each partition its replicas, the preferred leader first. */
export type Assignments = readonly (readonly NodeId[])[]

export interface Move {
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
  /** Left out where there is no disk. */
  readonly diskId?: DiskId
  /** Its newest process that is known: each has a higher number than those before. */
  readonly incarnation: number
  readonly rack: string | null
  /** The highest that its program knows. */
  readonly featureLevel?: number
  /** Left out for both. */
  readonly role?: NodeRole
  /** Left out for a node that stays. */
  readonly state?: Drain['state']
  /**
   * Where its listeners are reached, as it registered them. Empty for a node that never had peers: its clients are told the
   * address by which they came.
   */
  readonly addresses: readonly NodeAddress[]
}

export interface LogDir {
  readonly path: string
  readonly totalBytes: number
  readonly usableBytes: number
}

export interface Quorum {
  /** The cluster's controller; -1 where none is known. */
  readonly leaderId: NodeId
  readonly leaderEpoch: number
  /** The last entry of the metadata's log that is committed. */
  readonly highWatermark: number
  readonly voters: readonly QuorumMember[]
  readonly observers: readonly QuorumMember[]
}

export interface QuorumMember {
  readonly nodeId: NodeId
  /** Of the node's disk: 32 hex digits. */
  readonly directoryId: DiskId
  readonly logEndOffset: number
  /** Wall times as the leader knows them; of the leader itself, now. -1 where nothing is known. */
  readonly lastFetchMs: number
  readonly lastCaughtUpMs: number
  /** Of an observer: the voters are enough, and it does not wait to become one. */
  readonly staysLearner?: boolean
}

export interface Topic {
  readonly id: TopicId
  readonly name: string
  /** Rises with every change of its configs and of its number of partitions. */
  readonly version: number
  /** One of Kafka's own (`config/topic-names.ts`): clients neither write nor delete it. */
  readonly internal: boolean
  readonly configs: ReadonlyMap<string, string>
  readonly settings: TopicSettings
  /** Replicas that its partitions are to have, now or when there are nodes enough. */
  readonly replicationFactor: number
  readonly partitions: readonly PartitionStore[]
}

/** The same object as long as its topic is there, whoever leads it. */
export interface PartitionStore {
  readonly topicId: TopicId
  readonly index: number
  /** -1 where there is none: nobody can write, and nobody knows the end. */
  readonly leader: NodeId
  /** Rises with every change of the leader, and when the same node leads again after it was gone. */
  readonly leaderEpoch: LeaderEpoch
  /** Who has copies or is to have them: first those that shall stay, the preferred leader at their head. */
  readonly replicas: readonly NodeId[]
  /** Replicas that are up and lack no retained segment. The leader need not be one: it reads what it lacks from other nodes. */
  readonly inSyncReplicas: readonly NodeId[]
  /** The replicas that really exist, over all retained segments. */
  readonly redundancy: Redundancy
  /** The nodes that it was assigned to, the preferred leader first; empty where the cluster chooses. */
  readonly assignment?: readonly NodeId[]
  /** Of `replicas`, those that come and those that go, while the partition is being moved; null otherwise. */
  readonly move: { readonly adding: readonly NodeId[]; readonly removing: readonly NodeId[] } | null
  /** False where this node leads and does not know yet how far the log reaches. What is asked of offsets is put off. */
  readonly isReady: boolean
  /** No other node can have taken it over, even if this node has no lease: it is standalone, or leads with the only replica. */
  readonly isIrreplaceable: boolean
  /** A former leader that lost its connection may still hold its lease, and act as the leader. Left out where there are no leases. */
  readonly mayHaveRival?: boolean
  /** Its newest segment is diskless. */
  readonly isStored?: boolean
  /** Counts bytes that a client of that zone has produced, for the balancer. */
  noteZone?(zone: string, bytes: number): void
  /** This node is a follower that may serve consumers. Left out where there are no followers. */
  readonly isReadReplica?: boolean
  /** On a follower whose last stable offset is null: tries to find it out. */
  learnStableOffset?(): Promise<void>
  /** On the leader: the followers that may serve a consumer at this offset. */
  readReplicas?(from: Offset): readonly NodeId[]
  readonly logStartOffset: Offset
  /** Everything below is acknowledged durable and may be read. */
  readonly highWatermark: Offset
  /**
   * Below it every transaction has ended, and its marker is committed; at most the high watermark. What a reader with
   * read_committed may see. Null where this node does not know what transactions are open: OFFSET_NOT_AVAILABLE.
   */
  readonly lastStableOffset: Offset | null
  /** Where the next batch goes: behind all that was given offsets, durable or not. */
  readonly logEndOffset: Offset
  /** The length of its segments, with what is not flushed to their files yet. */
  readonly storedBytes: number
  /** Null where sealed segments do not go to the object store. */
  readonly tiers: Tiers | null
  /** Since the node's start. Reads of our own, of the groups' offsets, are among what went out. */
  readonly traffic: Traffic
  /** The chain, the oldest first. */
  segments(): readonly SegmentFacts[]
  /** When a record was written, at least about: null where there is none, or nobody knows. */
  timeOf(offset: Offset): Promise<number | null>
  /**
   * Where the newest leader epoch at or below `epoch` ends, and which that is. Of one that is older than all that is left:
   * itself, and where the oldest begins. -1 and -1 for one that has not been yet.
   */
  endOfEpoch(epoch: number): EpochEnd
  /** The leader epoch of the record at an offset; -1 where there is none. At the log's end, the epoch of what comes next. */
  epochOf(offset: Offset): LeaderEpoch | -1
  /** The idempotent producers whose sequences are known, in order of their latest batch. */
  producers(): readonly ActiveProducer[]
  /**
   * Appends one batch whose header and CRC the handler has checked (`wire/validate-batch.ts`); sequence, epoch, space and
   * the topic's state are checked here. Offsets are given out in the order of the calls. Resolves when the batch is as
   * durable as `acks` and the topic ask for; the rope's bytes belong to the log from the call on.
   *
   * When this node ceases to lead, what is under way ends with NOT_LEADER_OR_FOLLOWER, written or not; nothing of it is written
   * under a later leader epoch of this node.
   */
  append(batch: Batch, acks: Acks): Promise<AppendOutcome>
  /**
   * Appends the control batch that ends a producer's transaction here. Refuses lower epochs (INVALID_PRODUCER_EPOCH) and older
   * coordinators (TRANSACTION_COORDINATOR_FENCED). Resolves when committed.
   */
  appendMarker(marker: TransactionMarker): Promise<AppendOutcome>
  /** What this partition knows of a producer's open transaction; null: none is open. */
  openTransaction(producerId: number): OpenTransaction | null
  /** Of this node's own copy of the segment at `within`; null where it has none that is whole. */
  transactionsIn(within: Offset): Promise<SegmentTransactions | null>
  /** False where surely none was aborted that has a record at or right behind `from`: then `abortedIn` need not be asked. */
  mayHaveAborted(from: Offset): boolean
  /** Aborted transactions with records in [from, to), in order of their first offset: the list that Fetch 4+ carries. */
  abortedIn(from: Offset, to: Offset): Promise<readonly AbortedTransaction[]>
  /** Reads whole batches from `from` on. At least one batch comes back, however large, when `minOne` is set and there is one. */
  read(request: ReadRequest): Promise<ReadOutcome> | ReadOutcome
  /**
   * The first record whose timestamp is at least `timestampMs`, below the high watermark. `within`: of this node's copy of the segment
   * at that offset alone.
   */
  findByTime(timestampMs: number, within?: Offset): Promise<FoundRecord | null>
  /**
   * An offset at or before the first record of that time or later, from the index alone; null if no record is that late. Unlike
   * `findByTime` it believes the times in batch headers. Left out where there is no index.
   */
  offsetNearTime?(timestampMs: number): Promise<Offset | null>
  /** The record with the highest timestamp below the high watermark; the first of equals. */
  findMaxTimestamp(within?: Offset): Promise<FoundRecord | null>
  /** Moves the log start; resolves when the move is durable. */
  deleteRecords(before: Offset): Promise<{ readonly error: KafkaErrorName; readonly logStartOffset: Offset }>
  /**
   * Calls back whenever there may be more to read, the log start moved, the partition has another leader or leader epoch, or went
   * away. Returns the unsubscriber.
   */
  onChange(listener: () => void): () => void
}

export interface Tiers {
  /** All from here on is on this node's disk. */
  readonly localStart: Offset
  /** Behind the last record that the store has; null while it has none. */
  readonly storedEnd: Offset | null
}

export interface Traffic {
  readonly recordsIn: number
  readonly bytesIn: number
  readonly bytesOut: number
}

/** A segment, for people. */
export interface SegmentFacts {
  readonly id: SegmentId
  readonly base: Offset
  /** Null until it is sealed. */
  readonly end: Offset | null
  readonly state: SegmentState
  readonly writer: NodeId
  readonly writeEpoch: number
  readonly bytes: number
  /** -1 where it has no records. */
  readonly maxTimestamp: number
  readonly createdAtMs: number
  readonly sealReason: SealReason
  readonly place: SegmentPlace
  /** Nodes whose disks have it; of a sealed one, whole. */
  readonly copies: readonly NodeId[]
}

/** Where a segment's records lie: `both` are all of it on disks, and all of it in the object store. */
export type SegmentPlace = 'disk' | 'both' | 'store'

export interface EpochEnd {
  readonly epoch: number
  readonly endOffset: number
}

export interface ActiveProducer {
  readonly producerId: number
  readonly producerEpoch: number
  readonly lastSequence: number
  /** Behind the batch that has it; null where there is none in this epoch. */
  readonly end: Offset | null
  readonly lastTimestampMs: number
  /** Of the coordinator that ended its latest transaction; -1 where none has. */
  readonly coordinatorEpoch: number
  /** Where its open transaction begins; -1 where none is open. */
  readonly transactionStart: Offset | -1
}

export interface OpenTransaction {
  readonly producerEpoch: number
  readonly firstOffset: Offset
}

export interface AbortedTransaction {
  readonly producerId: number
  readonly firstOffset: Offset
}

export interface TransactionMarker {
  readonly producerId: number
  readonly producerEpoch: number
  readonly coordinatorEpoch: number
  readonly isCommit: boolean
  /**
   * The transaction's `transaction.version`. With 2 its records have lower epochs than its marker, so that a marker that comes late
   * cannot end the next one. 1 when left out.
   */
  readonly transactionVersion?: number
}

/** 0: nobody waits. 1: this node's disk. -1: the acknowledgement quorum. */
export type Acks = 0 | 1 | -1

export interface Batch {
  readonly header: BatchHeader
  readonly bytes: Rope
  /** Of a transaction with `transaction.version` 2. */
  readonly isOfOwnEpoch?: boolean
  /** Of a marker that this broker has made; else the batch tells. */
  readonly transaction?: TransactionPart
  /** When its producer is answered at the latest, by the monotonic clock: it does not wait for room for longer. */
  readonly untilMs?: number
  /** Among the batches of its connection, whose order it keeps. */
  readonly place?: BatchOrder | null
}

/** Keeps the batches of one connection in order across retriable errors. */
export interface BatchOrder {
  /** The same for all batches of the connection. `mayWait`: for a commit that it shares with later batches. */
  readonly order: { readonly id: number; readonly mayWait?: boolean }
  /** The error that the batch gets because an earlier one got it; null if it may be appended. */
  readonly refusal: Refused | null
  /** Must be called at the moment of a refusal, before a later batch can be appended. */
  refused(refusal: Refused): void
}

export type AppendOutcome =
  | {
      readonly error: 'NONE'
      readonly baseOffset: Offset
      /** -1 when the topic keeps the producer's timestamps. */
      readonly logAppendTimeMs: number
      readonly logStartOffset: Offset
    }
  | {
      readonly error: Exclude<KafkaErrorName, 'NONE'>
      readonly message: string
      /** The records that the batch was refused for, by their index in it; left out where it is the batch as a whole. */
      readonly recordErrors?: readonly RecordError[]
      /** The batch is certainly not in the log, and the cause should pass: a broker may send it again. */
      readonly mayResend?: boolean
    }

export interface RecordError {
  readonly batchIndex: number
  readonly batchIndexErrorMessage: string
}

export interface ReadRequest {
  readonly from: Offset
  /** Nothing from here on, where it is read from this node's disk; elsewhere more may come. */
  readonly to?: Offset
  readonly bytesMax: number
  readonly minOne: boolean
  /** The records are handed on, and nobody looks at them: they may be `RecordsInFile`. */
  readonly isUnseen?: boolean
  /** The broker only wants the batch's header, so the read is no traffic. */
  readonly isLookup?: boolean
  /** Another node wants what this one has itself. */
  readonly isOfCopy?: boolean
  /** What all reads of one fetch have waited for the object store together; each adds to it. */
  readonly patience?: { spentMs: number }
}

export interface ReadOutcome {
  /**
   * NONE, OFFSET_OUT_OF_RANGE, CORRUPT_MESSAGE, KAFKA_STORAGE_ERROR, UNKNOWN_TOPIC_OR_PARTITION (deleted meanwhile),
   * NOT_LEADER_OR_FOLLOWER, OFFSET_NOT_AVAILABLE (committed, and this node does not know it yet).
   */
  readonly error: KafkaErrorName
  /** Whole batches; the first may start below `from` (the client filters). Empty when `from` is the high watermark. */
  readonly records: Rope
  readonly highWatermark: Offset
  readonly logStartOffset: Offset
  /** There is more at `from`, and the object store has not given it yet: the next read may find it. */
  readonly isLate?: boolean
  /** Of a compacted topic: whether compaction has replaced these records since. The partition may then not know which of them were aborted. */
  readonly isReplaced?: () => boolean
  /**
   * Called once when `records` are not looked at any more, so that their memory is used again. To forget it does no harm but
   * to leave that memory to the garbage collector.
   */
  readonly release?: (() => void) | undefined
}

export interface FoundRecord {
  readonly offset: Offset
  readonly timestampMs: number
  readonly leaderEpoch: LeaderEpoch
}

export type Refused = Exclude<AppendOutcome, { readonly error: 'NONE' }>
