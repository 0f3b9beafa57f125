/**
 * Runs one client's commands one at a time, in arrival order. Consecutive commands of one kind may run
 * concurrently, and still start in order.
 */
interface Waiting {
  readonly kind: string | null
  readonly begin: () => void
}

export class CommandSequencer {
  readonly #waiting: Waiting[] = []
  #running = 0
  #kind: string | null = null

  /** Runs `work` when the earlier commands allow it, or at once if there are none. Without a kind, it runs alone. */
  run<T>(kind: string | null, work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const begin = () => {
        this.#running++
        this.#kind = kind
        work()
          .then(resolve, reject)
          .finally(() => {
            this.#running--
            this.#next()
          })
      }
      this.#waiting.push({ kind, begin })
      this.#next()
    })
  }

  #next(): void {
    for (let first = this.#waiting[0]; first !== undefined; first = this.#waiting[0]) {
      if (this.#running > 0 && (first.kind === null || first.kind !== this.#kind)) return
      this.#waiting.shift()
      first.begin()
    }
  }
}
