/**
 * Estimates how long the accept queue has been backed up. Node accepts one connection per event loop iteration, so the
 * queue is non-empty for as long as every iteration accepts one.
 */
import { setImmediate } from '../../platform/real-time.ts'
export class AcceptBacklog {
  #sinceMs = 0
  #isWatched = false
  #hasAccepted = false

  /** Records an accepted connection. Returns for how long every event loop iteration has accepted one. */
  accepted(nowMs: number): number {
    this.#hasAccepted = true
    if (!this.#isWatched) {
      this.#isWatched = true
      this.#sinceMs = nowMs
      this.#watch()
    }
    return nowMs - this.#sinceMs
  }

  /**
   * Checks at the end of each event loop iteration whether a connection was accepted, and stops after the first
   * iteration without one.
   */
  #watch(): void {
    setImmediate(() => {
      this.#isWatched = this.#hasAccepted
      this.#hasAccepted = false
      if (this.#isWatched) this.#watch()
    })
  }
}
