/**
 * Logs failed authentications and closed unauthenticated connections. In a flood of wrong passwords, the broker rejects
 * some attempts and closes the other connections unread. The log has at most one line every ten seconds for both kinds,
 * with the count of each since the previous line.
 */

import type { Socket } from 'node:net'
import type { AuditTrail } from '../../broker/audit/trail.ts'
import type { Clock } from '../../io/clock.ts'
import { kafkaHost, plainHost } from '../../platform/sockets/address.ts'
import type { LoginAttempt } from '../../security/authentication.ts'
import { groupNameOf, type Identity } from '../../security/principal.ts'
import { type Logger, RateLimitedLog } from './log.ts'

/** The most groups in a login's event. The trail keeps a thousand such events in memory while it counts them. */
const groupsMax = 50

export class AuthenticationLog {
  /** Set once the broker exists. No client can authenticate before that. */
  trail: () => AuditTrail | null = () => null
  readonly #log: RateLimitedLog
  #refused = 0
  #closed = 0

  constructor(log: Logger, clock: Clock) {
    this.#log = new RateLimitedLog(log, clock)
  }

  /** Adds an authentication to the audit trail, which counts all of them. */
  audit({ address, principal, mechanism, cause, displayName, subject, groups }: LoginAttempt): void {
    const actor = { principal, address, listener: null, clientId: null }
    const details = {
      mechanism,
      ...(displayName !== undefined && { displayName }),
      ...(subject !== undefined && { subject }),
      ...(groups && { groups: groups.slice(0, groupsMax).flatMap(group => groupNameOf(group) ?? []) }),
      ...(groups && groups.length > groupsMax && { moreGroups: groups.length - groupsMax }),
    }
    if (cause === null) this.trail()?.record({ event: 'logged in', ...details }, actor)
    else this.trail()?.record({ event: 'login failed', ...details, cause }, actor, 'failure')
  }

  /** Audits the check of a client's certificate, unless the client neither needed nor presented one. */
  auditCertificate(socket: Socket, { identity, refusal }: { identity: Identity | null; refusal: string | null }): void {
    if (identity === null && refusal === null) return
    const address = kafkaHost(plainHost(socket.remoteAddress ?? '')).slice(1)
    this.audit({ address, mechanism: 'certificate', principal: identity?.principal ?? null, cause: refusal })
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
