/** The delays of the last minute. Delays that overlap count as one, which also bounds their number. */

export const memoryMs = 60_000

export class RecentDelays {
  #delays: { readonly endedMs: number; lengthMs: number }[] = []

  note(lengthMs: number, nowMs: number): void {
    const last = this.#delays.at(-1)
    if (last !== undefined && nowMs - lengthMs < last.endedMs) last.lengthMs = Math.max(last.lengthMs, lengthMs)
    else this.#delays.push({ endedMs: nowMs, lengthMs })
  }

  /** Whether a delay of at least `lengthMs` has ended after `sinceMs`. */
  has(lengthMs: number, sinceMs: number): boolean {
    return this.#delays.some(delay => delay.lengthMs >= lengthMs && delay.endedMs > sinceMs)
  }

  /** Their lengths, the longest first. */
  lengths(nowMs: number): number[] {
    this.#delays = this.#delays.filter(({ endedMs }) => Math.abs(nowMs - endedMs) < memoryMs)
    return this.#delays.map(({ lengthMs }) => lengthMs).sort((a, b) => b - a)
  }
}
