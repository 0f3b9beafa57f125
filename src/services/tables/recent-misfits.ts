/** Finds the fields that often do not fit their columns, among the rows that one writer has committed lately. */
import type { EncodedRows, FieldMisfits } from '../../io/table-format.ts'

/** Recent rows are those of the latest commits that together have `rowsMin`, and that are younger than `ageMsMax`. */
const recent = { rowsMin: 1000, ageMsMax: 24 * 3_600_000 }

export class RecentMisfits {
  /** Oldest first. Each has a row, so there are at most `rowsMin`. */
  readonly #commits: { readonly atMs: number; readonly rows: number; readonly misfits: readonly FieldMisfits[] }[] = []
  #rows = 0

  add({ files, misfits = [] }: EncodedRows, atMs: number): void {
    const rows = files.reduce((sum, file) => sum + file.rows, 0)
    if (rows === 0) return
    this.#commits.push({ atMs, rows, misfits })
    this.#rows += rows
    while (this.#rows - this.#commits[0]!.rows >= recent.rowsMin) this.#dropOldest()
  }

  /** The fields that failed in more than one of a hundred rows, and more than once. The most frequent is first. */
  frequent(nowMs: number): FieldMisfits[] {
    while (nowMs - (this.#commits[0]?.atMs ?? nowMs) > recent.ageMsMax) this.#dropOldest()
    const byField = new Map<string, FieldMisfits>()
    for (const { field, rows, why } of this.#commits.flatMap(({ misfits }) => misfits))
      byField.set(field, { field, why, rows: rows + (byField.get(field)?.rows ?? 0) })
    return [...byField.values()]
      .filter(({ rows }) => rows > Math.max(this.#rows / 100, 1))
      .sort((a, b) => b.rows - a.rows)
  }

  #dropOldest(): void {
    this.#rows -= this.#commits.shift()!.rows
  }
}
