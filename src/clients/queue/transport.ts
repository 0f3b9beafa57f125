/**
 * The broker operations that a queue needs, in this process or over HTTP. Each call is one attempt, and rejects with a
 * `TidelogError`. `OVERLOADED` and `TIMED_OUT` mean that the call may be retried, and that it may already have taken
 * effect.
 */

import { TidelogError } from '../../base/errors.ts'
import type { JobOptions } from '../../wire/job-options.ts'
import type { JsonBytes } from '../../wire/json-bytes.ts'
import type { BodyOf, Control, idRules, ResultOf } from '../../wire/queue-operations.ts'

export type { JobOptions }

/** A string stands for its UTF-8 bytes. */
export type Bytes = string | Uint8Array

export interface Transport {
  control<Name extends Control>(
    group: string,
    name: Name,
    body: BodyOf<Name>,
    signal?: AbortSignal,
  ): Promise<ResultOf<Name>>
  /**
   * Appends records. Returns an error in the outcome instead of rejecting, because some of the records may have been
   * written.
   */
  add(queue: QueueName, records: readonly OutgoingRecord[], once: AddRequestId): Promise<AddOutcome>
  /**
   * Fetches and locks up to `max` records. Aborting `signal` ends the wait, but records that are already locked are
   * still returned.
   */
  take(queue: QueueName, max: number, waitMs: number, signal: AbortSignal): Promise<readonly Delivery[]>
  /** Sends acknowledgements. If the transport has another node to try, it waits no longer than `failOverMs`. */
  acknowledge(
    queue: QueueName,
    acknowledgements: readonly Acknowledgement[],
    failOverMs: number,
    mayWait?: boolean,
  ): Promise<readonly AcknowledgeResult[]>
  /**
   * Whether acknowledgements may currently wait at the broker to share a sync. That requires that they reach the broker
   * before a later `take` does, and that the broker outlives this process. Then a job that crashes its worker loses
   * none of them.
   */
  canShareSyncs?(): boolean
  /** Releases jobs without using up an attempt. A node that does not support this leaves them locked. */
  releaseUncounted(queue: QueueName, receipts: readonly string[]): Promise<void>
  schedule(topic: string, name: string, timing: SentTiming, job: ScheduledRecord): Promise<Scheduled>
  schedules(topic: string): Promise<Schedule[]>
  unschedule(topic: string, name: string): Promise<boolean>
}

export interface QueueName {
  readonly topic: string
  readonly group: string
}

/** The settings that `queue()` stores in the broker. A setting that is left out keeps its current value. */
export interface QueueSettings {
  /** The number of partitions, if the topic has to be created. */
  readonly partitions?: number
  /** How many times a job is delivered before it is given up as dead: `share.delivery.count.limit`, 5 by default. */
  readonly attempts?: number
  /** The wait before the second attempt, which doubles with each further one. A second by default. */
  readonly backoffMs?: number
  /** The longest wait between attempts. 15 minutes by default. */
  readonly backoffMsMax?: number
  /** How long a job stays locked without a renewal. 30 seconds by default. */
  readonly lockMs?: number
  /** The most running jobs in each partition, for all workers of the group together. 2,000 by default. */
  readonly partitionConcurrency?: number
  /** With `key`, jobs with the same key run one after the other. */
  readonly order?: 'none' | 'key'
  /**
   * The most jobs of one key that run at once, over all workers: up to 10,000. The keys are then served round-robin.
   * With 0, there is no limit and no round-robin. Cannot be combined with `order: 'key'`.
   */
  readonly keyConcurrency?: number
  /**
   * Whether jobs of open and aborted transactions are delivered. By default they are not, unless a Kafka share consumer
   * created the group.
   */
  readonly isolation?: 'read_committed' | 'read_uncommitted'
  /**
   * The topic that receives dead jobs. Its name starts with `dlq.`, and it is created if necessary. By default the broker
   * keeps them in a topic of its own. With `false`, they are only counted.
   */
  readonly deadLetters?: string | false
  /** How long the topic remembers the id of a job. An hour by default. */
  readonly idWindowMs?: number
  /** The topic's `retention.ms`: -1 for no limit. If you give it, it also deletes unfinished jobs. */
  readonly retentionMs?: number
  /**
   * Makes retention by time wait for the group's unfinished jobs, and allows delays of up to a year. That is the default
   * if `queue()` has created the topic, and it has no retention of its own.
   */
  readonly keepUnfinished?: boolean
  /** The most deliveries in `ratePerMs`, for all workers of the group together. 0 removes the limit. */
  readonly rateMax?: number
  /** The window of `rateMax`. A second by default. */
  readonly ratePerMs?: number
  /** How long the final state and the result of each job with an id are kept. 0, the default, keeps none. */
  readonly keepResultsMs?: number
  /** Keeps the outcome of every job, even one without an id, for `keepResultsMs`. `history()` lists them. */
  readonly keepHistory?: boolean
}

export interface RecordContent {
  readonly key: Bytes | null
  readonly value: Bytes
  readonly headers: readonly (readonly [name: string, value: Bytes | null])[]
}

export interface ScheduledRecord extends RecordContent, JobOptions {}

export interface OutgoingRecord extends ScheduledRecord {
  readonly ifUnfinished?: (typeof idRules)[number] | undefined
  /** 0 for no delay. */
  readonly delayMs: number
  /** Replaces `delayMs` at a broker whose clock a test has moved. */
  readonly atMs?: number | undefined
  readonly id?: string | undefined
  /** The record's position in the first attempt of its request, if this attempt leaves records out. */
  readonly index?: number | undefined
}

/**
 * Identifies an add request, so that the broker stores its records only once however often it is retried
 * (docs/http.md).
 */
export type AddRequestId = NonNullable<BodyOf<'records'>['once']>

/** The broker's time and the topic's partition count, from which a client builds an `AddRequestId`. */
export type RequestIdBasis = NonNullable<ResultOf<'records'>['basis']>

/** Where a job is stored. */
export interface Added {
  readonly partition: number
  readonly offset: number
}

export interface AddedJob extends Added {
  /**
   * False if another job already had the id; the partition and offset are then those of that job. The property is not
   * enumerable, so that the results of two calls with one id compare as equal.
   */
  readonly isStored: boolean
}

export interface AddOutcome {
  /**
   * Each record's partition and offset, or null for a record that is not known to be written. The list may end
   * early, and the remaining records are then not known to be written either.
   */
  readonly positions: readonly (Added | null)[]
  /** Whether each record was stored. Set only if a record of the request has an id. */
  readonly stored?: readonly (boolean | null)[] | undefined
  readonly error: TidelogError | null
  readonly basis?: RequestIdBasis | undefined
  /** True if the request's basis was outdated. Records without a position are not written, and need a new request. */
  readonly isStale?: boolean
}

export interface ReadContent<B = Bytes | null> {
  readonly key: B
  readonly value: B
  readonly headers: readonly (readonly [name: string, value: B])[]
}

export interface Delivery extends Added, ReadContent {
  readonly receipt: string
  readonly deliveryCount: number
  /** The job's earlier attempts ended without an acknowledgement, so it may be what crashes its workers. */
  readonly isSuspect?: boolean | undefined
  readonly lockMs: number
  readonly timestampMs: number
  /** The job's limit of deliveries. */
  readonly attempts: number
  readonly keepsResults?: boolean | undefined
  readonly keepsHistory?: boolean | undefined
}

export type UnfinishedState = 'ready' | 'delayed' | 'blocked' | 'locked'
/** `finished` means that the job ended without a worker's report: it was cancelled or has expired. */
export type JobState = UnfinishedState | 'completed' | 'dead' | 'finished'

export type Acknowledgement = BodyOf<'acknowledge'>['acknowledgements'][number]

/** The result of an acknowledgement that was applied, if the broker returned more than the lock's duration. */
export interface AcknowledgeDetails {
  readonly lockMs: number
  /** Why its result or progress was not stored. */
  readonly notStored?: string | undefined
  /** A program has cancelled the job while it was running. */
  readonly isCancelled?: boolean | undefined
}

/** The lock's duration after a renewal, 0 after any other successful acknowledgement, or the error. */
export type AcknowledgeResult = number | AcknowledgeDetails | TidelogError

/** Counts of jobs, summed over the partitions of the topic. */
export interface QueueInfo {
  /**
   * Jobs that can be taken now. Includes records that the broker has not read yet, which may turn out to be delayed or
   * blocked.
   */
  readonly ready: number
  /** Jobs that are taken, and not acknowledged yet. */
  readonly locked: number
  /** Jobs that wait for their delay or backoff to end. */
  readonly delayed: number
  /** Jobs that wait for an earlier job with the same key. */
  readonly blocked: number
  /** Jobs that were rejected or ran out of attempts, and have not been retried since. */
  readonly dead: number
  /** Jobs that were accepted since the queue was created or reset. */
  readonly completed: number
  /** Jobs that retention deleted before they were finished. */
  readonly expired: number
  /** Age of the oldest unfinished job: 0 if there is none, null if it is unknown. */
  readonly oldestAgeMs: number | null
  /** Dead jobs that are not in the dead-letter topic yet. */
  readonly deadLettersWaiting: number
  /** Why dead jobs cannot be written to the dead-letter topic. Null if no write has failed. */
  readonly deadLetterProblem: string | null
  /** False until a worker of the group has asked for a job of this topic. Until then, all its records count as ready. */
  readonly hasBegun: boolean
  /** The newest error that a worker has reported. Null if there is none, or if the user may not read the topic. */
  readonly lastError: JobError | null
  readonly isPaused: boolean
  /** Whether an unfinished job keeps records that are older than the topic's retention. */
  readonly holdsLog: boolean
  /** Whether a leader has run out of memory for queues. It reads no further jobs until others have finished. */
  readonly isMemoryFull: boolean
}

export interface JobError extends Added {
  /** The message and the start of the stack, in at most 2,048 bytes. */
  readonly text: string
  readonly atMs: number
}

export type Timing = Ticks & {
  /** Skips a tick while this group has not finished the schedule's last job. */
  readonly skipIfUnfinished?: boolean
}

export type SentTiming = Ticks & { readonly skipWhileUnfinishedIn?: string }

/** A cron line, in UTC unless it has a zone, or an interval of at least a second. */
type Ticks =
  | { readonly cron: string; readonly timeZone?: string; readonly everyMs?: never }
  | { readonly everyMs: number; readonly cron?: never; readonly timeZone?: never }

export interface Scheduled {
  /** The next tick, in milliseconds since 1970. */
  readonly nextMs: number
}

export interface Schedule {
  readonly topic: string
  readonly name: string
  readonly cron: string | null
  readonly timeZone: string | null
  readonly everyMs: number | null
  /** The group that has set `skipIfUnfinished`. */
  readonly skipWhileUnfinishedIn?: string
  /** The next tick. It is in the past while its job cannot be written, and null if there is no further tick. */
  readonly nextMs: number | null
  /** The latest job. */
  readonly last: (Added & { readonly tickMs: number }) | null
  /** Why the tick that is due has not added its job. */
  readonly problem: string | null
}

/**
 * A `cancelled` job was waiting. A `locked` job is running, and is changed only with the option `running`. A `finished`
 * one was accepted, is dead, has expired or was cancelled before, perhaps by an attempt of the same call whose response
 * was lost. `unknown`: there is no such job.
 */
export type CancelOutcome = ResultOf<'cancel'>['outcome']

/** `promoted`: the job is waiting, and no longer has a delay or backoff. The other values are as for `cancel`. */
export type PromoteOutcome = ResultOf<'promote'>['outcome']

export interface RetriedJobs {
  /** Jobs that will be delivered again. */
  readonly retried: number
  /**
   * Dead letters that were not retried, because their job cannot be restored or is back in the queue already.
   */
  readonly skipped: number
}

export function confirmationOf({
  lockMs = 0,
  notStored,
  isCancelled,
}: Partial<AcknowledgeDetails>): number | AcknowledgeDetails {
  return (notStored ?? isCancelled) === undefined ? lockMs : { lockMs, notStored, isCancelled }
}

export function isRetriable(error: unknown): error is TidelogError {
  return error instanceof TidelogError && (error.code === 'OVERLOADED' || error.code === 'TIMED_OUT')
}

export function bufferOf(bytes: Bytes): Buffer {
  if (typeof bytes === 'string') return Buffer.from(bytes)
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}

export function textOf(bytes: Bytes): string {
  return typeof bytes === 'string' ? bytes : bufferOf(bytes).toString()
}

export function headersAsText(headers: ReadContent['headers']): Record<string, string | null> {
  return Object.fromEntries(headers.map(([name, value]) => [name, value === null ? null : textOf(value)]))
}

export function contentFromJson<R extends ReadContent<JsonBytes>>(record: R): Omit<R, keyof ReadContent> & ReadContent {
  return {
    ...record,
    key: bytesFromJson(record.key),
    value: bytesFromJson(record.value),
    headers: record.headers.map(([name, value]) => [name, bytesFromJson(value)]),
  }
}

function bytesFromJson(bytes: JsonBytes): Bytes | null {
  return bytes === null || typeof bytes === 'string' ? bytes : Buffer.from(bytes.base64, 'base64')
}
