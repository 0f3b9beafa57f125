/** The types of the queue API for programs. A queue is a share group on a topic. See docs/queues.md. */

import type { StandardSchema } from '../shared/format-types.ts'
import type { Codec } from './codec.ts'
import type { IdleOptions } from './idle.ts'
import type { Job } from './job.ts'
import type { ResultOptions } from './job-lookups.ts'
import type {
  EndedJob,
  HistoryOptions,
  HistoryPage,
  JobPage,
  JobStatus,
  JobSummary,
  JobsOptions,
} from './job-status.ts'
import type { Handler, Handlers } from './named-jobs.ts'
import type {
  Added,
  AddedJob,
  Bytes,
  CancelOutcome,
  JobOptions,
  PromoteOutcome,
  QueueInfo,
  QueueSettings,
  RetriedJobs,
  Schedule,
  Scheduled,
  Timing,
} from './transport.ts'
import type { ErrorListener, Worker, WorkOptions } from './worker.ts'

export interface QueueOptions<T, Encoded = T> extends QueueSettings {
  /** The share group. Each job goes to one worker of each group. Defaults to the topic's name. */
  readonly group?: string
  /** How values are stored. `json` by default. */
  readonly codec?: 'json' | 'string' | 'bytes' | Codec<T, Encoded>
  /** Checks each value when it is added and when it is delivered. Handlers get its result. A job that it rejects is dead at once. */
  readonly schema?: StandardSchema<unknown, T>
  /** How long a call is retried while no broker can serve it. 30 seconds by default. */
  readonly timeoutMs?: number
  /**
   * Receives errors that handlers throw, lost locks, records that cannot be decoded, and outages. By default they go to
   * standard error.
   */
  readonly onError?: ErrorListener<T>
}

export interface NewJob<T> extends JobContent<T>, AddOptions {}

export interface JobContent<T> {
  /** The kind of job, in at most 256 bytes. `work` can have a handler for each. */
  readonly name?: string | null
  readonly value: T
  /** Jobs with the same key go to the same partition. */
  readonly key?: Bytes | null
  readonly headers?: Readonly<Record<string, Bytes | null>>
}

export interface AddOptions extends JobOptions {
  /**
   * At most 256 bytes. If the topic has got a job with this id within its window, this job is not stored, and `add`
   * returns the place of that one.
   */
  readonly id?: string
  /**
   * In place of the id's window: what happens if the group has an unfinished job with this id. `skip` stores nothing.
   * `replace` stores this job and cancels the other, unless that is running. `supersede` also ends the retries of a
   * running one.
   */
  readonly ifUnfinished?: 'skip' | 'replace' | 'supersede'
  /** Gives a job without an id a random one, which takes no room in the topic's window. `add` returns it. */
  readonly generateId?: boolean
  /** No worker gets the job before this time has passed. */
  readonly delayMs?: number
  /** In place of `delayMs`: no worker gets the job before this time. A time in the past means now. */
  readonly at?: Date
}

export interface TakeOptions {
  /** The maximum number of jobs, 1 by default. Fewer may be returned even if more are ready. */
  readonly max?: number
  /** How long to wait for the first job. 0 by default. */
  readonly waitMs?: number
  /** Aborting this signal ends the wait for jobs. */
  readonly signal?: AbortSignal
}

export interface CancelOptions {
  /** Cancels every job that has the id, and not only the newest. */
  readonly all?: boolean
  /**
   * Also cancels a running job: its signal is aborted at the next renewal of its lock, and it is not retried. It is
   * completed if its handler returns. By default, a running job goes on.
   */
  readonly running?: boolean
}

/**
 * Opens a queue. Creates the queue's topics if necessary, and updates the queue's settings at the broker where the
 * options differ.
 */
export interface OpenQueue {
  /** Every job of this queue needs a name. `Jobs` has the type of the value for each. */
  <Jobs = Record<string, unknown>>(
    topic: string,
    options: Omit<QueueOptions<NoInfer<Jobs[keyof Jobs]>>, 'onError'> & {
      readonly named: true
      readonly onError?: ErrorListener<unknown, NamedJob<NoInfer<Jobs>>>
    },
  ): Promise<NamedQueue<Jobs>>
  <Output, Input = Output>(
    topic: string,
    options: Omit<QueueOptions<NoInfer<Output>>, 'codec' | 'schema'> &
      Pick<QueueOptions<unknown>, 'codec'> & { readonly schema: StandardSchema<Input, Output> },
  ): Promise<Queue<Output, Input>>
  (topic: string, options: QueueOptions<string> & { readonly codec: 'string' }): Promise<Queue<string>>
  (topic: string, options: QueueOptions<Uint8Array> & { readonly codec: 'bytes' }): Promise<Queue<Uint8Array>>
  // With one type parameter, an `encode` such as `JSON.stringify` would hide the type that `decode` returns.
  <T = unknown, Encoded = T>(topic: string, options?: QueueOptions<T, Encoded>): Promise<Queue<T>>
}

type Generating = AddOptions & { readonly generateId: true }

interface Adding<New> {
  add(job: New & Generating, options?: AddOptions): Promise<AddedJob & { readonly id: string }>
  add(jobs: readonly (New & Generating)[], options?: AddOptions): Promise<(AddedJob & { readonly id: string })[]>
  add(job: New, options: Generating): Promise<AddedJob & { readonly id: string }>
  add(jobs: readonly New[], options: Generating): Promise<(AddedJob & { readonly id: string })[]>
  /**
   * Resolves when the job is durable. Jobs with the same key are stored in the order of the calls.
   *
   * One call stores the job once, however often the client has to send it. After `TIMED_OUT`, it may or may not be
   * there; with an `id`, it is safe to add it again.
   */
  add(job: New, options?: AddOptions): Promise<AddedJob>
  /** Adds many jobs. This is not atomic: after an error, some of them may be in the queue. */
  add(jobs: readonly New[], options?: AddOptions): Promise<AddedJob[]>
}

type Named<Jobs> = { [Name in keyof Jobs & string]: { readonly name: Name; readonly value: Jobs[Name] } }[keyof Jobs &
  string]

type NamedJob<Jobs> = Job<unknown> & Named<Jobs>
/** JSON has no undefined, so a job without data has the value null. */
type Addable<Jobs> = Named<{ [Name in keyof Jobs]: Exclude<Jobs[Name], void> }>
/** A job that is looked up may have lost its record, and then has no value and perhaps no name. */
type Listed<Jobs> =
  | Named<{ [Name in keyof Jobs]: Jobs[Name] | undefined }>
  | { readonly name: null; readonly value: Jobs[keyof Jobs] | undefined }

export interface NamedQueue<Jobs>
  extends Omit<Queue<Jobs[keyof Jobs]>, 'add' | 'work' | 'take' | 'get' | 'jobs' | 'history' | 'schedule'>,
    Adding<NewJob<unknown> & Addable<Jobs>> {
  work(
    handlers: { readonly [Name in keyof Jobs]: Handler<Jobs[Name]> } | ((job: NamedJob<Jobs>) => unknown),
    options?: WorkOptions<unknown, NamedJob<Jobs>>,
  ): Worker
  take(options?: TakeOptions): Promise<NamedJob<Jobs>[]>
  get(id: string): Promise<(JobStatus<unknown> & Listed<Jobs>) | null>
  jobs(options: JobsOptions): Promise<JobPage<unknown, JobSummary<unknown> & Listed<Jobs>>>
  history(options?: HistoryOptions): Promise<JobPage<unknown, EndedJob<unknown> & Listed<Jobs>>>
  schedule(name: string, timing: Timing, job: JobContent<unknown> & Addable<Jobs> & JobOptions): Promise<Scheduled>
}

/** `Input` differs from `T` if the schema transforms values: `add` takes the one, and handlers get the other. */
export interface Queue<T, Input = T> extends AsyncDisposable, Adding<NewJob<Input>> {
  readonly topic: string
  readonly group: string
  /**
   * Starts a worker, which renews the locks of its jobs and survives restarts of the broker. With a handler for each
   * name, it postpones and reports other jobs, so that a newer worker can take them.
   */
  work(handler: Handlers<T>, options?: WorkOptions<T>): Worker
  /** Locks jobs without a worker. The caller acknowledges each, and renews its lock if necessary. */
  take(options?: TakeOptions): Promise<Job<T>[]>
  info(): Promise<QueueInfo>
  /** The group's newest job with this id. Null unless it is unfinished, or has ended within the queue's `keepResultsMs`. */
  get(id: string): Promise<JobStatus<T> | null>
  /**
   * Waits for the job's end, and resolves with what its handler returned. The queue needs `keepResultsMs`. Throws
   * `JOB_FAILED` if the job is dead, and `NOT_FOUND` if it is unknown or has ended in another way.
   */
  result<Result = unknown>(id: string, options?: ResultOptions): Promise<Result>
  /** One page of the jobs in a state, by partition and offset. */
  jobs(options: JobsOptions): Promise<JobPage<T>>
  /** One page of the jobs that workers have completed or given up, newest first. The queue needs `keepHistory`. */
  history(options?: HistoryOptions): Promise<HistoryPage<T>>
  /**
   * Resolves when no job of the group is ready or running, in any program. Jobs that wait for a delay or a backoff do
   * not count. Throws `TIMED_OUT`, and says what is left.
   */
  idle(options?: IdleOptions): Promise<void>
  /** Puts the jobs in the group's dead-letter topic back into their queues, each with its full number of attempts. */
  retryDead(): Promise<RetriedJobs>
  /** Puts one dead job back. Both counts are 0 if there is no such dead job. */
  retryDead(job: string | Added): Promise<RetriedJobs>
  /**
   * Gives up dead jobs for good, and resolves with their number: all of this queue, all with an id, one, or those
   * that died at least `olderThanMs` ago. Their letters stay in their topic. Like `cancelAll`, this is not retried.
   */
  discardDead(...which: [] | [job: string | Added | { readonly olderThanMs: number }]): Promise<number>
  /**
   * Finishes a waiting job without running it, for this group only. Resolves with `locked` if the job is running.
   */
  cancel(job: string | Added, options?: CancelOptions): Promise<CancelOutcome>
  /**
   * Cancels all waiting jobs, and resolves with their number. The client does not retry this call, because that would
   * also cancel newer jobs. After an error, some jobs may be cancelled.
   */
  cancelAll(options?: { readonly keepDelayed?: boolean }): Promise<number>
  /** Ends the delay or backoff of a job. */
  promote(job: string | Added): Promise<PromoteOutcome>
  /** Stops deliveries to all workers of the group until `resume()`. Running jobs go on, and jobs can still be added. */
  pause(): Promise<void>
  resume(): Promise<void>
  /**
   * Creates or replaces a schedule of the topic. The cluster adds the job at each tick, also while no program runs. Any
   * number of programs may call this at each start.
   */
  schedule(name: string, timing: Timing, job: JobContent<Input> & JobOptions): Promise<Scheduled>
  /** The topic's schedules, by name. */
  schedules(): Promise<Schedule[]>
  /** Resolves with false if there is no such schedule. The jobs that it has added stay. */
  unschedule(name: string): Promise<boolean>
  /**
   * Stops the workers gracefully, waits until pending `add` calls and acknowledgements have finished, and gives back
   * the jobs from `take()` that are not acknowledged.
   */
  close(): Promise<void>
}
