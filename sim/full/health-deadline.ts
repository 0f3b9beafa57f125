/**
 * The rule for "healthy in time", which the simulator of whole nodes and the kill tests share. A slow disk may need minutes to copy
 * thousands of small segments, so the wait goes on while the bytes to copy decrease, up to an overall limit.
 */

/** The first failure comes after twice this time, because a disk that was full three times gets no replicas for 40 s. */
const progressMs = 30_000
const waitMsMax = 600_000

export class HealthDeadline {
  readonly #endMs: number
  #checkMs: number
  #missingBytes = Number.POSITIVE_INFINITY

  constructor(nowMs: number) {
    this.#endMs = nowMs + waitMsMax
    this.#checkMs = nowMs + progressMs
  }

  /** Returns why a cluster that is not healthy yet has failed, or null if the wait goes on. */
  whyMissed(nowMs: number, missingBytes: () => number): string | null {
    if (nowMs >= this.#endMs) return `not healthy within ${waitMsMax} ms`
    if (nowMs < this.#checkMs) return null
    const before = this.#missingBytes
    this.#missingBytes = missingBytes()
    this.#checkMs = nowMs + progressMs
    return this.#missingBytes < before ? null : `no progress in ${progressMs} ms`
  }
}
