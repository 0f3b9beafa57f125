/**
 * Tracks unauthenticated connections. Above the limit, each new one evicts the oldest from the address that has the
 * most. So a client that floods a port with unfinished authentications mainly harms itself. Above half the limit, only
 * connections older than a second are evicted.
 */
import { openFilesLimit } from '../../platform/open-files.ts'

export interface UnauthenticatedConnection {
  /** Whether it is still unauthenticated. It may have authenticated since it was added. */
  readonly isGuest: boolean
  destroy(): void
}

/** Longer than an authentication takes over any network, unless a user types it. */
const dawdledMs = 1_000
/** The most evictions for each new connection. Closing thousands at once would stall all clients. */
const closedMax = 2

/** Each connection takes a file descriptor, which the log's files need too. */
const guestsMaxDefault = Math.min(5_000, Math.floor(openFilesLimit() / 4))

export class UnauthenticatedConnections {
  readonly #guestsMax: number
  /** For each address, its connections with their arrival times, oldest first. */
  readonly #byAddress = new Map<string, Map<UnauthenticatedConnection, number>>()
  #count = 0

  constructor(guestsMax = guestsMaxDefault) {
    this.#guestsMax = guestsMax
  }

  /** Adds a connection. Returns the address whose connections were evicted for it, or null if none were. */
  enter(guest: UnauthenticatedConnection, address: string, nowMs: number): string | null {
    const others = this.#byAddress.get(address)
    if (others === undefined) this.#byAddress.set(address, new Map([[guest, nowMs]]))
    else others.set(guest, nowMs)
    this.#count++
    let closed = 0
    let from: string | null = null
    while (closed < closedMax && this.#count > this.#guestsMax / 2) {
      const [crowded, guests] = this.#mostCrowded()
      const [[oldest, sinceMs] = [guest, nowMs]] = guests
      const hasDawdled = nowMs - sinceMs >= dawdledMs
      if (oldest === guest || (this.#count <= this.#guestsMax && !hasDawdled)) break
      this.leave(oldest, crowded)
      if (!oldest.isGuest) continue
      oldest.destroy()
      from = crowded
      closed++
    }
    return from
  }

  countAt(address: string): number {
    return this.#byAddress.get(address)?.size ?? 0
  }

  leave(guest: UnauthenticatedConnection, address: string): void {
    const guests = this.#byAddress.get(address)
    if (guests?.delete(guest) !== true) return
    this.#count--
    if (guests.size === 0) this.#byAddress.delete(address)
  }

  #mostCrowded(): readonly [string, ReadonlyMap<UnauthenticatedConnection, number>] {
    let most: readonly [string, ReadonlyMap<UnauthenticatedConnection, number>] = ['', new Map()]
    for (const entry of this.#byAddress) if (entry[1].size > most[1].size) most = entry
    return most
  }
}
