/** The lag of several partitions, topics or queues together. It is unknown if that of any part is. */
import type { ShownCounts } from '../../queues/model/counts.ts'
import { sumOf } from './extents.ts'
import type { Lag } from './types.ts'

export const unknownLag: Lag = { lag: null, lagSeconds: null }

/** Without any part the lag is unknown too: a group without committed offsets may start at either end of the log. */
export function totalLag(lags: readonly Lag[]): Lag {
  if (lags.length === 0) return unknownLag
  const seconds = lags.flatMap(({ lagSeconds }) => lagSeconds ?? [])
  return {
    lag: sumOf(lags.map(({ lag }) => lag)),
    lagSeconds: seconds.length < lags.length ? null : seconds.reduce((a, b) => Math.max(a, b)),
  }
}

/** A share group has no committed offsets: its lag is the number of unfinished records. */
export function queueLag({ ready, locked, delayed, blocked, deadLettersWaiting, oldestAgeMs }: ShownCounts): Lag {
  const lag = sumOf([ready, locked, delayed, blocked, deadLettersWaiting])
  return { lag, lagSeconds: oldestAgeMs === null ? null : oldestAgeMs / 1000 }
}
