/**
 * How long a member can count on its partitions: for one session from the last heartbeat that succeeded.
 *
 * While the event loop is blocked, no heartbeat is sent and no response is read. So after a stall, an overdue heartbeat
 * gets one interval to succeed. No handler starts in that time, because it might block the loop again.
 */
import type { Clock, Timer } from '../../../io/clock.ts'
import { stallMs } from '../core/waits.ts'

export interface SessionTerms {
  readonly sessionMs: number
  /** The time from one heartbeat to the next. */
  readonly intervalMs: number
}

interface SessionOwner {
  onExpired(sessionMs: number): void
  /** `mayStartHandlers` may have become true. */
  onChange(): void
}

/** The next heartbeat usually renews the session before this many intervals, so an idle member does not wake for a check. */
const checkIntervals = 1.25

export class Session {
  readonly #clock: Clock
  readonly #owner: SessionOwner
  #terms: SessionTerms = { sessionMs: 0, intervalMs: 0 }
  #renewedMs = 0
  #timer: Timer | null = null
  /** When the timer is due. A timer that is late shows a stall. */
  #checkMs = Number.POSITIVE_INFINITY
  /** The end of the heartbeat's time after the latest stall. */
  #recoveredMs = Number.NEGATIVE_INFINITY
  /** Set when the session is first found to be over, so that further stalls do not extend it. */
  #expiresMs: number | null = null

  constructor(clock: Clock, owner: SessionOwner) {
    this.#clock = clock
    this.#owner = owner
  }

  get mayStartHandlers(): boolean {
    const nowMs = this.#noteTime()
    const { sessionMs, intervalMs } = this.#terms
    return nowMs - this.#renewedMs < (nowMs < this.#recoveredMs ? Math.min(intervalMs, sessionMs) : sessionMs)
  }

  /** Call when a heartbeat that was sent at `sentMs` has succeeded. */
  renew(sentMs: number, terms: SessionTerms): void {
    this.#terms = terms
    this.#renewedMs = sentMs
    this.#expiresMs = null
    this.#checkLater(this.#noteTime())
  }

  close(): void {
    this.#timer?.cancel()
  }

  #noteTime(): number {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - this.#checkMs > stallMs) {
      this.#checkMs = nowMs
      this.#recoveredMs = nowMs + this.#terms.intervalMs
    }
    return nowMs
  }

  #check(): void {
    const nowMs = this.#noteTime()
    const { sessionMs } = this.#terms
    if (nowMs >= this.#renewedMs + sessionMs) this.#expiresMs ??= this.#recoveredMs
    if (this.#expiresMs !== null && nowMs >= this.#expiresMs) this.#owner.onExpired(sessionMs)
    else this.#checkLater(nowMs)
  }

  #checkLater(nowMs: number): void {
    const { sessionMs, intervalMs } = this.#terms
    const endMs = Math.max(this.#expiresMs ?? this.#renewedMs + sessionMs, nowMs)
    this.#checkMs = Math.min(endMs, nowMs < this.#recoveredMs ? this.#recoveredMs : nowMs + checkIntervals * intervalMs)
    this.#timer?.cancel()
    this.#timer = this.#clock.setTimer(Math.ceil(this.#checkMs - nowMs), () => this.#check())
    this.#owner.onChange()
  }
}
