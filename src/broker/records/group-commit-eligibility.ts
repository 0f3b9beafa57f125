/**
 * Decides whether a connection's batches may wait for a group commit (`log/journal/group-commit-policy.ts`). They may not if the
 * producer sends each request only after the previous response, because every millisecond of waiting would lower its
 * throughput.
 */

/** A request that arrives this soon after a response was probably waiting for that response. */
const promptMs = 10
/** For this long after two of its requests overlapped, a producer counts as pipelining. */
const overlapMs = 1000

export class GroupCommitEligibility {
  /** Whether the batches of the connection's newest request may wait for a group commit. */
  mayWait = false
  /** Time of the last response on the connection, or null before the first. */
  #respondedMs: number | null = null
  #overlappedMs = Number.NEGATIVE_INFINITY

  /**
   * Notes a produce request's arrival and updates `mayWait`. `overlaps` is true if an earlier request has no response
   * yet.
   */
  noteRequest(nowMs: number, overlaps: boolean): void {
    if (overlaps) this.#overlappedMs = nowMs
    const isUnhurried = this.#respondedMs !== null && nowMs - this.#respondedMs >= promptMs
    this.mayWait = isUnhurried || nowMs - this.#overlappedMs < overlapMs
  }

  noteResponse(nowMs: number): void {
    this.#respondedMs = nowMs
  }
}
