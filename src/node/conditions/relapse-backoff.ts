/**
 * Decides whether a node has been free of a fault for long enough to rely on it. A nearly full disk has space now and
 * then, and a thin path is quick while it is unused. Each time the node is used again its partitions roll, and they
 * roll once more at the relapse. So the wait doubles for a fault that returns soon.
 */
import { nextBackoffMs } from '../../base/backoff.ts'

const waitMs = { min: 10_000, max: 600_000 }
const soonMs = 3_600_000

export class RelapseBackoff {
  #waitMs = waitMs.min
  #faultyMs = Number.NEGATIVE_INFINITY

  /** Called periodically. Returns whether the node may be used for new segments. */
  check(isFaulty: boolean, nowMs: number): boolean {
    const wellMs = nowMs - this.#faultyMs
    if (!isFaulty) return wellMs >= this.#waitMs
    if (wellMs >= soonMs) this.#waitMs = waitMs.min
    else if (wellMs >= this.#waitMs) this.#waitMs = nextBackoffMs(this.#waitMs, waitMs.max)
    this.#faultyMs = nowMs
    return false
  }

  /** Records another failure while the node is still excluded. The wait starts over, but does not double. */
  failsOn(nowMs: number): void {
    this.#faultyMs = nowMs
  }
}
