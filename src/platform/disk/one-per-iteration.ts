/**
 * Lets callers continue one at a time, with an event loop iteration after each. Reads of several megabytes tend to
 * finish together, and each is verified and sent at once, which takes 2 to 3 ms. Without this, three readers were
 * measured to delay producers by 9 ms.
 */
import { setImmediate } from '../real-time.ts'
export class EventLoopPacer {
  /** The callers that are waiting to continue, in order of arrival. */
  readonly #waiting: (() => void)[] = []
  #isTaken = false

  /** Returns null if the caller may continue at once, and otherwise a promise to wait for. */
  take(): Promise<void> | null {
    if (this.#isTaken) return new Promise(resolve => this.#waiting.push(resolve))
    this.#isTaken = true
    // Two immediates are needed: reads complete in the phase in which the loop polls sockets, and the first immediate
    // runs before the next poll.
    setImmediate(() => setImmediate(() => this.#next()))
    return null
  }

  #next(): void {
    const next = this.#waiting.shift()
    this.#isTaken = next !== undefined
    if (next === undefined) return
    next()
    // An immediate that is scheduled from an immediate runs after the next poll of the sockets.
    setImmediate(() => this.#next())
  }
}
