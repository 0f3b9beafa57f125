/**
 * Limits the number of unauthenticated connections. Above the limit, each new connection evicts the oldest ones of the
 * address that has the most. So a client that floods a port with unfinished authentications mainly harms itself.
 * Between half the limit and the limit, only connections older than a second are evicted.
 */
import { openFilesLimit } from '../../platform/open-files.ts'

export interface UnauthenticatedConnection {
  /** Whether the connection is still unauthenticated. It may have authenticated since it was added. */
  readonly isUnauthenticated: boolean
  destroy(): void
}

/**
 * The age from which an unauthenticated connection may be evicted early. Authentication is faster than this over any
 * network, unless a user types the credentials.
 */
const dawdledMs = 1_000
/** The most evictions for each new connection. Closing thousands at once would stall all clients. */
const closedMax = 2

/**
 * The default limit on unauthenticated connections. Each takes a file descriptor, and segment files need descriptors
 * too.
 */
const unauthenticatedMaxDefault = Math.min(5_000, Math.floor(openFilesLimit() / 4))

export class UnauthenticatedConnections {
  readonly #countMax: number
  /** For each address, its connections with their arrival times, oldest first. */
  readonly #byAddress = new Map<string, Map<UnauthenticatedConnection, number>>()
  #count = 0

  constructor(unauthenticatedMax = unauthenticatedMaxDefault) {
    this.#countMax = unauthenticatedMax
  }

  /** Adds a connection. Returns the address whose connections were evicted for it, or null if none were. */
  enter(pending: UnauthenticatedConnection, address: string, nowMs: number): string | null {
    const others = this.#byAddress.get(address)
    if (others === undefined) this.#byAddress.set(address, new Map([[pending, nowMs]]))
    else others.set(pending, nowMs)
    this.#count++
    let closed = 0
    let from: string | null = null
    while (closed < closedMax && this.#count > this.#countMax / 2) {
      const [crowded, unauthenticated] = this.#mostCrowded()
      const [[oldest, sinceMs] = [pending, nowMs]] = unauthenticated
      const hasDawdled = nowMs - sinceMs >= dawdledMs
      if (oldest === pending || (this.#count <= this.#countMax && !hasDawdled)) break
      this.leave(oldest, crowded)
      if (!oldest.isUnauthenticated) continue
      oldest.destroy()
      from = crowded
      closed++
    }
    return from
  }

  countAt(address: string): number {
    return this.#byAddress.get(address)?.size ?? 0
  }

  leave(pending: UnauthenticatedConnection, address: string): void {
    const unauthenticated = this.#byAddress.get(address)
    if (unauthenticated?.delete(pending) !== true) return
    this.#count--
    if (unauthenticated.size === 0) this.#byAddress.delete(address)
  }

  #mostCrowded(): readonly [string, ReadonlyMap<UnauthenticatedConnection, number>] {
    let most: readonly [string, ReadonlyMap<UnauthenticatedConnection, number>] = ['', new Map()]
    for (const entry of this.#byAddress) if (entry[1].size > most[1].size) most = entry
    return most
  }
}
