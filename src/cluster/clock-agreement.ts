/**
 * Decides the cluster's wall-clock time from one node's measurements of the other nodes' clocks. Every time is given as
 * an offset from this node's monotonic clock. A measurement therefore stays valid as time passes, and when this node's
 * wall clock is set.
 */
import type { NodeId } from '../base/ids.ts'

/** Clocks that are further apart than this disagree. */
export const skewMsMax = 5_000

/** One measurement of another node's clocks. */
export interface ClockReading {
  readonly nodeId: NodeId
  /** The other node's wall clock. */
  readonly wallMs: number
  /** The cluster's time as the other node knows it. Null if it does not know it. */
  readonly clusterMs: number | null
  /**
   * False if the round trip was too long, or if this node's clock has been set since. The reading is then only a lower
   * bound of the other node's time.
   */
  readonly isExact: boolean
}

export interface ClockFacts {
  /** The number of nodes in the cluster, including this one and those that are down. */
  readonly nodes: number
  readonly ownWallMs: number
  readonly readings: readonly ClockReading[]
  /**
   * The cluster's time as this node last knew it. `holds` is true if this node's wall clock has not jumped since, which
   * also rules out that the machine was suspended.
   */
  readonly former: { readonly clusterMs: number; readonly holds: boolean } | null
}

export interface ClusterTime {
  readonly clusterMs: number
  /**
   * How the time was determined. `majority`: most clocks agree on it now. `earlier`: a majority agreed on it earlier.
   * `guess`: it is the latest time that any clock shows.
   */
  readonly by: 'majority' | 'earlier' | 'guess'
}

export const agree = (aMs: number, bMs: number): boolean => Math.abs(aMs - bMs) <= skewMsMax

export function clusterTime({ nodes, ownWallMs, readings, former }: ClockFacts): ClusterTime {
  const exact = readings.filter(({ isExact }) => isExact)
  const walls = [ownWallMs, ...exact.map(({ wallMs }) => wallMs)].sort((a, b) => a - b)
  // If most clocks are close together, the median is one of them.
  const median = walls[walls.length >> 1] as number
  if (2 * walls.filter(wallMs => agree(wallMs, median)).length > nodes) return { clusterMs: median, by: 'majority' }
  if (former?.holds === true) return { clusterMs: former.clusterMs, by: 'earlier' }
  const told = exact.flatMap(({ clusterMs }) => clusterMs ?? [])
  if (told.length > 0) return { clusterMs: Math.max(...told), by: 'earlier' }
  // As a guess, take the latest time that any clock shows. A timestamp that is too late only delays retention, but one
  // that is too early would make another node delete data too soon.
  const all = [ownWallMs, former?.clusterMs ?? ownWallMs, ...readings.map(({ wallMs }) => wallMs)]
  return { clusterMs: Math.max(...all), by: 'guess' }
}
