/** A queue's job counts (ready, locked, dead and so on), summed over the partitions of its topic. */
import { type LastError, lastErrorOf, type QueueCounts, type QueueDescription } from '../../broker/queues/api.ts'
import type { Done } from '../../engine/api/refusals.ts'
import type { Gateway } from './gateway.ts'

export type QueueTotals = Omit<QueueCounts, 'startOffset' | 'badDelayHeaders' | 'lastError'>

type Counted = Done<{
  readonly counts: QueueTotals & { readonly hasBegun: boolean; readonly lastError: LastError | null }
}>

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
  oldestAgeMs: null,
  deadLettersWaiting: null,
  deadLetterProblem: null,
  isPaused: null,
  holdsLog: null,
}

/**
 * Sums a queue's job counts. Fails if a partition's leader does not respond, because a partial sum would be too low.
 */
export async function countQueue(gateway: Gateway, groupId: string, topic: string): Promise<Counted> {
  const described = await gateway.queues.describe(groupId, topic)
  if (described.error !== 'NONE' && described.error !== 'GROUP_ID_NOT_FOUND') return described
  const hasBegun = described.error === 'NONE' && described.hasBegun
  const checked = hasBegun ? null : await gateway.checkQueueGroup(groupId)
  if (checked !== null && checked.error !== 'NONE') return checked
  if (described.error !== 'NONE') return countRecords(gateway, topic)
  const silent = described.partitions.find(({ counts }) => counts === null)
  if (silent !== undefined) {
    return { error: 'LEADER_NOT_AVAILABLE', message: `${topic}-${silent.partition} has no counts: ${silent.problem}` }
  }
  return {
    error: 'NONE',
    counts: {
      ...totalsOf(described.partitions.flatMap(({ counts }) => counts ?? [])),
      hasBegun,
      lastError: lastErrorOf(described.partitions),
    },
  }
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

function totalsOf(all: readonly QueueCounts[]): QueueTotals {
  const sum = (of: (counts: QueueCounts) => number) => all.reduce((total, counts) => total + of(counts), 0)
  const ages = all.map(({ oldestAgeMs }) => oldestAgeMs)
  return {
    ready: sum(({ ready }) => ready),
    locked: sum(({ locked }) => locked),
    delayed: sum(({ delayed }) => delayed),
    blocked: sum(({ blocked }) => blocked),
    dead: sum(({ dead }) => dead),
    expired: sum(({ expired }) => expired),
    oldestAgeMs: ages.includes(null) ? null : Math.max(0, ...(ages as number[])),
    deadLettersWaiting: sum(({ deadLettersWaiting }) => deadLettersWaiting),
    deadLetterProblem: all.find(({ deadLetterProblem }) => deadLetterProblem !== null)?.deadLetterProblem ?? null,
    isPaused: all.some(({ isPaused }) => isPaused),
    holdsLog: all.some(({ holdsLog }) => holdsLog),
  }
}

/**
 * Counts every record as a ready job, for a cluster that has never used a queue. A read-only query must not raise the
 * cluster's feature level to enable queues.
 */
async function countRecords(gateway: Gateway, name: string): Promise<Counted> {
  const found = gateway.topic(name)
  if (found.error !== 'NONE') return found
  let ready = 0
  for (const marks of await Promise.all(found.topic.partitions.map(one => gateway.marks(found.topic, one)))) {
    if (marks.error !== 'NONE') return marks
    ready += marks.highWatermark - marks.logStartOffset
  }
  const others = { locked: 0, delayed: 0, blocked: 0, dead: 0, expired: 0, oldestAgeMs: ready === 0 ? 0 : null }
  return {
    error: 'NONE',
    counts: {
      ready,
      ...others,
      deadLettersWaiting: 0,
      deadLetterProblem: null,
      isPaused: false,
      holdsLog: false,
      hasBegun: false,
      lastError: null,
    },
  }
}
