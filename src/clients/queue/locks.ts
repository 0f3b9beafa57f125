/** The job locks that a queue client holds. One timer renews them and detects those that have expired. */

import { TidelogError } from '../../base/errors.ts'
import type { Timer } from '../../io/clock.ts'
import { within } from '../../io/waits.ts'
import { keepAlive } from '../../platform/real-time.ts'
import { AcknowledgementBatcher } from './acknowledgements.ts'
import type { QueueDeps } from './retries.ts'
import type { AcknowledgeDetails, Acknowledgement, Delivery } from './transport.ts'

/**
 * One moment, read from both clocks. Both are needed, because the monotonic clock stops while the machine is suspended.
 */
export interface ClockReading {
  readonly monotonicMs: number
  readonly wallMs: number
}

/** The lock that the broker grants on a delivered job, so that no other worker of the group gets the job. */
export class JobLock {
  readonly delivery: Delivery
  /**
   * Whether the lock is renewed automatically, as a worker's locks are. The lock of a job from `take()` is not, because
   * a job that the program forgets must not stay locked forever.
   */
  readonly isRenewed: boolean
  lockMs: number
  sinceMs: number
  /**
   * When the client requested the lock, or its last renewal. Only the request time gives an upper bound on the lock's
   * age, because a response can be delayed in the network or in a frozen process for any time.
   */
  requestedAt: ClockReading
  /** The automatic renewal that is in flight, or that the broker has refused. */
  renewal: Promise<void> | null = null
  /** Why the last renewal failed. */
  renewalError: unknown
  /** The job's latest progress. Each renewal repeats it, because a new leader does not have it. */
  progress: string | undefined
  /** True while the job's acknowledgement is unconfirmed and its lock is still renewed (see `finish`). */
  isFinishing = false
  #controller: AbortController | null = null
  #abort: { readonly reason: unknown } | null = null

  constructor(delivery: Delivery, isRenewed: boolean, nowMs: number, requestedAt: ClockReading) {
    this.delivery = delivery
    this.isRenewed = isRenewed
    this.lockMs = delivery.lockMs
    this.sinceMs = nowMs
    this.requestedAt = requestedAt
  }

  /**
   * The job's abort signal. Created on demand, because most handlers never use it and it costs more than the rest of a
   * job object.
   */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    if (this.#abort !== null) this.#controller.abort(this.#abort.reason)
    return this.#controller.signal
  }

  get isAborted(): boolean {
    return this.#abort !== null
  }

  /** Why the lock was aborted, or undefined if it was not. Unlike `signal`, this allocates nothing. */
  get reason(): unknown {
    return this.#abort?.reason
  }

  abort(reason: unknown): void {
    this.#abort ??= { reason }
    this.#controller?.abort(reason)
  }
}

const checksPerLock = 10
const checkMsMax = 1_000
/** The fraction of a lock's duration after which it is renewed. The remaining time is for retries. */
const renewAtFraction = 1 / 3
/**
 * The fraction after which `catchUp` renews a lock. The next handler may block the event loop, and so may need nearly
 * all of the lock's duration.
 */
const renewEarlyAtFraction = 1 / 10
/**
 * A lock that may have used this fraction of its duration is renewed before its job starts. With the default lock
 * duration, a long poll is too short to reach it.
 */
const renewBeforeStartAtFraction = 1 / 2

/** How long `close` waits for the broker to release jobs, and how many jobs one such request carries. */
const releaseOnCloseMsMax = 1_000
const releaseBatchMax = 500

export class JobLockTracker {
  readonly #deps: QueueDeps
  readonly #acknowledgements: AcknowledgementBatcher
  /**
   * Lock renewals have their own batcher, so that they do not queue behind acknowledgements that wait for the broker's
   * disk.
   */
  readonly #renewals: AcknowledgementBatcher
  readonly #held = new Set<JobLock>()
  #timer: Timer | null = null
  #checkMs = 0

  constructor(deps: QueueDeps) {
    this.#deps = deps
    this.#acknowledgements = new AcknowledgementBatcher(deps)
    this.#renewals = new AcknowledgementBatcher(deps)
  }

  now(): ClockReading {
    const { clock } = this.#deps
    return { monotonicMs: clock.monotonicMs(), wallMs: clock.nowMs() }
  }

  hold(delivery: Delivery, isRenewed: boolean, requestedAt: ClockReading): JobLock {
    const lock = new JobLock(delivery, isRenewed, this.#deps.clock.monotonicMs(), requestedAt)
    this.trackAgain(lock)
    return lock
  }

  /**
   * Whether the lock cannot have expired. A job starts only then, because otherwise another worker may have finished
   * it.
   */
  isSurelyHeld(lock: JobLock): boolean {
    return !lock.isAborted && elapsedFractionMax(lock, this.now()) < 1
  }

  /** Renews the locks that may be about to expire. Returns null if there are none. */
  renewIfNearExpiry(locks: readonly JobLock[]): Promise<unknown> | null {
    const now = this.now()
    const nearExpiry = locks.filter(lock => elapsedFractionMax(lock, now) >= renewBeforeStartAtFraction)
    if (nearExpiry[0] === undefined) return null
    const renewals = Promise.all(nearExpiry.map(lock => this.#ensureRenewal(lock)))
    return within(this.#deps.clock, nearExpiry[0].lockMs / 2, renewals)
  }

  /** Undoes `finish`, for an acknowledgement that the broker has refused. */
  trackAgain(lock: JobLock): void {
    this.#held.add(lock)
    this.#scheduleCheck(lock)
  }

  get isRetrying(): boolean {
    return this.#acknowledgements.isRetrying
  }

  /**
   * Whether this job's accept may wait at the broker to share a sync. Not if the queue keeps results, because another
   * program may be waiting for the result.
   */
  mayShareSync({ delivery }: JobLock): boolean {
    if (this.isRetrying || delivery.keepsResults === true || delivery.isSuspect === true) return false
    return this.#deps.transport.canShareSyncs?.() === true
  }

  /**
   * Accepts, releases or rejects a job. The acknowledgement is sent even if the lock seems to have expired, because
   * only the broker can decide that.
   */
  finish(lock: JobLock, acknowledgement: Acknowledgement, mayWait = false): Promise<number | AcknowledgeDetails> {
    const sent = this.#acknowledgements.send(acknowledgement, lock.lockMs, mayWait)
    // If the queue keeps results, keep renewing the lock until the broker confirms. The acknowledgement may wait for
    // seconds behind a request whose results cannot be stored, and that must not make this job run again.
    lock.isFinishing = lock.isRenewed && lock.delivery.keepsResults === true
    const untrack = () => {
      lock.isFinishing = false
      this.#held.delete(lock)
    }
    if (lock.isFinishing) return sent.finally(untrack)
    untrack()
    return sent
  }

  /** Releases the job without using up an attempt, with the acknowledgement type `giveBack`. */
  releaseUncounted(lock: JobLock): Promise<number | AcknowledgeDetails> {
    return this.finish(lock, { receipt: lock.delivery.receipt, type: 'giveBack' })
  }

  /** Renews the lock. Resolves with null, or with the reason why the job's progress was not stored. */
  async renew(lock: JobLock): Promise<string | null> {
    // Read the clock before sending. The broker restarts the lock's timeout later than that, so the client never
    // assumes a longer lock than the broker grants.
    const requestedAt = this.now()
    try {
      const { progress, delivery } = lock
      const renewal = { receipt: delivery.receipt, type: 'renew' as const, ...(progress !== undefined && { progress }) }
      const result = await this.#renewals.send(renewal, lock.lockMs)
      lock.lockMs = typeof result === 'number' ? result : result.lockMs
      lock.sinceMs = requestedAt.monotonicMs
      lock.requestedAt = requestedAt
      this.#scheduleCheck(lock)
      if (typeof result === 'number') return null
      // The renewals go on, so that the job holds its key until its handler has ended.
      if (result.isCancelled) lock.abort(new TidelogError('CANCELLED', 'The job was cancelled.'))
      return result.notStored ?? null
    } catch (error) {
      if (error instanceof TidelogError && error.code === 'LOCK_LOST') this.#markLost(lock, error)
      throw error
    }
  }

  /**
   * Renews the locks that are not fresh, and waits for that and for the pending acknowledgements. The wait ends after
   * `waitMs`, so that an outage does not stop a worker.
   */
  async catchUp(waitMs: number): Promise<void> {
    const now = this.now()
    const aged = [...this.#held].filter(lock => lock.isRenewed && elapsedFractionMax(lock, now) >= renewEarlyAtFraction)
    const sent = Promise.all([this.#acknowledgements.drained(), ...aged.map(lock => this.#ensureRenewal(lock))])
    await within(this.#deps.clock, waitMs, sent)
  }

  /**
   * Waits for the pending acknowledgements. Then releases the jobs from `take()` that are still locked, including those
   * that `pendingTakes` still receive. The release is tried once and awaited only briefly, because the locks expire in
   * any case.
   */
  async close(pendingTakes: Promise<unknown>): Promise<void> {
    await this.#acknowledgements.drained()
    const released = Promise.all([this.#releaseAllHeld(), pendingTakes.then(() => this.#releaseAllHeld())])
    await within(this.#deps.clock, releaseOnCloseMsMax, released).finally(keepAlive())
  }

  async #releaseAllHeld(): Promise<void> {
    const { transport, name } = this.#deps
    this.#timer?.cancel()
    this.#timer = null
    const receipts = [...this.#held].filter(lock => !lock.isRenewed).map(lock => lock.delivery.receipt)
    for (const lock of this.#held) this.#markLost(lock, new TidelogError('CLOSED', 'The queue is closed.'))
    const requests: Promise<void>[] = []
    while (receipts.length > 0) requests.push(transport.releaseUncounted(name, receipts.splice(0, releaseBatchMax)))
    await Promise.allSettled(requests)
  }

  #scheduleCheck({ lockMs }: JobLock): void {
    const checkMs = Math.min(lockMs / checksPerLock, checkMsMax)
    if (this.#timer !== null && this.#checkMs <= checkMs) return
    this.#timer?.cancel()
    this.#checkMs = checkMs
    const { clock } = this.#deps
    const lateMs = clock.monotonicMs() + 2 * checkMs
    this.#timer = clock.setTimer(checkMs, () => this.#checkLocks(clock.monotonicMs() > lateMs))
  }

  /**
   * Renews the locks that are due, and marks the expired ones as lost. If the event loop was blocked, a renewal's
   * response may have arrived unread, so a lock with a pending renewal survives until the next check.
   */
  #checkLocks(wasBlocked: boolean): void {
    this.#timer = null
    const now = this.now()
    for (const lock of this.#held) {
      const ageMs = now.monotonicMs - lock.sinceMs
      const mayBeRenewed = wasBlocked && lock.renewal !== null && ageMs < 2 * lock.lockMs
      if (ageMs >= lock.lockMs && !mayBeRenewed) {
        const message = `The lock ran out after ${lock.lockMs} ms; the job may be delivered again.`
        this.#markLost(lock, new TidelogError('LOCK_LOST', message, lock.renewalError))
        continue
      }
      if (lock.isRenewed && elapsedFractionMax(lock, now) >= renewAtFraction) void this.#ensureRenewal(lock)
      this.#scheduleCheck(lock)
    }
  }

  #ensureRenewal(lock: JobLock): Promise<void> {
    lock.renewal ??= this.renew(lock).then(
      () => {
        lock.renewal = null
      },
      error => {
        lock.renewalError = error
        if (error instanceof TidelogError && error.code === 'TIMED_OUT') lock.renewal = null
      },
    )
    return lock.renewal
  }

  /**
   * Aborts the job's signal only if the lock is still held. A renewal that races with the job's own acknowledgement
   * also fails, but that is not a lost lock.
   */
  #markLost(lock: JobLock, reason: TidelogError): void {
    if (this.#held.delete(lock) && !lock.isFinishing) lock.abort(reason)
  }
}

/** An upper bound on the fraction of the lock's duration that has passed. */
function elapsedFractionMax({ requestedAt, lockMs }: JobLock, now: ClockReading): number {
  return Math.max(now.monotonicMs - requestedAt.monotonicMs, now.wallMs - requestedAt.wallMs) / lockMs
}
