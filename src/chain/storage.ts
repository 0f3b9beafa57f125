/**
 * The interface through which the replication state machine reads this node's segments. It reflects every `write`
 * effect performed so far, durable or not.
 *
 * A storage keeps recent data in memory and the rest on disk, and the state machine cannot wait for a disk. So any
 * query may return `later`. The storage then loads the result and keeps it until the query is repeated, and the driver
 * sends `loaded`. Each loaded result is returned only once, so a caller that needs several must remember its progress.
 */
import type { Offset, SegmentId } from '../base/ids.ts'
import type { ProducerState } from '../log/producers/producers.ts'
import type { Batch } from './messages.ts'
import type { PartitionId } from './segment.ts'

export const later = 'later'
export type Later = typeof later

export interface SegmentFacts {
  readonly bytes: number
  readonly maxTimestamp: number
  /**
   * A checksum over the batches' checksums, in order. Never 0, which means unknown; a storage that computes 0 returns
   * 1.
   */
  readonly checksum: number
}

/** The part of a storage that verifies its replicas and repairs them in place. */
export interface ReplicaChecks {
  /** Reports that the metadata counts this node's replica of a sealed segment as complete although it is not. */
  lacks(partition: PartitionId, segment: SegmentId): void
  /**
   * Decides what to do with a damaged replica, which may have batches that no other replica has. `keep`: call again
   * later. `discard`: the replica may be dropped and copied again. `rebuilt`: the storage has already repaired it.
   */
  whatOfDamaged(segment: SegmentId): 'keep' | 'discard' | 'rebuilt'
  /**
   * Whether a sealed replica may be reported as complete. A replica that was sealed before this node's restart may have
   * been found corrupt at that time.
   */
  mayCount(segment: SegmentId, isFromEarlierIncarnation: boolean): boolean
  /** Whether lookups should go to another replica, because this one may be corrupt. */
  isAvoided(segment: SegmentId): boolean
}

export interface SegmentStorage {
  /** Omitted by stores whose replicas cannot become corrupt. */
  readonly checks?: ReplicaChecks | undefined
  /**
   * Returns batches starting with the one at or after `from`: at least one if any exists, and then up to `bytesMax`.
   * The uncommitted batches of a segment that this node writes are always in memory.
   */
  read(segment: SegmentId, from: Offset, bytesMax: number): readonly Batch[] | Later
  /** Returns the size, maximum timestamp and checksum of [base, end), or null if the replica does not reach `end`. */
  summary(segment: SegmentId, end: Offset): SegmentFacts | null | Later
  /**
   * Whether a segment that this node writes may be sealed at `end`, although the local replica is longer. False while
   * the storage could not truncate the replica there. Returning true guarantees that the truncation will be possible.
   */
  mayEnd(segment: SegmentId, end: Offset): boolean
  /** Whether the storage can accept `bytes` from another node now. */
  hasRoom(partition: PartitionId, bytes: number): boolean
  /**
   * Limit on the bytes that this node's writers may hold uncommitted while replicas are silent. These bytes stay in
   * memory, which all partitions share.
   */
  readonly stuckBytesMax: number
  /** The bytes that all repairs together may request at a time. Omitted if there is no limit. */
  readonly repairBytesMax?: number
  /** Whether unflushed batches take so much memory or journal space that producers may soon have to wait. */
  readonly isFlusherBehind?: boolean
  /** Ends the flusher's pauses for a while, if the partition has much to flush. */
  hurryFlush?(partition: PartitionId): void
  /** Tells the operator that a replica gives up records that were acknowledged, or may have been. */
  noteDiscarded?(partition: PartitionId, from: Offset, to: Offset): void
  /** Returns the producer state at the base of a sealed replica, which is not kept in memory. Null if it is unknown. */
  producersAtBase(segment: SegmentId): readonly ProducerState[] | null | Later
  /**
   * Returns the producer state at the end of a replica that is sealed or unchanged since startup. Batches after `end`
   * are being truncated in this step, and do not count. Null if the state at the replica's base is unknown.
   */
  producersAtEnd(segment: SegmentId, end: Offset, wallMs: number): readonly ProducerState[] | null | Later
  /**
   * Returns the producer state at the end of a segment that exists only in tiered storage. Omitted without tiered
   * storage.
   */
  producersInStore?(partition: PartitionId, segment: SegmentId): readonly ProducerState[] | Later
  /**
   * Returns the producer state at the end of a segment whose replicas lack it, by replaying the partition's batches.
   * Null if this attempt failed.
   */
  producersRebuilt?(partition: PartitionId, segment: SegmentId): readonly ProducerState[] | null | Later
}
