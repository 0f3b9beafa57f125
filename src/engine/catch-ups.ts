/**
 * Bounds a node's concurrent reads of the metadata quorum. A consumer may send hundreds of lookups at once, and each
 * read is a message that the Raft leader must queue.
 */

export const catchUpsMax = 16

export class CatchUps {
  readonly #read: () => Promise<boolean>
  #running = 0
  /** What the callers beyond the limit wait for. */
  #next: PromiseWithResolvers<boolean> | null = null

  /** `read` must end by itself. */
  constructor(read: () => Promise<boolean>) {
    this.#read = read
  }

  /** Returns the result of a read that begins after this call. An earlier one could miss what the client has seen. */
  run(): Promise<boolean> {
    if (this.#running < catchUpsMax) return this.#begin()
    this.#next ??= Promise.withResolvers()
    return this.#next.promise
  }

  #begin(): Promise<boolean> {
    this.#running++
    const reading = this.#read()
    reading.then(this.#onEnd, this.#onEnd)
    return reading
  }

  readonly #onEnd = (): void => {
    this.#running--
    const next = this.#next
    this.#next = null
    next?.resolve(this.#begin())
  }
}
