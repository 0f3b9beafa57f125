/**
 * The queues of the partitions that this node leads, as ShareFetch and ShareAcknowledge use them. The caller has authorized the
 * request and keeps the share sessions.
 */
import type { Offset, TopicId } from '../../../base/ids.ts'
import type { Rope } from '../../../base/rope.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'

export interface LeaderQueues {
  /**
   * Locks records for a member, in the order of `partitions`, until a limit is reached. Waits up to `waitMs` while no
   * partition has records or an error. Returns one result for each partition, in order. Nothing stays locked if the
   * signal aborts.
   */
  acquire(request: AcquireRequest): Promise<readonly Acquired[]>
  /**
   * Applies the ranges synchronously and atomically, and resolves when they are durable. Calls in the same event loop
   * iteration share one write.
   */
  acknowledge(
    member: ShareMember,
    partition: QueuePartition,
    ranges: readonly AcknowledgedRange[],
  ): Promise<KafkaErrorName>
  /** Frees a member's locks without backoff, when its share session ends. */
  releaseMember(member: ShareMember): void
  /** The group's lock duration. */
  lockMs(groupId: string): number
}

export interface ShareMember {
  readonly groupId: string
  readonly memberId: string
}

export interface QueuePartition {
  readonly topicId: TopicId
  readonly partition: number
}

export interface AcquireRequest extends ShareMember {
  readonly partitions: readonly QueuePartition[]
  readonly recordsMax: number
  /** If true, at most `recordsMax` records are acquired (KIP-1206). Otherwise the last batch is acquired to its end. */
  readonly isRecordLimit: boolean
  /** Size limit of the result. The first batch is returned even if it is larger. */
  readonly bytesMax: number
  /**
   * The memory budget for responses. Its free space when the records are locked also limits the result's size. The
   * caller charges the result's bytes to this budget.
   */
  readonly memory?: { readonly roomBytes: number } | undefined
  readonly waitMs: number
  readonly signal: AbortSignal
}

export interface Acquired {
  readonly error: KafkaErrorName
  /** Batches that contain every acquired offset, and possibly others. The caller need not release their memory. */
  readonly records: Rope
  /** The offset ranges that were locked for the member, ascending and disjoint. */
  readonly ranges: readonly AcquiredRange[]
}

export interface AcquiredRange {
  readonly firstOffset: Offset
  readonly lastOffset: Offset
  readonly deliveryCount: number
}

/**
 * An acknowledgement batch as received, not yet validated. It has one type for the whole range or one for each offset:
 * 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
 */
export interface AcknowledgedRange {
  readonly firstOffset: number
  readonly lastOffset: number
  readonly acknowledgeTypes: readonly number[]
}
