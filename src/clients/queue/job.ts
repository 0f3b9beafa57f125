/** One delivery of a record to this program. */
import { TidelogError } from '../../base/errors.ts'
import { nameHeader } from '../../wire/queue-frames.ts'
import { checkOptions, durationMs, usageError } from '../shared/arguments.ts'
import { errorText } from '../shared/error-text.ts'
import { progressText, resultText } from './job-reports.ts'
import type { JobLock, JobLockTracker } from './locks.ts'
import {
  type AcknowledgeDetails,
  type Acknowledgement,
  type Bytes,
  bufferOf,
  headersAsText,
  textOf,
} from './transport.ts'

export interface Job<T> {
  readonly value: T
  /** The id that the job was added with. */
  readonly id: string | null
  /** The kind of job, by which a worker chooses its handler. */
  readonly name: string | null
  /** The record's key, as UTF-8 text. */
  readonly key: string | null
  /** The record's headers, as UTF-8 text. If a header name occurs more than once, the last value is used. */
  readonly headers: Readonly<Record<string, string | null>>
  /** The bytes of the record, for keys and headers that are not text. */
  readonly raw: RawRecord
  readonly topic: string
  /** Partition and offset identify a job across its deliveries. */
  readonly partition: number
  readonly offset: number
  /** When the job was added, in milliseconds since 1970. */
  readonly timestampMs: number
  /** 1 for the first delivery. */
  readonly attempt: number
  /** How many attempts the job has in all. */
  readonly attempts: number
  /** Whether the job is dead if this attempt fails. */
  readonly isLastAttempt: boolean
  /**
   * Aborts when the job's lock is lost (another worker may then get the job), when this worker is aborted, at the
   * handler's time limit, or when a renewal finds that the job is cancelled.
   */
  readonly signal: AbortSignal
  /**
   * Marks the job as done. Like `release`, `reject` and `renew`, this resolves when the broker has confirmed the call,
   * and may throw `LOCK_LOST`. If the `result` cannot be stored, the job is still done, and `onError` hears why.
   */
  accept(options?: { readonly result?: unknown }): Promise<void>
  /**
   * Counts a failed attempt. The job is delivered again after `delayMs`, or else after the queue's backoff. If the
   * topic cannot keep the job for that long, this throws `REFUSED` and the job stays locked.
   */
  release(options?: ReleaseOptions): Promise<void>
  /** Like `release` with a delay, but uses no attempt. */
  postpone(delayMs: number): Promise<void>
  /** Marks the job as dead, without further attempts. `error` says why, on the dead letter and in `info()`. */
  reject(error?: unknown): Promise<void>
  /** Restarts the lock's timeout. A worker does this automatically. */
  renew(): Promise<void>
  /**
   * Shows a value in `queue.get()` while this attempt runs, and renews the lock. Throws at once unless the value is JSON
   * of at most 1,024 bytes. The promise need not be awaited: it never rejects, and `onError` hears of a failure.
   */
  progress(value: unknown): Promise<void>
}

export interface ReleaseOptions {
  readonly delayMs?: number
  /** Why the attempt failed. A worker gives what its handler has thrown. */
  readonly error?: unknown
}

/** A handler may throw any value, even undefined. */
export interface Failure {
  readonly error: unknown
}

/** An acknowledgement that the broker has confirmed, and that has counted for the job. */
export interface JobEnd {
  readonly type: Acknowledgement['type']
  readonly error: unknown
  readonly result: unknown
}

export interface RawRecord {
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly (readonly [name: string, value: Buffer | null])[]
}

export class LockedJob<T> implements Job<T> {
  readonly value: T
  readonly key: string | null
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly timestampMs: number
  readonly attempt: number
  readonly #lock: JobLock
  readonly #locks: JobLockTracker
  #outcome: { readonly type: Acknowledgement['type']; readonly confirmed: Promise<void> } | null = null
  /** The broker's refusal of a release with a delay. */
  #refusal: TidelogError | null = null
  #isAbandoned = false
  readonly #report: (error: unknown, job: Job<T>) => void
  #result: unknown
  #sendsResult = false
  #end: JobEnd | null = null
  #sendingProgress: Promise<void> | null = null
  #hasProgressFailed = false

  constructor(
    topic: string,
    value: T,
    lock: JobLock,
    locks: JobLockTracker,
    report: (error: unknown, job: Job<T>) => void,
  ) {
    const { key, partition, offset, timestampMs, deliveryCount } = lock.delivery
    this.value = value
    this.key = key === null ? null : textOf(key)
    this.topic = topic
    this.partition = partition
    this.offset = offset
    this.timestampMs = timestampMs
    this.attempt = deliveryCount
    this.#lock = lock
    this.#locks = locks
    this.#report = report
  }

  get attempts(): number {
    return this.#lock.delivery.attempts
  }

  get isLastAttempt(): boolean {
    return this.attempt >= this.attempts
  }

  get end(): JobEnd | null {
    return this.#end
  }

  get id(): string | null {
    return this.headers['tidelog-id'] ?? null
  }

  get name(): string | null {
    return this.headers[nameHeader] ?? null
  }

  get headers(): Job<T>['headers'] {
    return headersAsText(this.#lock.delivery.headers)
  }

  get raw(): RawRecord {
    const { key, value, headers } = this.#lock.delivery
    return { key: rawOf(key), value: rawOf(value), headers: headers.map(([name, bytes]) => [name, rawOf(bytes)]) }
  }

  get signal(): AbortSignal {
    return this.#lock.signal
  }

  accept(options: { readonly result?: unknown } = {}): Promise<void> {
    checkOptions(options, ['result'], 'accept()')
    this.setResult(options.result, true)
    return this.#choose('accept', null)
  }

  release(options: ReleaseOptions = {}): Promise<void> {
    checkOptions(options, ['delayMs', 'error'], 'release()')
    const delayMs = options.delayMs === undefined ? undefined : durationMs('delayMs', options.delayMs)
    return this.#choose('release', failureOf(options.error), delayMs)
  }

  postpone(delayMs: number): Promise<void> {
    return this.#choose('postpone', null, durationMs('The delay of postpone()', delayMs))
  }

  reject(error?: unknown): Promise<void> {
    return this.#choose('reject', failureOf(error))
  }

  async renew(): Promise<void> {
    await this.#locks.renew(this.#lock)
  }

  progress(value: unknown): Promise<void> {
    this.#lock.progress = progressText(value)
    if (this.#outcome !== null) return Promise.resolve()
    this.#sendingProgress ??= this.#sendProgress()
    return this.#sendingProgress
  }

  get #isResultKept(): boolean {
    const { keepsResults, keepsHistory } = this.#lock.delivery
    return keepsResults === true && (keepsHistory === true || this.id !== null)
  }

  get hasOutcome(): boolean {
    return this.#outcome !== null
  }

  /** Handlers return all kinds of values by the way, so those are serialized only for a queue that keeps results. */
  setResult(result: unknown, isSent = this.#isResultKept): void {
    if (this.#outcome !== null) return
    this.#result = result
    this.#sendsResult = isSent && result !== undefined
  }

  /**
   * Called by the worker when the handler has ended. If the handler already accepted, released or rejected the job,
   * that outcome stands. A job whose delay was refused is not done, so it is released without the delay.
   */
  settle(failure: Failure | null, delayMs?: number): Promise<void> {
    if (this.#outcome === null && this.#refusal === null && delayMs) void this.#finish('release', failure, delayMs)
    if (this.#outcome !== null) {
      return this.#outcome.confirmed.catch(error =>
        error === this.#refusal ? this.settle(failure, delayMs) : Promise.reject(error),
      )
    }
    const refusal = this.#refusal
    if (refusal === null) return this.#finish(failure === null ? 'accept' : 'release', failure, delayMs)
    return this.#finish('release', failure ?? { error: refusal }).then(() => Promise.reject(refusal))
  }

  /**
   * Replaces `settle` after a handler that has returned: accepts the job, and lets the broker wait for further
   * acknowledgements before it confirms. Returns null, and does nothing, if that is not possible.
   */
  acceptWithOthers(): Promise<void> | null {
    const mayWait = this.#outcome === null && this.#refusal === null && this.#locks.mayShareSync(this.#lock)
    return mayWait ? this.#finish('accept', null, undefined, true) : null
  }

  /** Like `settle`, for an interrupted handler. The attempt does not count, unless the handler had an outcome. */
  releaseUncounted(failure: Failure): Promise<void> {
    return this.#outcome === null && this.#refusal === null ? this.#finish('giveBack', null) : this.settle(failure)
  }

  /** Called by the worker when it stops waiting for the handler. The handler can then no longer acknowledge the job. */
  abandon(isInterrupted: boolean, delayMs?: number): Promise<void> {
    const failure = { error: this.abortReason }
    this.#isAbandoned = this.#outcome === null
    return isInterrupted ? this.releaseUncounted(failure) : this.settle(failure, delayMs)
  }

  get abortReason(): unknown {
    return this.#lock.reason
  }

  abort(reason: unknown): void {
    this.#lock.abort(reason)
  }

  /** One request is in flight at a time, and the next has only the latest value. */
  async #sendProgress(): Promise<void> {
    try {
      for (let sent: string | undefined; sent !== this.#lock.progress && this.#outcome === null; ) {
        sent = this.#lock.progress
        const why = await this.#locks.renew(this.#lock)
        if (why !== null) throw new TidelogError('REFUSED', `The progress was not stored: ${why}`)
      }
    } catch (error) {
      // The job's signal tells of a lost lock, and the job's own acknowledgement may have ended it.
      if (!this.#hasProgressFailed && (error as TidelogError).code !== 'LOCK_LOST') this.#report(error, this)
      this.#hasProgressFailed = true
    }
    this.#sendingProgress = null
  }

  #choose(type: Acknowledgement['type'], failure: Failure | null, delayMs?: number): Promise<void> {
    if (this.#isAbandoned) {
      const tooLate = Promise.reject(new TidelogError('LOCK_LOST', 'The worker has released the job already.'))
      tooLate.catch(nothing)
      return tooLate
    }
    if (this.#outcome?.type === type) return this.#outcome.confirmed
    if (this.#outcome !== null) throw usageError(`${type}() was called after ${this.#outcome.type}() of the same job.`)
    return this.#finish(type, failure, delayMs)
  }

  #finish(type: Acknowledgement['type'], failure: Failure | null, delayMs?: number, mayWait = false): Promise<void> {
    let acknowledgement: Acknowledgement = { receipt: this.#lock.delivery.receipt, type }
    if (delayMs !== undefined) acknowledgement = { ...acknowledgement, delayMs }
    if (failure !== null) acknowledgement = { ...acknowledgement, error: errorText(failure.error) }
    const result = type === 'accept' && this.#sendsResult ? resultText(this.#result) : null
    if (result !== null) acknowledgement = { ...acknowledgement, result: result.text }
    const onConfirmed = (response: number | AcknowledgeDetails) => {
      const { notStored, isCancelled }: Partial<AcknowledgeDetails> = typeof response === 'number' ? {} : response
      if (!isCancelled && type !== 'postpone' && type !== 'giveBack')
        this.#end = { type, error: failure?.error, result: this.#result }
      if (result?.error) this.#report(result.error, this)
      else if (notStored !== undefined)
        this.#report(new TidelogError('REFUSED', `The job is done, but its result was not stored: ${notStored}`), this)
    }
    const onError = (delayMs ?? 0) > 0 || type === 'postpone' ? (error: unknown) => this.#delayFailed(error) : null
    const confirmed = this.#locks.finish(this.#lock, acknowledgement, mayWait).then(onConfirmed, onError)
    // Avoid an unhandled rejection if the handler does not await this promise. The worker awaits it and reports a
    // failure.
    if (this.#lock.isRenewed) confirmed.catch(nothing)
    this.#outcome = { type, confirmed }
    return confirmed
  }

  /** After a refusal the job is still locked, so the program may choose another outcome. */
  #delayFailed(error: unknown): never {
    if (error instanceof TidelogError && error.code === 'REFUSED') {
      this.#refusal = error
      this.#outcome = null
      this.#locks.trackAgain(this.#lock)
    }
    throw error
  }
}

const failureOf = (error: unknown) => (error === undefined ? null : { error })
const rawOf = (bytes: Bytes | null) => (bytes === null ? null : bufferOf(bytes))

function nothing(): void {}
