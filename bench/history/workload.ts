/** What a workload of the benchmark `history` is given, what it reports, and how that is judged. */
import type { Brokers, BrokersOptions } from './brokers.ts'

export interface Workload {
  /** What the size counts. */
  readonly counts: string
  /** Ascending. Bounds apply to the last. */
  readonly sizes: readonly number[]
  /** Replaces `sizes` with `--judge`, for a workload that would otherwise take minutes. */
  readonly judgedSizes?: readonly number[]
  /** Kafka runs every workload that needs no object store and no memory limit. */
  readonly brokers?: BrokersOptions
  /** Throws if records are missing or wrong. */
  readonly run: (brokers: Brokers, size: number) => Promise<Figures>
  /** By the name of the figure. Other figures are only printed. */
  readonly bounds: Readonly<Record<string, Bound>>
}

export type Figures = Readonly<Record<string, number>>

export interface Bound {
  readonly min?: number
  readonly max?: number
  /** The largest multiple of Kafka's figure. */
  readonly timesKafka?: number
  /** The largest multiple of the figure at the first size. */
  readonly timesSmaller?: number
  /** Added to both multiples, for figures so small that one garbage collection would show. */
  readonly noise?: number
}

/** For a cost per unit of work. A quadratic cost grows tenfold between the sizes. */
export const linear: Bound = { timesSmaller: 2 }

export interface Compared {
  readonly kafka?: Figures | undefined
  readonly smaller?: Figures | undefined
}

/** A figure that is missing or not a number breaks its bounds. A run that was not made bounds nothing. */
export function problemsOf(bounds: Workload['bounds'], figures: Figures, { kafka, smaller }: Compared): string[] {
  return Object.entries(bounds).flatMap(([name, { min, max, timesKafka, timesSmaller, noise = 0 }]) => {
    const value = figures[name] ?? Number.NaN
    const multiple = (times: number | undefined, other: Figures | undefined) =>
      times === undefined || other === undefined ? undefined : times * (other[name] ?? Number.NaN) + noise
    const above = (limit: number | undefined, reason = '') =>
      limit === undefined || value <= limit ? [] : [`above ${shown(limit)}${reason}`]
    return [
      ...(min === undefined || value >= min ? [] : [`below ${shown(min)}`]),
      ...above(max),
      ...above(multiple(timesKafka, kafka), ", which follows from Kafka's"),
      ...above(multiple(timesSmaller, smaller), ', which follows from the smaller size'),
    ].map(problem => `${name} is ${shown(value)}, ${problem}`)
  })
}

export const shown = (value: number): string =>
  value.toLocaleString('en-US', Math.abs(value) >= 100 ? { maximumFractionDigits: 0 } : { maximumSignificantDigits: 3 })
