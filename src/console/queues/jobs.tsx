/** A queue's jobs in short: the count in each state, and the last error. */
import type { GroupDetails, JobCounts, ListedJobs } from '../../services/gateway/admin/types.ts'
import { apiPath } from '../core/api.ts'
import { count } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { Figure } from '../ui/figure.tsx'
import { Icon } from '../ui/icon.tsx'
import { behind, lagTone } from '../ui/lag.tsx'
import { everyMs } from '../ui/listing.tsx'
import { Stat, Stats } from '../ui/page.tsx'
import type { Column } from '../ui/table.tsx'
import { Ago, Text } from '../ui/text.tsx'
import { firstLineOf, RecordLink } from './job-table.tsx'
import { useQueueTopic } from './queue-topic.tsx'

const states = [
  { id: 'ready', label: 'Ready', note: 'need a worker' },
  { id: 'locked', label: 'Locked', note: 'held by a worker' },
  { id: 'delayed', label: 'Delayed', note: 'not due yet' },
  { id: 'blocked', label: 'Blocked', note: 'behind their key' },
  { id: 'dead', label: 'Dead', note: 'given up' },
] as const

export const jobColumns: readonly Column<{ readonly jobs: JobCounts | null }>[] = states.map(({ id, label }) => ({
  id,
  label,
  numeric: true,
  wideOnly: id !== 'ready' && id !== 'dead',
  cell: ({ jobs }) => <Figure value={jobs?.[id]} tone={id === 'dead' ? 'bad' : undefined} />,
}))

export function JobFigures({ group, jobs }: { readonly group: GroupDetails; readonly jobs: JobCounts }) {
  return (
    <Stats>
      {states.map(({ id, label, note }) => (
        <Stat
          key={id}
          label={label}
          value={count(jobs[id])}
          note={note}
          tone={id === 'dead' && jobs.dead ? 'bad' : undefined}
        />
      ))}
      <Stat label="Completed" value={count(jobs.completed)} note="accepted so far" />
      <Stat
        label="Oldest job"
        value={behind(group)}
        tone={lagTone(group)}
        note={!!jobs.expired && `${count(jobs.expired)} expired`}
      />
    </Stats>
  )
}

/** Shows nothing to a user who may not read the topic, because an error may quote a record. */
export function LastError({ group }: { readonly group: GroupDetails }) {
  const { topic } = useQueueTopic(group)
  const path = topic && apiPath(['groups', group.id, 'jobs'], { topic, state: 'locked', limit: 1 })
  const error = useApi<ListedJobs>(path, { everyMs }).data?.lastError
  if (topic === null || error == null) return null
  return (
    <details class="card last-error">
      <summary>
        <strong class="nowrap">Last error</strong>
        <Text value={firstLineOf(error.text)} mono clip />
        <span class="push muted">
          <Ago ms={error.atMs} />
        </span>
        <Icon name="down" />
      </summary>
      <Text value={error.text} mono multiline />
      <RecordLink topic={topic} at={error} />
    </details>
  )
}
