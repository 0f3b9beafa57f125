/**
 * The queues and workers of one connection, embedded broker or cluster. A handler may use any of these queues, so all
 * workers stop before anything closes.
 */
import type { Worker } from './worker.ts'

export class OpenQueues {
  readonly queues = new Set<{ close(): Promise<void> }>()
  readonly workers = new Set<Worker>()
  #isStopping = false

  /** Once this is true, no worker may start. */
  get isStopping(): boolean {
    return this.#isStopping
  }

  /** Calls `close` when all workers have stopped, and synchronously if there is none. */
  afterWorkers(close: () => Promise<void>, options?: Parameters<Worker['stop']>[0]): Promise<void> {
    this.#isStopping = true
    if (this.workers.size === 0) return close()
    return Promise.all([...this.workers].map(worker => worker.stop(options))).then(close)
  }
}
