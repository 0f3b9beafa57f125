/**
 * What goes into the chain core and what comes out of it. `step(chain, event, store)` is a function of these alone: time,
 * chance, the disk, the metadata and the peers are outside.
 */
import type { NodeId, Offset, SegmentId } from '../base/ids.ts'
import type { ProducerState } from '../log/producers.ts'
import type { Batch, ChainMessage, Peer } from './messages.ts'
import type { Partition, PartitionId, Placement, Replica, SealReason } from './segment.ts'

/** A batch whose offsets are yet to be given. */
export type NewBatch = Omit<Batch, 'base' | 'end'> & {
  readonly records: number
  /** With `transaction.version` 2 every transaction has an epoch of its own: a producer that nobody knows here begins with sequence 0. */
  readonly isOfOwnEpoch?: boolean
  /** Identifies the client's connection: its batches keep their order, also without sequence numbers. */
  readonly sender?: number | undefined
  /** The limits of its topic. Left out for none but `rollBytes` and `rollRecords`. */
  readonly limits?: SegmentLimits | undefined
}

export interface SegmentLimits {
  /** A batch that would exceed it goes into the next segment. */
  readonly segmentBytes: number
  /** The batch that reaches it is the segment's last. 0 for no limit. */
  readonly segmentRecords: number
}

export type Acks = 0 | 1 | 'all'

export type ChainEvent =
  /** This node has applied a change of the partition's record; null: the partition is gone. In order, each version at most once. */
  | { readonly type: 'metadata'; readonly partition: PartitionId; readonly record: Partition | null }
  /** Behind the changes that were applied together: the newest id of a segment that the metadata have given out by then. */
  | { readonly type: 'segments'; readonly newest: SegmentId }
  | { readonly type: 'message'; readonly from: Peer; readonly message: ChainMessage }
  /** Everything written up to `write` is synced. Cumulative; may be late, and may never come. */
  | { readonly type: 'durable'; readonly write: number }
  /**
   * A batch is written before earlier writes are durable, and may be acknowledged; up to `end`. Of a topic with flush: relaxed that is
   * enough; else it is synced. `durable` comes for it, too, in time, and all else waits for that.
   */
  | { readonly type: 'written'; readonly segment: SegmentId; readonly end: Offset; readonly isSynced?: boolean }
  /** The journal in the object store has a stored segment up to `end`, and every restore would find it there. Cumulative. */
  | { readonly type: 'journaled'; readonly segment: SegmentId; readonly end: Offset }
  /** The store has what it answered `later` for. */
  | { readonly type: 'loaded'; readonly segment: SegmentId }
  /** The store has a complete copy that did not come through here: compaction made it. The record that names it is the next event. */
  | { readonly type: 'adopted'; readonly copy: RestoredSegment }
  | {
      readonly type: 'produce'
      readonly token: number
      readonly partition: PartitionId
      readonly batch: NewBatch
      readonly acks: Acks
    }
  /** What a proposed command came to. `unknown`: it may have been applied, or may still be; the core asks again with the same number. */
  | { readonly type: 'outcome'; readonly proposal: number; readonly outcome: ProposalOutcome }
  /**
   * `nowMs`: the monotonic clock; it paces, it decides nothing about safety. `wallMs`: the time of day, by which silent producers are
   * forgotten; within a minute or so is good enough.
   */
  | { readonly type: 'tick'; readonly nowMs: number; readonly wallMs?: number }
  /**
   * This node's lease, as this node counts it: from the moment it sent the renewal that was granted. The newest word counts. It comes when the records here are at
   * least as new as this boot's registration.
   */
  | { readonly type: 'lease'; readonly untilMs: number }
  /** The next segment goes there: asked for by `place`, or ordered by the controller (rotation, drain, growing back). Null: not enough live nodes. */
  | {
      readonly type: 'placement'
      readonly partition: PartitionId
      readonly reason: SealReason
      readonly next: Placement | null
      /** This node is about to stop: what is not committed by now is not waited for. */
      readonly isUrgent?: boolean
    }
  /** The controller wants this node to recover the unsealed segment; `spares` may take the place of lost replicas. */
  | {
      readonly type: 'recover'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly next: Placement
      readonly spares: readonly Replica[]
    }
  /**
   * The controller wants this node to hold a complete copy of a sealed segment; or, if it has one whose checksum the record does not
   * know, to tell that.
   */
  | {
      readonly type: 'repair'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly sources: readonly NodeId[]
    }
  /** The connection to a peer broke, or a new one stands. */
  | { readonly type: 'peerDown'; readonly nodeId: NodeId }
  | { readonly type: 'peerUp'; readonly peer: Peer }
  /** All nodes whose disks are full, as far as is known. */
  | { readonly type: 'full'; readonly nodes: readonly NodeId[] }

export type ProposalOutcome =
  | { readonly kind: 'done'; readonly value: number }
  | { readonly kind: 'refused'; readonly error: string }
  | { readonly kind: 'unknown' }

/** Commands of the metadata machine that the chain proposes; `cluster/commands.ts` encodes them. All conditional. */
export type ChainCommand =
  | {
      readonly do: 'sealAndOpen'
      readonly partition: PartitionId
      readonly segment: SegmentId
      /** The write epoch under which the proposer wrote the segment. */
      readonly epoch: number
      readonly end: Offset
      readonly bytes: number
      readonly maxTimestamp: number
      readonly checksum: number
      /** Replicas known to hold everything below `end` durably; at least the acknowledgement quorum. */
      readonly complete: readonly NodeId[]
      readonly reason: SealReason
      readonly next: Placement
    }
  | {
      readonly do: 'beginRecovery'
      readonly partition: PartitionId
      readonly segment: SegmentId
      /** The write epoch of the segment as the proposer knows it. The outcome's value is the recovery's epoch. */
      readonly epoch: number
      readonly recoverer: NodeId
    }
  | {
      readonly do: 'completeRecovery'
      readonly partition: PartitionId
      readonly segment: SegmentId
      /** The recovery's epoch. */
      readonly epoch: number
      readonly end: Offset
      readonly bytes: number
      readonly maxTimestamp: number
      readonly checksum: number
      /** Who holds [base, end), as which incarnation it answered: refused when one of them has started again since. */
      readonly complete: readonly Replica[]
      readonly next: Placement
    }
  | {
      readonly do: 'addReplica'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly replica: Replica
    }
  /** Of a segment whose checksum the record does not know. */
  | {
      readonly do: 'setChecksum'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly checksum: number
    }
  | {
      readonly do: 'removeReplica'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly nodeId: NodeId
    }

/** What the node's journal is told, in order. It is visible to `store` at once, and durable when `durable` says so. */
export type ChainRecord =
  /**
   * The segment exists here, with the producers' state at its base (null: not known here). `epoch` is its write epoch, 0 while
   * that is not known. A second one for the same segment adds the producers' state and changes nothing else.
   */
  | {
      readonly kind: 'open'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly base: Offset
      readonly epoch: number
      readonly producers: readonly ProducerState[] | null
      /** A cache copy: nothing that is written of it has to be durable, and the next start must not find it. */
      readonly isCache?: true
    }
  | { readonly kind: 'batch'; readonly segment: SegmentId; readonly batch: Batch }
  | { readonly kind: 'fence'; readonly segment: SegmentId; readonly epoch: number }
  | { readonly kind: 'truncate'; readonly segment: SegmentId; readonly end: Offset }
  | { readonly kind: 'seal'; readonly segment: SegmentId; readonly end: Offset; readonly checksum: number }
  /** All that is held of the segment is given up (it is deleted, or damaged and about to be copied anew). */
  | { readonly kind: 'drop'; readonly segment: SegmentId }

/** Kafka's names; the door maps them to codes. `NOT_ENOUGH_REPLICAS_AFTER_APPEND` may have been written. */
export type ProduceError =
  | 'NOT_LEADER_OR_FOLLOWER'
  | 'NOT_ENOUGH_REPLICAS'
  | 'NOT_ENOUGH_REPLICAS_AFTER_APPEND'
  | 'OUT_OF_ORDER_SEQUENCE_NUMBER'
  | 'INVALID_PRODUCER_EPOCH'
  | 'INVALID_TXN_STATE'
  | 'TRANSACTION_COORDINATOR_FENCED'
  | 'UNKNOWN_TOPIC_OR_PARTITION'
  | 'KAFKA_STORAGE_ERROR'
  | 'THROTTLED'

export type ProduceResult =
  | { readonly ok: true; readonly base: Offset; readonly leaderEpoch: number }
  /** `isDefinite`: the batch is not in the log and never will be. Otherwise nobody can tell yet. */
  | { readonly ok: false; readonly error: ProduceError; readonly isDefinite: boolean }

export type ChainEffect =
  | { readonly do: 'write'; readonly write: number; readonly record: ChainRecord }
  /** `control` never waits behind `data`. What must be durable before a message is durable when this comes. */
  | { readonly do: 'send'; readonly to: NodeId; readonly channel: 'data' | 'control'; readonly message: ChainMessage }
  | { readonly do: 'answer'; readonly token: number; readonly result: ProduceResult }
  /** The same number again means the same request id: a retry. */
  | { readonly do: 'propose'; readonly proposal: number; readonly command: ChainCommand }
  /** Asks where the next segment should go; answered by a `placement`. */
  | {
      readonly do: 'place'
      readonly partition: PartitionId
      readonly reason: SealReason
      readonly avoid: readonly NodeId[]
    }
  /** Readers of this partition at this node may see more. */
  | { readonly do: 'readable'; readonly partition: PartitionId; readonly highWatermark: Offset }
  /** Something that must never be, found in what peers or the metadata say: the node stops and tells. */
  | { readonly do: 'halt'; readonly sentence: string }

/** What a node's disk holds of a segment when it starts. */
export interface RestoredSegment {
  readonly partition: PartitionId
  readonly segment: SegmentId
  readonly base: Offset
  readonly epoch: number
  readonly fenceEpoch: number
  readonly end: Offset
  readonly sealedEnd: Offset | null
  /** What is known to be committed; left out where nothing is. */
  readonly commit?: Offset
  /** By what the disk says; what that means says the record. */
  readonly standing: 'clean' | 'dirty' | 'damaged'
  /** The stop was unclean: it may lack what was acknowledged before the sync, if anything of this topic is. */
  readonly isUnsynced?: boolean
  /** Of an unsealed copy; null where it is not known, and of sealed ones, for which the store is asked. */
  readonly producersAtBase: readonly ProducerState[] | null
  /** Of what an unsealed copy holds: size, and the producers' state at its end (null: the store is asked). Else 0 and null. */
  readonly bytes: number
  readonly producers: readonly ProducerState[] | null
}
