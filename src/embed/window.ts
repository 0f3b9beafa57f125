/** Starts tasks in order and limits the bytes in flight. The first failure fails the whole operation. */
export class ByteLimitedTaskQueue {
  readonly #bytesMax: number
  readonly #underWay: { readonly bytes: number; readonly done: Promise<void> }[] = []
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /**
   * Starts `work` once it fits into the window. A task larger than the window runs alone. Throws if an earlier task has
   * failed.
   */
  async add(bytes: number, work: () => Promise<void>): Promise<void> {
    while (this.#underWay.length > 0 && this.#bytes + bytes > this.#bytesMax) await this.#first()
    const done = work()
    // Prevents an unhandled rejection; `#first` awaits the result later.
    done.catch(() => {})
    this.#underWay.push({ bytes, done })
    this.#bytes += bytes
  }

  /** Resolves when all tasks have finished. */
  async emptied(): Promise<void> {
    while (this.#underWay.length > 0) await this.#first()
  }

  async #first(): Promise<void> {
    const first = this.#underWay.shift()
    if (first === undefined) return
    try {
      await first.done
    } catch (error) {
      await Promise.allSettled(this.#underWay.splice(0).map(({ done }) => done))
      throw error
    }
    this.#bytes -= first.bytes
  }
}
