/** What the broker's internal requests need from the engine's background services: compaction, repair, tiered storage and health. */
import type { DiskId, NodeId, Offset, SegmentId } from '../../base/ids.ts'
import type { Rope } from '../../base/rope.ts'
import type { PartitionId, Segment } from '../../chain/segment.ts'
import type { SealBody } from '../../log/segments/seal-file.ts'
import type { Staged } from '../../node/staged-replicas.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'

/** What a coordinator needs to erase the outdated records of its log in time. */
export interface Erasure {
  /** How long the coordinator may wait before it erases an outdated record. */
  readonly waitMs: number
  readonly checkMs: number
  /**
   * `sinceMs` returns the monotonic time before which the log has nothing to erase, or Infinity. Returns a function that
   * ends the tracking.
   */
  track(sinceMs: () => number): () => void
}

/** The sweep that deletes orphaned objects. Exists only on an engine with an object store. */
export interface Sweeping {
  readonly isLeader: boolean
  readonly figures: SweepFigures
  goOn(): void
}

/**
 * The object store through which relayed requests and responses cross availability zones. Its objects are kept for a
 * minute.
 */
export interface RelayApi {
  readonly limits: {
    /**
     * The interval between two uploads of a relay object. An object that reaches its maximum size is uploaded sooner.
     */
    readonly intervalMs: number
    readonly objectBytesMin: number
    readonly objectBytesMax: number
    /** A relay object carries data for a node only if that node's part has at least this many bytes. */
    readonly partBytesMin: number
  }
  /** Resolves to the key of the new object. */
  put(body: Rope): Promise<string>
  get(key: string, from: number, length: number): Promise<Rope>
}

export interface SweepFigures {
  /** The number of orphaned objects, as of the last scan of each folder. */
  readonly orphans: number
  readonly removed: number
  /** Why the sweep has stopped deleting; null while it runs normally. */
  readonly stopped: string | null
  /** Some of the keys that caused the sweep to stop. */
  readonly examples: readonly string[]
}

/** A node's report on its uploads. */
export interface UploadReport {
  readonly ordered: ReadonlySet<SegmentId>
  /** Segments whose upload failed. The node does not retry them for a while. */
  readonly postponed: ReadonlySet<SegmentId>
}

export interface Piece {
  readonly isSeal: boolean
  readonly position: number
  readonly data: Buffer
  /** How far the sender's compaction is behind, from 0 to 100. */
  readonly behindPercent?: number
}

export interface ReplicaConfirmation extends Pick<Piece, 'behindPercent'> {
  readonly version: number
  readonly bytes: number
  readonly checksum: number
}

export interface CorruptReplica extends PartitionId {
  readonly segment: SegmentId
  /** The first retained offset of the segment that no replica and no object store can supply; -1 where none is known. */
  readonly unreadable: number
}

export interface RepairService {
  /** This node's corrupt replicas that are not repaired yet. */
  corruptReplicas(): CorruptReplica[]
  /** Returns null if this node has no valid seal file for the segment. */
  sealOf(segment: SegmentId): Promise<SealBody | null>
  /** Rolls the segment. Returns false if this node is not its writer. */
  roll(partition: PartitionId, segment: SegmentId): boolean
}

export interface CorruptSegment {
  readonly topic: string
  readonly partition: number
  readonly segment: Segment
  /** Nodes that know their replica to be corrupt. */
  readonly nodes: NodeId[]
  /** The first retained offset that neither a replica nor the object store can supply; null if none is known. */
  unreadable: Offset | null
}

export interface CorruptionReport {
  readonly segments: readonly CorruptSegment[]
  /** Nodes that were asked and did not respond. */
  readonly silent: readonly NodeId[]
}

export interface UploadService {
  /** Sets the segments that this node must upload, replacing all earlier orders. */
  order(segments: readonly SegmentId[]): void
  readonly report: UploadReport
}

/** Receives the files of a segment that another node has compacted. */
export interface ReplicaReceiver {
  take(staged: Staged, piece: Piece): Promise<KafkaErrorName>
  /**
   * Confirms that this node has received the whole compacted segment, by returning the node's disk id and incarnation.
   * Null if the node does not have the whole segment.
   */
  vouch(staged: Staged, said: ReplicaConfirmation): Promise<{ diskId: DiskId; incarnation: number } | null>
}

/** The offsets of a segment whose objects are missing, and whose batches no other object or replica has. */
export interface LostObjects {
  readonly topic: string
  readonly partition: PartitionId
  readonly base: Offset
  readonly end: Offset
  readonly bytes: number
  /** Whether the store has a compacted version of these offsets. `giveUp` keeps its records. */
  readonly isCompacted: boolean
  /** Must be called in the order of a partition's offsets. */
  giveUp(): Promise<void>
}
