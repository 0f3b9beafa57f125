/**
 * Keeps the process alive while an operation is in progress. An engine's timers do not, and without an open socket
 * nothing else does, so the program would exit in the middle of an `await`.
 */
import { keepAlive } from '../platform/real-time.ts'

export class ProcessKeepAlive {
  #underWay = 0
  #release: (() => void) | null = null

  async during<T>(work: () => Promise<T>): Promise<T> {
    this.#underWay++
    this.#release ??= keepAlive()
    try {
      return await work()
    } finally {
      if (--this.#underWay === 0) {
        this.#release?.()
        this.#release = null
      }
    }
  }
}
