/** The job locks that a queue client holds. One timer renews them and detects those that have expired. */
import { TidelogError } from '../../base/errors.ts'
import type { Timer } from '../../io/clock.ts'
import { keepAlive } from '../../platform/real-time.ts'
import { AcknowledgementBatcher } from './acknowledgements.ts'
import type { QueueDeps } from './retries.ts'
import type { Acknowledgement, Delivery, Remarks } from './transport.ts'

/** A time by both clocks. The monotonic one stands still while the machine is suspended. */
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
   * When the client asked for the lock, or for its last renewal. Only this proves how old the lock is at most, because
   * a response can wait in the network or in a frozen process for any time.
   */
  asked: ClockReading
  /** The automatic renewal that is in flight, or that the broker has refused. */
  renewal: Promise<void> | null = null
  /** Why the last renewal failed. */
  renewalError: unknown
  /** The job's latest progress. Each renewal repeats it, because a new leader does not have it. */
  progress: string | undefined
  /** The job is acknowledged, and its lock is renewed until the broker confirms that. */
  isFinishing = false
  #controller: AbortController | null = null
  #abort: { readonly reason: unknown } | null = null

  constructor(delivery: Delivery, isRenewed: boolean, nowMs: number, asked: ClockReading) {
    this.delivery = delivery
    this.isRenewed = isRenewed
    this.lockMs = delivery.lockMs
    this.sinceMs = nowMs
    this.asked = asked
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
const renewAfter = 1 / 3
/** The same before a handler that may block the event loop, and so may need nearly all of the lock. */
const renewEarlyAfter = 1 / 10
/** A lock that may be older than this is renewed before its job starts. With the default lock, no long poll is. */
const doubtAfter = 1 / 2

/** How long closing waits for the broker to take jobs back, and how many jobs share a request. */
const giveBackMsMax = 1_000
const giveBackMax = 500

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

  hold(delivery: Delivery, isRenewed: boolean, asked: ClockReading): JobLock {
    const lock = new JobLock(delivery, isRenewed, this.#deps.clock.monotonicMs(), asked)
    this.holdAgain(lock)
    return lock
  }

  /** Whether the lock cannot have run out. A job starts only then, because another worker may have finished it. */
  isCertain(lock: JobLock): boolean {
    return !lock.isAborted && usedAtMost(lock, this.now()) < 1
  }

  /** Renews those of the locks that may be about to end. Returns null if there are none. */
  verify(locks: readonly JobLock[]): Promise<void> | null {
    const now = this.now()
    const doubtful = locks.filter(lock => usedAtMost(lock, now) >= doubtAfter)
    if (doubtful[0] === undefined) return null
    return this.#within(doubtful[0].lockMs / 2, Promise.all(doubtful.map(lock => this.#keep(lock))))
  }

  /** Undoes `finish`, for an acknowledgement that the broker has refused. */
  holdAgain(lock: JobLock): void {
    this.#held.add(lock)
    this.#watch(lock)
  }

  get isRetrying(): boolean {
    return this.#acknowledgements.isRetrying
  }

  /** Whether the acceptance of this job may wait at the broker. With results, another program may be waiting for it. */
  mayShareSync({ delivery }: JobLock): boolean {
    if (this.isRetrying || delivery.keepsResults === true || delivery.isSuspect === true) return false
    return this.#deps.transport.canShareSyncs?.() === true
  }

  /**
   * Accepts, releases or rejects a job. The acknowledgement is sent even if the lock seems to have expired, because
   * only the broker can decide that.
   */
  finish(lock: JobLock, acknowledgement: Acknowledgement, mayWait = false): Promise<number | Remarks> {
    const sent = this.#acknowledgements.send(acknowledgement, lock.lockMs, mayWait)
    // It may wait for seconds behind a request whose results cannot be stored. That must not make this job run again.
    lock.isFinishing = lock.isRenewed && lock.delivery.keepsResults === true
    const letGo = () => {
      lock.isFinishing = false
      this.#held.delete(lock)
    }
    if (lock.isFinishing) return sent.finally(letGo)
    letGo()
    return sent
  }

  giveBack(lock: JobLock): Promise<number | Remarks> {
    return this.finish(lock, { receipt: lock.delivery.receipt, type: 'giveBack' })
  }

  /** Resolves with the reason if the job's progress was not stored. */
  async renew(lock: JobLock): Promise<string | null> {
    // Read the clock before sending. The broker restarts the lock's timeout later than that, so the client never
    // assumes a longer lock than the broker grants.
    const asked = this.now()
    try {
      const { progress, delivery } = lock
      const renewal = { receipt: delivery.receipt, type: 'renew' as const, ...(progress !== undefined && { progress }) }
      const result = await this.#renewals.send(renewal, lock.lockMs)
      lock.lockMs = typeof result === 'number' ? result : result.lockMs
      lock.sinceMs = asked.monotonicMs
      lock.asked = asked
      this.#watch(lock)
      if (typeof result === 'number') return null
      // The renewals go on, so that the job holds its key until its handler has ended.
      if (result.isCancelled) lock.abort(new TidelogError('CANCELLED', 'The job was cancelled.'))
      return result.notStored ?? null
    } catch (error) {
      if (error instanceof TidelogError && error.code === 'LOCK_LOST') this.#lose(lock, error)
      throw error
    }
  }

  /**
   * Renews the locks that are not fresh, and waits for that and for the pending acknowledgements. The wait ends after
   * `waitMs`, so that an outage does not stop a worker.
   */
  async catchUp(waitMs: number): Promise<void> {
    const now = this.now()
    const aged = [...this.#held].filter(lock => lock.isRenewed && usedAtMost(lock, now) >= renewEarlyAfter)
    const sent = Promise.all([this.#acknowledgements.drained(), ...aged.map(lock => this.#keep(lock))])
    await this.#within(waitMs, sent)
  }

  /**
   * Waits for the pending acknowledgements. Then gives back the jobs from `take()` that are still locked, also those
   * of the calls that are `ending`. That gets one attempt and a short wait, because their locks expire in any case.
   */
  async close(ending: Promise<unknown>): Promise<void> {
    await this.#acknowledgements.drained()
    const givenBack = Promise.all([this.#giveBackHeld(), ending.then(() => this.#giveBackHeld())])
    await this.#within(giveBackMsMax, givenBack).finally(keepAlive())
  }

  async #giveBackHeld(): Promise<void> {
    const { transport, name } = this.#deps
    this.#timer?.cancel()
    this.#timer = null
    const receipts = [...this.#held].filter(lock => !lock.isRenewed).map(lock => lock.delivery.receipt)
    for (const lock of this.#held) this.#lose(lock, new TidelogError('CLOSED', 'The queue is closed.'))
    const requests: Promise<void>[] = []
    while (receipts.length > 0) requests.push(transport.giveBack(name, receipts.splice(0, giveBackMax)))
    await Promise.allSettled(requests)
  }

  async #within(waitMs: number, work: Promise<unknown>): Promise<void> {
    const { promise: waited, resolve } = Promise.withResolvers<void>()
    const timer = this.#deps.clock.setTimer(waitMs, resolve)
    await Promise.race([work, waited])
    timer.cancel()
  }

  #watch({ lockMs }: JobLock): void {
    const checkMs = Math.min(lockMs / checksPerLock, checkMsMax)
    if (this.#timer !== null && this.#checkMs <= checkMs) return
    this.#timer?.cancel()
    this.#checkMs = checkMs
    const { clock } = this.#deps
    const lateMs = clock.monotonicMs() + 2 * checkMs
    this.#timer = clock.setTimer(checkMs, () => this.#check(clock.monotonicMs() > lateMs))
  }

  /** After the event loop was blocked, the response to a renewal may have arrived unread. It gets one more check. */
  #check(wasBlocked: boolean): void {
    this.#timer = null
    const now = this.now()
    for (const lock of this.#held) {
      const ageMs = now.monotonicMs - lock.sinceMs
      const mayBeRenewed = wasBlocked && lock.renewal !== null && ageMs < 2 * lock.lockMs
      if (ageMs >= lock.lockMs && !mayBeRenewed) {
        const message = `The lock ran out after ${lock.lockMs} ms; the job may be delivered again.`
        this.#lose(lock, new TidelogError('LOCK_LOST', message, lock.renewalError))
        continue
      }
      if (lock.isRenewed && usedAtMost(lock, now) >= renewAfter) void this.#keep(lock)
      this.#watch(lock)
    }
  }

  #keep(lock: JobLock): Promise<void> {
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
  #lose(lock: JobLock, reason: TidelogError): void {
    if (this.#held.delete(lock) && !lock.isFinishing) lock.abort(reason)
  }
}

/** The fraction of the lock's duration that may have passed. */
function usedAtMost({ asked, lockMs }: JobLock, now: ClockReading): number {
  return Math.max(now.monotonicMs - asked.monotonicMs, now.wallMs - asked.wallMs) / lockMs
}
