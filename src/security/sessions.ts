/**
 * A node's map of the console's sessions. It is in memory only, and has no secret: a session's id is the hash of its
 * secret. Nodes merge each other's changes in any order. An end wins over everything else, and so does the latest use.
 */
import { hash } from 'node:crypto'
import type { Clock } from '../io/clock.ts'
import type { Login } from './authentication.ts'
import { scramMechanisms } from './scram.ts'
import type { UserCredentials } from './users.ts'

export const sessionBounds = {
  lifetimeMsMax: 12 * 3_600_000,
  unusedMsMax: 3_600_000,
  /** A use counts as a change only this often, so that a polling page causes no traffic between nodes. */
  usePrecisionMs: 60_000,
  /** The most sessions per user, so that a user who keeps starting sessions evicts only their own. */
  perUserMax: 20,
  sessionsMax: 2_000,
  /** The most ended sessions that are remembered for nodes that missed the end. Those that expire first are forgotten. */
  endedMax: 4_000,
}

/** The result of a client's authentication. */
export interface Proof {
  readonly login: Login
  /** The `keysHashOf` the user's credentials, as read before the password was checked. Null for a token. */
  readonly keysHash: string | null
}

export interface Session extends Proof {
  readonly id: string
  readonly expiresAtMs: number
}

/** A session as nodes exchange it. `principal` is null if it has ended. */
export interface SessionEntry {
  readonly id: string
  readonly principal: string | null
  readonly keysHash: string | null
  readonly expiresAtMs: number
  readonly usedAtMs: number
  readonly groups?: Login['groups']
  /** Empty or missing if the user has none. */
  readonly displayName?: string | undefined
}

export type OpenSession = SessionEntry & { readonly principal: string }

export interface SessionChanges {
  readonly entries: readonly SessionEntry[]
  /** The number of the last change that `entries` covers. */
  readonly through: number
  readonly hasMore: boolean
}

interface Row {
  readonly entry: SessionEntry
  /** The number of the entry's last change in this map. */
  readonly change: number
}

export class SessionMap {
  readonly #clock: Clock
  /** By id, least recently used first. */
  readonly #rows = new Map<string, Row>()
  #changes = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get size(): number {
    return this.#rows.size
  }

  /** Whether the session is open, or is known to have ended. */
  has(id: string): boolean {
    return this.#rows.has(id)
  }

  /** Returns the session and resets its idle timeout. Null if the session is unknown or has ended. */
  use(id: string): Session | null {
    const row = this.#rows.get(id)
    if (row === undefined || row.entry.principal === null || this.#hasExpired(row.entry)) return null
    const { principal, keysHash, expiresAtMs, usedAtMs, groups, displayName } = row.entry
    const nowMs = this.#clock.nowMs()
    this.#rows.delete(id)
    if (nowMs - usedAtMs >= sessionBounds.usePrecisionMs) this.#put({ ...row.entry, usedAtMs: nowMs })
    else this.#rows.set(id, row)
    const login: Login =
      keysHash === null
        ? {
            principal,
            ...(groups && { groups }),
            ...(displayName && { displayName }),
            mechanism: 'OAUTHBEARER',
            expiresAtMs,
          }
        : { principal, mechanism: 'PLAIN', expiresAtMs: null }
    return { id, login, keysHash, expiresAtMs }
  }

  /** The sessions that have neither ended nor expired. */
  open(): OpenSession[] {
    const entries = Array.from(this.#rows.values(), ({ entry }) => entry)
    return entries.filter((entry): entry is OpenSession => entry.principal !== null && !this.#hasExpired(entry))
  }

  /** Ends all sessions of a user, and returns their number. */
  endAllOf(principal: string): number {
    const own = this.open().filter(entry => entry.principal === principal)
    this.merge(own.map(endOf))
    return own.length
  }

  end({ id, expiresAtMs }: Pick<Session, 'id' | 'expiresAtMs'>): void {
    this.merge([endOf({ id, expiresAtMs })])
  }

  merge(entries: readonly SessionEntry[]): void {
    const before = this.#changes
    for (const entry of entries) {
      const known = this.#rows.get(entry.id)?.entry
      if (known?.principal === null || this.#hasExpired(entry)) continue
      if (known === undefined || entry.principal === null || entry.usedAtMs > known.usedAtMs) this.#put(entry)
    }
    if (this.#changes > before) this.trim()
  }

  changesAfter(change: number, countMax: number): SessionChanges {
    const rows = change >= this.#changes ? [] : [...this.#rows.values()].filter(row => row.change > change)
    const page = rows.sort((a, b) => a.change - b.change).slice(0, countMax)
    const hasMore = page.length < rows.length
    const through = hasMore ? (page.at(-1) as Row).change : this.#changes
    return { entries: page.map(({ entry }) => entry), through, hasMore }
  }

  /** Drops what has expired, and ends the least recently used sessions beyond the bounds. */
  trim(): void {
    const counts = new Map<string, number>()
    const ended: SessionEntry[] = []
    let open = 0
    for (const { entry } of [...this.#rows.values()].reverse()) {
      if (this.#hasExpired(entry)) this.#rows.delete(entry.id)
      else if (entry.principal === null) ended.push(entry)
      else if (open < sessionBounds.sessionsMax && (counts.get(entry.principal) ?? 0) < sessionBounds.perUserMax) {
        counts.set(entry.principal, (counts.get(entry.principal) ?? 0) + 1)
        open++
      } else {
        this.#put(endOf(entry))
        ended.push(entry)
      }
    }
    if (ended.length <= sessionBounds.endedMax) return
    // All nodes must forget the same ends. Otherwise they would send them to each other forever.
    ended.sort((a, b) => b.expiresAtMs - a.expiresAtMs || (a.id < b.id ? -1 : 1))
    for (const { id } of ended.slice(sessionBounds.endedMax)) this.#rows.delete(id)
  }

  #put(entry: SessionEntry): void {
    this.#rows.delete(entry.id)
    this.#rows.set(entry.id, { entry, change: ++this.#changes })
  }

  /** An end is kept for the session's whole lifetime, because a node that is cut off may go on using the session. */
  #hasExpired({ principal, expiresAtMs, usedAtMs }: SessionEntry): boolean {
    const nowMs = this.#clock.nowMs()
    return nowMs >= expiresAtMs || (principal !== null && nowMs >= usedAtMs + sessionBounds.unusedMsMax)
  }
}

function endOf({ id, expiresAtMs }: Pick<Session, 'id' | 'expiresAtMs'>): SessionEntry {
  return { id, principal: null, keysHash: null, expiresAtMs, usedAtMs: 0 }
}

export const sessionIdOf = (secret: string): string => hash('sha256', secret, 'base64')

/** A cache, because every request with a password needs the hash. */
const keysHashes = new WeakMap<UserCredentials, string>()

/** A text that changes with the user's password. It is empty for a user who does not exist. */
export function keysHashOf(credentials: UserCredentials | undefined): string {
  if (credentials === undefined) return ''
  const known = keysHashes.get(credentials)
  if (known !== undefined) return known
  const keys = scramMechanisms.map(mechanism => credentials[mechanism]?.storedKey.toString('base64'))
  const keysHash = hash('sha256', JSON.stringify(keys), 'base64')
  keysHashes.set(credentials, keysHash)
  return keysHash
}
