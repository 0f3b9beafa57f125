/**
 * Runs `work` on every item, at most `count` at a time. Rejects with the first error; the remaining work then
 * continues, and its results are ignored.
 */
export async function forEachConcurrently<T>(
  count: number,
  all: Iterable<T>,
  work: (one: T) => Promise<unknown>,
): Promise<void> {
  const left = all[Symbol.iterator]()
  const go = async () => {
    for (let next = left.next(); next.done !== true; next = left.next()) await work(next.value)
  }
  await Promise.all(Array.from({ length: count }, go))
}

/** Lets at most `count` callers use something at once, in order of arrival. */
export class Slots {
  // Two stacks make a queue, because `shift` copies a long array.
  readonly #arrived: (() => void)[] = []
  #leaving: (() => void)[] = []
  #free: number

  constructor(count: number) {
    this.#free = count
  }

  /** How many callers wait for a slot. */
  get waiting(): number {
    return this.#arrived.length + this.#leaving.length
  }

  /** Runs `task` in a slot. If one is free, the task starts before this call returns. */
  async use<T>(task: () => Promise<T>): Promise<T> {
    const waiting = this.take()
    if (waiting !== null) await waiting
    try {
      return await task()
    } finally {
      this.release()
    }
  }

  /** Takes a slot. Returns null if one was free, or else a promise that resolves when the caller has one. */
  take(): Promise<void> | null {
    if (this.#free === 0) return new Promise(resolve => this.#arrived.push(resolve))
    this.#free--
    return null
  }

  release(): void {
    if (this.#leaving.length === 0) this.#leaving = this.#arrived.splice(0).reverse()
    const next = this.#leaving.pop()
    if (next === undefined) this.#free++
    else next()
  }
}
