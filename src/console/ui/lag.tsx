/** Shows a group's lag, as numbers and as a bar on a partition's log. */
import type { ConsumerLag, Lag } from '../../services/gateway/admin/types.ts'
import { count, duration, plural } from '../core/format.ts'
import { Badge, type Tone } from './badge.tsx'
import { Figure } from './figure.tsx'
import { classes } from './text.tsx'

/** A busy group always has some lag, so lag is highlighted only when the oldest unread record has waited this long. */
const lateSeconds = 60

export const lagTone = ({ lagSeconds }: Lag): Tone | undefined =>
  (lagSeconds ?? 0) >= lateSeconds ? 'warning' : undefined

/** Records without a commit may be older, so it is not known that the group has caught up. */
const secondsOf = (of: ConsumerLag) => (of.lagSeconds === 0 && isIncomplete(of) ? null : of.lagSeconds)

export function behind(of: ConsumerLag): string {
  const seconds = secondsOf(of)
  return duration(seconds === null ? null : seconds * 1000)
}

const isIncomplete = ({ lag, recordsWithoutCommit: records }: ConsumerLag) =>
  records === null ? lag !== null : records > 0

/** Marks a lag that leaves out partitions in which the group has no committed offset. */
export function Incomplete({ of }: { readonly of: ConsumerLag }) {
  if (!isIncomplete(of)) return null
  const records = of.recordsWithoutCommit === null ? 'the records' : plural(of.recordsWithoutCommit, 'record')
  return (
    <Badge tone="warning" title={`It leaves out ${records} in partitions without a committed offset.`}>
      incomplete
    </Badge>
  )
}

export const LagRecords = ({ of }: { readonly of: ConsumerLag }) => (
  <>
    {isIncomplete(of) && (
      <>
        <Incomplete of={of} />{' '}
      </>
    )}
    <Figure value={of.lag} tone={lagTone(of)} />
  </>
)
export const LagTime = ({ of }: { readonly of: ConsumerLag }) => (
  <Figure value={secondsOf(of)} as={() => behind(of)} tone={lagTone(of)} />
)

export interface LogBarProps {
  readonly start: number | null
  readonly end: number | null
  readonly offset: number | null
  /** The record count of the longest log in the same table. That log's bar fills the full width. */
  readonly longest: number
  /** What the part of the bar before `offset` represents. */
  readonly before?: 'read' | 'deleted'
  /** Nonzero if the log has records, and the group has no committed offset in it. */
  readonly recordsWithoutCommit?: number | null
  /** A second offset to mark, such as the position before a reset. */
  readonly former?: number | null
  /** Replaces the words about `offset` in the bar's label. */
  readonly note?: string
}

export function LogBar(props: LogBarProps) {
  const { start, end, offset, longest, before = 'read', former = null, note } = props
  const lacksCommit = !!props.recordsWithoutCommit
  if (start === null || end === null) return <span class="muted">The leader does not respond</span>
  const records = end - start
  const share = (at: number) => (records === 0 ? '100%' : `${Math.min(Math.max((at - start) / records, 0), 1) * 100}%`)
  const range = `The log runs from offset ${count(start)} to ${count(end)}`
  const place = before === 'read' ? 'the position is' : 'records are deleted before'
  const bare = lacksCommit ? `${range}; the group has no committed offset.` : `${range}.`
  const label = offset === null ? bare : `${range}; ${note ?? `${place} ${count(offset)}`}.`
  return (
    <span
      class={classes(
        'log-bar',
        lacksCommit && 'without-commit',
        offset !== null && before,
        offset !== null && offset < end && 'has-rest',
      )}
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

/**
 * Jobs finish in any order, so the records after the first unfinished job are not all lag. The bar shows what share of
 * the log is unfinished, and not where those jobs are.
 */
export function QueueBar({ start, end, lag, longest }: Pick<LogBarProps, 'start' | 'end' | 'longest'> & Lag) {
  if (lag === null) return <span class="muted">The jobs are not counted</span>
  const note = `${plural(lag, 'job is', 'jobs are')} unfinished`
  return <LogBar start={start} end={end} longest={longest} note={note} offset={end === null ? null : end - lag} />
}

export function longestOf(logs: readonly Pick<LogBarProps, 'start' | 'end'>[]): number {
  return logs.reduce((longest, { start, end }) => Math.max(longest, (end ?? 0) - (start ?? 0)), 0)
}
