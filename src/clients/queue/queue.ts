/** Opens a queue, and implements the API of `queue-types.ts` over any transport. */

import { randomUUID } from 'node:crypto'
import { isDate } from 'node:util/types'
import { asError, TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { fakedNowMs } from '../../platform/real-time.ts'
import { copyJobOptions, jobOptionNames } from '../../wire/job-options.ts'
import { delayHeader, nameHeader } from '../../wire/queue-frames.ts'
import type { BodyOf, Control } from '../../wire/queue-operations.ts'
import { checkOptions, durationMs, flag, nameOf, oneOf, usageError, wholeNumber } from '../shared/arguments.ts'
import { errorText } from '../shared/error-text.ts'
import { andThen, type Maybe, mapInOrder } from '../shared/maybe-async.ts'
import { withTraceHeaders } from '../shared/tracing.ts'
import { jobId, jobName, jobOptionsIn, parseJobPosition } from './arguments.ts'
import { CallOrder } from './call-order.ts'
import { checkedBytes, isInvalid, JobFormat } from './codec.ts'
import { type IdleOptions, idleTimeoutMsDefault, untilIdle } from './idle.ts'
import { type Job, LockedJob } from './job.ts'
import { JobBatcher } from './job-batcher.ts'
import { JobFetcher, takeMax } from './job-fetcher.ts'
import { JobLookups, type ResultOptions, unfinishedStates } from './job-lookups.ts'
import {
  type EndedJob,
  type HistoryOptions,
  type HistoryPage,
  type JobPage,
  type JobStatus,
  type JobsOptions,
  statusOf,
  summaryOf,
} from './job-status.ts'
import { type JobLock, JobLockTracker } from './locks.ts'
import type { Handlers } from './named-jobs.ts'
import { OpenQueues } from './open-queues.ts'
import type {
  AddOptions,
  CancelOptions,
  JobContent,
  NewJob,
  OpenQueue,
  Queue,
  QueueOptions,
  TakeOptions,
} from './queue-types.ts'
import { CallLimiter, type QueueDeps, retryCall } from './retries.ts'
import type {
  Added,
  CancelOutcome,
  JobOptions,
  OutgoingRecord,
  PromoteOutcome,
  QueueInfo,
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
const optionNames = ['group', 'named', 'codec', 'schema', 'timeoutMs', 'onError', ...settingNames]
const contentFieldNames = ['name', 'value', 'key', 'headers']
const addOptionNames = ['id', 'generateId', 'ifUnfinished', 'delayMs', 'at', ...jobOptionNames]
const jobFieldNames = [...contentFieldNames, ...addOptionNames]

export interface QueueHost {
  /** `report` receives the errors that the transport recovers from by itself. */
  readonly transport: (timeoutMs: number, report: (error: unknown) => void) => Transport
  readonly clock?: Clock
  /** Tracks each queue until it has closed, and each worker until it has ended. */
  readonly open?: OpenQueues
}

export function queueOpener({ transport, clock = nodeClock, open = new OpenQueues() }: QueueHost): OpenQueue {
  const openQueue = async <T>(topic: string, options: QueueOptions<T> & { readonly named?: boolean } = {}) => {
    checkOptions(options, optionNames, 'queue()')
    const { group = topic, named, codec, schema, timeoutMs = timeoutMsDefault, onError, ...settings } = options
    if (settings.keyConcurrency != null) wholeNumber('keyConcurrency', settings.keyConcurrency, 0)
    // JSON would turn NaN and Infinity into null, which leaves a setting unchanged.
    for (const [setting, value] of Object.entries(settings))
      if (typeof value === 'number' && !Number.isFinite(value))
        throw usageError(`${setting} must be a finite number, not ${value}.`)
    const name = { topic: nameOf('topic', topic), group: nameOf('group', group) }
    const report = (error: unknown) => queue.report(error)
    const deps = { name, transport: transport(durationMs('timeoutMs', timeoutMs, 1), report), clock, timeoutMs }
    const format = new JobFormat(deps, codec, schema)
    const queue: OpenedQueue<T> = new OpenedQueue(deps, format, onError, open, flag('named', named))
    // Null changes nothing. It makes a broker refuse that is too old for this client, because it lacks the field.
    const body = { topic: name.topic, ...settings, keyConcurrency: settings.keyConcurrency ?? (null as never) }
    await retryCall(deps, () => deps.transport.control(name.group, 'setup', body))
    open.queues.add(queue)
    return queue
  }
  return openQueue as OpenQueue
}

class OpenedQueue<T> implements Queue<T> {
  readonly topic: string
  readonly group: string
  readonly #deps: QueueDeps
  readonly #format: JobFormat<T>
  readonly #openQueues: OpenQueues
  readonly #callOrder: CallOrder
  readonly #limiter = new CallLimiter()
  readonly #isNamed: boolean
  readonly #fetcher: JobFetcher
  readonly #locks: JobLockTracker
  readonly #jobLookups: JobLookups
  readonly #source: JobSource<T>
  readonly #workers = new Set<RunningWorker<T>>()
  /** The `take()` calls that are waiting, each with the controller by which `close()` ends the wait. */
  readonly #pendingTakes = new Map<AbortController, Promise<unknown>>()
  #closing: Promise<void> | null = null
  /**
   * Set only after the workers have stopped, later than `#closing`, because handlers that are finishing may still add
   * jobs.
   */
  #isClosed = false

  constructor(
    deps: QueueDeps,
    format: JobFormat<T>,
    onError: ErrorListener<T> | undefined,
    openQueues: OpenQueues,
    isNamed: boolean,
  ) {
    this.topic = deps.name.topic
    this.group = deps.name.group
    this.#deps = deps
    this.#format = format
    this.#openQueues = openQueues
    this.#callOrder = new CallOrder(new JobBatcher(deps))
    this.#isNamed = isNamed
    this.#locks = new JobLockTracker(deps)
    this.#fetcher = new JobFetcher(deps, this.#locks)
    this.#jobLookups = new JobLookups(deps)
    this.#source = {
      topic: this.topic,
      clock: deps.clock,
      onError,
      locks: this.#locks,
      take: (max, signal) => this.#fetcher.take(max, Number.POSITIVE_INFINITY, signal),
      decode: lock => format.decode(lock.delivery),
      open: (lock, value, report) => new LockedJob(this.topic, value, lock, this.#locks, report),
      refuse: (lock, cause, report) => this.#refuse(lock, cause, report),
    }
  }

  add<Result>(jobs: NewJob<T> | readonly NewJob<T>[], options?: AddOptions): Promise<Result>
  async add(jobs: NewJob<T> | readonly NewJob<T>[], options: AddOptions = {}): Promise<unknown> {
    if (this.#isClosed) throw closedError()
    if (typeof jobs === 'string') throw usageError("A job is an object, as in add({ name: 'welcome', value }).")
    checkOptions(options, addOptionNames, 'add()')
    const isList = Array.isArray(jobs)
    if (isList && options.id !== undefined) throw usageError('Give each job of a list its own id.')
    const given: readonly NewJob<T>[] = isList ? [...jobs] : [jobs]
    const records: OutgoingRecord[] = []
    const added = await this.#callOrder.add(mapInOrder(given, job => this.#recordOf(job, options), records))
    added.forEach((job, at) => {
      if (options.generateId || given[at]?.generateId) Object.assign(job, { id: records[at]?.id })
    })
    return isList ? added : added[0]
  }

  work(handler: Handlers<T>, options: WorkOptions<T> = {}): Worker {
    if (this.#closing !== null || this.#openQueues.isStopping) throw closedError()
    const worker = new RunningWorker(this.#source, handler, options)
    for (const workers of [this.#workers, this.#openQueues.workers]) {
      workers.add(worker)
      void worker.ended.then(() => workers.delete(worker))
    }
    return worker
  }

  async take(options: TakeOptions = {}): Promise<Job<T>[]> {
    if (this.#closing !== null) throw closedError()
    checkOptions(options, ['max', 'waitMs', 'signal'], 'take()')
    const max = wholeNumber('max', options.max ?? 1, 1, takeMax)
    const untilMs = this.#deps.clock.monotonicMs() + durationMs('waitMs', options.waitMs ?? 0)
    const wait = new AbortController()
    const signal = options.signal === undefined ? wait.signal : AbortSignal.any([wait.signal, options.signal])
    const taking = this.#take(max, untilMs, signal)
    this.#pendingTakes.set(wait, taking)
    return taking.finally(() => this.#pendingTakes.delete(wait))
  }

  async info(): Promise<QueueInfo> {
    await this.#waitForEarlierCalls()
    return this.#info()
  }

  async idle(options: IdleOptions = {}): Promise<void> {
    if (this.#isClosed) throw closedError()
    checkOptions(options, ['timeoutMs'], 'idle()')
    const timeoutMs = durationMs('timeoutMs', options.timeoutMs ?? idleTimeoutMsDefault)
    const isBusy = () => this.#callOrder.isBusy || [...this.#workers].some(worker => worker.isBusy)
    await untilIdle(this.#deps, { info: () => this.#info(), isBusy }, timeoutMs)
  }

  async get(id: string): Promise<JobStatus<T> | null> {
    await this.#waitForEarlierCalls(jobId(id))
    const job = await this.#jobLookups.find(id)
    return job && statusOf(this.#format, id, job)
  }

  async result<Result>(id: string, options: ResultOptions = {}): Promise<Result> {
    if (this.#isClosed) throw closedError()
    checkOptions(options, ['waitMs', 'signal'], 'result()')
    const waitMs = options.waitMs === undefined ? Number.POSITIVE_INFINITY : durationMs('waitMs', options.waitMs)
    return (await this.#jobLookups.result(jobId(id), waitMs, options.signal, () =>
      this.#waitForEarlierCalls(id),
    )) as Result
  }

  async jobs(options: JobsOptions): Promise<JobPage<T>> {
    checkOptions(options, ['state', 'max', 'after'], 'jobs()')
    if (String(options.state) === 'completed') throw usageError('history() lists the completed jobs.')
    const state = oneOf('state', options.state, [...unfinishedStates, 'dead'] as const)
    const body = { topic: this.topic, state, ...parsePage(options) }
    await this.#waitForEarlierCalls()
    const { jobs, next } = await this.#control('jobs', body)
    return { jobs: await Promise.all(jobs.map(job => summaryOf(this.#format, state, job))), next }
  }

  async history(options: HistoryOptions = {}): Promise<HistoryPage<T>> {
    if (this.#isClosed) throw closedError()
    checkOptions(options, ['state', 'name', 'max', 'after'], 'history()')
    const state = options.state === undefined ? undefined : oneOf('state', options.state, ['completed', 'dead'])
    const name = options.name === undefined ? undefined : jobName(options.name)
    const { jobs, next } = await this.#control('history', { topic: this.topic, state, name, ...parsePage(options) })
    const ended = await Promise.all(jobs.map(job => statusOf(this.#format, job.id ?? null, job)))
    return { jobs: ended as EndedJob<T>[], next }
  }

  async retryDead(...given: readonly (string | Added)[]): Promise<RetriedJobs> {
    // Count the arguments, so that an argument which is undefined by mistake does not retry all dead jobs.
    if (given.length === 0) return this.#waitForEarlierCalls().then(() => this.#control('retry', {}))
    // A repeated call would put back the id's next dead job, which is older, if the first has ended meanwhile.
    if (typeof given[0] === 'string') return this.#changeJob(given[0], job => this.#controlOnce('retry', { job }))
    return this.#changeJob(given[0], job => this.#control('retry', { job }))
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
      return this.#waitForEarlierCalls().then(() => discard({ topic, olderThanMs }))
    }
    if (given.length > 0 && typeof which !== 'string' && which?.offset === undefined)
      throw usageError('discardDead() takes an id, a job with its partition and offset, { olderThanMs } or nothing.')
    return given.length === 0
      ? this.#waitForEarlierCalls().then(() => discard({ topic }))
      : this.#changeJob(which, job => discard({ job }))
  }

  async cancel(job: string | Added, options?: CancelOptions): Promise<CancelOutcome> {
    if (options !== undefined) checkOptions(options, ['all', 'running'], 'cancel()')
    const all = flag('all', options?.all)
    if (all && typeof job !== 'string') throw usageError('cancel() with all needs an id.')
    const cancelFlags = { ...(all && { all }), ...(flag('running', options?.running) && { running: true }) }
    return (await this.#changeJob(job, address => this.#control('cancel', { ...address, ...cancelFlags }))).outcome
  }

  async cancelAll(options: { readonly keepDelayed?: boolean } = {}): Promise<number> {
    if (this.#isClosed) throw closedError()
    checkOptions(options, ['keepDelayed'], 'cancelAll()')
    const body = { topic: this.topic, keepDelayed: flag('keepDelayed', options.keepDelayed) }
    return (await this.#callOrder.changeAll(() => this.#controlOnce('clear', body))).cancelled
  }

  async promote(job: string | Added): Promise<PromoteOutcome> {
    return (await this.#changeJob(job, address => this.#control('promote', address))).outcome
  }

  async pause(): Promise<void> {
    await this.#callWithRetries(transport => transport.control(this.group, 'pause', {}))
  }

  async resume(): Promise<void> {
    await this.#callWithRetries(transport => transport.control(this.group, 'resume', {}))
  }

  async schedule(name: string, timing: Timing, job: JobContent<T> & JobOptions): Promise<Scheduled> {
    nameOf('schedule', name)
    checkOptions(timing, ['cron', 'timeZone', 'everyMs', 'skipIfUnfinished'], 'The timing of a schedule')
    checkJob(job, [...contentFieldNames, ...jobOptionNames], 'The job of a schedule')
    const jobOptions = jobOptionsIn(job)
    const { skipIfUnfinished, ...ticks } = timing
    const sent = flag('skipIfUnfinished', skipIfUnfinished) ? { ...ticks, skipWhileUnfinishedIn: this.group } : ticks
    // Leave out the caller's trace headers, or the job of every tick would continue that trace.
    return andThen(this.#contentOf(job, job.headers), content =>
      this.#callWithRetries(transport => transport.schedule(this.topic, name, sent, { ...content, ...jobOptions })),
    )
  }

  schedules(): Promise<Schedule[]> {
    return this.#callWithRetries(transport => transport.schedules(this.topic))
  }

  async unschedule(name: string): Promise<boolean> {
    nameOf('schedule', name)
    return this.#callWithRetries(transport => transport.unschedule(this.topic, name))
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** Reports an error to the queue's `onError`, or else to a worker's, because a program may have set only that one. */
  report(error: unknown): void {
    reportError(this.#source.onError ?? [...this.#workers].find(worker => worker.onError)?.onError, error)
  }

  async #close(): Promise<void> {
    for (const wait of this.#pendingTakes.keys()) wait.abort()
    await Promise.all([...this.#workers].map(worker => worker.stop()))
    this.#isClosed = true
    this.#jobLookups.close(closedError())
    await Promise.all([this.#callOrder.drained(), this.#locks.close(Promise.allSettled(this.#pendingTakes.values()))])
    this.#openQueues.queues.delete(this)
  }

  #waitForEarlierCalls(id?: string): Promise<void> {
    if (this.#isClosed) throw closedError()
    return this.#callOrder.waitForEarlierCalls(id)
  }

  #changeJob<R>(job: string | Added | undefined, call: (address: BodyOf<'promote'>) => Promise<R>): Promise<R> {
    if (this.#isClosed) throw closedError()
    const id = typeof job === 'string' ? jobId(job) : undefined
    const address = { topic: this.topic, ...(id === undefined ? parseJobPosition(this.topic, job) : { id }) }
    return this.#callOrder.change(id, () => this.#limiter.run(() => call(address)))
  }

  async #info(): Promise<QueueInfo> {
    return await this.#control('info', { topic: this.topic })
  }

  /**
   * Sends a control request with retries. It works even after `close`, because a call that was made before the close
   * may still have been waiting for earlier calls.
   */
  #control<Name extends Control>(name: Name, body: BodyOf<Name>) {
    return retryCall(this.#deps, () => this.#deps.transport.control(this.group, name, body))
  }

  /**
   * Sends a control request only once, because a retry would affect other jobs. Calls `info` first, whose retries find
   * an available node.
   */
  async #controlOnce<Name extends Control>(name: Name, body: BodyOf<Name>) {
    await this.#info()
    return this.#deps.transport.control(this.group, name, body)
  }

  async #callWithRetries<R>(call: (transport: Transport) => Promise<R>): Promise<R> {
    if (this.#isClosed) throw closedError()
    return retryCall(this.#deps, () => call(this.#deps.transport))
  }

  async #take(max: number, untilMs: number, signal: AbortSignal): Promise<Job<T>[]> {
    const { clock } = this.#deps
    const report = (error: unknown, job?: Job<T>) => reportError(this.#source.onError, error, job)
    // A take without a wait first lets this program's earlier calls finish, so that it sees the jobs they add. A take
    // with a wait gets those jobs anyway.
    if (this.#callOrder.isBusy && untilMs <= clock.monotonicMs()) await this.#callOrder.waitForEarlierCalls()
    for (;;) {
      const locks = await this.#fetcher.take(() => max, untilMs - clock.monotonicMs(), signal)
      const values = await Promise.allSettled(locks.map(async lock => this.#source.decode(lock)))
      if (this.#closing === null) await this.#locks.renewIfNearExpiry(locks)
      // `close` releases these jobs, so the caller must not start them.
      if (this.#closing !== null) return []
      const jobs = locks.flatMap((lock, at) => {
        const decoded = values[at] as PromiseSettledResult<T>
        if (!this.#locks.isSurelyHeld(lock)) this.#locks.releaseUncounted(lock).catch(report)
        else if (decoded.status === 'rejected') this.#refuse(lock, decoded.reason, report).catch(report)
        else return this.#source.open(lock, decoded.value, report)
        return []
      })
      if (jobs.length > 0 || locks.length === 0 || clock.monotonicMs() >= untilMs) return jobs
    }
  }

  #recordOf(job: NewJob<T>, options: AddOptions): Maybe<OutgoingRecord> {
    checkJob(job, jobFieldNames, 'A job')
    const { id = options.id, ifUnfinished = options.ifUnfinished } = job
    if (ifUnfinished !== undefined) {
      oneOf('ifUnfinished', ifUnfinished, ['skip', 'replace', 'supersede'])
      if (id === undefined) throw usageError('A job with ifUnfinished needs an id of your own.')
    }
    const jobOptions = jobOptionsIn(job, options)
    const when = job.delayMs === undefined && job.at === undefined ? options : job
    const delayMs = this.#delayOf(when)
    const isGenerated = flag('generateId', job.generateId ?? options.generateId) && id === undefined
    const atMs = when.at !== undefined && fakedNowMs() === null ? Math.max(when.at.getTime(), 0) : undefined
    const isDelayed = (when.delayMs ?? when.at) !== undefined
    return andThen(this.#contentOf(job, withTraceHeaders(job.headers)), ({ key, value, headers }) =>
      copyJobOptions(jobOptions, {
        key,
        value,
        // An explicit delay drops a delay header copied from another job. A delay of 0 is not sent, so the broker would
        // otherwise obey that header.
        headers: isDelayed ? headers.filter(([name]) => name !== delayHeader) : headers,
        id: isGenerated ? randomUUID() : id === undefined ? undefined : jobId(id),
        delayMs,
        atMs,
        ifUnfinished: isGenerated ? 'add' : ifUnfinished,
      }),
    )
  }

  #contentOf({ name, key = null, value }: JobContent<T>, given: JobContent<T>['headers']): Maybe<RecordContent> {
    const headers = name != null || this.#isNamed ? { ...given, [nameHeader]: jobName(name) } : given
    const ownKey = key === null ? null : checkedBytes(key, 'The key of a job')
    return andThen(this.#format.encode(value, Object.entries(headers ?? {})), encoded => ({ key: ownKey, ...encoded }))
  }

  #delayOf({ delayMs, at }: AddOptions): number {
    if (at === undefined) return durationMs('delayMs', delayMs ?? 0)
    if (delayMs !== undefined) throw usageError('Give either delayMs or at.')
    if (!isDate(at) || Number.isNaN(at.getTime())) throw usageError('at must be a valid Date.')
    return Math.max(Math.ceil(at.getTime() - (fakedNowMs() ?? this.#deps.clock.nowMs())), 0)
  }

  /** Ends the delivery of a record that cannot be decoded. Unless it is invalid, that counts as a failed attempt. */
  #refuse(lock: JobLock, cause: unknown, report: (error: unknown) => void): Promise<unknown> {
    const { partition, offset, receipt } = lock.delivery
    const message = `The record at offset ${offset} of ${this.topic}-${partition} cannot be decoded: ${asError(cause).message}`
    const isDead = isInvalid(cause)
    const error = new TidelogError(
      isDead ? 'INVALID_RECORD' : 'CORRUPT',
      message,
      isDead ? (cause as Error).cause : cause,
    )
    report(error)
    return this.#locks.finish(lock, { receipt, type: isDead ? 'reject' : 'release', error: errorText(error) })
  }
}

function parsePage({ max = 100, after }: Omit<JobsOptions, 'state'>) {
  return { limit: wholeNumber('max', max, 1, 1_000), ...(after != null && { after }) }
}

function checkJob(job: unknown, names: readonly string[], owner: string): void {
  if (typeof job !== 'object' || job === null || !('value' in job)) {
    throw usageError("A job is an object with a value, as in { value: 'hello' }.")
  }
  checkOptions(job, names, owner)
}

const closedError = () => new TidelogError('CLOSED', 'The queue is closed.')
