/**
 * A shared memory limit on the records that all cursors have read ahead. Above the limit, the buffer that was filled
 * longest ago is dropped.
 */

export interface AheadHolder {
  /** Drops the records that were read ahead. They will be read again. */
  dropAhead(): void
}

export class ReadAheadBudget {
  readonly #bytesMax: number
  readonly #held = new Map<AheadHolder, number>()
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  get bytes(): number {
    return this.#bytes
  }

  /**
   * Accounts for a cursor's new read-ahead buffer and evicts older ones. The new buffer is kept however large it is.
   */
  hold(holder: AheadHolder, bytes: number): void {
    this.release(holder)
    this.#held.set(holder, bytes)
    this.#bytes += bytes
    for (const other of this.#held.keys()) {
      if (this.#bytes <= this.#bytesMax || other === holder) return
      this.release(other)
      other.dropAhead()
    }
  }

  release(holder: AheadHolder): void {
    this.#bytes -= this.#held.get(holder) ?? 0
    this.#held.delete(holder)
  }
}
