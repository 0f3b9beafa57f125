/**
 * The inputs (events) and outputs (effects) of the state machine (core) that replicates segments. `step(chain, event,
 * storage)` depends only on its arguments; time, randomness, the disk, the metadata and the peers are all outside the
 * core.
 */
import type { NodeId, Offset, SegmentId } from '../base/ids.ts'
import type { ProducerState } from '../log/producers/producers.ts'
import type { Batch, ChainMessage, Peer } from './messages.ts'
import type { Partition, PartitionId, Placement, Replica, SealReason } from './segment.ts'

/** A batch that has not been assigned offsets yet. */
export type NewBatch = Omit<Batch, 'base' | 'end'> & {
  readonly records: number
  /**
   * True with `transaction.version` 2, where every transaction has its own producer epoch. A producer that is unknown
   * to this partition must then start at sequence 0.
   */
  readonly isOfOwnEpoch?: boolean
  /** The fingerprint of the batch as its producer sent it. */
  readonly fingerprint?: number | undefined
  /** Identifies the client's connection, whose batches keep their order even without sequence numbers. */
  readonly sender?: number | undefined
  /** The topic's segment limits. If omitted, only `rollBytes` and `rollRecords` apply. */
  readonly limits?: SegmentLimits | undefined
  /** Only for a topic that is or was linked. */
  readonly link?: LinkRule | undefined
}

export type LinkRule =
  /** The batch is a copy. It must get this offset, and the source has checked its producer. */
  | { readonly base: Offset }
  /** The batches below this offset are copies, whose producer ids belong to another cluster. */
  | { readonly copiedEnd: Offset }

export interface SegmentLimits {
  /** A batch that would exceed this size goes into the next segment. */
  readonly segmentBytes: number
  /** The batch that reaches this record count is the segment's last. 0 means no limit. */
  readonly segmentRecords: number
}

export type Acks = 0 | 1 | 'all'

export type ChainEvent =
  /**
   * This node has applied a change to the partition's metadata; `record` is null if the partition was deleted. Versions
   * arrive in order, each at most once.
   */
  | { readonly type: 'metadata'; readonly partition: PartitionId; readonly record: Partition | null }
  /**
   * Follows a set of `metadata` events that were applied together. `newest` is the highest segment id allocated up to
   * that point.
   */
  | { readonly type: 'segments'; readonly newest: SegmentId }
  | { readonly type: 'message'; readonly from: Peer; readonly message: ChainMessage }
  /** All writes up to number `write` are synced. The event is cumulative; it may be delayed, or never arrive. */
  | { readonly type: 'durable'; readonly write: number }
  /**
   * A segment's batches up to `end` reached the disk before writes with lower numbers, and may be acknowledged. With
   * `flush: relaxed` they need not be synced; otherwise they were (`isSynced`). A `durable` event still follows for
   * them, and only the acknowledgement does not wait for that event.
   */
  | { readonly type: 'written'; readonly segment: SegmentId; readonly end: Offset; readonly isSynced?: boolean }
  /**
   * A diskless segment's batches up to `end` are in the object store's journal, where every restore would find them.
   * The event is cumulative.
   */
  | { readonly type: 'journaled'; readonly segment: SegmentId; readonly end: Offset }
  /** The segment storage has finished a disk read for which it had returned `later`. */
  | { readonly type: 'loaded'; readonly segment: SegmentId }
  /**
   * Compaction has written a complete replica of a new segment to disk, without going through this state machine. The
   * next event is the metadata that lists that segment.
   */
  | { readonly type: 'adopted'; readonly copy: RestoredSegment }
  /** The cluster was restored without this replica of a backup, whose segment the metadata does not list. */
  | { readonly type: 'unused'; readonly segment: SegmentId }
  | {
      readonly type: 'produce'
      readonly token: number
      readonly partition: PartitionId
      readonly batch: NewBatch
      readonly acks: Acks
    }
  /**
   * The outcome of a proposed metadata command. With `unknown` the command may have been applied or may still be, and
   * it is retried with the same proposal number.
   */
  | { readonly type: 'outcome'; readonly proposal: number; readonly outcome: ProposalOutcome }
  /**
   * `nowMs` is the monotonic clock, which drives timeouts but has no effect on safety. `wallMs` is the wall-clock time,
   * used to expire idle producers; it needs to be accurate only to about a minute.
   */
  | { readonly type: 'tick'; readonly nowMs: number; readonly wallMs?: number }
  /**
   * The time at which this node's lease ends, counted from when the node sent the renewal that was granted. The latest
   * event applies. The driver sends none until the local metadata includes this incarnation's registration.
   */
  | { readonly type: 'lease'; readonly untilMs: number }
  /**
   * The writer and replicas of the next segment, either in response to a `place` effect or ordered by the controller
   * (rotation, drain, restoring the replica count). `next` is null if there are not enough live nodes.
   */
  | {
      readonly type: 'placement'
      readonly partition: PartitionId
      readonly reason: SealReason
      readonly next: Placement | null
      /** True if this node is about to stop, so the roll does not wait for uncommitted batches. */
      readonly isUrgent?: boolean
    }
  /** The controller orders this node to recover the unsealed segment. `spares` may replace lost replicas. */
  | {
      readonly type: 'recover'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly next: Placement
      readonly spares: readonly Replica[]
    }
  /**
   * The controller orders this node to get a complete replica of a sealed segment. If the node already has one and the
   * metadata lacks the segment's checksum, the node reports the checksum instead.
   */
  | {
      readonly type: 'repair'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly sources: readonly NodeId[]
    }
  /** The connection to a peer broke (`peerDown`), or a new one was established (`peerUp`). */
  | { readonly type: 'peerDown'; readonly nodeId: NodeId }
  | { readonly type: 'peerUp'; readonly peer: Peer }
  /** All nodes whose disks are known to be full. */
  | { readonly type: 'full'; readonly nodes: readonly NodeId[] }

export type ProposalOutcome =
  | { readonly kind: 'done'; readonly value: number }
  | { readonly kind: 'refused'; readonly error: string }
  | { readonly kind: 'unknown' }

/**
 * The metadata commands that segment replication proposes. Each is refused if the state that it names has changed.
 * `cluster/commands.ts` encodes them.
 */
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
      /** The segment's write epoch as the proposer knows it. The value of the outcome is the new recovery epoch. */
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
      /**
       * The replicas that hold [base, end), each with the incarnation in which it responded. The command is refused if
       * one of them has restarted since.
       */
      readonly complete: readonly Replica[]
      readonly next: Placement
      /** True if no fence quorum of clean replicas chose `end`, so consumers may have read beyond it. */
      readonly isCut?: boolean | undefined
    }
  | {
      readonly do: 'addReplica'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly replica: Replica
    }
  /** Records the checksum of a sealed segment whose metadata lacks one. */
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

/**
 * An entry that the replication state machine writes to the node's journal, in order. It is visible in the segment
 * storage immediately, and durable once a `durable` event covers it.
 */
export type ChainRecord =
  /**
   * Creates the local replica of a segment. `producers` is the producer state at its base, or null if unknown. `epoch`
   * is its write epoch, or 0 if unknown. A second `open` for the same segment only adds the producer state.
   */
  | {
      readonly kind: 'open'
      readonly partition: PartitionId
      readonly segment: SegmentId
      readonly base: Offset
      readonly epoch: number
      readonly producers: readonly ProducerState[] | null
      /**
       * Marks the cache copy of a writer that is not a replica. Its writes need not be durable, and it must be gone
       * after a restart.
       */
      readonly isCache?: true
      /** Marks an existing replica as one that acknowledges before its sync, or clears that mark. */
      readonly isRelaxed?: boolean
    }
  | { readonly kind: 'batch'; readonly segment: SegmentId; readonly batch: Batch }
  | { readonly kind: 'fence'; readonly segment: SegmentId; readonly epoch: number }
  | { readonly kind: 'truncate'; readonly segment: SegmentId; readonly end: Offset }
  | { readonly kind: 'seal'; readonly segment: SegmentId; readonly end: Offset; readonly checksum: number }
  /**
   * Discards the local replica, because the segment is deleted or because the replica is damaged and about to be copied
   * again.
   */
  | { readonly kind: 'drop'; readonly segment: SegmentId }

/**
 * Kafka error names, which the broker maps to codes. After `NOT_ENOUGH_REPLICAS_AFTER_APPEND` the batch may have been
 * written.
 */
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
  /** With `isDefinite`, the batch is not in the log and never will be. Otherwise its outcome is unknown. */
  | { readonly ok: false; readonly error: ProduceError; readonly isDefinite: boolean }

export type ChainEffect =
  | { readonly do: 'write'; readonly write: number; readonly record: ChainRecord }
  /**
   * Sends a message. The `control` channel never waits behind `data`. The core emits this only after the writes that
   * the message depends on are durable.
   */
  | { readonly do: 'send'; readonly to: NodeId; readonly channel: 'data' | 'control'; readonly message: ChainMessage }
  | { readonly do: 'answer'; readonly token: number; readonly result: ProduceResult }
  /** Proposes a metadata command. A repeated `proposal` number is a retry, and must use the same request id. */
  | { readonly do: 'propose'; readonly proposal: number; readonly command: ChainCommand }
  /** Requests a choice of writer and replicas for the next segment. The driver responds with a `placement` event. */
  | {
      readonly do: 'place'
      readonly partition: PartitionId
      readonly reason: SealReason
      readonly avoid: readonly NodeId[]
    }
  /** The partition's high watermark on this node has advanced, so consumers can read more. */
  | { readonly do: 'readable'; readonly partition: PartitionId; readonly highWatermark: Offset }
  /** A peer's message or the metadata violates an invariant. The node must stop and report `sentence`. */
  | { readonly do: 'halt'; readonly sentence: string }

/** A replica as found on the node's disk at startup. */
export interface RestoredSegment {
  readonly partition: PartitionId
  readonly segment: SegmentId
  readonly base: Offset
  readonly epoch: number
  readonly fenceEpoch: number
  readonly end: Offset
  readonly sealedEnd: Offset | null
  /** The offset up to which the segment is known to be committed. Omitted if unknown. */
  readonly commit?: Offset
  /**
   * The replica's condition according to the disk alone. The final condition is decided once the partition's metadata
   * has arrived.
   */
  readonly standing: 'clean' | 'dirty' | 'damaged'
  /**
   * True after an unclean shutdown. If the topic acknowledges before the sync, the replica may lack acknowledged
   * records.
   */
  readonly isUnsynced?: boolean
  /** True if the replica was acknowledging before its sync, whatever the topic's config is by now. */
  readonly isRelaxed?: boolean
  /**
   * The producer state at the base of an unsealed replica. Null if unknown, and for sealed replicas, whose state is
   * read from the storage.
   */
  readonly producersAtBase: readonly ProducerState[] | null
  /**
   * The size of an unsealed replica. `producers` is the producer state at its end, or null if it must be read from the
   * store. For a sealed replica they are 0 and null.
   */
  readonly bytes: number
  readonly producers: readonly ProducerState[] | null
}
