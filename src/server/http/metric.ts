/** The definition of a metric: its name, its help text, and how to read it from a snapshot of the node. */
import type { Histogram } from '../../base/histogram.ts'
import type { Snapshot } from './snapshot-types.ts'

/**
 * A string is preformatted label text. It is used when several metrics share the same labels for thousands of series.
 */
export type Labels = string | Readonly<Record<string, string | number>>

export interface Sample {
  readonly labels?: Labels
  readonly value: number
}

export interface HistogramSample {
  readonly labels?: Exclude<Labels, string>
  /** Recorded in milliseconds, and reported in seconds. */
  readonly ms: Histogram
}

interface MetricFacts {
  readonly name: string
  /** The metric's help text. It states the unit if the name does not. */
  readonly help: string
  readonly labels?: readonly string[]
}

export type Metric =
  | (MetricFacts & { readonly type: 'gauge' | 'counter'; tell(snapshot: Snapshot): Iterable<Sample> | number })
  | (MetricFacts & { readonly type: 'histogram'; tell(snapshot: Snapshot): Iterable<HistogramSample> | Histogram })

/** Yields a metric in Prometheus's text format. It goes line by line, because there may be a hundred thousand lines. */
export function* linesOf(metric: Metric, snapshot: Snapshot): Generator<string> {
  const { name, help, type } = metric
  yield `# HELP ${name} ${help.replaceAll('\\', '\\\\')}\n`
  yield `# TYPE ${name} ${type}\n`
  if (metric.type === 'histogram') {
    const told = metric.tell(snapshot)
    for (const sample of 'bounds' in told ? [{ ms: told }] : told) yield* histogramLines(name, sample)
  } else {
    const told = metric.tell(snapshot)
    if (typeof told === 'number') yield lineOf(name, {}, told)
    else for (const { labels = {}, value } of told) yield lineOf(name, labels, value)
  }
}

function* histogramLines(name: string, { labels = {}, ms }: HistogramSample): Generator<string> {
  let below = 0
  for (const [place, count] of ms.counts.entries()) {
    below += count
    const boundMs = ms.bounds[place]
    const le = boundMs === undefined ? '+Inf' : String(boundMs / 1000)
    yield lineOf(`${name}_bucket`, { ...labels, le }, below)
  }
  yield lineOf(`${name}_sum`, labels, ms.sum / 1000)
  yield lineOf(`${name}_count`, labels, ms.count)
}

function lineOf(name: string, labels: Labels, value: number): string {
  return `${name}${typeof labels === 'string' ? labels : labelText(labels)} ${value}\n`
}

/**
 * Formats labels as `{topic="tides",partition="0"}`. It uses `join` because thousands of these strings are kept for a
 * while, and a concatenated string retains all its pieces.
 */
export function labelText(labels: Exclude<Labels, string>): string {
  const parts: string[] = []
  for (const label in labels) parts.push(parts.length === 0 ? '{' : '",', label, '="', escaped(String(labels[label])))
  return parts.length === 0 ? '' : [...parts, '"}'].join('')
}

function escaped(text: string): string {
  if (!/["\\\n]/.test(text)) return text
  return text.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n')
}
