/**
 * A worker runs a handler for each job of a queue. It has `concurrency` slots, and takes a job only for a free slot. A
 * slot is free as soon as its handler has ended, so the next job is taken while the previous job's acknowledgement is
 * written. A suspect job, which may have crashed its earlier workers, runs with no other job beside it (decision 77).
 */
import { isClosed, TidelogError } from '../../base/errors.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { keepAlive, nextIteration, setImmediate } from '../../platform/real-time.ts'
import { sharingJobsMax } from '../../wire/queue-frames.ts'
import { checkOptions, durationMs, flag, usageError, wholeNumber } from '../shared/arguments.ts'
import type { Maybe } from '../shared/maybe-async.ts'
import { runInTrace } from '../shared/tracing.ts'
import type { Failure, Job, JobEnd, LockedJob } from './job.ts'
import { takeMax } from './job-fetcher.ts'
import type { JobLock, JobLockTracker } from './locks.ts'
import { type Handler, type Handlers, handlerFinder, passOn } from './named-jobs.ts'
import { noteHook } from './running-hooks.ts'
import { type Delivery, isRetriable } from './transport.ts'

/** `job` is undefined for an error that concerns no single job, or a record that could not be decoded. */
export type ErrorListener<T, J = Job<T>> = (error: unknown, job: J | undefined) => void

export interface WorkOptions<T, J = Job<T>> {
  /** How many jobs run at the same time. 1 by default. */
  readonly concurrency?: number
  /** Aborts the `signal` of a job that runs longer than this, and counts a failed attempt. No limit by default. */
  readonly timeoutMs?: number
  /**
   * Whether several acknowledgements may share one disk sync at the broker. With true, the default, the worker keeps
   * running while up to 16 finished jobs wait for that sync, so a broker's crash or a broken connection may repeat
   * them. With false, at most twice `concurrency` jobs are unconfirmed.
   */
  readonly sharedSyncs?: boolean
  /**
   * Returns the wait in ms after a handler has thrown or timed out. If it returns undefined, the backoff of the job or
   * queue applies.
   */
  readonly backoff?: (job: J, error: unknown) => number | undefined
  /** Stops the worker, and aborts the `signal` of each running job. */
  readonly signal?: AbortSignal
  /** Replaces the queue's `onError`. */
  readonly onError?: ErrorListener<T, J>
  /** Runs when the broker has confirmed that a job of this worker is accepted. `onError` gets what a hook throws. */
  readonly onCompleted?: (job: J, result: unknown) => unknown
  /**
   * Like `onCompleted`, for a job that is rejected or has failed its last attempt. It does not run for a job whose last
   * lock expires.
   */
  readonly onDead?: (job: J, error: unknown) => unknown
}

export interface Worker extends AsyncDisposable {
  /** Can be changed at any time. Lowering it does not interrupt running jobs. */
  concurrency: number
  readonly isPaused: boolean
  /** Stops this worker from starting jobs until `resume()`. Its running jobs and other workers continue. */
  pause(): void
  resume(): void
  /**
   * Resolves when this worker has no running job, and all its acknowledgements and hooks have ended. Call `pause()`
   * first, or a busy worker may never be idle. A handler or hook must not await this, because it would wait for itself.
   */
  idle(): Promise<void>
  /**
   * Resolves when the worker has stopped. Rejects if the broker refuses the worker's requests, for example because of
   * an ACL or a deleted topic.
   */
  readonly done: Promise<void>
  /**
   * Takes no more jobs, and resolves when the running jobs have ended and are acknowledged. After `timeoutMs`, their
   * signals are aborted, and this resolves within one more second. A job uses no attempt if its handler then hangs or
   * throws the signal's reason. A handler must not await this, because it would wait for itself.
   */
  stop(options?: { readonly timeoutMs?: number }): Promise<void>
}

/** The part of a queue that its workers use. */
export interface JobSource<T> {
  readonly topic: string
  readonly clock: Clock
  readonly onError: ErrorListener<T> | undefined
  readonly locks: JobLockTracker
  take(max: () => number, signal: AbortSignal): Promise<readonly JobLock[]>
  decode(lock: JobLock): Maybe<T>
  open(lock: JobLock, value: T, report: (error: unknown, job?: Job<T>) => void): LockedJob<T>
  /** Reports and acknowledges a record for which `decode` has failed. */
  refuse(lock: JobLock, cause: unknown, report: (error: unknown) => void): Promise<unknown>
}

const callbackOptionNames = ['onCompleted', 'onDead', 'backoff'] as const
export const workOptionNames = ['concurrency', 'timeoutMs', 'sharedSyncs', 'signal', 'onError', ...callbackOptionNames]
/** How long an aborted handler has to end before the worker releases its job. */
const abortGraceMs = 250
/** How long `stop` waits for the broker to confirm the last acknowledgements, after its timeout and `abortGraceMs`. */
const lastAcknowledgementsMsMax = 750
const causeDepthMax = 8

export class RunningWorker<T> implements Worker {
  readonly done: Promise<void>
  /** As `done`, but never rejects. */
  readonly ended: Promise<void>
  readonly #source: JobSource<T>
  readonly #handlers: Handlers<T>
  readonly #handlerOf: (delivery: Delivery) => Handler<T> | undefined
  readonly #backoff: WorkOptions<T>['backoff']
  #concurrency = 1
  readonly #timeoutMs: number | null
  readonly onError: ErrorListener<T> | undefined
  readonly #onCompleted: WorkOptions<T>['onCompleted']
  readonly #onDead: WorkOptions<T>['onDead']
  #isStopping = false
  /** Aborts the pending take when the worker pauses or stops. */
  #takeController = new AbortController()
  #isPaused = false
  readonly #stopDeadline = Promise.withResolvers<void>()
  readonly #running = new Set<LockedJob<T>>()
  /** The jobs that wait for an asynchronous codec or schema. Each has its slot. */
  readonly #decoding = new Set<JobLock>()
  readonly #sharesSyncs: boolean
  /** The acknowledgements that the broker has not confirmed yet, or whose hook is still running. */
  #unconfirmedCount = 0
  /** How many of the unconfirmed acknowledgements may be waiting at the broker to share a sync. */
  #sharedSyncCount = 0
  #stopCallCount = 0
  #abortReason: { readonly reason: unknown } | null = null
  #wakeMainLoop: (() => void) | null = null
  #idle: PromiseWithResolvers<void> | null = null

  constructor(source: JobSource<T>, handlers: Handlers<T>, options: WorkOptions<T>) {
    this.#handlers = handlers
    this.#handlerOf = handlerFinder(handlers)
    checkOptions(options, workOptionNames, 'work()')
    for (const name of callbackOptionNames) {
      if (options[name] != null && typeof options[name] !== 'function') throw usageError(`${name} must be a function.`)
    }
    const { concurrency = 1, timeoutMs, signal, onError = source.onError } = options
    this.#source = source
    this.#backoff = options.backoff
    this.concurrency = concurrency
    this.#timeoutMs = timeoutMs === undefined ? null : durationMs('timeoutMs', timeoutMs, 1)
    this.onError = onError
    this.#onCompleted = options.onCompleted
    this.#onDead = options.onDead
    // A worker with `onCompleted` does not share syncs, because its crash would lose the hook calls of all its
    // unconfirmed jobs.
    this.#sharesSyncs = flag('sharedSyncs', options.sharedSyncs ?? true) && options.onCompleted === undefined
    const running = Promise.race([runInTrace(undefined, () => this.#run(signal)), this.#stopDeadline.promise]).finally(
      keepAlive(),
    )
    this.ended = running.catch(() => {})
    // Without an `onError` listener, a fatal worker error becomes an unhandled rejection unless the program awaits
    // `done`.
    this.done = onError === undefined ? running.then() : running
  }

  get isBusy(): boolean {
    return this.#isBusy()
  }

  get concurrency(): number {
    return this.#concurrency
  }

  set concurrency(concurrency: number) {
    this.#concurrency = wholeNumber('concurrency', concurrency, 1, takeMax)
    this.#wakeMainLoop?.()
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  pause(): void {
    this.#isPaused = true
    this.#takeController.abort()
    this.#wakeMainLoop?.()
  }

  resume(): void {
    if (!this.#isPaused) return
    this.#isPaused = false
    this.#takeController = new AbortController()
    this.#wakeMainLoop?.()
  }

  async idle(): Promise<void> {
    if (!this.#isBusy()) return
    this.#idle ??= Promise.withResolvers()
    await this.#idle.promise
  }

  async stop(options: { readonly timeoutMs?: number } = {}): Promise<void> {
    checkOptions(options, ['timeoutMs'], 'stop()')
    this.#stopCallCount++
    const { timeoutMs } = options
    const timer = timeoutMs === undefined ? null : this.#startStopTimeout(durationMs('timeoutMs', timeoutMs))
    this.#isStopping = true
    this.#takeController.abort()
    this.#wakeMainLoop?.()
    await this.ended
    timer?.cancel()
  }

  /**
   * Enforces the timeout of `stop` in three steps: abort the handlers, abandon their jobs, and stop waiting for the
   * broker. Each step starts the next one's timer, so a handler that blocks the event loop does not shorten later
   * steps.
   */
  #startStopTimeout(timeoutMs: number): Timer {
    const { clock } = this.#source
    let timer = clock.setTimer(timeoutMs, () => {
      this.#abort(new TidelogError('TIMED_OUT', `The worker had ${timeoutMs} ms to stop.`))
      timer = clock.setTimer(abortGraceMs, () => {
        for (const job of this.#running) this.#abandon(job, this.#isInterrupted(job), 0)
        timer = clock.setTimer(lastAcknowledgementsMsMax, this.#stopDeadline.resolve)
      })
    })
    return { cancel: () => timer.cancel() }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  async #run(signal: AbortSignal | undefined): Promise<void> {
    const onAbort = () => this.#abort(signal?.reason)
    if (signal?.aborted === true) return
    signal?.addEventListener('abort', onAbort)
    try {
      while (!this.#isStopping)
        await (!this.#isPaused && this.#freeSlots() > 0 ? this.#takeAndStartJobs() : this.#waitForChange())
    } catch (error) {
      // The program has closed its broker or connection, so stop without an error.
      if (isClosed(error)) return this.#abort(error)
      if (this.onError !== undefined) this.#report(error)
      throw error
    } finally {
      while (this.#isBusy()) await this.#waitForChange()
      signal?.removeEventListener('abort', onAbort)
    }
  }

  /**
   * How many more jobs may start. If more than `concurrency` acknowledgements await the broker's confirmation, the
   * excess occupies slots. So while acknowledgements stall, the worker does not keep running jobs that would be
   * delivered again. Acknowledgements that wait to share a sync have a higher limit, because the broker already has
   * them if this process crashes.
   */
  #freeSlots(): number {
    const baseLimit = 2 * this.#concurrency
    const heldAtBroker = this.#source.locks.isRetrying ? 0 : this.#sharedSyncCount
    const jobsMax = Math.max(baseLimit, Math.min(baseLimit + heldAtBroker, sharingJobsMax))
    return Math.min(this.#concurrency, jobsMax - this.#unconfirmedCount) - this.#usedSlots
  }

  get #usedSlots(): number {
    return this.#running.size + this.#decoding.size
  }

  /**
   * Whether the next acknowledgement may wait at the broker to share a sync. That helps only while the worker can run
   * further jobs meanwhile. A worker with many slots never asks for it, because its jobs share syncs anyway.
   */
  #mayShareSync(): boolean {
    const hasCapacity =
      2 * this.#concurrency < sharingJobsMax && this.#unconfirmedCount + this.#usedSlots + 1 < sharingJobsMax
    return this.#sharesSyncs && hasCapacity && !this.#isStopping
  }

  #isBusy(): boolean {
    return this.#usedSlots + this.#unconfirmedCount > 0
  }

  #waitForChange(): Promise<void> {
    return new Promise(resolve => {
      this.#wakeMainLoop = resolve
    })
  }

  async #takeAndStartJobs(): Promise<void> {
    let locks: readonly JobLock[] = []
    try {
      // Request at least one job. The slot that was free before this call still runs no job, even if unconfirmed
      // acknowledgements have piled up since.
      locks = await this.#source.take(() => Math.max(this.#freeSlots(), 1), this.#takeController.signal)
    } catch (error) {
      if (!isRetriable(error)) throw error
      this.#report(error)
    }
    const suspect = locks.find(({ delivery }) => delivery.isSuspect)
    if (suspect === undefined) return this.#startJobs(locks)
    for (const lock of locks) if (lock !== suspect) this.#releaseUncounted(lock)
    await this.#runAlone(suspect)
  }

  /**
   * Runs a suspect job alone, so that the worker holds no other lock that would expire if the job crashes the process.
   */
  async #runAlone(suspect: JobLock): Promise<void> {
    while (this.#isBusy() && !this.#isStopping && !this.#isPaused) await this.#waitForChange()
    if (this.#isStopping) return this.#releaseUncounted(suspect)
    await this.#startJobs([suspect])
    while (this.#isBusy()) await this.#waitForChange()
  }

  /**
   * Starts the jobs in order, in one iteration of the event loop if their handlers do not block it. Once the handlers
   * have blocked it for a tenth of the lock duration, pending acknowledgements and renewals are sent before more jobs
   * start. Each start is a separate task, so that a handler which blocks after its first `await` of a settled promise
   * is measured too.
   */
  async #startJobs(locks: readonly JobLock[]): Promise<void> {
    const { clock } = this.#source
    await this.#source.locks.renewIfNearExpiry(locks)
    for (let started = 0, rounds = 0; started < locks.length; rounds++) {
      const { lockMs } = locks[started] as JobLock
      if (rounds > 0) await this.#source.locks.catchUp(Math.min(lockMs / 4, 1_000))
      const beganMs = clock.monotonicMs()
      const first = started
      const startNext = () => {
        // The first job after `catchUp` tolerates more blocking, or other code that blocks could keep it from ever
        // starting.
        const blockedMsMax = rounds > 0 && started === first ? lockMs / 2 : lockMs / 10
        const lock = locks[started] as JobLock
        if (clock.monotonicMs() - beganMs >= blockedMsMax && this.#canStart(lock)) return
        started++
        this.#startJob(lock)
      }
      for (let left = locks.length - started; left > 0; left--) setImmediate(startNext)
      await nextIteration()
    }
  }

  /**
   * Whether the job may still start. Since the take, the worker may have been aborted or paused, or its concurrency
   * lowered.
   */
  #canStart(lock: JobLock): boolean {
    return this.#abortReason === null && !this.#isPaused && !lock.isAborted && this.#usedSlots < this.#concurrency
  }

  #startJob(lock: JobLock): void {
    if (!this.#mayRun(lock)) {
      this.#releaseUncounted(lock)
      return
    }
    const handler = this.#handlerOf(lock.delivery)
    if (handler === undefined) {
      void this.#awaitConfirmation(passOn(this.#source.topic, lock, this.#source.locks, this.#handlers))
      return
    }
    void this.#decodeAndRun(lock, handler)
  }

  /** Without an asynchronous codec or schema, the handler starts within this call. */
  async #decodeAndRun(lock: JobLock, handler: Handler<T>): Promise<void> {
    const report = (error: unknown, job?: Job<T>) => this.#report(error, job)
    let value: Maybe<T> | undefined
    let failure: Failure | null = null
    let hasWaited = false
    try {
      value = this.#source.decode(lock)
      if (value instanceof Promise) {
        hasWaited = true
        this.#decoding.add(lock)
        value = await value
      }
    } catch (error) {
      failure = { error }
    }
    // An abort has released the job already.
    if (hasWaited && !this.#decoding.delete(lock)) return
    if (failure !== null) return this.#awaitConfirmation(this.#source.refuse(lock, failure.error, report))
    if (hasWaited && !this.#mayRun(lock)) return this.#releaseUncounted(lock)
    void this.#runJob(this.#source.open(lock, value as T, report), handler)
  }

  #mayRun(lock: JobLock): boolean {
    return this.#canStart(lock) && this.#source.locks.isSurelyHeld(lock)
  }

  #releaseUncounted(lock: JobLock): void {
    void this.#awaitConfirmation(this.#source.locks.releaseUncounted(lock))
  }

  async #runJob(job: LockedJob<T>, handler: Handler<T>): Promise<void> {
    const { clock } = this.#source
    let failure = null as Failure | null
    let isInterrupted = false
    const fail = (error: unknown) => {
      isInterrupted = failure === null && this.#isInterrupted(job) && isCausedBy(error, job.abortReason)
      const isAlreadyKnown = failure === null ? isInterrupted && isCancelled(job) : isCausedBy(error, failure.error)
      if (!isAlreadyKnown) this.#report(error, job)
      failure ??= { error }
    }
    const onTimeout = () => {
      fail(new TidelogError('TIMED_OUT', `The handler ran for more than ${this.#timeoutMs} ms.`))
      job.abort(failure?.error)
      timer = clock.setTimer(abortGraceMs, () => this.#abandon(job, false, this.#backoffMs(job, failure)))
    }
    let timer = this.#timeoutMs === null ? null : clock.setTimer(this.#timeoutMs, onTimeout)
    this.#running.add(job)
    try {
      job.setResult(await runInTrace(job, () => handler(job)))
    } catch (error) {
      fail(error)
    }
    timer?.cancel()
    if (!this.#running.delete(job)) return
    if (failure !== null && isInterrupted)
      return this.#awaitConfirmation(job.releaseUncounted(failure), job, failure.error)
    const shared = failure === null && this.#mayShareSync() ? job.acceptWithOthers() : null
    if (shared !== null) this.#sharedSyncCount++
    await this.#awaitConfirmation(
      shared?.finally(() => this.#sharedSyncCount--) ?? job.settle(failure, this.#backoffMs(job, failure)),
      job,
      failure?.error,
    )
  }

  /** Whether the job was cancelled, or the worker aborted its running jobs. A timeout or a lost lock does not count. */
  #isInterrupted(job: LockedJob<T>): boolean {
    return isCancelled(job) || (this.#abortReason !== null && job.abortReason === this.#abortReason.reason)
  }

  #backoffMs(job: LockedJob<T>, failure: Failure | null): number | undefined {
    if (failure === null || !this.#backoff || job.hasOutcome) return undefined
    try {
      const waitMs = job.isLastAttempt ? undefined : this.#backoff.call(undefined, job, failure.error)
      // Refuse -1, which in Bull means no further attempt. Here it would mean no wait, and use up all attempts at once.
      if (waitMs === -1)
        throw usageError('backoff returned -1, which is ignored. To end the retries, call job.reject().')
      return waitMs == null ? undefined : durationMs('The result of backoff', waitMs)
    } catch (fault) {
      return void this.#report(fault, job)
    }
  }

  /**
   * Releases a job whose handler has not ended, and frees its slot. The handler cannot be killed and may keep running.
   */
  #abandon(job: LockedJob<T>, isInterrupted: boolean, delayMs?: number): void {
    if (this.#running.delete(job)) void this.#awaitConfirmation(job.abandon(isInterrupted, delayMs), job)
  }

  /**
   * Waits for the broker to confirm an acknowledgement, and then runs the job's `onCompleted` or `onDead` hook. Reports
   * a failure, unless the handler has already `thrown` the same error.
   */
  async #awaitConfirmation(acknowledged: Promise<unknown>, job?: LockedJob<T>, thrown?: unknown): Promise<void> {
    this.#unconfirmedCount++
    const hook = (this.#onCompleted ?? this.#onDead) && Promise.withResolvers<void>()
    if (hook) noteHook(hook.promise)
    this.#wakeMainLoop?.()
    try {
      await acknowledged
    } catch (error) {
      if (error !== thrown && !(isLockLost(error) && isLockLost(thrown))) this.#report(error, job)
    }
    // A hook counts as unconfirmed, so `stop` waits for it, and slow hooks cannot pile up.
    if (hook && job?.end) {
      const stopCallsBefore = this.#stopCallCount
      const running = this.#runHook(job, job.end)
      // Do not wait for a hook that has called `stop`: `stop` waits for the hook, which would deadlock.
      if (stopCallsBefore === this.#stopCallCount) await running
    }
    hook?.resolve()
    this.#unconfirmedCount--
    this.#wakeMainLoop?.()
    if (this.#isBusy()) return
    this.#idle?.resolve()
    this.#idle = null
  }

  async #runHook(job: Job<T>, { type, error, result }: JobEnd): Promise<void> {
    const [hook, value] = type === 'accept' ? [this.#onCompleted, result] : [this.#onDead, error]
    try {
      if (hook && (type !== 'release' || job.isLastAttempt)) await runInTrace(job, () => hook(job, value))
    } catch (fault) {
      this.#report(fault, job)
    }
  }

  #abort(reason: unknown): void {
    this.#abortReason ??= { reason }
    this.#isStopping = true
    this.#takeController.abort()
    for (const job of this.#running) job.abort(reason)
    for (const lock of this.#decoding) this.#releaseUncounted(lock)
    this.#decoding.clear()
    this.#wakeMainLoop?.()
  }

  #report(error: unknown, job?: Job<T>): void {
    reportError(this.onError, error, job)
  }
}

/** Passes an error to the listener. Without a listener, or if the listener throws, prints to standard error instead. */
export function reportError<T>(listener: ErrorListener<T> | undefined, error: unknown, job?: Job<T>): void {
  const what = job === undefined ? 'queue' : `job ${job.topic}-${job.partition}@${job.offset}, attempt ${job.attempt}`
  const print = (error: unknown) => console.error(`tidelog ${what}:`, error)
  try {
    noteHook(Promise.resolve(runInTrace(job, () => (listener ?? print)(error, job))).catch(print))
  } catch (fault) {
    print(fault)
  }
}

/** Whether the error is a signal's `reason` or has it among its causes, as when a handler ends because of an abort. */
function isCausedBy(error: unknown, reason: unknown, depth = causeDepthMax): boolean {
  return error === reason || (depth > 0 && error != null && isCausedBy((error as Error).cause, reason, depth - 1))
}

const isLockLost = (error: unknown) => error instanceof TidelogError && error.code === 'LOCK_LOST'
const isCancelled = ({ abortReason: reason }: { readonly abortReason: unknown }) =>
  reason instanceof TidelogError && reason.code === 'CANCELLED'
