/** A time series chart, with a text summary for screen readers. */
import { useEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import { byteRate, bytes, clockTime, compact, zoneAt, zonedTime } from '../core/format.ts'
import { useObservable } from '../core/observable.ts'
import { theme } from '../core/theme.ts'

/** Null is an unknown value, and leaves a gap in the line. */
type Values = readonly (number | null)[]

export interface Series {
  readonly label: string
  readonly values: Values
  /** Any CSS colour, such as `nodeColor(2)`. */
  readonly color?: string
}

export interface ChartProps {
  readonly label: string
  /** The time of each value, in ascending order. */
  readonly timesMs: readonly number[]
  readonly series: readonly Series[]
  readonly format?: (value: number | null) => string
  readonly height?: number
  /** Time ranges to shade because their values are incomplete. The caller should explain that next to the chart. */
  readonly shaded?: readonly { readonly fromMs: number; readonly toMs: number }[]
}

const colorOf = ({ color }: Series, index: number) => color ?? `var(--series-${(index % 3) + 1})`

export function Chart({ label, timesMs, series, format = compact, height = 160, shaded = [] }: ChartProps) {
  const element = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot | null>(null)
  const [pointed, setPointed] = useState<number | null>(null)
  const data = [timesMs, ...series.map(({ values }) => values)] as unknown as uPlot.AlignedData
  const latestFormat = useRef(format)
  latestFormat.current = format
  const latestShaded = useRef(shaded)
  latestShaded.current = shaded

  useEffect(() => {
    const parent = element.current!
    const isOfBytes = format === bytes || format === byteRate
    const options = optionsOf(parent, series, value => latestFormat.current(value), isOfBytes, setPointed)
    const plugins = [{ hooks: { drawClear: (plot: uPlot) => shade(plot, latestShaded.current) } }]
    const made = new uPlot({ ...options, plugins, width: parent.clientWidth, height }, data, parent)
    const observer = new ResizeObserver(() => made.setSize({ width: parent.clientWidth, height }))
    observer.observe(parent)
    plot.current = made
    return () => {
      observer.disconnect()
      made.destroy()
    }
  }, [useObservable(theme), height, series.map(colorOf).join()])
  useEffect(() => plot.current?.setData(data), [timesMs, series])

  const at = pointed ?? timesMs.length - 1
  const summary = series.map(one => `${one.label}: ${summaryOf(one.values, format)}`).join('. ')
  return (
    <div class="chart">
      <div class="chart-legend">
        {series.map((one, index) => (
          <span key={one.label} class="chart-key" style={{ '--color': colorOf(one, index) }}>
            {one.label} <strong>{format(one.values[at] ?? null)}</strong>
          </span>
        ))}
        <span class="chart-time">{pointed === null ? zoneAt(timesMs[at]) : zonedTime(timesMs[at])}</span>
      </div>
      <div
        ref={element}
        class="chart-plot"
        style={{ height: `${height}px` }}
        role="img"
        aria-label={`${label}. ${summary}.`}
      />
    </div>
  )
}

function optionsOf(
  parent: HTMLElement,
  series: readonly Series[],
  format: (value: number) => string,
  isOfBytes: boolean,
  onPoint: (index: number | null) => void,
): Omit<uPlot.Options, 'width' | 'height'> {
  // Resolves a colour through the DOM, because a canvas does not support CSS variables.
  const resolved = (color: string) => {
    parent.style.color = color
    return getComputedStyle(parent).color
  }
  const text = resolved('var(--muted)')
  const line = resolved('var(--line)')
  const axis = { stroke: () => text, font: `11px ${getComputedStyle(parent).fontFamily}`, ticks: { show: false } }
  return {
    ms: 1,
    padding: [8, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? null)] },
    scales: { y: { range: (_plot, _min, max) => [0, ticksUpTo(max, isOfBytes).at(-1)!] } },
    axes: [
      {
        ...axis,
        size: 24,
        space: 80,
        grid: { show: false },
        values: (_plot, times, _axis, _space, stepMs) =>
          times.map(ms => clockTime(ms).slice(0, stepMs < 60_000 ? 8 : 5)),
      },
      {
        ...axis,
        splits: (_plot, _axis, _min, max) => ticksUpTo(max, isOfBytes),
        size: (_plot, labels) => 9 + 6 * Math.max(2, ...(labels ?? []).map(label => label.length)),
        grid: { stroke: () => line, width: 1 },
        values: (_plot, values) => values.map(format),
      },
    ],
    series: [
      {},
      ...series.map((one, index): uPlot.Series => {
        const color = resolved(colorOf(one, index))
        return {
          stroke: color,
          width: 1.75,
          points: { show: false, filter: isolated, size: 5, fill: color },
          fill: plot => fading(plot, color),
        }
      }),
    ],
  }
}

/**
 * Returns the indexes of values that have a gap on both sides. No line reaches these values, so they are drawn as
 * points.
 */
function isolated({ data }: uPlot, series: number): number[] | null {
  const values = [...(data[series] ?? [])]
  const found = values.flatMap((value, i) => (value != null && values[i - 1] == null && values[i + 1] == null ? i : []))
  return found.length > 0 ? found : null
}

function shade(plot: uPlot, times: NonNullable<ChartProps['shaded']>): void {
  const { ctx, bbox } = plot
  const xOf = (ms: number) => Math.min(Math.max(plot.valToPos(ms, 'x', true), bbox.left), bbox.left + bbox.width)
  ctx.save()
  ctx.fillStyle = '#8496a333'
  ctx.beginPath()
  for (const { fromMs, toMs } of times) ctx.rect(xOf(fromMs), bbox.top, xOf(toMs) - xOf(fromMs), bbox.height)
  ctx.fill()
  ctx.restore()
}

/**
 * Returns at most five round axis values from zero, the last of which is at least `max`. Byte values are round in KiB,
 * MiB and so on.
 */
function ticksUpTo(max: number, isOfBytes: boolean): number[] {
  const top = max > 0 ? max : 1
  const unit = isOfBytes ? 1024 ** Math.max(Math.floor(Math.log2(top) / 10), 0) : 1
  const power = unit * 10 ** Math.floor(Math.log10(top / unit))
  const isFit = (step: number) => step * 4 >= top && (step >= 1 || (top < 1 && !isOfBytes))
  const step = [0.5, 1, 2].map(factor => factor * power).find(isFit) ?? 5 * power
  return Array.from({ length: Math.ceil(top / step - 1e-9) + 1 }, (_, index) => index * step)
}

function fading({ ctx, bbox }: uPlot, rgb: string): CanvasGradient {
  const gradient = ctx.createLinearGradient(0, bbox.top || 0, 0, bbox.top + bbox.height || 1)
  gradient.addColorStop(0, rgb.replace(')', ', 0.22)'))
  gradient.addColorStop(1, rgb.replace(')', ', 0)'))
  return gradient
}

function summaryOf(values: Values, format: (value: number | null) => string): string {
  const known = values.filter(value => value !== null)
  if (known.length === 0) return 'no values yet'
  const now = values.at(-1) ?? null
  const range = `lowest ${format(Math.min(...known))}, highest ${format(Math.max(...known))}`
  return `now ${now === null ? 'not known' : format(now)}, ${range}`
}
