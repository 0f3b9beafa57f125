/** What the broker's internal requests need from the engine's background services: compaction, repair, tiered storage, health and recovery. */
import type { DiskId, NodeId, Offset, SegmentId } from '../../base/ids.ts'
import type { Rope } from '../../base/rope.ts'
import type { PartitionId, Segment } from '../../chain/segment.ts'
import type { SealBody } from '../../log/seal-file.ts'
import type { Staged } from '../../node/staged-copies.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { AskNode } from './peer-api.ts'
import type { RecoverRequest, RecoverResponse, Survey, SurveyRequest } from './recovery-requests.ts'

/** Of an engine with an object store. */
export interface Sweeping {
  readonly isLeader: boolean
  readonly figures: SweepFigures
  goOn(): void
}

/** Where relayed requests and responses cross zones. Objects last for a minute. */
export interface RelayStore {
  readonly limits: {
    /** Between two objects, unless one reaches its largest size. */
    readonly intervalMs: number
    readonly objectBytesMin: number
    readonly objectBytesMax: number
    /** Of what one node reads from an object. */
    readonly partBytesMin: number
  }
  /** Resolves to the key of the new object. */
  put(body: Rope): Promise<string>
  get(key: string, from: number, length: number): Promise<Rope>
}

export interface SweepFigures {
  /** As the last look at each folder found them. */
  readonly orphans: number
  readonly removed: number
  /** Why nothing is deleted any more; null when all is well. */
  readonly stopped: string | null
  /** Some of the keys that it stopped at. */
  readonly examples: readonly string[]
}

/** What a node says of itself. */
export interface UploadReport {
  readonly ordered: ReadonlySet<SegmentId>
  /** It has failed with these, and leaves them alone for a while. */
  readonly postponed: ReadonlySet<SegmentId>
}

export interface Piece {
  readonly isSeal: boolean
  readonly position: number
  readonly data: Buffer
}

export interface Vouched {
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
  /** On this node, and not repaired yet. */
  corruptReplicas(): CorruptReplica[]
  /** Null where this node has no valid seal file of the segment. */
  sealOf(segment: SegmentId): Promise<SealBody | null>
  /** False where this node does not write that segment. */
  roll(partition: PartitionId, segment: SegmentId): boolean
}

export interface CorruptSegment {
  readonly topic: string
  readonly partition: number
  readonly segment: Segment
  /** Nodes that know their replica to be corrupt. */
  readonly nodes: NodeId[]
  /** The first retained offset that no place can supply; null where none is known. */
  unreadable: Offset | null
}

export interface CorruptionReport {
  readonly segments: readonly CorruptSegment[]
  /** Nodes that were asked and did not respond. */
  readonly silent: readonly NodeId[]
}

export interface UploadService {
  /** Replaces all earlier orders. */
  order(segments: readonly SegmentId[]): void
  readonly report: UploadReport
}

/** Receives the files of a segment that another node has compacted. */
export interface ReplicaReceiver {
  take(staged: Staged, piece: Piece): Promise<KafkaErrorName>
  /** The identity under which this node has a complete replica; null if it has none. */
  vouch(staged: Staged, said: Vouched): Promise<{ diskId: DiskId; incarnation: number } | null>
}

export interface RecoveryService {
  /** `advice`: what the operator can do about a majority that has been missing for too long; else null. */
  readonly watch: { readonly advice: string | null }
  survey(request: SurveyRequest): Survey
  /** `isForwarded`: another survivor has authorized the request, and found this node's log the newest. */
  recover(request: RecoverRequest, others: Survivors, isForwarded: boolean): Promise<RecoverResponse>
}

/** How a recovery reaches the other nodes. */
export interface Survivors {
  readonly askNode: AskNode
}
