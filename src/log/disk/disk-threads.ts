/**
 * Shares a disk's I/O threads among the users of segment files. Together they leave one thread to the journal, because
 * a commit that queued behind their syncs would delay every producer. A flush gets the next free thread, but flushes
 * do not take the last one from the others, so neither side starves.
 */

/** `other` is a read, or a write of background work such as compaction. */
export type ThreadUse = 'flush' | 'other'

export class DiskThreads {
  readonly #threads: () => number
  readonly #running = { flush: 0, other: 0 }
  /** In order of arrival. Each stands for a caller that is bounded elsewhere, such as a request or a flush. */
  readonly #waiting = { flush: new Set<() => void>(), other: new Set<() => void>() }

  constructor(threads: () => number) {
    this.#threads = threads
  }

  /** Starts `operation` at once if a thread is free for it. */
  run<T>(use: ThreadUse, operation: () => Promise<T>): Promise<T> {
    if (this.#isAnyFree) return this.#start(use, operation)
    return new Promise(resolve => this.#waiting[use].add(() => resolve(this.#start(use, operation))))
  }

  async #start<T>(use: ThreadUse, operation: () => Promise<T>): Promise<T> {
    this.#running[use]++
    try {
      return await operation()
    } finally {
      this.#running[use]--
      while (this.#isAnyFree && this.#startNext());
    }
  }

  #startNext(): boolean {
    const { flush, other } = this.#waiting
    const areOthersStarved = other.size > 0 && this.#running.other === 0 && this.#running.flush > 0
    const queue = flush.size === 0 || areOthersStarved ? other : flush
    const [start] = queue
    if (start === undefined) return false
    queue.delete(start)
    start()
    return true
  }

  get #isAnyFree(): boolean {
    return this.#running.flush + this.#running.other < Math.max(this.#threads() - 1, 1)
  }
}
