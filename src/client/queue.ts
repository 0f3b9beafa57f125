/** The queue API for programs, over any transport. A queue is a share group on a topic. See docs/queues.md. */
import { isDate } from 'node:util/types'
import { TidelogError } from '../base/errors.ts'
import type { Clock } from '../io/clock.ts'
import { nodeClock } from '../platform/clock.ts'
import { fakedNowMs } from '../platform/real-time.ts'
import type { BodyOf, Control } from '../wire/queue-operations.ts'
import {
  checkOptions,
  durationMs,
  flag,
  jobId,
  jobOptionsIn,
  nameOf,
  oneOf,
  placeIn,
  usageError,
  wholeNumber,
} from './arguments.ts'
import { type Codec, checkedBytes, codecOf, type ValueCodec } from './codec.ts'
import { errorText } from './error-text.ts'
import { type IdleOptions, idleTimeoutMsDefault, untilIdle } from './idle.ts'
import { decodeValue, type Job, LockedJob } from './job.ts'
import { JobBatcher } from './job-batcher.ts'
import { JobFetcher, takeMax } from './job-fetcher.ts'
import { JobLookups, type ResultOptions, unfinishedStates } from './job-lookups.ts'
import { type JobPage, type JobStatus, type JobsOptions, statusOf, summaryOf } from './job-status.ts'
import { type JobLock, JobLockTracker } from './locks.ts'
import { OpenQueues } from './open-queues.ts'
import { type QueueDeps, retrying } from './retries.ts'
import { withTraceHeaders } from './tracing.ts'
import type {
  Added,
  AddedJob,
  Bytes,
  CancelOutcome,
  JobOptions,
  OutgoingRecord,
  PromoteOutcome,
  QueueInfo,
  QueueSettings,
  RecordContent,
  RetriedJobs,
  Schedule,
  Scheduled,
  Timing,
  Transport,
} from './transport.ts'
import {
  type ErrorListener,
  type Handler,
  type JobSource,
  RunningWorker,
  reportError,
  type Worker,
  type WorkOptions,
} from './worker.ts'

export interface QueueOptions<T, Encoded = T> extends QueueSettings {
  /** The share group. Each job goes to one worker of each group. Defaults to the topic's name. */
  readonly group?: string
  /** How values are stored. `json` by default. */
  readonly codec?: 'json' | 'string' | 'bytes' | Codec<T, Encoded>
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
   * `replace` stores this job and cancels the other, unless that is running.
   */
  readonly ifUnfinished?: 'skip' | 'replace'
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

/**
 * Opens a queue. Creates the queue's topics if necessary, and updates the queue's settings at the broker where the
 * options differ.
 */
export interface OpenQueue {
  (topic: string, options: QueueOptions<string> & { readonly codec: 'string' }): Promise<Queue<string>>
  (topic: string, options: QueueOptions<Uint8Array> & { readonly codec: 'bytes' }): Promise<Queue<Uint8Array>>
  // With one type parameter, an `encode` such as `JSON.stringify` would hide the type that `decode` returns.
  <T = unknown, Encoded = T>(topic: string, options?: QueueOptions<T, Encoded>): Promise<Queue<T>>
}

export interface Queue<T> extends AsyncDisposable {
  readonly topic: string
  readonly group: string
  /**
   * Resolves when the job is durable. Jobs with the same key are stored in the order of the calls.
   *
   * One call stores the job once, however often the client has to send it. After `TIMED_OUT`, it may or may not be
   * there; with an `id`, it is safe to add it again.
   */
  add(job: NewJob<T>, options?: AddOptions): Promise<AddedJob>
  /** Adds many jobs. This is not atomic: after an error, some of them may be in the queue. */
  add(jobs: readonly NewJob<T>[], options?: AddOptions): Promise<AddedJob[]>
  /** Starts a worker, which renews the locks of its jobs and survives restarts of the broker. */
  work(handler: Handler<T>, options?: WorkOptions<T>): Worker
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
  /**
   * Resolves when no job of the group is ready or running, in any program. Jobs that wait for a delay or a backoff do
   * not count. Throws `TIMED_OUT`, and says what is left.
   */
  idle(options?: IdleOptions): Promise<void>
  /** Puts the jobs in the group's dead-letter topic back into their queues, each with its full number of attempts. */
  retryDead(): Promise<RetriedJobs>
  /** Puts one dead job back. Both counts are 0 if there is no such dead job. */
  retryDead(job: string | Added): Promise<RetriedJobs>
  /** Finishes a waiting job without running it, for this group only. A running job goes on. */
  cancel(job: string | Added): Promise<CancelOutcome>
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
  schedule(name: string, timing: Timing, job: JobContent<T> & JobOptions): Promise<Scheduled>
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

const timeoutMsDefault = 30_000
const settingNames = [
  'partitions',
  'attempts',
  'backoffMs',
  'backoffMsMax',
  'lockMs',
  'order',
  'isolation',
  'deadLetters',
  'idWindowMs',
  'retentionMs',
  'keepUnfinished',
  'rateMax',
  'ratePerMs',
  'keepResultsMs',
]
const optionNames = ['group', 'codec', 'timeoutMs', 'onError', ...settingNames]
const contentNames = ['value', 'key', 'headers']
const jobOptionNames = ['priority', 'attempts', 'backoffMs']
const addNames = ['id', 'ifUnfinished', 'delayMs', 'at', ...jobOptionNames]
const jobNames = [...contentNames, ...addNames]

export interface QueueHost {
  /** `report` receives the faults that the transport works around. */
  readonly transport: (timeoutMs: number, report: (error: unknown) => void) => Transport
  readonly clock?: Clock
  /** Each queue and worker is in it until it has closed or ended. */
  readonly open?: OpenQueues
}

export function queueOpener({ transport, clock = nodeClock, open = new OpenQueues() }: QueueHost): OpenQueue {
  return async <T>(topic: string, options: QueueOptions<T> = {}) => {
    checkOptions(options, optionNames, 'queue()')
    const { group = topic, codec, timeoutMs = timeoutMsDefault, onError, ...settings } = options
    const name = { topic: nameOf('topic', topic), group: nameOf('group', group) }
    const report = (error: unknown) => queue.report(error)
    const deps = { name, transport: transport(durationMs('timeoutMs', timeoutMs, 1), report), clock, timeoutMs }
    const queue: OpenedQueue<T> = new OpenedQueue(deps, codecOf(codec), onError, open)
    await retrying(deps, () => deps.transport.control(name.group, 'setup', { topic: name.topic, ...settings }))
    open.queues.add(queue)
    return queue
  }
}

class OpenedQueue<T> implements Queue<T> {
  readonly topic: string
  readonly group: string
  readonly #deps: QueueDeps
  readonly #codec: ValueCodec<T>
  readonly #host: OpenQueues
  readonly #adds: JobBatcher
  readonly #takes: JobFetcher
  readonly #locks: JobLockTracker
  readonly #lookups: JobLookups
  readonly #source: JobSource<T>
  readonly #workers = new Set<RunningWorker<T>>()
  /** The `take()` calls that are waiting, each with the controller by which `close()` ends the wait. */
  readonly #waits = new Map<AbortController, Promise<unknown>>()
  #closing: Promise<void> | null = null
  /**
   * Set only after the workers have stopped, later than `#closing`, because handlers that are finishing may still add
   * jobs.
   */
  #isClosed = false
  /** The latest `cancelAll` in progress. Later adds wait for it, or it would cancel their jobs. */
  #cancelling: Promise<void> | null = null

  constructor(deps: QueueDeps, codec: ValueCodec<T>, onError: ErrorListener<T> | undefined, host: OpenQueues) {
    this.topic = deps.name.topic
    this.group = deps.name.group
    this.#deps = deps
    this.#codec = codec
    this.#host = host
    this.#adds = new JobBatcher(deps)
    this.#locks = new JobLockTracker(deps)
    this.#takes = new JobFetcher(deps, this.#locks)
    this.#lookups = new JobLookups(deps)
    this.#source = {
      clock: deps.clock,
      onError,
      locks: this.#locks,
      take: (max, signal) => this.#takes.take(max, Number.POSITIVE_INFINITY, signal),
      open: (lock, report) => this.#open(lock, report),
    }
  }

  add(job: NewJob<T>, options?: AddOptions): Promise<AddedJob>
  add(jobs: readonly NewJob<T>[], options?: AddOptions): Promise<AddedJob[]>
  async add(jobs: NewJob<T> | readonly NewJob<T>[], options: AddOptions = {}): Promise<AddedJob | AddedJob[]> {
    if (this.#isClosed) throw closed()
    checkOptions(options, addNames, 'add()')
    if (Array.isArray(jobs) && options.id !== undefined) throw usageError('Give each job of a list its own id.')
    if (Array.isArray(jobs)) return this.#add(jobs.map(job => this.#recordOf(job, options)))
    return (await this.#add([this.#recordOf(jobs as NewJob<T>, options)]))[0] as AddedJob
  }

  work(handler: Handler<T>, options: WorkOptions<T> = {}): Worker {
    if (this.#closing !== null || this.#host.isStopping) throw closed()
    const worker = new RunningWorker(this.#source, handler, options)
    for (const workers of [this.#workers, this.#host.workers]) {
      workers.add(worker)
      void worker.ended.then(() => workers.delete(worker))
    }
    return worker
  }

  async take(options: TakeOptions = {}): Promise<Job<T>[]> {
    if (this.#closing !== null) throw closed()
    checkOptions(options, ['max', 'waitMs', 'signal'], 'take()')
    const max = wholeNumber('max', options.max ?? 1, 1, takeMax)
    const untilMs = this.#deps.clock.monotonicMs() + durationMs('waitMs', options.waitMs ?? 0)
    const wait = new AbortController()
    const signal = options.signal === undefined ? wait.signal : AbortSignal.any([wait.signal, options.signal])
    const taking = this.#take(max, untilMs, signal)
    this.#waits.set(wait, taking)
    return taking.finally(() => this.#waits.delete(wait))
  }

  async info(): Promise<QueueInfo> {
    return { ...olderInfo, ...(await this.#control('info', { topic: this.topic })) }
  }

  async idle(options: IdleOptions = {}): Promise<void> {
    checkOptions(options, ['timeoutMs'], 'idle()')
    const timeoutMs = durationMs('timeoutMs', options.timeoutMs ?? idleTimeoutMsDefault)
    const isBusy = () =>
      this.#adds.isBusy || this.#cancelling !== null || [...this.#workers].some(worker => worker.isBusy)
    await untilIdle(this.#deps, { info: () => this.info(), isBusy }, timeoutMs)
  }

  async get(id: string): Promise<JobStatus<T> | null> {
    if (this.#isClosed) throw closed()
    const job = await this.#lookups.find(jobId(id))
    return job && statusOf(this.#codec, id, job)
  }

  async result<Result>(id: string, options: ResultOptions = {}): Promise<Result> {
    if (this.#isClosed) throw closed()
    checkOptions(options, ['waitMs', 'signal'], 'result()')
    const waitMs = options.waitMs === undefined ? Number.POSITIVE_INFINITY : durationMs('waitMs', options.waitMs)
    return (await this.#lookups.result(jobId(id), waitMs, options.signal)) as Result
  }

  async jobs(options: JobsOptions): Promise<JobPage<T>> {
    checkOptions(options, ['state', 'max', 'after'], 'jobs()')
    const { state, max = 100, after } = options
    const page = {
      state: oneOf('state', state, [...unfinishedStates, 'dead'] as const),
      limit: wholeNumber('max', max, 1, 1_000),
      ...(after != null && { after }),
    }
    const { jobs, next } = await this.#control('jobs', { topic: this.topic, ...page })
    return { jobs: jobs.map(job => summaryOf(this.#codec, state, job)), next }
  }

  async retryDead(...given: readonly (string | Added)[]): Promise<RetriedJobs> {
    // A job that is undefined by mistake must not retry all the others.
    return this.#control('retry', given.length === 0 ? {} : { job: this.#addressOf(given[0]) })
  }

  async cancel(job: string | Added): Promise<CancelOutcome> {
    return (await this.#control('cancel', this.#addressOf(job))).outcome
  }

  async cancelAll(options: { readonly keepDelayed?: boolean } = {}): Promise<number> {
    checkOptions(options, ['keepDelayed'], 'cancelAll()')
    const body = { topic: this.topic, keepDelayed: flag('keepDelayed', options.keepDelayed) }
    const earlier = this.#cancelling
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#cancelling = promise
    try {
      await earlier
      await this.#adds.drained()
      // This call is retried, so the only attempt below goes to a node that serves.
      await this.info()
      return (await this.#deps.transport.control(this.group, 'clear', body)).cancelled
    } finally {
      resolve()
      // The adds that have waited go before any new one.
      await promise
      if (this.#cancelling === promise) this.#cancelling = null
    }
  }

  async promote(job: string | Added): Promise<PromoteOutcome> {
    return (await this.#control('promote', this.#addressOf(job))).outcome
  }

  async pause(): Promise<void> {
    await this.#control('pause', {})
  }

  async resume(): Promise<void> {
    await this.#control('resume', {})
  }

  async schedule(name: string, timing: Timing, job: JobContent<T> & JobOptions): Promise<Scheduled> {
    nameOf('schedule', name)
    checkOptions(timing, ['cron', 'timeZone', 'everyMs', 'skipIfUnfinished'], 'The timing of a schedule')
    checkJob(job, [...contentNames, ...jobOptionNames], 'The job of a schedule')
    // Without the caller's trace, which every tick would continue.
    const content = { ...this.#contentOf(job, job.headers), ...jobOptionsIn(job) }
    const { skipIfUnfinished, ...ticks } = timing
    const sent = flag('skipIfUnfinished', skipIfUnfinished) ? { ...ticks, skipWhileUnfinishedIn: this.group } : ticks
    return this.#call(transport => transport.schedule(this.topic, name, sent, content))
  }

  schedules(): Promise<Schedule[]> {
    return this.#call(transport => transport.schedules(this.topic))
  }

  async unschedule(name: string): Promise<boolean> {
    nameOf('schedule', name)
    return this.#call(transport => transport.unschedule(this.topic, name))
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** A program may have given its listener only to a worker. */
  report(error: unknown): void {
    reportError(this.#source.onError ?? [...this.#workers].find(worker => worker.onError)?.onError, error)
  }

  async #close(): Promise<void> {
    for (const wait of this.#waits.keys()) wait.abort()
    await Promise.all([...this.#workers].map(worker => worker.stop()))
    while (this.#cancelling !== null) await this.#cancelling
    this.#isClosed = true
    this.#lookups.close(closed())
    await Promise.all([this.#adds.drained(), this.#locks.close(Promise.allSettled(this.#waits.values()))])
    this.#host.queues.delete(this)
  }

  #add(records: readonly OutgoingRecord[]): Promise<AddedJob[]> {
    return this.#cancelling?.then(() => this.#adds.add(records)) ?? this.#adds.add(records)
  }

  #addressOf(job: string | Added | undefined) {
    return { topic: this.topic, ...(typeof job === 'string' ? { id: jobId(job) } : placeIn(this.topic, job)) }
  }

  #control<Name extends Control>(name: Name, body: BodyOf<Name>) {
    return this.#call(transport => transport.control(this.group, name, body))
  }

  async #call<R>(call: (transport: Transport) => Promise<R>): Promise<R> {
    if (this.#isClosed) throw closed()
    return retrying(this.#deps, () => call(this.#deps.transport))
  }

  async #take(max: number, untilMs: number, signal: AbortSignal): Promise<Job<T>[]> {
    const { clock } = this.#deps
    const report = (error: unknown, job?: Job<T>) => reportError(this.#source.onError, error, job)
    for (;;) {
      const locks = await this.#takes.take(() => max, untilMs - clock.monotonicMs(), signal)
      if (this.#closing === null) await this.#locks.verify(locks)
      // Closing gives these jobs back, so the caller must not start them.
      if (this.#closing !== null) return []
      const jobs = locks.flatMap(lock => {
        if (this.#locks.isCertain(lock)) return this.#open(lock, report) ?? []
        this.#locks.giveBack(lock).catch(report)
        return []
      })
      if (jobs.length > 0 || locks.length === 0 || clock.monotonicMs() >= untilMs) return jobs
    }
  }

  #recordOf(job: NewJob<T>, options: AddOptions): OutgoingRecord {
    checkJob(job, jobNames, 'A job')
    const { id = options.id, ifUnfinished = options.ifUnfinished } = job
    if (ifUnfinished !== undefined) {
      oneOf('ifUnfinished', ifUnfinished, ['skip', 'replace'])
      if (id === undefined) throw usageError('A job with ifUnfinished needs an id.')
    }
    const { priority, attempts, backoffMs } = jobOptionsIn(job, options)
    const { key, value, headers } = this.#contentOf(job, withTraceHeaders(job.headers))
    const when = job.delayMs === undefined && job.at === undefined ? options : job
    const delayMs = this.#delayOf(when)
    const atMs = when.at !== undefined && fakedNowMs() === null ? Math.max(when.at.getTime(), 0) : undefined
    return {
      key,
      value,
      headers,
      id: id === undefined ? undefined : jobId(id),
      delayMs,
      atMs,
      ifUnfinished,
      priority,
      attempts,
      backoffMs,
    }
  }

  #contentOf({ key = null, value }: JobContent<T>, headers: JobContent<T>['headers']): RecordContent {
    const headerOf = ([name, bytes]: [string, Bytes | null]) =>
      [name.toWellFormed(), bytes === null ? null : checkedBytes(bytes, `The header ${name}`)] as const
    return {
      key: key === null ? null : checkedBytes(key, 'The key of a job'),
      value: this.#codec.encode(value),
      headers: headers === undefined ? [] : Object.entries(headers).map(headerOf),
    }
  }

  #delayOf({ delayMs, at }: AddOptions): number {
    if (at === undefined) return durationMs('delayMs', delayMs ?? 0)
    if (delayMs !== undefined) throw usageError('Give either delayMs or at.')
    if (!isDate(at) || Number.isNaN(at.getTime())) throw usageError('at must be a valid Date.')
    return Math.max(Math.ceil(at.getTime() - (fakedNowMs() ?? this.#deps.clock.nowMs())), 0)
  }

  /**
   * Turns a locked record into a job. A record that cannot be decoded is released as a failed attempt, so that it
   * eventually runs out of attempts.
   */
  #open(lock: JobLock, report: (error: unknown, job?: Job<T>) => void): LockedJob<T> | null {
    const { delivery } = lock
    try {
      return new LockedJob(this.topic, decodeValue(this.#codec, this.topic, delivery), lock, this.#locks, report)
    } catch (error) {
      report(error)
      this.#locks.finish(lock, { receipt: delivery.receipt, type: 'release', error: errorText(error) }).catch(report)
      return null
    }
  }
}

function checkJob(job: unknown, names: readonly string[], owner: string): void {
  if (typeof job !== 'object' || job === null || !('value' in job)) {
    throw usageError("A job is an object with a value, as in { value: 'hello' }.")
  }
  checkOptions(job, names, owner)
}

/** The fields that a node of an earlier release leaves out. */
const olderInfo: Partial<QueueInfo> = { lastError: null, isPaused: false, holdsLog: false, completed: null }

const closed = () => new TidelogError('CLOSED', 'The queue is closed.')
