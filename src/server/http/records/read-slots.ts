/**
 * Limits how many requests read records at once, and queues the others in order. That bounds their memory and their
 * share of the disk.
 */
import { HttpProblem } from '../problem.ts'

export class ConcurrentReadLimiter {
  readonly #waitingMax: number
  readonly #waiting: (() => void)[] = []
  #free: number

  constructor(atOnce: number, waitingMax: number) {
    this.#free = atOnce
    this.#waitingMax = waitingMax
  }

  /**
   * Throws `HttpProblem` if the queue is full. Work that was already admitted, such as the next step of an export, is
   * never refused.
   */
  async run<T>(work: () => Promise<T>, isAdmitted = false): Promise<T> {
    if (this.#free > 0) this.#free--
    else if (isAdmitted || this.#waiting.length < this.#waitingMax)
      await new Promise<void>(go => this.#waiting.push(go))
    else throw new HttpProblem('BUSY', 'too many requests are reading records', 'try again in a moment')
    try {
      return await work()
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#free++
      else next()
    }
  }
}
