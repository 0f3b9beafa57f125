/**
 * The web console's sessions on this node. They are in memory only, so a restart ends them. A session's id is the hash
 * of its secret. Expiry is checked on use, without a timer.
 */
import { hash } from 'node:crypto'
import type { Clock } from '../../io/clock.ts'
import type { Random } from '../../io/random.ts'
import type { Login } from '../../security/authentication.ts'
import type { UserCredentials } from '../../security/users.ts'

export const sessionBounds = {
  lifetimeMsMax: 12 * 3_600_000,
  unusedMsMax: 3_600_000,
  /** The most sessions per user, so that a user who keeps starting sessions evicts only their own. */
  perUserMax: 20,
  sessionsMax: 2_000,
}

/** The result of a client's authentication. */
export interface Proof {
  readonly login: Login
  /** The user's credentials, as read before the password was checked. Null for a token. */
  readonly credentials: UserCredentials | null
}

export interface Session extends Proof {
  readonly id: string
  readonly expiresAtMs: number
}

export interface SessionDeps {
  readonly clock: Clock
  readonly random: Random
  /** `connections.max.reauth.ms`; 0 for no limit. */
  readonly reauthMs: number
}

export class ConsoleSessions {
  readonly #deps: SessionDeps
  /** The open sessions by id, least recently used first. */
  readonly #open = new Map<string, { readonly session: Session; readonly usedAtMs: number }>()

  constructor(deps: SessionDeps) {
    this.#deps = deps
  }

  /** Starts a session. The returned secret is for the client; the node keeps only its hash. */
  begin({ login, credentials }: Proof): { readonly secret: string; readonly session: Session } {
    const { clock, random, reauthMs } = this.#deps
    const nowMs = clock.nowMs()
    const lifetimeMs = reauthMs > 0 ? Math.min(reauthMs, sessionBounds.lifetimeMsMax) : sessionBounds.lifetimeMsMax
    const expiresAtMs = Math.min(nowMs + lifetimeMs, login.expiresAtMs ?? Number.POSITIVE_INFINITY)
    const secret = random.bytes(32).toString('base64url')
    const session = { id: idOf(secret), login, credentials, expiresAtMs }
    this.#makeRoom(login.principal)
    this.#open.set(session.id, { session, usedAtMs: nowMs })
    return { secret, session }
  }

  find(secret: string): Session | null {
    return this.use(idOf(secret))
  }

  /** Returns the session and resets its idle timeout. Null if the session has ended. */
  use(id: string): Session | null {
    const found = this.#open.get(id)
    if (found === undefined) return null
    const { session, usedAtMs } = found
    const nowMs = this.#deps.clock.nowMs()
    this.#open.delete(id)
    if (nowMs >= Math.min(session.expiresAtMs, usedAtMs + sessionBounds.unusedMsMax)) return null
    this.#open.set(id, { session, usedAtMs: nowMs })
    return session
  }

  end(id: string): void {
    this.#open.delete(id)
  }

  #makeRoom(principal: string): void {
    const all = [...this.#open.values()].map(({ session }) => session)
    const own = all.filter(({ login }) => login.principal === principal)
    if (own.length >= sessionBounds.perUserMax) this.end((own[0] as Session).id)
    else if (all.length >= sessionBounds.sessionsMax) this.end((all[0] as Session).id)
  }
}

const idOf = (secret: string) => hash('sha256', secret, 'base64')
