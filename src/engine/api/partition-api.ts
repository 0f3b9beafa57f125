/** What handlers and coordinators can do with one partition: appends, reads, lookups and its producers. */
import type { LeaderEpoch, NodeId, Offset, SegmentId, TopicId } from '../../base/ids.ts'
import type { Rope } from '../../base/rope.ts'
import type { SealReason, SegmentState } from '../../chain/segment.ts'
import type { Redundancy } from '../../cluster/redundancy.ts'
import type { SegmentTransactions } from '../../log/producers/transactions.ts'
import type { FetchBudget } from '../../objects/fetch-budget.ts'
import type { TransactionPart } from '../../wire/control-batch.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'

/** One partition and its log. The object stays the same while its topic exists, even when the leader changes. */
export interface PartitionApi {
  readonly topicId: TopicId
  readonly index: number
  /** -1 if there is no leader. The partition then cannot be written, and its end offset is unknown. */
  readonly leader: NodeId
  /** Rises with every leader change, and when the same node leads again after being down. */
  readonly leaderEpoch: LeaderEpoch
  /**
   * The nodes that have or will get replicas. The preferred leader comes first, and nodes that a reassignment is
   * removing come last.
   */
  readonly replicas: readonly NodeId[]
  /**
   * Replicas that are up and have every retained segment. The leader need not be one, because it reads missing segments
   * from other nodes.
   */
  readonly inSyncReplicas: readonly NodeId[]
  /** Which replicas of the retained segments actually exist, and which are missing. */
  readonly redundancy: Redundancy
  /** The nodes that the partition was explicitly assigned to, preferred leader first. Empty if the cluster chooses. */
  readonly assignment: readonly NodeId[]
  /** During a reassignment, the entries of `replicas` that are being added and removed; null otherwise. */
  readonly move: { readonly adding: readonly NodeId[]; readonly removing: readonly NodeId[] } | null
  /**
   * Whether this node leads the partition and knows its log end offset. Until a new leader knows it, requests that
   * depend on offsets are deferred.
   */
  readonly isReady: boolean
  /**
   * True if no other node can have taken over the partition, even without a lease: this node is standalone, or it leads
   * and has the only replica.
   */
  readonly isIrreplaceable: boolean
  /** Whether a former leader that lost its connection may still hold its lease and act as the leader. */
  readonly mayHaveRival: boolean
  /** Whether the newest segment is diskless. */
  readonly isStored: boolean
  /** Counts the bytes produced by a client in `zone`, for the balancer. */
  noteZone(zone: string, bytes: number): void
  /** Whether this node is a follower that may serve consumers. */
  readonly isReadReplica: boolean
  /** Tries to determine the last stable offset on a follower that does not know it. */
  learnStableOffset(): Promise<void>
  /** On the leader: the followers that may serve a consumer at this offset. */
  readReplicas(from: Offset): readonly NodeId[]
  readonly logStartOffset: Offset
  /** All records below this offset are committed and may be read. */
  readonly highWatermark: Offset
  /**
   * The limit for `read_committed` consumers, at most the high watermark. Every transaction below it has ended, and its
   * marker is committed. Null if this node does not know which transactions are open; clients then get
   * OFFSET_NOT_AVAILABLE.
   */
  readonly lastStableOffset: Offset | null
  /** The offset of the next batch. It follows all appended batches, durable or not. */
  readonly logEndOffset: Offset
  /** The total size of the segments, including batches that are not flushed to segment files yet. */
  readonly storedBytes: number
  /** Null if the partition does not use tiered storage. */
  readonly tiers: Tiers | null
  /**
   * Counted since the node started. `bytesOut` includes the broker's own reads, such as those of `__consumer_offsets`.
   */
  readonly traffic: Traffic
  /** The size of the sealed segments that have retained records, on whichever node or in the object store. */
  readonly sealedBytes: number
  /**
   * The segment chain, oldest first. A chain may be long, so a caller can ask for only the newest `countMax` of the
   * segments that begin below the offset `before`.
   */
  segments(countMax?: number, before?: number): readonly SegmentFacts[]
  /** The approximate timestamp of the record at an offset. Null if there is no such record or its time is unknown. */
  timeOf(offset: Offset): Promise<number | null>
  /**
   * The newest leader epoch at or below `epoch`, and its end offset. For an epoch older than all retained ones, returns
   * that epoch and the start of the oldest. For a future epoch, both are -1.
   */
  endOfEpoch(epoch: number): EpochEnd
  /**
   * The leader epoch of the record at an offset; -1 if there is none. At the log end offset, the epoch that the next
   * record will get.
   */
  epochOf(offset: Offset): LeaderEpoch | -1
  /** The idempotent producers whose sequences are known, in order of their latest batch. */
  producers(): readonly ActiveProducer[]
  /**
   * Appends one batch whose header and CRC the handler has checked (`wire/validate-batch.ts`). This method checks the
   * sequence number, the epoch, free space and the topic's state. Offsets are assigned in call order. Resolves when the
   * batch is as durable as `acks` and the topic require. The log owns the batch's bytes from the call on.
   *
   * If this node loses the leadership, appends in flight fail with NOT_LEADER_OR_FOLLOWER, whether or not they were
   * written. None of them is written under a later leader epoch of this node.
   */
  append(batch: Batch, acks: Acks): Promise<AppendOutcome>
  /**
   * Appends the control batch that ends a producer's transaction here. Refuses lower epochs (INVALID_PRODUCER_EPOCH) and older
   * coordinators (TRANSACTION_COORDINATOR_FENCED). Resolves when committed.
   */
  appendMarker(marker: TransactionMarker): Promise<AppendOutcome>
  /** The producer's open transaction in this partition, or null if it has none. */
  openTransaction(producerId: number): OpenTransaction | null
  /**
   * The transactions in this node's replica of the segment that contains the offset `within`. Null if this node has no
   * complete replica.
   */
  transactionsIn(within: Offset): Promise<SegmentTransactions | null>
  /**
   * Returns false if no aborted transaction can have records in the segment that contains `from`. The caller can then
   * skip `abortedIn`.
   */
  mayHaveAborted(from: Offset): boolean
  /** Aborted transactions with records in [from, to), in order of their first offset: the list that Fetch 4+ carries. */
  abortedIn(from: Offset, to: Offset): Promise<readonly AbortedTransaction[]>
  /** Reads whole batches from `from` on. At least one batch comes back, however large, when `minOne` is set and there is one. */
  read(request: ReadRequest): Promise<ReadOutcome> | ReadOutcome
  /**
   * The first record below the high watermark whose timestamp is at least `timestampMs`. With `within`, searches only
   * this node's replica of the segment that contains that offset.
   */
  findByTime(timestampMs: number, within?: Offset): Promise<FoundRecord | null>
  /**
   * An offset at or before the first record with this or a later timestamp, found from the index alone. Null if no
   * record is that late. Unlike `findByTime`, it trusts the timestamps in batch headers.
   */
  offsetNearTime(timestampMs: number): Promise<Offset | null>
  /** The first record that has the highest timestamp among the records below the high watermark. */
  findMaxTimestamp(within?: Offset): Promise<FoundRecord | null>
  /** Seals the open segment, unless it is empty. Resolves when the next one is open, or this node no longer leads. */
  seal(): Promise<void>
  /** Advances the log start offset, and resolves when that is durable. */
  deleteRecords(before: Offset): Promise<{ readonly error: KafkaErrorName; readonly logStartOffset: Offset }>
  /**
   * Calls `listener` when there may be more to read, the log start offset has moved, the leader or leader epoch has
   * changed, or the partition was deleted. Returns a function that unsubscribes.
   */
  onChange(listener: () => void): () => void
  /** Notes that a client needs the partition now. If its leader is missing, the controller replaces that one first. */
  expedite(): void
}

export interface Tiers {
  /** All records from this offset on are on this node's disk. */
  readonly localStart: Offset
  /** The offset after the last record in the object store; null while the store has none. */
  readonly storedEnd: Offset | null
}

export interface Traffic {
  readonly recordsIn: number
  readonly bytesIn: number
  readonly bytesOut: number
}

/** A description of a segment, for display. */
export interface SegmentFacts {
  readonly id: SegmentId
  readonly base: Offset
  /** Null until it is sealed. */
  readonly end: Offset | null
  readonly state: SegmentState
  readonly writer: NodeId
  readonly writeEpoch: number
  readonly bytes: number
  /** -1 if the segment has no records. */
  readonly maxTimestamp: number
  readonly createdAtMs: number
  readonly sealReason: SealReason
  readonly place: SegmentPlace
  /** The nodes with a replica on disk. For a sealed segment, only those with a complete one. */
  readonly copies: readonly NodeId[]
}

/** Where a segment's records are. `both` means that the whole segment is on disks and also in the object store. */
export type SegmentPlace = 'disk' | 'both' | 'store'

export interface EpochEnd {
  readonly epoch: number
  readonly endOffset: number
}

export interface ActiveProducer {
  readonly producerId: number
  readonly producerEpoch: number
  readonly lastSequence: number
  /** The offset after the batch with `lastSequence`; null if the producer has no batch in this epoch. */
  readonly end: Offset | null
  readonly lastTimestampMs: number
  /** The epoch of the coordinator that ended the producer's latest transaction; -1 if none has. */
  readonly coordinatorEpoch: number
  /** The first offset of the producer's open transaction; -1 if none is open. */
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
   * The transaction's `transaction.version`, 1 by default. With version 2 the records have a lower producer epoch than
   * their marker, so a delayed marker cannot end the next transaction.
   */
  readonly transactionVersion?: number
}

/**
 * 0 waits for nothing, 1 for this node's disk, and -1 for the acknowledgement quorum. The Produce handler turns a
 * client's acks=1 into -1, except on a `relaxed` topic.
 */
export type Acks = 0 | 1 | -1

export interface Batch {
  readonly header: BatchHeader
  readonly bytes: Rope
  /**
   * True for a batch of a transaction with `transaction.version` 2, in which each transaction has its own producer
   * epoch.
   */
  readonly isOfOwnEpoch?: boolean
  /**
   * Set for a transaction marker that this broker created. For other batches, the role in a transaction is read from
   * the batch itself.
   */
  readonly transaction?: TransactionPart
  /**
   * The deadline for the response to the producer, by the monotonic clock. Backpressure holds the batch until then at
   * most.
   */
  readonly untilMs?: number
  /** The batch's position among the batches of its connection, whose order is preserved. */
  readonly orderSlot?: BatchOrder | null
  /** The fingerprint of an idempotent producer's batch as it arrived, before any recompression or LogAppendTime. */
  readonly fingerprint?: number | undefined
  /** True for a batch of a linked topic. It is stored unchanged, and only if the log ends at its base offset. */
  readonly isCopy?: boolean
  /** True for a client's batch, whose schema ids the topic may validate. The broker's own batches are exempt. */
  readonly isOfClient?: boolean
  /** For a compacted topic: the batch is refused with this message unless all its records are tombstones. */
  readonly whyNoValues?: string | null
}

/** Keeps the batches of one connection in order across retriable errors. */
export interface BatchOrder {
  /**
   * Identifies the connection, so all of its batches share this value. `mayWait` means that a batch may be delayed to
   * share a commit with later batches.
   */
  readonly order: { readonly id: number; readonly mayWait?: boolean }
  /** The node that forwarded the batch; -1 if it did not say. Absent if the client is connected to this node. */
  readonly relay?: number
  /** The error that this batch inherits from an earlier refused batch; null if it may be appended. */
  readonly refusal: Refused | null
  /** Must be called as soon as this batch is refused, before a later batch can be appended. */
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
      /**
       * The records that caused the refusal, by their index in the batch. Omitted if the error concerns the whole
       * batch.
       */
      readonly recordErrors?: readonly RecordError[]
      /** True if the batch is certainly not in the log and the cause is transient, so a broker may send it again. */
      readonly mayResend?: boolean
    }

export interface RecordError {
  readonly batchIndex: number
  readonly batchIndexErrorMessage: string
}

export interface ReadRequest {
  readonly from: Offset
  /**
   * An exclusive upper bound for reads from this node's disk. A read from another node or the object store may return
   * more.
   */
  readonly to?: Offset
  readonly bytesMax: number
  readonly minOne: boolean
  /** True if another thread should read and verify a large range of a file. The result is the same. */
  readonly byThread?: boolean
  /** True if the broker only needs the batch's header, so the read does not count as traffic. */
  readonly isLookup?: boolean
  /** True if another node is reading this node's own replica, so the read is served only from local data. */
  readonly isOfReplica?: boolean
  /** True if the result should include the empty batches that cover gaps. */
  readonly keepsEmpty?: boolean
  /** Shared by all reads of one fetch. */
  readonly budget?: FetchBudget
}

export interface ReadOutcome {
  /**
   * NONE, OFFSET_OUT_OF_RANGE, CORRUPT_MESSAGE, KAFKA_STORAGE_ERROR, UNKNOWN_TOPIC_OR_PARTITION (deleted meanwhile),
   * NOT_LEADER_OR_FOLLOWER, OFFSET_NOT_AVAILABLE (this node has not yet learned that the offset is committed).
   */
  readonly error: KafkaErrorName
  /** Whole batches; the first may start below `from` (the client filters). Empty when `from` is the high watermark. */
  readonly records: Rope
  readonly highWatermark: Offset
  readonly logStartOffset: Offset
  /** True if records exist at `from`, but their read from the object store is pending or postponed. The caller reads again. */
  readonly isLate?: boolean
  /**
   * For a compacted topic: whether compaction has replaced these records since the read. The partition may then no
   * longer know which of them were aborted.
   */
  readonly isReplaced?: () => boolean
  /**
   * Call once when `records` are no longer used, so that their memory can be reused. Skipping the call only leaves that
   * memory to the garbage collector.
   */
  readonly release?: (() => void) | undefined
}

export interface FoundRecord {
  readonly offset: Offset
  readonly timestampMs: number
  readonly leaderEpoch: LeaderEpoch
}

export type Refused = Exclude<AppendOutcome, { readonly error: 'NONE' }>
