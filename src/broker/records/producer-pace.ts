/**
 * Whether the batches of a connection may wait for a shared commit (`log/commit-pace.ts`). Those of a producer that sends each request as soon as
 * it has the previous response may not: every millisecond of waiting would lower its rate.
 */

/** A request that follows a response so closely was probably waiting for it. */
const promptMs = 10
/** For so long after two of its requests overlapped, a producer counts as one that does not wait for responses. */
const overlapMs = 1000

export class ProducerPace {
  /** As of the newest request. */
  mayWait = false
  /** Null before the first response. */
  #respondedMs: number | null = null
  #overlappedMs = Number.NEGATIVE_INFINITY

  /** `overlaps`: an earlier request has no response yet. */
  noteRequest(nowMs: number, overlaps: boolean): void {
    if (overlaps) this.#overlappedMs = nowMs
    const isUnhurried = this.#respondedMs !== null && nowMs - this.#respondedMs >= promptMs
    this.mayWait = isUnhurried || nowMs - this.#overlappedMs < overlapMs
  }

  noteResponse(nowMs: number): void {
    this.#respondedMs = nowMs
  }
}
