/**
 * Throttles password guessing. After a failure, authentication attempts from that address are checked one at a time,
 * and each failure adds a delay. With a delay of 100 ms an address gets at most ten guesses a second, over any number
 * of connections. A successful attempt adds no delay.
 *
 * A failing client gets its response within a second. The delay counts from the start of its attempt, and an attempt
 * that waits too long in the queue is rejected unchecked.
 *
 * The queue serves first the user name with the fewest failures from that address. So an attacker who hammers one name
 * does not lock out other users. The order leaks nothing: it depends only on the names that were tried, not on which
 * users exist.
 */
import { BoundedMap } from '../base/bounded-map.ts'
import { type Clock, sleep, type Timer } from '../io/clock.ts'
import { AuthenticationBusy, AuthenticationFailed } from './authentication.ts'

export interface AuthenticationThrottleOptions {
  readonly clock: Clock
  /** `connection.failed.authentication.delay.ms` */
  readonly failureDelayMs: number
}

/**
 * The longest wait in the queue, after which an attempt is rejected unchecked. The rest of the second is left for
 * hashing the password.
 */
const turnMsMax = 600
/**
 * An address is treated as guessing passwords once one of its authentication attempts has been queued for this long.
 */
const brakedMs = 300
/**
 * The cap on an address's total failure delay. Delays add up when several attempts were already in progress as the
 * first one failed.
 */
const debtMsMax = 10_000
/**
 * The queue limit for an address that is guessing passwords. Beyond it, an attempt for the user name with the most
 * failures is rejected.
 */
const waitingBrakedMax = 50
/**
 * The queue limit for an address that is not guessing passwords. A whole fleet of clients may connect at once, just
 * after one mistyped password.
 */
const waitingMax = 1_000
/**
 * The most addresses tracked, and the most user names for each. Beyond that, the ones whose last failure is oldest are
 * forgotten.
 */
const addressesMax = 10_000
const namesMax = 100
/** A failure is forgotten after this time. */
const failureMsMax = 60_000
/** After this many failures, a user's password is presumed to be under attack. */
const oftenWrong = 5
/**
 * One error object for all throttled attempts, because capturing a stack trace costs more than the rest of a rejection.
 */
const tooManyFailed = new AuthenticationBusy('Too many logins failed from this address; try again later')

export interface Attempt {
  readonly address: string
  /** A key for the user name. It is kept in memory, so it must be short. Empty if the attempt names no user. */
  readonly user: string
  readonly isAtOnce: boolean
}

interface Waiting {
  readonly user: string
  readonly sinceMs: number
  readonly go: () => void
  readonly refuse: () => void
}

interface AddressQueue {
  /** The monotonic time at which the address's failure delays have elapsed. */
  paidAtMs: number
  /** Whether an attempt from the queue is being checked. */
  isTaken: boolean
  timer: Timer | null
  /** Queued attempts, in arrival order. */
  readonly waiting: Waiting[]
  readonly failures: BoundedMap<string, { readonly count: number; readonly atMs: number }>
}

const nothing = () => {}

export class AuthenticationThrottle {
  readonly #clock: Clock
  readonly #failureDelayMs: number
  /**
   * The longest wait in the queue. It is at least the failure delay, so that the next attempt after a failure is still
   * checked.
   */
  readonly #turnMsMax: number
  readonly #lines = new BoundedMap<string, AddressQueue>(addressesMax)

  constructor({ clock, failureDelayMs }: AuthenticationThrottleOptions) {
    this.#clock = clock
    this.#failureDelayMs = failureDelayMs
    this.#turnMsMax = Math.max(turnMsMax, failureDelayMs)
  }

  /**
   * Runs the credential check `login` when the attempt reaches the front of its address's queue. With `isAtOnce` the
   * check runs immediately, and only the response to a failure waits in the queue.
   *
   * Rejects with `AuthenticationFailed` if the check fails, and with `AuthenticationBusy` if the attempt waits too
   * long. `AuthenticationBusy` never counts as a failure, even if `login` throws it.
   */
  async check<Result>({ address, user, isAtOnce }: Attempt, login: () => Promise<Result>): Promise<Result> {
    const beganMs = this.#clock.monotonicMs()
    let leave = isAtOnce ? null : await this.#turn(address, user)
    try {
      return await login()
    } catch (error) {
      if (!this.#isFailure(error)) throw error
      const line = this.#note(address, user)
      try {
        leave ??= await this.#turn(address, user)
      } finally {
        const nowMs = this.#clock.monotonicMs()
        line.paidAtMs = Math.min(Math.max(nowMs, line.paidAtMs) + this.#failureDelayMs, nowMs + debtMsMax)
      }
      leave()
      leave = null
      await this.#delayFrom(beganMs)
      throw error
    } finally {
      leave?.()
    }
  }

  /**
   * Runs a check that cannot be a password guess. It is not queued and adds no delay to its address. A failure is still
   * reported only after the failure delay.
   */
  async checkUnthrottled<Result>(login: () => Promise<Result>): Promise<Result> {
    const beganMs = this.#clock.monotonicMs()
    try {
      return await login()
    } catch (error) {
      if (this.#isFailure(error)) await this.#delayFrom(beganMs)
      throw error
    }
  }

  #isFailure(error: unknown): boolean {
    return error instanceof AuthenticationFailed && !(error instanceof AuthenticationBusy) && this.#failureDelayMs > 0
  }

  async #delayFrom(beganMs: number): Promise<void> {
    const leftMs = beganMs + this.#failureDelayMs - this.#clock.monotonicMs()
    if (leftMs > 0) await sleep(this.#clock, leftMs)
  }

  /** Whether the address seems to be guessing passwords. */
  #isBraked(address: string): boolean {
    const [oldest] = this.#lines.get(address)?.waiting ?? []
    return oldest !== undefined && this.#clock.monotonicMs() - oldest.sinceMs >= brakedMs
  }

  /** Whether an authentication from this address has failed recently. */
  hasFailed(address: string): boolean {
    const line = this.#lines.get(address)
    return line !== undefined && this.#clock.monotonicMs() - line.paidAtMs < failureMsMax
  }

  /** Whether this address seems to be guessing this user's password. */
  isGuessed(address: string, user: string): boolean {
    const line = this.#lines.get(address)
    return line !== undefined && this.#failuresOf(line, user) >= oftenWrong
  }

  /** Records a failure for a user name. */
  #note(address: string, user: string): AddressQueue {
    const nowMs = this.#clock.monotonicMs()
    const line = this.#lines.get(address) ?? {
      paidAtMs: nowMs,
      isTaken: false,
      timer: null,
      waiting: [],
      failures: new BoundedMap(namesMax),
    }
    line.failures.set(user, { count: this.#failuresOf(line, user) + 1, atMs: nowMs })
    this.#lines.set(address, line)
    this.#forgetOld()
    return line
  }

  /** Drops the addresses whose last failure has expired. */
  #forgetOld(): void {
    for (;;) {
      const [address, line] = this.#lines.oldest ?? []
      if (address === undefined || line === undefined || line.isTaken || line.waiting.length > 0) return
      if (this.hasFailed(address)) return
      this.#lines.delete(address)
    }
  }

  /**
   * Waits until the attempt may be checked. Resolves to a function that the caller must call after the check. Rejects
   * if the wait is too long.
   */
  async #turn(address: string, user: string): Promise<() => void> {
    const line = this.#lines.get(address)
    if (line === undefined) return nothing
    const nowMs = this.#clock.monotonicMs()
    if (line.waiting.length === 0 && !line.isTaken && line.paidAtMs <= nowMs) return nothing
    const { promise, resolve, reject } = Promise.withResolvers<() => void>()
    const go = () => resolve(() => this.#leave(line))
    line.waiting.push({ user, sinceMs: nowMs, go, refuse: () => reject(tooManyFailed) })
    if (line.waiting.length > (this.#isBraked(address) ? waitingBrakedMax : waitingMax)) this.#refuseWorst(line)
    this.#goOn(line)
    return promise
  }

  #leave(line: AddressQueue): void {
    line.isTaken = false
    this.#goOn(line)
  }

  /** Rejects attempts that have waited too long and starts the next one. If none can start yet, sets a timer. */
  #goOn(line: AddressQueue): void {
    line.timer?.cancel()
    line.timer = null
    const nowMs = this.#clock.monotonicMs()
    while (line.waiting[0] !== undefined && nowMs - line.waiting[0].sinceMs >= this.#turnMsMax) {
      line.waiting.shift()?.refuse()
    }
    const [oldest] = line.waiting
    if (oldest === undefined) return
    if (line.isTaken || line.paidAtMs > nowMs) {
      const tooLateMs = oldest.sinceMs + this.#turnMsMax
      const untilMs = line.isTaken ? tooLateMs : Math.min(tooLateMs, line.paidAtMs)
      line.timer = this.#clock.setTimer(untilMs - nowMs, () => this.#goOn(line))
      return
    }
    const failures = line.waiting.map(({ user }) => this.#failuresOf(line, user))
    const [next] = line.waiting.splice(failures.indexOf(Math.min(...failures)), 1)
    line.isTaken = true
    next?.go()
  }

  /**
   * Rejects a queued attempt for the user name with the most failures. It picks the newest one, which has waited least.
   */
  #refuseWorst(line: AddressQueue): void {
    const failures = line.waiting.map(({ user }) => this.#failuresOf(line, user))
    const [worst] = line.waiting.splice(failures.lastIndexOf(Math.max(...failures)), 1)
    worst?.refuse()
  }

  #failuresOf(line: AddressQueue, user: string): number {
    const known = line.failures.get(user)
    return known === undefined || this.#clock.monotonicMs() - known.atMs > failureMsMax ? 0 : known.count
  }
}
