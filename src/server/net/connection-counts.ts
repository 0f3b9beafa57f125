/** Counts connections in total and by address, for `max.connections` and `max.connections.per.ip`. */
export interface ConnectionCountLimits {
  readonly connectionsMax: number
  readonly connectionsPerAddressMax: number
}

export class ConnectionCounts {
  readonly #bounds: () => ConnectionCountLimits
  readonly #countByAddress = new Map<string, number>()
  #count = 0

  constructor(bounds: () => ConnectionCountLimits) {
    this.#bounds = bounds
  }

  /** Returns the limit that another connection from this address would exceed, or null if it is allowed. */
  boundAt(address: string): string | null {
    const { connectionsMax, connectionsPerAddressMax } = this.#bounds()
    if (this.#count >= connectionsMax) return 'max.connections is reached'
    const isCrowded = (this.#countByAddress.get(address) ?? 0) >= connectionsPerAddressMax
    return isCrowded ? 'max.connections.per.ip is reached' : null
  }

  enter(address: string): void {
    this.#count++
    this.#countByAddress.set(address, (this.#countByAddress.get(address) ?? 0) + 1)
  }

  leave(address: string): void {
    this.#count--
    const left = (this.#countByAddress.get(address) ?? 1) - 1
    if (left > 0) this.#countByAddress.set(address, left)
    else this.#countByAddress.delete(address)
  }
}
