/** What the operations on queues (`services/queues/service.ts`) take and return. */
import type { Offset } from '../../../base/ids.ts'
import type { JobError } from '../../../queues/types.ts'
import type { BodyOf, listedStates } from '../../../wire/queue-operations.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import type { Excerpt } from './excerpts.ts'

export interface JobPosition {
  readonly partition: number
  readonly offset: number
}

export interface JobAddress extends JobPosition {
  readonly topic: string
}

export interface JobPage {
  readonly state: (typeof listedStates)[number]
  readonly limit: number
  readonly resumeAt: JobPosition | null
}

export interface JobList {
  readonly jobs: readonly ListedJob[]
  /** `PARTITION-OFFSET` of the next page's start, or null on the last page. */
  readonly next: string | null
  readonly lastError: LastError | null
}

/** Parses the `next` of a list of jobs. Null if it is malformed. */
export function parsePageCursor(next: string): JobPosition | null {
  const match = /^(\d{1,9})-(\d{1,15})$/.exec(next)
  return match && { partition: Number(match[1]), offset: Number(match[2]) }
}

export interface ListedJob extends JobPosition {
  readonly deliveries: number
  /** The end of the lock, or the due time. 0 if the job has neither. */
  readonly untilMs: number
  /** Null if the record is deleted or does not decode. */
  readonly timestampMs: number | null
  readonly error: string | null
  readonly name: string | null
  readonly id: string | null
  readonly key: Excerpt | null
  readonly value: Excerpt | null
}

export interface Scrape {
  readonly waitMs: number
}

export interface TakeRequest {
  readonly groupId: string
  readonly topic: string
  /** Default: 1. Capped at 10,000. */
  readonly recordsMax?: number
  /** Approximate limit; at least one record is returned, however large. Default: 1 MiB. */
  readonly bytesMax?: number
  /** How long to wait if no record is available. Default: 0. */
  readonly waitMs?: number
  /**
   * Ends the wait. Records that were already locked for the caller are released, which does not count as a failed
   * delivery.
   */
  readonly signal?: AbortSignal
  /** Replaces `signal`, and is called only if the take may have to wait. */
  readonly beginWait?: () => AbortSignal
}

export interface TakenRecords {
  readonly records: readonly TakenRecord[]
  /**
   * Releases the locks if the caller could not deliver the records to its client. There is no backoff, and it does not
   * count as a failed delivery.
   */
  readonly releaseUndelivered: () => void
  /** Set if the topic keeps the results of jobs with ids. */
  readonly keepsResults?: true
  /** Set if the topic also keeps the results of jobs without ids. */
  readonly keepsHistory?: true
}

export interface TakenRecord extends KafkaRecord {
  readonly partition: number
  /** 1 for the first delivery. */
  readonly deliveryCount: number
  /** True if earlier deliveries ended without an acknowledgement, so that the job may be crashing its workers. */
  readonly isSuspect: boolean
  /** The job's delivery limit. 0 if the leader runs a release that does not tell it. */
  readonly attempts: number
  readonly lockMs: number
  /**
   * Token for acknowledging this delivery, made of letters, digits and hyphens. Valid at any node and on any connection
   * while the lock lasts; a renewal does not change it.
   */
  readonly receipt: string
}

/** It fails with INVALID_RECORD_STATE if the record's lock is lost, and with INVALID_REQUEST if the receipt is malformed. */
export type Acknowledgement = BodyOf<'acknowledge'>['acknowledgements'][number]

export interface Acknowledged {
  /** After `renew`: how long the lock lasts from now. Otherwise 0. */
  readonly lockMs: number
  /** Why the result or the progress was not kept. The acknowledgement holds all the same. */
  readonly notStored?: string
  /** Set if the job was cancelled while locked. An accept still completes the job, and does not set this. */
  readonly isCancelled?: true
}

export interface DescribedQueue {
  readonly partitions: readonly QueueDescription[]
  readonly hasBegun: boolean
  /** Set if no topic was named, and `partitions` lacks topics that the client may not describe. */
  readonly hasHiddenTopics?: true
}

export interface QueueDescription {
  readonly topic: string
  readonly partition: number
  /** Null if the leader or the coordinator did not respond; `problem` then says why. */
  readonly counts: QueueCounts | null
  readonly problem: string | null
}

export interface QueueCounts {
  /** The lowest offset that the queue has not finished processing. */
  readonly startOffset: Offset
  /**
   * Records that are available for delivery. Includes offsets that the queue has not read yet, which may turn out to be
   * delayed or blocked, or to hold no record.
   */
  readonly ready: number
  readonly locked: number
  readonly delayed: number
  /** Records that wait for an earlier record with the same key. */
  readonly blocked: number
  /** Records that were rejected or reached the delivery limit, and were not retried since. */
  readonly dead: number
  /** Records that retention deleted before the queue had finished processing them. */
  readonly expired: number
  /** Records accepted since the queue was created or reset. */
  readonly completed: number
  /** Age of the first record that is unfinished and not delayed; 0 if there is none, null if its time is unknown. */
  readonly oldestAgeMs: number | null
  /** Dead records that are not yet written to the dead-letter topic. */
  readonly deadLettersWaiting: number
  /** Why dead letters cannot be written, or null if nothing has failed. */
  readonly deadLetterProblem: string | null
  /** Number of delay headers with a non-numeric value since the leader loaded the queue. */
  readonly badDelayHeaders: number
  readonly isPaused: boolean
  /** Whether the job at `startOffset` keeps records in the partition that are older than `retention.ms`. */
  readonly holdsLog: boolean
  /** Whether the leader's memory for queues keeps it from reading further jobs. */
  readonly isMemoryFull: boolean
  /** The newest error that a worker has reported. Null for a caller that may not read the topic. */
  readonly lastError: LastError | null
}

export interface LastError extends JobError {
  readonly partition: number
}

export function lastErrorOf(described: readonly QueueDescription[]): LastError | null {
  return described.flatMap(({ counts }) => counts?.lastError ?? []).sort((a, b) => b.atMs - a.atMs)[0] ?? null
}

export interface Retried {
  /** Number of records that were requeued. */
  readonly retried: number
  /** Number of dead letters whose record was deleted or is already requeued. */
  readonly skipped: number
}
