/**
 * Keeps the process alive while an operation is in progress. The engine's timers do not keep Node's event loop running,
 * so without an open socket the program would exit in the middle of an `await`.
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
