/** A queue's job counts (ready, locked, dead and so on), summed over the partitions of its topic. */
import type { QueueCounts, QueueDescription } from './api.ts'

export type QueueTotals = Omit<QueueCounts, 'startOffset' | 'badDelayHeaders' | 'lastError'>

type Nullable<T> = { readonly [Name in keyof T]: T[Name] | null }

export type ShownCounts = Nullable<QueueTotals>

export type ShownQueue = ShownCounts & {
  readonly topic: string
  readonly partitions: readonly (Nullable<Omit<QueueCounts, 'lastError'>> &
    Pick<QueueDescription, 'partition' | 'problem'>)[]
}

const unknown: ShownCounts = {
  ready: null,
  locked: null,
  delayed: null,
  blocked: null,
  dead: null,
  expired: null,
  completed: null,
  oldestAgeMs: null,
  deadLettersWaiting: null,
  deadLetterProblem: null,
  isPaused: null,
  holdsLog: null,
  isMemoryFull: null,
}

/**
 * Groups the counts by topic, for `/api/v1` and the command line. A topic's sums are null unless all its partitions
 * have counts. The last error is left out, because it may quote a record.
 */
export function shownQueues(described: readonly QueueDescription[]): ShownQueue[] {
  return Array.from(
    Map.groupBy(described, ({ topic }) => topic),
    ([topic, ofTopic]) => {
      const known = ofTopic.flatMap(({ counts }) => counts ?? [])
      const totals = totalsOf(known)
      const { deadLetterProblem } = totals
      const partitions = ofTopic.map(({ partition, counts, problem }) => {
        const { lastError: _, ...shown } = counts ?? {
          startOffset: null,
          ...unknown,
          badDelayHeaders: null,
          lastError: null,
        }
        return { partition, ...shown, problem }
      })
      return { topic, ...(known.length === ofTopic.length ? totals : { ...unknown, deadLetterProblem }), partitions }
    },
  )
}

export function totalsOf(all: readonly QueueCounts[]): QueueTotals {
  const sum = (of: (counts: QueueCounts) => number) => all.reduce((total, counts) => total + of(counts), 0)
  const ages = all.map(({ oldestAgeMs }) => oldestAgeMs)
  return {
    ready: sum(({ ready }) => ready),
    locked: sum(({ locked }) => locked),
    delayed: sum(({ delayed }) => delayed),
    blocked: sum(({ blocked }) => blocked),
    dead: sum(({ dead }) => dead),
    expired: sum(({ expired }) => expired),
    completed: sum(({ completed }) => completed),
    oldestAgeMs: ages.includes(null) ? null : Math.max(0, ...(ages as number[])),
    deadLettersWaiting: sum(({ deadLettersWaiting }) => deadLettersWaiting),
    deadLetterProblem: all.find(({ deadLetterProblem }) => deadLetterProblem !== null)?.deadLetterProblem ?? null,
    isPaused: all.some(({ isPaused }) => isPaused),
    holdsLog: all.some(({ holdsLog }) => holdsLog),
    isMemoryFull: all.some(({ isMemoryFull }) => isMemoryFull),
  }
}
