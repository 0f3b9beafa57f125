/** How far a group is behind, in figures and drawn on a partition's log. */
import type { Lag } from '../../broker/gateway/admin/types.ts'
import { count, duration, unknown } from '../core/format.ts'
import type { Tone } from '../ui/badge.tsx'
import { classes } from '../ui/text.tsx'

/** A busy group always has some lag. It stands out when its oldest record has waited this long. */
const lateSeconds = 60

export const lagTone = ({ lagSeconds }: Lag): Tone | undefined =>
  (lagSeconds ?? 0) >= lateSeconds ? 'warning' : undefined

export const behind = ({ lagSeconds }: Lag): string => duration(lagSeconds === null ? null : lagSeconds * 1000)

/** Zero and unknown recede, so that the eye finds the other figures of a column. */
export function Figure(props: {
  readonly value: number | null | undefined
  readonly as?: (value: number) => string
  readonly tone?: Tone | undefined
}) {
  const { value, as = count, tone } = props
  if (value == null) return <span class="muted">{unknown}</span>
  return <span class={value === 0 ? 'muted' : tone && `toned tone-${tone}`}>{as(value)}</span>
}

/** A dash would say that it is not known. */
export const None = () => <span class="muted">none</span>

export const LagRecords = ({ of }: { readonly of: Lag }) => <Figure value={of.lag} tone={lagTone(of)} />
export const LagTime = ({ of }: { readonly of: Lag }) => (
  <Figure value={of.lagSeconds} as={() => behind(of)} tone={lagTone(of)} />
)

export interface LogBarProps {
  readonly start: number | null
  readonly end: number | null
  readonly offset: number | null
  /** The records of the longest log beside it, which fills the width. */
  readonly longest: number
  /** What the part before the offset stands for. */
  readonly before?: 'read' | 'deleted'
  /** A second mark. */
  readonly former?: number | null
}

export function LogBar({ start, end, offset, longest, before = 'read', former = null }: LogBarProps) {
  if (start === null || end === null) return <span class="muted">The leader does not respond</span>
  const records = end - start
  const share = (at: number) => (records === 0 ? '100%' : `${Math.min(Math.max((at - start) / records, 0), 1) * 100}%`)
  const range = `The log runs from offset ${count(start)} to ${count(end)}`
  const place = before === 'read' ? 'the position is' : 'records are deleted before'
  const label = offset === null ? `${range}.` : `${range}; ${place} ${count(offset)}.`
  return (
    <span
      class={classes('log-bar', offset !== null && before, offset !== null && offset < end && 'has-rest')}
      style={{ width: `${(records / Math.max(longest, 1)) * 100}%` }}
      role="img"
      aria-label={label}
      title={label}
    >
      {offset !== null && <span class="log-before" style={{ width: share(offset) }} />}
      {former !== null && <span class="log-former" style={{ left: share(former) }} />}
    </span>
  )
}

export function longestOf(logs: readonly Pick<LogBarProps, 'start' | 'end'>[]): number {
  return logs.reduce((longest, { start, end }) => Math.max(longest, (end ?? 0) - (start ?? 0)), 0)
}
