/**
 * Decides whether a connection's batches may wait for a group commit (`log/group-commit-policy.ts`). They may not if the
 * producer sends each request only after the previous response, because every millisecond of waiting would lower its
 * throughput.
 */

/** A request that arrives this soon after a response was probably waiting for that response. */
const promptMs = 10
/** For this long after two of its requests overlapped, a producer counts as pipelining. */
const overlapMs = 1000

export class GroupCommitEligibility {
  /** Whether the newest request's batches may wait. */
  mayWait = false
  /** Null before the first response. */
  #respondedMs: number | null = null
  #overlappedMs = Number.NEGATIVE_INFINITY

  /** `overlaps` is true if an earlier request has no response yet. */
  noteRequest(nowMs: number, overlaps: boolean): void {
    if (overlaps) this.#overlappedMs = nowMs
    const isUnhurried = this.#respondedMs !== null && nowMs - this.#respondedMs >= promptMs
    this.mayWait = isUnhurried || nowMs - this.#overlappedMs < overlapMs
  }

  noteResponse(nowMs: number): void {
    this.#respondedMs = nowMs
  }
}
