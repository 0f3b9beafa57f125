/**
 * Limits how many requests read records at once, and queues the others in order. That bounds their memory and their
 * share of the disk.
 */
import { Slots } from '../../../base/concurrently.ts'
import { HttpProblem } from '../problem.ts'

export class ConcurrentReadLimiter {
  readonly #slots: Slots
  readonly #waitingMax: number

  /** `waitingMax` is at least 1. */
  constructor(atOnce: number, waitingMax: number) {
    this.#slots = new Slots(atOnce)
    this.#waitingMax = waitingMax
  }

  /**
   * Rejects with `HttpProblem` if the queue is full. Work that was already admitted, such as the next step of an export,
   * is never refused.
   */
  run<T>(work: () => Promise<T>, isAdmitted = false): Promise<T> {
    if (isAdmitted || this.#slots.waiting < this.#waitingMax) return this.#slots.use(work)
    return Promise.reject(new HttpProblem('BUSY', 'too many requests are reading records', 'try again in a moment'))
  }
}
