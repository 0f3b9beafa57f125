/** Merges changes. Tests make larger changes with it than a queue makes by itself. */
import { latest } from '../state.ts'
import type { QueueStateChange, Range } from '../types.ts'

/** One change with the effect of `earlier` followed by `later`. */
export function mergeChanges(earlier: QueueStateChange, later: QueueStateChange): QueueStateChange {
  const overridden = ascending<Range>(later.finished, later.assigned)
  return {
    frontier: Math.max(earlier.frontier, later.frontier),
    finished: ascending(without(earlier.finished, overridden), later.finished),
    assigned: ascending(without(earlier.assigned, overridden), later.assigned),
    totals: latest(earlier.totals, later.totals),
  }
}

function ascending<T extends Range>(some: readonly T[], others: readonly T[]): T[] {
  return [...some, ...others].sort((a, b) => a.from - b.from)
}

function without<T extends Range>(ranges: readonly T[], removed: readonly Range[]): T[] {
  const parts: T[] = []
  let at = 0
  for (const range of ranges) {
    let from = range.from
    for (let cut = removed[at]; cut !== undefined && cut.from < range.to; cut = removed[++at]) {
      if (cut.from > from) parts.push({ ...range, from, to: cut.from })
      from = Math.max(from, cut.to)
      if (cut.to > range.to) break
    }
    if (from < range.to) parts.push({ ...range, from })
  }
  return parts
}
