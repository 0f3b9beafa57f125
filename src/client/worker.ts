/**
 * A worker runs a handler for each job of a queue. It has `concurrency` slots, and takes a job only for a free slot. A
 * slot is free as soon as its handler has ended, so the next job is taken while the previous job's acknowledgement is
 * written.
 */
import { isClosed, TidelogError } from '../base/errors.ts'
import type { Clock } from '../io/clock.ts'
import { keepAlive } from '../platform/real-time.ts'
import { checkOptions, usageError, wholeNumber } from './arguments.ts'
import type { Job, LockedJob } from './job.ts'
import { takeMax } from './job-fetcher.ts'
import { type Delivery, isRetriable } from './transport.ts'

/** Returning accepts the job, and throwing releases it for another attempt. */
export type Handler<T> = (job: Job<T>) => unknown

/** `job` is undefined for an error that concerns no single job, or a record that could not be decoded. */
export type ErrorListener<T> = (error: unknown, job: Job<T> | undefined) => void

export interface WorkOptions<T> {
  /** How many jobs run at the same time. 1 by default. */
  readonly concurrency?: number
  /** Stops the worker, and aborts the `signal` of each running job. */
  readonly signal?: AbortSignal
  /** Replaces the queue's `onError`. */
  readonly onError?: ErrorListener<T>
}

export interface Worker extends AsyncDisposable {
  /**
   * Resolves when the worker has stopped. Rejects if the broker refuses the worker's requests, for example because of
   * an ACL or a deleted topic.
   */
  readonly done: Promise<void>
  /**
   * Takes no more jobs, and resolves when the running jobs have ended and are acknowledged. After `timeoutMs`, their
   * signals are aborted. A handler must not await this, because it would wait for itself.
   */
  stop(options?: { readonly timeoutMs?: number }): Promise<void>
}

/** The part of a queue that its workers use. */
export interface JobSource<T> {
  readonly clock: Clock
  readonly onError: ErrorListener<T> | undefined
  take(max: () => number, signal: AbortSignal): Promise<readonly Delivery[]>
  /**
   * Turns a delivered record into a job. If the record cannot be decoded, reports the error, releases the record and
   * returns null.
   */
  open(delivery: Delivery, report: (error: unknown) => void): LockedJob<T> | null
}

export class RunningWorker<T> implements Worker {
  readonly done: Promise<void>
  /** As `done`, but never rejects. */
  readonly ended: Promise<void>
  readonly #source: JobSource<T>
  readonly #handler: Handler<T>
  readonly #concurrency: number
  readonly #onError: ErrorListener<T> | undefined
  readonly #stopping = new AbortController()
  readonly #running = new Set<LockedJob<T>>()
  #unconfirmed = 0
  #abortReason: { readonly reason: unknown } | null = null
  #wake: (() => void) | null = null

  constructor(source: JobSource<T>, handler: Handler<T>, options: WorkOptions<T>) {
    if (typeof handler !== 'function') throw usageError('work() needs a function that handles a job.')
    checkOptions(options, ['concurrency', 'signal', 'onError'], 'work()')
    const { concurrency = 1, signal, onError = source.onError } = options
    this.#source = source
    this.#handler = handler
    this.#concurrency = wholeNumber('concurrency', concurrency, 1, takeMax)
    this.#onError = onError
    const running = this.#run(signal)
    this.ended = running.catch(() => {})
    // Without an `onError` listener, a fatal worker error becomes an unhandled rejection unless the program awaits
    // `done`.
    this.done = onError === undefined ? running.then() : running
  }

  async stop(options: { readonly timeoutMs?: number } = {}): Promise<void> {
    checkOptions(options, ['timeoutMs'], 'stop()')
    const { timeoutMs } = options
    const tooLate = () => this.#abort(new TidelogError('TIMED_OUT', `The worker had ${timeoutMs} ms to stop.`))
    const { clock } = this.#source
    const timer = timeoutMs === undefined ? null : clock.setTimer(wholeNumber('timeoutMs', timeoutMs, 0), tooLate)
    this.#stopping.abort()
    await this.ended
    timer?.cancel()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  async #run(signal: AbortSignal | undefined): Promise<void> {
    const onAbort = () => this.#abort(signal?.reason)
    if (signal?.aborted === true) return
    signal?.addEventListener('abort', onAbort)
    const release = keepAlive()
    try {
      while (!this.#stopping.signal.aborted) await (this.#freeSlots() > 0 ? this.#takeSome() : this.#change())
    } catch (error) {
      // The program has closed its broker or connection, so stop without an error.
      if (isClosed(error)) return this.#abort(error)
      if (this.#onError !== undefined) this.#report(error)
      throw error
    } finally {
      while (this.#running.size + this.#unconfirmed > 0) await this.#change()
      signal?.removeEventListener('abort', onAbort)
      release()
    }
  }

  /**
   * How many more jobs may start. If more than `concurrency` acknowledgements await the broker's confirmation, the
   * excess occupies slots. So while acknowledgements stall, the worker does not keep running jobs that would be
   * delivered again.
   */
  #freeSlots(): number {
    return this.#concurrency - this.#running.size - Math.max(this.#unconfirmed - this.#concurrency, 0)
  }

  #change(): Promise<void> {
    return new Promise(resolve => {
      this.#wake = resolve
    })
  }

  async #takeSome(): Promise<void> {
    let deliveries: readonly Delivery[] = []
    try {
      // Request at least one job. The slot that was free before this call still runs no job, even if unconfirmed
      // acknowledgements have piled up since.
      deliveries = await this.#source.take(() => Math.max(this.#freeSlots(), 1), this.#stopping.signal)
    } catch (error) {
      if (!isRetriable(error)) throw error
      this.#report(error)
    }
    for (const delivery of deliveries) {
      const job = this.#source.open(delivery, error => this.#report(error))
      if (job !== null) void this.#handle(job)
    }
  }

  async #handle(job: LockedJob<T>): Promise<void> {
    let type: 'accept' | 'release' = 'release'
    let thrown: unknown
    this.#running.add(job)
    try {
      if (this.#abortReason !== null) void job.release({ delayMs: 0 })
      else await this.#handler(job)
      type = 'accept'
    } catch (error) {
      thrown = error
      this.#report(error, job)
    }
    this.#running.delete(job)
    this.#unconfirmed++
    this.#wake?.()
    try {
      await job.settle(type)
    } catch (error) {
      if (error !== thrown && !(isLockLost(error) && isLockLost(thrown))) this.#report(error, job)
    }
    this.#unconfirmed--
    this.#wake?.()
  }

  #abort(reason: unknown): void {
    this.#abortReason ??= { reason }
    this.#stopping.abort()
    for (const job of this.#running) job.abort(reason)
  }

  #report(error: unknown, job?: Job<T>): void {
    reportError(this.#onError, error, job)
  }
}

/** An error is never swallowed: without a listener, or if the listener throws, it goes to standard error. */
export function reportError<T>(listener: ErrorListener<T> | undefined, error: unknown, job?: Job<T>): void {
  const what = job === undefined ? 'queue' : `job ${job.topic}-${job.partition}@${job.offset}, attempt ${job.attempt}`
  const print = (error: unknown) => console.error(`tidelog ${what}:`, error)
  try {
    Promise.resolve((listener ?? print)(error, job)).catch(print)
  } catch (fault) {
    print(fault)
  }
}

const isLockLost = (error: unknown) => error instanceof TidelogError && error.code === 'LOCK_LOST'
