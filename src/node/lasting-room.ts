/**
 * Whether a disk that was full has had room for long enough to count on it. One that is nearly full has some now and then, as when retention removes
 * a segment; each time the others let the node take part again, its partitions begin new segments, and once more when the room is gone. So the
 * wait doubles for one that fills again soon.
 */
import { nextBackoffMs } from '../base/backoff.ts'

const waitMs = { min: 10_000, max: 600_000 }
const soonMs = 3_600_000

export class LastingRoom {
  #waitMs = waitMs.min
  #fullMs = Number.NEGATIVE_INFINITY

  /** To be called every so often. Whether the node may take part. */
  look(isFull: boolean, nowMs: number): boolean {
    const roomMs = nowMs - this.#fullMs
    if (!isFull) return roomMs >= this.#waitMs
    if (roomMs >= soonMs) this.#waitMs = waitMs.min
    else if (roomMs >= this.#waitMs) this.#waitMs = nextBackoffMs(this.#waitMs, waitMs.max)
    this.#fullMs = nowMs
    return false
  }

  /** It has not taken part since it last failed, and fails still: its wait begins anew, and is no longer for that. */
  failsOn(nowMs: number): void {
    this.#fullMs = nowMs
  }
}
