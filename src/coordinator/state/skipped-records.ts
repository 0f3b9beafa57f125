/** Counts skipped records by reason, so that a topic written by other software does not flood the broker log. */
export class UnreadableRecordCounts {
  readonly #counts = new Map<string, number>()

  note(why: string): void {
    const key = this.#counts.has(why) || this.#counts.size < reasonsMax ? why : 'other records are not understood'
    this.#counts.set(key, (this.#counts.get(key) ?? 0) + 1)
  }

  *sentences(): Generator<string> {
    for (const [why, count] of this.#counts) yield `${why} (${count} times)`
  }
}

const reasonsMax = 10
