/**
 * Decides whether a disk that was full has had free space for long enough to rely on it. A nearly full disk has space
 * now and then, as when retention deletes a segment. Each time the node is used again its partitions roll, and they
 * roll once more when the disk fills up. So the wait doubles for a disk that fills again soon.
 */
import { nextBackoffMs } from '../base/backoff.ts'

const waitMs = { min: 10_000, max: 600_000 }
const soonMs = 3_600_000

export class FullDiskBackoff {
  #waitMs = waitMs.min
  #fullMs = Number.NEGATIVE_INFINITY

  /** Called periodically. Returns whether the node may be used for new segments. */
  check(isFull: boolean, nowMs: number): boolean {
    const roomMs = nowMs - this.#fullMs
    if (!isFull) return roomMs >= this.#waitMs
    if (roomMs >= soonMs) this.#waitMs = waitMs.min
    else if (roomMs >= this.#waitMs) this.#waitMs = nextBackoffMs(this.#waitMs, waitMs.max)
    this.#fullMs = nowMs
    return false
  }

  /** Records another failure while the node is still excluded. The wait starts over, but does not double. */
  failsOn(nowMs: number): void {
    this.#fullMs = nowMs
  }
}
