/** The queue API for programs, over any transport. A queue is a share group on a topic. See docs/queues.md. */

import { randomUUID } from 'node:crypto'
import { isDate } from 'node:util/types'
import { TidelogError } from '../base/errors.ts'
import type { Clock } from '../io/clock.ts'
import { nodeClock } from '../platform/clock.ts'
import { fakedNowMs } from '../platform/real-time.ts'
import { delayHeader, nameHeader } from '../wire/queue-frames.ts'
import type { BodyOf, Control } from '../wire/queue-operations.ts'
import {
  checkOptions,
  durationMs,
  flag,
  jobId,
  jobName,
  jobOptionsIn,
  nameOf,
  oneOf,
  placeIn,
  usageError,
  wholeNumber,
} from './arguments.ts'
import { CallOrder } from './call-order.ts'
import { type Codec, checkedBytes, codecOf, type ValueCodec } from './codec.ts'
import { errorText } from './error-text.ts'
import { type IdleOptions, idleTimeoutMsDefault, untilIdle } from './idle.ts'
import { decodeValue, type Job, LockedJob } from './job.ts'
import { JobBatcher } from './job-batcher.ts'
import { JobFetcher, takeMax } from './job-fetcher.ts'
import { JobLookups, type ResultOptions, unfinishedStates } from './job-lookups.ts'
import {
  type EndedJob,
  type HistoryOptions,
  type HistoryPage,
  type JobPage,
  type JobStatus,
  type JobSummary,
  type JobsOptions,
  statusOf,
  summaryOf,
} from './job-status.ts'
import { type JobLock, JobLockTracker } from './locks.ts'
import type { Handler, Handlers } from './named-jobs.ts'
import { OpenQueues } from './open-queues.ts'
import { type QueueDeps, retrying, Turns } from './retries.ts'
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

export interface Queue<T> extends AsyncDisposable, Adding<NewJob<T>> {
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
  'partitionConcurrency',
  'order',
  'keyConcurrency',
  'isolation',
  'deadLetters',
  'idWindowMs',
  'retentionMs',
  'keepUnfinished',
  'rateMax',
  'ratePerMs',
  'keepResultsMs',
  'keepHistory',
]
const optionNames = ['group', 'named', 'codec', 'timeoutMs', 'onError', ...settingNames]
const contentNames = ['name', 'value', 'key', 'headers']
const jobOptionNames = ['priority', 'attempts', 'backoffMs']
const addNames = ['id', 'generateId', 'ifUnfinished', 'delayMs', 'at', ...jobOptionNames]
const jobNames = [...contentNames, ...addNames]

export interface QueueHost {
  /** `report` receives the faults that the transport works around. */
  readonly transport: (timeoutMs: number, report: (error: unknown) => void) => Transport
  readonly clock?: Clock
  /** Each queue and worker is in it until it has closed or ended. */
  readonly open?: OpenQueues
}

export function queueOpener({ transport, clock = nodeClock, open = new OpenQueues() }: QueueHost): OpenQueue {
  const openQueue = async <T>(topic: string, options: QueueOptions<T> & { readonly named?: boolean } = {}) => {
    checkOptions(options, optionNames, 'queue()')
    const { group = topic, named, codec, timeoutMs = timeoutMsDefault, onError, ...settings } = options
    if (settings.keyConcurrency != null) wholeNumber('keyConcurrency', settings.keyConcurrency, 0)
    const name = { topic: nameOf('topic', topic), group: nameOf('group', group) }
    const report = (error: unknown) => queue.report(error)
    const deps = { name, transport: transport(durationMs('timeoutMs', timeoutMs, 1), report), clock, timeoutMs }
    const queue: OpenedQueue<T> = new OpenedQueue(deps, codecOf(codec), onError, open, flag('named', named))
    await retrying(deps, () => deps.transport.control(name.group, 'setup', { topic: name.topic, ...settings }))
    // JSON has turned these values into null. Earlier releases accepted them, so they are reported instead of refused.
    for (const [setting, value] of Object.entries(settings))
      if (typeof value === 'number' && !Number.isFinite(value))
        report(usageError(`${setting} is ${value}, so that setting is unchanged.`))
    open.queues.add(queue)
    return queue
  }
  return openQueue as OpenQueue
}

class OpenedQueue<T> implements Queue<T> {
  readonly topic: string
  readonly group: string
  readonly #deps: QueueDeps
  readonly #codec: ValueCodec<T>
  readonly #host: OpenQueues
  readonly #order: CallOrder
  readonly #turns = new Turns()
  readonly #isNamed: boolean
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

  constructor(
    deps: QueueDeps,
    codec: ValueCodec<T>,
    onError: ErrorListener<T> | undefined,
    host: OpenQueues,
    isNamed: boolean,
  ) {
    this.topic = deps.name.topic
    this.group = deps.name.group
    this.#deps = deps
    this.#codec = codec
    this.#host = host
    this.#order = new CallOrder(new JobBatcher(deps))
    this.#isNamed = isNamed
    this.#locks = new JobLockTracker(deps)
    this.#takes = new JobFetcher(deps, this.#locks)
    this.#lookups = new JobLookups(deps)
    this.#source = {
      topic: this.topic,
      clock: deps.clock,
      onError,
      locks: this.#locks,
      take: (max, signal) => this.#takes.take(max, Number.POSITIVE_INFINITY, signal),
      open: (lock, report) => this.#open(lock, report),
    }
  }

  add<Result>(jobs: NewJob<T> | readonly NewJob<T>[], options?: AddOptions): Promise<Result>
  async add(jobs: NewJob<T> | readonly NewJob<T>[], options: AddOptions = {}): Promise<unknown> {
    if (this.#isClosed) throw closed()
    checkOptions(options, addNames, 'add()')
    const isList = Array.isArray(jobs)
    if (isList && options.id !== undefined) throw usageError('Give each job of a list its own id.')
    const given: readonly NewJob<T>[] = isList ? jobs : [jobs]
    const records = given.map(job => this.#recordOf(job, options))
    const added = await this.#order.add(records)
    added.forEach((job, at) => {
      if (options.generateId || given[at]?.generateId) Object.assign(job, { id: records[at]?.id })
    })
    return isList ? added : added[0]
  }

  work(handler: Handlers<T>, options: WorkOptions<T> = {}): Worker {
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
    await this.#earlier()
    return this.#info()
  }

  async idle(options: IdleOptions = {}): Promise<void> {
    if (this.#isClosed) throw closed()
    checkOptions(options, ['timeoutMs'], 'idle()')
    const timeoutMs = durationMs('timeoutMs', options.timeoutMs ?? idleTimeoutMsDefault)
    const isBusy = () => this.#order.isBusy || [...this.#workers].some(worker => worker.isBusy)
    await untilIdle(this.#deps, { info: () => this.#info(), isBusy }, timeoutMs)
  }

  async get(id: string): Promise<JobStatus<T> | null> {
    await this.#earlier(jobId(id))
    const job = await this.#lookups.find(id)
    return job && statusOf(this.#codec, id, job)
  }

  async result<Result>(id: string, options: ResultOptions = {}): Promise<Result> {
    if (this.#isClosed) throw closed()
    checkOptions(options, ['waitMs', 'signal'], 'result()')
    const waitMs = options.waitMs === undefined ? Number.POSITIVE_INFINITY : durationMs('waitMs', options.waitMs)
    return (await this.#lookups.result(jobId(id), waitMs, options.signal, () => this.#earlier(id))) as Result
  }

  async jobs(options: JobsOptions): Promise<JobPage<T>> {
    checkOptions(options, ['state', 'max', 'after'], 'jobs()')
    if (String(options.state) === 'completed') throw usageError('history() lists the completed jobs.')
    const state = oneOf('state', options.state, [...unfinishedStates, 'dead'] as const)
    const body = { topic: this.topic, state, ...pageIn(options) }
    await this.#earlier()
    const { jobs, next } = await this.#control('jobs', body)
    return { jobs: jobs.map(job => summaryOf(this.#codec, state, job)), next }
  }

  async history(options: HistoryOptions = {}): Promise<HistoryPage<T>> {
    if (this.#isClosed) throw closed()
    checkOptions(options, ['state', 'name', 'max', 'after'], 'history()')
    const state = options.state === undefined ? undefined : oneOf('state', options.state, ['completed', 'dead'])
    const name = options.name === undefined ? undefined : jobName(options.name)
    const { jobs, next } = await this.#control('history', { topic: this.topic, state, name, ...pageIn(options) })
    return { jobs: jobs.map(job => statusOf(this.#codec, job.id ?? null, job) as EndedJob<T>), next }
  }

  async retryDead(...given: readonly (string | Added)[]): Promise<RetriedJobs> {
    // A job that is undefined by mistake must not retry all the others.
    if (given.length === 0) return this.#earlier().then(() => this.#control('retry', {}))
    return this.#change(given[0], job => this.#control('retry', { job }))
  }

  async discardDead(...given: Parameters<Queue<T>['discardDead']>): Promise<number> {
    const [which] = given
    const { topic } = this
    const discard = async (body: BodyOf<'discard'>) => (await this.#controlOnce('discard', body)).discarded
    if (typeof which === 'object' && which !== null && 'olderThanMs' in which) {
      checkOptions(which, ['olderThanMs'], 'discardDead()')
      // Other negative durations count as 0. This one is refused, because 0 would discard all dead jobs.
      if (which.olderThanMs < 0) throw usageError(`olderThanMs must be at least 0, not ${which.olderThanMs}.`)
      const olderThanMs = durationMs('olderThanMs', which.olderThanMs)
      return this.#earlier().then(() => discard({ topic, olderThanMs }))
    }
    if (given.length > 0 && typeof which !== 'string' && which?.offset === undefined)
      throw usageError('discardDead() takes an id, a job with its partition and offset, { olderThanMs } or nothing.')
    return given.length === 0
      ? this.#earlier().then(() => discard({ topic }))
      : this.#change(which, job => discard({ job }))
  }

  async cancel(job: string | Added, options?: CancelOptions): Promise<CancelOutcome> {
    // Earlier releases ignore a second argument, as in `ids.map(queue.cancel, queue)`.
    if (options !== undefined && typeof options !== 'number') checkOptions(options, ['all', 'running'], 'cancel()')
    const all = flag('all', options?.all)
    if (all && typeof job !== 'string') throw usageError('cancel() with all needs an id.')
    const how = { ...(all && { all }), ...(flag('running', options?.running) && { running: true }) }
    return (await this.#change(job, address => this.#control('cancel', { ...address, ...how }))).outcome
  }

  async cancelAll(options: { readonly keepDelayed?: boolean } = {}): Promise<number> {
    if (this.#isClosed) throw closed()
    checkOptions(options, ['keepDelayed'], 'cancelAll()')
    const body = { topic: this.topic, keepDelayed: flag('keepDelayed', options.keepDelayed) }
    return (await this.#order.changeAll(() => this.#controlOnce('clear', body))).cancelled
  }

  async promote(job: string | Added): Promise<PromoteOutcome> {
    return (await this.#change(job, address => this.#control('promote', address))).outcome
  }

  async pause(): Promise<void> {
    await this.#call(transport => transport.control(this.group, 'pause', {}))
  }

  async resume(): Promise<void> {
    await this.#call(transport => transport.control(this.group, 'resume', {}))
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
    this.#isClosed = true
    this.#lookups.close(closed())
    await Promise.all([this.#order.drained(), this.#locks.close(Promise.allSettled(this.#waits.values()))])
    this.#host.queues.delete(this)
  }

  #earlier(id?: string): Promise<void> {
    if (this.#isClosed) throw closed()
    return this.#order.earlier(id)
  }

  #change<R>(job: string | Added | undefined, call: (address: BodyOf<'promote'>) => Promise<R>): Promise<R> {
    if (this.#isClosed) throw closed()
    const id = typeof job === 'string' ? jobId(job) : undefined
    const address = { topic: this.topic, ...(id === undefined ? placeIn(this.topic, job) : { id }) }
    return this.#order.change(id, () => this.#turns.run(() => call(address)))
  }

  async #info(): Promise<QueueInfo> {
    return { ...olderInfo, ...(await this.#control('info', { topic: this.topic })) }
  }

  /** Sends a control request with retries, even after `close`: an earlier call may have been waiting for others. */
  #control<Name extends Control>(name: Name, body: BodyOf<Name>) {
    return retrying(this.#deps, () => this.#deps.transport.control(this.group, name, body))
  }

  /**
   * Sends a control request only once, because a retry would affect other jobs. Calls `info` first, whose retries find
   * an available node.
   */
  async #controlOnce<Name extends Control>(name: Name, body: BodyOf<Name>) {
    await this.#info()
    return this.#deps.transport.control(this.group, name, body)
  }

  async #call<R>(call: (transport: Transport) => Promise<R>): Promise<R> {
    if (this.#isClosed) throw closed()
    return retrying(this.#deps, () => call(this.#deps.transport))
  }

  async #take(max: number, untilMs: number, signal: AbortSignal): Promise<Job<T>[]> {
    const { clock } = this.#deps
    const report = (error: unknown, job?: Job<T>) => reportError(this.#source.onError, error, job)
    // A take that may wait gets the jobs of earlier adds anyway.
    if (this.#order.isBusy && untilMs <= clock.monotonicMs()) await this.#order.earlier()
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
      oneOf('ifUnfinished', ifUnfinished, ['skip', 'replace', 'supersede'])
      if (id === undefined) throw usageError('A job with ifUnfinished needs an id of your own.')
    }
    const { priority, attempts, backoffMs } = jobOptionsIn(job, options)
    const { key, value, headers } = this.#contentOf(job, withTraceHeaders(job.headers))
    const when = job.delayMs === undefined && job.at === undefined ? options : job
    const delayMs = this.#delayOf(when)
    const isGenerated = flag('generateId', job.generateId ?? options.generateId) && id === undefined
    const atMs = when.at !== undefined && fakedNowMs() === null ? Math.max(when.at.getTime(), 0) : undefined
    return {
      key,
      value,
      // An explicit delay drops a delay header copied from another job. A delay of 0 is not sent, so the broker would
      // otherwise obey that header.
      headers: (when.delayMs ?? when.at) === undefined ? headers : headers.filter(([name]) => name !== delayHeader),
      id: isGenerated ? randomUUID() : id === undefined ? undefined : jobId(id),
      delayMs,
      atMs,
      ifUnfinished: isGenerated ? 'add' : ifUnfinished,
      priority,
      attempts,
      backoffMs,
    }
  }

  #contentOf({ name, key = null, value }: JobContent<T>, given: JobContent<T>['headers']): RecordContent {
    const headers = name != null || this.#isNamed ? { ...given, [nameHeader]: jobName(name) } : given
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

function pageIn({ max = 100, after }: Omit<JobsOptions, 'state'>) {
  return { limit: wholeNumber('max', max, 1, 1_000), ...(after != null && { after }) }
}

function checkJob(job: unknown, names: readonly string[], owner: string): void {
  if (typeof job !== 'object' || job === null || !('value' in job)) {
    throw usageError("A job is an object with a value, as in { value: 'hello' }.")
  }
  checkOptions(job, names, owner)
}

/** The fields that a node of an earlier release leaves out. */
const olderInfo: Partial<QueueInfo> = {
  lastError: null,
  isPaused: false,
  holdsLog: false,
  isMemoryFull: false,
  completed: null,
}

const closed = () => new TidelogError('CLOSED', 'The queue is closed.')
