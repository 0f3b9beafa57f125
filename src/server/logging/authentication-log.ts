/**
 * Logs failed authentications and closed unauthenticated connections. In a flood of wrong passwords, some attempts are
 * rejected and the other connections are closed unread. Both together produce at most one line every ten seconds, with
 * both counts since the previous line.
 */
import type { Clock } from '../../io/clock.ts'
import { type Logger, RateLimitedLog } from './log.ts'

export class AuthenticationLog {
  readonly #log: RateLimitedLog
  #refused = 0
  #closed = 0

  constructor(log: Logger, clock: Clock) {
    this.#log = new RateLimitedLog(log, clock)
  }

  /** Records a rejected authentication attempt, on any listener. */
  refused(client: string, why: string): void {
    this.#refused++
    this.#say(client, `rejected an authentication attempt: ${why}`)
  }

  /** Records a connection that was closed before it authenticated. */
  closed(client: string, what: string): void {
    this.#closed++
    this.#say(client, what)
  }

  #say(client: string, message: string): void {
    const counts = { refused: this.#refused, closed: this.#closed }
    if (!this.#log.warn('login', { client, ...counts }, message)) return
    this.#refused = 0
    this.#closed = 0
  }
}
