/** A promise for something that happens once. Its rejection is harmless if the program does not wait for it. */
export class Milestone {
  readonly #settlers = Promise.withResolvers<void>()
  readonly promise = this.#settlers.promise
  isPending = true

  constructor() {
    this.promise.catch(() => {})
  }

  reach(): void {
    this.isPending = false
    this.#settlers.resolve()
  }

  /** Does nothing once it is reached. */
  miss(error: unknown): void {
    this.isPending = false
    this.#settlers.reject(error)
  }
}
