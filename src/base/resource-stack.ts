/**
 * A stack of opened resources that are closed in reverse order. It implements the subset of `AsyncDisposableStack` that
 * tidelog needs, because Node 22 lacks that class.
 */
export class ResourceStack implements AsyncDisposable {
  #closers: (() => unknown)[] = []

  /** Registers a function to call on disposal. */
  defer(close: () => unknown): void {
    this.#closers.push(close)
  }

  /** Transfers all resources to a new stack and leaves this one empty. */
  move(): ResourceStack {
    const moved = new ResourceStack()
    moved.#closers = this.#closers
    this.#closers = []
    return moved
  }

  /** Closes all resources, even if some fail to close. Throws the first error. */
  async disposeAsync(): Promise<void> {
    const failures: unknown[] = []
    for (let close = this.#closers.pop(); close !== undefined; close = this.#closers.pop()) {
      try {
        await close()
      } catch (error) {
        failures.push(error)
      }
    }
    if (failures.length > 0) throw failures[0]
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.disposeAsync()
  }
}
