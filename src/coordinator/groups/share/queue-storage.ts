/**
 * The stored state of queues, as a partition leader sees it from any node. A queue is one partition as one share group
 * consumes it. The group's coordinator stores its state. An implementation finds that node, and retries for a short
 * time while the coordinator moves.
 *
 * No call rejects. After an error in `coordinatorMoved` the outcome is unknown, and the caller must repeat the call.
 */
import type { Offset, TopicId } from '../../../base/ids.ts'
import type { QueueState } from '../../../queues/state.ts'
import type {
  GrantedPermits,
  Handover,
  JobError,
  QueueRestart,
  RequeuedRange,
  RevivedRecord,
} from '../../../queues/types.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'

export interface QueueStorage {
  /**
   * Makes the caller the owner of a queue and returns its state. The new owner epoch is durable, and earlier owners are fenced.
   * Creates the share group if there is no group of that id. Calls in the same event loop iteration share an append.
   */
  load(groupId: string, request: LoadRequest): Promise<LoadedQueue | RefusedLoad>
  /**
   * Stores a round (a numbered batch of changes to several queues) in one append. Resolves when the changes are
   * durable, with an error for each:
   * - FENCED_STATE_EPOCH: the queue has another owner, or was reset or deleted. Drop the queue and load it again.
   * - a transient error: resend the change with the same round, or send a change that includes it with a higher round.
   *
   * A queue's owner (its partition leader) has one round in flight, and numbers its rounds upwards from 1, with or
   * without gaps. A round that is not above the queue's last stored round is a retry: it succeeds and changes nothing.
   */
  write(groupId: string, round: number, changes: readonly QueueWrite[]): Promise<readonly KafkaErrorName[]>
  /** All queues of a group, without taking ownership. GROUP_ID_NOT_FOUND if there is no share group of that id. */
  summaries(groupId: string): Promise<QueueSummaries>
  /**
   * Calls `listener` when the coordinator has reset or deleted queues of partitions that this node leads. A failover
   * can lose the notification, so an idle owner also compares its epoch with `summaries` every few seconds. Returns a
   * function that unsubscribes.
   */
  onFenced(listener: (groupId: string, queues: readonly FencedQueue[]) => void): () => void
}

export interface QueueId {
  readonly topicId: TopicId
  readonly partition: number
}

/**
 * The kind of client that first fetched records for a group: none yet, a Kafka share consumer, or one of tidelog's own
 * interfaces. Only a group that a Kafka share consumer started can have Kafka's defaults. The index in this list is the
 * stored value.
 */
export const starters = ['nobody', 'kafka', 'tidelog'] as const
export type Starter = (typeof starters)[number]

export interface LoadRequest extends QueueId {
  /**
   * The kind of client that is fetching. If it is the group's first, it is stored and decides the group's default
   * isolation level.
   */
  readonly starter?: Starter
  readonly leaderEpoch: number
  /**
   * The queue's start offset if it has no state yet. If null, such a queue is not created and the load fails with
   * OFFSET_NOT_AVAILABLE.
   */
  readonly start: Offset | null
}

export interface LoadedQueue {
  readonly error: 'NONE'
  /**
   * The epoch that fences earlier owners of the queue. It is below 2^53, and is never reused for this group id and
   * partition, even after the group was deleted.
   */
  readonly ownerEpoch: number
  readonly starter: Starter
  /** The queue's state. It is a separate object, which the caller may modify. */
  readonly state: QueueState
  readonly handover: Handover | null
  readonly lastError: JobError | null
  readonly revived: readonly RevivedRecord[]
  readonly retried: readonly RequeuedRange[]
  readonly skipped: number
  readonly permits: readonly GrantedPermits[]
}

/**
 * A failed load:
 * - GROUP_ID_NOT_FOUND: the group is of another kind.
 * - FENCED_LEADER_EPOCH: a later leader has loaded the queue.
 * - UNKNOWN_TOPIC_ID or UNKNOWN_TOPIC_OR_PARTITION: the partition was deleted.
 */
export interface RefusedLoad {
  readonly error: Exclude<KafkaErrorName, 'NONE'>
  readonly message: string | null
}

/** Extra data ("notes") that is stored beside a queue's state. A release skips the notes that it does not know. */
export interface QueueNotes {
  /** From `encodeHandover`. The queue's next change removes it. */
  readonly handover: Buffer | null
  /** From `encodeJobError`. It stays until it is replaced, or the queue is reset. */
  readonly lastError: Buffer | null
  /**
   * From `encodeRevived`. It stays until it is replaced, or the queue is reset. Jobs depend on it.
   */
  readonly revived: Buffer | null
  /**
   * From `encodeRetried`. It stays until it is replaced, or the queue is reset. Without it a job may repeat, but none
   * is lost.
   */
  readonly retried: Buffer | null
  /**
   * From `encodeSkipped` and `encodePermits`. Each stays until it is replaced, or the queue is reset. No job depends on
   * them.
   */
  readonly skipped: Buffer | null
  readonly permits: Buffer | null
}

export const noNotes: QueueNotes = {
  handover: null,
  lastError: null,
  revived: null,
  retried: null,
  skipped: null,
  permits: null,
}

export interface QueueWrite extends QueueId, Partial<QueueNotes> {
  readonly ownerEpoch: number
  /** From `encodeChange`. */
  readonly change: Buffer
}

export interface QueueSummaries {
  readonly error: KafkaErrorName
  readonly queues: readonly StoredSummary[]
  /** True if no worker of the group has asked for a record yet. */
  readonly isUnused?: boolean
  /** True if the group's first worker was a Kafka share consumer. */
  readonly isKafka?: boolean
  /** True if no job that a retry of dead letters has put back is unfinished. */
  readonly hasFinishedRetried?: boolean
}

export interface StoredSummary extends QueueId {
  readonly ownerEpoch: number
  /** The leader epoch of the partition leader that last owned the queue. -1 if none has. */
  readonly leaderEpoch: number
  /** The lowest offset that is not finished. */
  readonly start: Offset
  readonly frontier: Offset
  /** The number of unfinished offsets below `frontier`, the offset up to which the queue has read the partition. */
  readonly unfinished: number
  readonly restarts: readonly QueueRestart[]
}

/** Owners with an epoch below `ownerEpoch` are fenced. */
export interface FencedQueue extends QueueId {
  readonly ownerEpoch: number
}
