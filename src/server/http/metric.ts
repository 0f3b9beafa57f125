/** A metric as a row of a table: what it is called, what it means, and how it is found in a snapshot of the node. */
import type { Histogram } from '../../base/histogram.ts'
import type { Snapshot } from './snapshot-types.ts'

/** As text where several metrics have the same, each for thousands of series. */
export type Labels = string | Readonly<Record<string, string | number>>

export interface Sample {
  readonly labels?: Labels
  readonly value: number
}

export interface HistogramSample {
  readonly labels?: Exclude<Labels, string>
  /** In milliseconds; told in seconds. */
  readonly ms: Histogram
}

interface MetricFacts {
  readonly name: string
  /** With its unit where the name does not say it. */
  readonly help: string
  readonly labels?: readonly string[]
}

export type Metric =
  | (MetricFacts & { readonly type: 'gauge' | 'counter'; tell(snapshot: Snapshot): Iterable<Sample> | number })
  | (MetricFacts & { readonly type: 'histogram'; tell(snapshot: Snapshot): Iterable<HistogramSample> | Histogram })

/** The text that Prometheus reads of a metric, a line at a time: there may be a hundred thousand. */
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

/** `{topic="tides",partition="0"}`. Joined, as thousands are kept for a while: a string that grew by pieces keeps all of them. */
export function labelText(labels: Exclude<Labels, string>): string {
  const parts: string[] = []
  for (const label in labels) parts.push(parts.length === 0 ? '{' : '",', label, '="', escaped(String(labels[label])))
  return parts.length === 0 ? '' : [...parts, '"}'].join('')
}

function escaped(text: string): string {
  if (!/["\\\n]/.test(text)) return text
  return text.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n')
}
