/** The data that the queue of one group and partition exchanges with its driver and with the group coordinator. */

/** The offsets from `from` up to, but not including, `to`. */
export interface Range {
  readonly from: number
  readonly to: number
}

/** Why the queue gave up on a record: a consumer rejected it, or it reached the delivery limit. */
export type DeadCause = 'rejected' | 'deliveryLimit'

/** The stored delivery state of an unfinished record. */
export interface DeliveryState {
  /** The number of deliveries that have failed. */
  readonly deliveryCount: number
  /** The record is not delivered before this time, in whole ms since 1970. 0 if it has no such time. */
  readonly dueMs: number
  /** Set while the record's dead letter is still to be written. */
  readonly dead: DeadCause | null
}

export type DeliveryStateRange = Range & DeliveryState

/**
 * The creation or an offset reset of the queue, with the owner epoch at that time. From then on, the queue delivers
 * every record from `start` again.
 */
export interface QueueRestart {
  readonly ownerEpoch: number
  readonly start: number
}

/**
 * Counters since the queue was created or reset. They never decrease, except that retrying a dead letter lowers `dead`.
 */
export interface QueueTotals {
  /** Records that the queue gave up on, with or without a dead letter, and that were not retried since. */
  readonly dead: number
  /** Records that retention deleted before they were finished. */
  readonly expired: number
}

/**
 * An update to the durable state. Applying it twice in a row equals applying it once. Both lists ascend, lie below
 * `frontier` and have no offset in common.
 */
export interface QueueStateChange {
  /**
   * The new first unread offset. Offsets from the old frontier up to it become unfinished, except those in `finished`.
   */
  readonly frontier: number
  readonly finished: readonly Range[]
  /** Offset ranges that are unfinished, each with its new delivery state. */
  readonly assigned: readonly DeliveryStateRange[]
  readonly totals: QueueTotals
}

export interface QueueConfig {
  /** The most delivery attempts for a record, from 1 to 1,000. */
  readonly deliveryLimit: number
  readonly lockMs: number
  /** How many records may be locked at once. */
  readonly locksMax: number
  /** The wait after the first failed delivery. It doubles with each further one. 0 turns backoff off. */
  readonly backoffMs: number
  readonly backoffMsMax: number
  readonly order: 'none' | 'key'
  /**
   * How many records of one key may be locked at once. Unless it is 0, keys are served round-robin. `order` overrides
   * it.
   */
  readonly keyConcurrency?: number
  /** Whether the topic's records may have a delay header. */
  readonly delays: boolean
  /** Whether the queue writes a dead letter for a record that it gives up on. */
  readonly deadLetters: boolean
  /** If true, nothing is delivered. */
  readonly isPaused?: boolean
  /** Whether records with a higher priority are delivered first. */
  readonly priorities?: boolean
  /**
   * Whether the driver stores each record's final state. A lost record then stays locked until the driver releases it.
   */
  readonly storesFinalStates?: boolean
}

/** Records whose last attempt has ended without an acknowledgement. */
export interface LostRecords extends Range {
  /** `lock`: the lock expired or its member left. `crash`: the queue's own process ended. */
  readonly cause: 'lock' | 'crash'
}

/**
 * The state of a node's memory for queues. While it is `short`, no queue reads more keys. While it is `full`, no queue
 * reads new records.
 */
export type MemoryState = 'free' | 'short' | 'full'

/** The retry settings from a record's headers, which override the queue's config. */
export interface RetryRules {
  readonly deliveryLimit?: number | undefined
  readonly backoffMs?: number | undefined
}

/** Records that a read found: a whole batch if its records were not decoded, or else a single record. */
export interface FoundRecords extends Range {
  /** The record's due time from its delay header, in ms since 1970. */
  readonly dueMs?: number
  /** The hash of the record's key (`keyHash`). Absent or null for a record without a key. */
  readonly key?: number | null
  readonly priority?: number
}

/**
 * The offset range that a read of the partition covered. Offsets in it that are not in `found` have no deliverable
 * record (transaction markers, aborted or compacted records).
 */
export interface PartitionRead extends Range {
  /** The batches or records found, in ascending order. They may extend beyond the read's range at both ends. */
  readonly found: readonly FoundRecords[]
  /**
   * Whether the batches were decoded, so that `found` has each record's due time and key. Must be true while the
   * queue's `decodesRecords` is.
   */
  readonly opened: boolean
}

export interface AcquireRequest {
  /** A share group's member ID, or any name under which `releaseMember` can free the locks. */
  readonly member: string
  readonly countMax: number
  /**
   * The batches that the driver can send, ascending. Only offsets within them are locked. With `reorders`, they are
   * parts of `readyRanges`, in that order.
   */
  readonly batches: readonly Range[]
  /**
   * If true, the batch in which `countMax` is reached is acquired to its end. False corresponds to Kafka's
   * `record_limit` mode.
   */
  readonly wholeBatches: boolean
  /** Replaces the configured lock duration, also for renewals. */
  readonly lockMs?: number
  /** How many records a rate limit allows. Unlike `countMax`, this also holds within a batch. */
  readonly permitted?: number
  /** Returns a record's own retry rules, given its offset and its item of `batches`. Omitted if no record has any. */
  readonly rulesOf?: ((offset: number, batch: Range) => RetryRules | undefined) | undefined
  /**
   * Stores each delivery as failed before it begins, until it has an outcome, because the job may crash the queue's own
   * process.
   */
  readonly storesCountFirst?: boolean
}

export interface AcquiredRange extends Range {
  /** 1 for the first delivery. */
  readonly deliveryCount: number
  readonly rules?: RetryRules
}

export interface Acquisition {
  /**
   * Identifies this acquisition in a receipt, the token with which a client acknowledges a job. It is unique only
   * within one `SharePartitionQueue` object, so a receipt also includes the owner epoch.
   */
  readonly lockId: number
  /** In the order of the take's batches, without overlap. */
  readonly acquired: readonly AcquiredRange[]
  readonly count: number
  /**
   * True if the one acquired record is on its last delivery attempt. The driver should then add no records of other
   * partitions to the response.
   */
  readonly alone: boolean
}

/**
 * The sender of an acknowledgement: a share group member, or a client that presents the lock id from a job's receipt.
 */
export type LockHolder =
  | { readonly member: string }
  /** `formerOwner` is the owner epoch in the receipt, if an earlier owner of the queue granted the lock. */
  | { readonly lockId: number; readonly formerOwner?: number | undefined }

/** A lock that an owner of the queue passes to the next one. */
export interface HandoverLock extends AcquiredRange {
  /** The owner epoch under which the lock was granted. */
  readonly ownerEpoch: number
  readonly lockId: number
  readonly leftMs: number
  /**
   * The hash of the record's key. Set only with `keyConcurrency`, or with key order if the record is the first of its
   * key.
   */
  readonly key: number | null
}

/** The state that a queue's owner keeps only in memory, and passes to the next owner in a planned leader change. */
export interface Handover {
  /** The time, in ms since 1970, from which the locks' `leftMs` count. */
  readonly atMs: number
  /** Ascending, without overlap. */
  readonly locks: readonly HandoverLock[]
  readonly errors: readonly Pick<JobError, 'offset' | 'text'>[]
}

/** The error that a worker reported for a failed delivery. */
export interface JobError {
  readonly offset: number
  readonly atMs: number
  readonly text: string
}

/**
 * `giveBack` releases a record that never reached its consumer: there is no backoff, and the delivery does not count.
 */
export type AcknowledgeType = 'accept' | 'release' | 'reject' | 'renew' | 'gap' | 'giveBack' | 'postpone'

export interface Acknowledgement extends Range {
  readonly type: AcknowledgeType
  /** For `release`: a delay to use instead of the backoff. `postpone` is `giveBack` with this delay. */
  readonly delayMs?: number
}

/** `invalid` is Kafka's INVALID_REQUEST and `notLocked` its INVALID_RECORD_STATE. Neither changes anything. */
export type AcknowledgeOutcome =
  /**
   * The driver responds once the queue's `durableVersion` has reached `version`, which is 0 if nothing must be written,
   * as for renewals.
   */
  { readonly outcome: 'ok'; readonly version: number } | { readonly outcome: 'invalid' | 'notLocked' }

/** A retried record that retention has deleted. Its content is in its dead letter. */
export interface RevivedRecord {
  readonly offset: number
  /** The hash of the record's key, or null if it has none. */
  readonly key: number | null
  readonly letterTopicId: string
  readonly letterPartition: number
  readonly letterOffset: number
}

/** Records that a retry of dead letters has requeued under this owner epoch. */
export interface RequeuedRange extends Range {
  readonly ownerEpoch: number
}

/** `waiting` is ready, delayed or blocked. A record whose dead letter is pending is `finished`. */
export type JobState = 'unread' | 'waiting' | 'locked' | 'finished'

export type ListedState = 'ready' | 'blocked' | 'delayed' | 'locked'

export interface JobStatus {
  /** A record is `dead` only while its dead letter is pending. */
  readonly state: ListedState | 'unread' | 'dead' | 'finished'
  readonly deliveries: number
  /** As in `ListedRange`. */
  readonly untilMs: number
  /** The record is locked, and the queue gives up on it if this delivery fails. */
  readonly isLastAttempt: boolean
}

/** Deliveries that a rate limit has allowed, none of them after `atMs`. */
export interface GrantedPermits {
  readonly atMs: number
  readonly count: number
}

/** A range of records in a listing of jobs. */
export interface ListedRange extends Range {
  /** The deliveries so far, including the one that holds the lock. */
  readonly deliveryCount: number
  /** The end of the lock or the due time, in ms since 1970. 0 if there is neither. */
  readonly untilMs: number
}

export interface DeadLetter {
  readonly offset: number
  readonly deliveryCount: number
  readonly cause: DeadCause
}

/** Record counts. Each unfinished record is counted in exactly one of the first five fields. */
export interface QueueSummary extends QueueTotals {
  /** Deliverable records, including those up to the partition's end that the queue has not read yet. */
  readonly ready: number
  readonly locked: number
  readonly delayed: number
  /** Records that wait for another record with their key, or for their key to be read. */
  readonly blocked: number
  readonly deadLettersPending: number
  /** The sum of the five counts above (KIP-1226). */
  readonly lag: number
  /** Kafka's share-partition start offset: the first unfinished offset, or else the first unread one. */
  readonly startOffset: number
  readonly frontier: number
  /** The first offset that is ready or locked. Its record's timestamp gives the age of the oldest record. */
  readonly oldestOffset: number | null
}
