/**
 * Runs one client's commands one at a time, in arrival order. Consecutive commands that are marked as shared may run
 * concurrently, and still start in order.
 */
interface Waiting {
  readonly isShared: boolean
  readonly begin: () => void
}

export class CommandSequencer {
  readonly #waiting: Waiting[] = []
  #running = 0
  #isAlone = false

  /** Runs `work` when the earlier commands allow it, or at once if there are none. */
  run<T>(isShared: boolean, work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const begin = () => {
        this.#running++
        this.#isAlone = !isShared
        work()
          .then(resolve, reject)
          .finally(() => {
            this.#running--
            this.#isAlone = false
            this.#next()
          })
      }
      this.#waiting.push({ isShared, begin })
      this.#next()
    })
  }

  #next(): void {
    for (let first = this.#waiting[0]; first !== undefined; first = this.#waiting[0]) {
      if (this.#isAlone || (this.#running > 0 && !first.isShared)) return
      this.#waiting.shift()
      first.begin()
    }
  }
}
