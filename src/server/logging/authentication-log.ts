/**
 * Logs failed authentications and closed unauthenticated connections. In a flood of wrong passwords, the broker rejects
 * some attempts and closes the other connections unread. The log has at most one line every ten seconds for both kinds,
 * with the count of each since the previous line.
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
