/** The jobs of a queue: the count in each state, the list of dead jobs, and the dialog that retries them. */
import { useState } from 'preact/hooks'
import type { DeadJob, DeadJobs, Excerpt, GroupDetails, JobCounts } from '../../broker/gateway/admin/types.ts'
import { apiPath, post } from '../core/api.ts'
import { bytes, count, dateTime, plural } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { href, setQuery, useParam } from '../core/router.ts'
import { Button } from '../ui/button.tsx'
import { FormDialog } from '../ui/dialog.tsx'
import { Figure, None } from '../ui/figure.tsx'
import { Card, Facts, Stat, Stats } from '../ui/page.tsx'
import { Empty, Loaded } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Ago, Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'
import { behind, lagTone } from './lag.tsx'
import { everyMs } from './listing.tsx'

const states = [
  { id: 'ready', label: 'Ready', note: 'waiting for a worker' },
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
      <Stat
        label="Oldest job"
        value={behind(group)}
        tone={lagTone(group)}
        note={!!jobs.expired && `${count(jobs.expired)} expired`}
      />
    </Stats>
  )
}

export function DeadTab({ group }: { readonly group: GroupDetails }) {
  const { id, deadLetterTopic, may } = group
  const [after] = useParam('after')
  const [opened, setOpened] = useParam('job')
  const [isRetrying, setRetrying] = useState(false)
  const loading = useApi<DeadJobs>(deadLetterTopic && apiPath(['groups', id, 'dead'], { after }), { everyMs })
  if (deadLetterTopic === null) {
    return (
      <Card>
        <Empty icon="queues" title="Dead jobs are only counted">
          This queue has no dead-letter topic that you may see. With the option <code>deadLetters</code>, or the group
          config <code>errors.deadletterqueue.topic.name</code>, it keeps them for a retry.
        </Empty>
      </Card>
    )
  }
  const keyOf = ({ letter }: DeadJob) => `${letter.partition}-${letter.offset}`
  const toggle = (job: DeadJob) => setOpened(opened === keyOf(job) ? '' : keyOf(job))
  const opener: Column<DeadJob> = {
    id: 'open',
    label: 'Details',
    hideLabel: true,
    cell: job => (
      <Button
        kind="quiet"
        small
        icon={opened === keyOf(job) ? 'up' : 'down'}
        label={`Details of offset ${job.offset}`}
        onClick={() => toggle(job)}
      />
    ),
  }
  return (
    <>
      <div class="toolbar">
        <span class="muted">
          Dead jobs that were not retried. They are stored in{' '}
          <a href={href(['topics', deadLetterTopic])}>
            <Text value={deadLetterTopic} />
          </a>
          .
        </span>
        {may.read && (
          <span class="push">
            <Button kind="primary" icon="retry" changes onClick={() => setRetrying(true)}>
              Retry dead jobs
            </Button>
          </span>
        )}
      </div>
      <Loaded from={loading}>
        {({ jobs, next }) => (
          <Card flush>
            <Table
              label="Dead jobs"
              columns={[...deadColumns, opener]}
              rows={jobs}
              rowKey={keyOf}
              onRowClick={toggle}
              detail={job => opened === keyOf(job) && <JobDetails job={job} letters={deadLetterTopic} />}
              empty={
                <Empty
                  icon="good"
                  title={next === null && after === '' ? 'No dead jobs' : 'No dead jobs on this page'}
                />
              }
            />
            {(next !== null || after !== '') && (
              <div class="pager">
                <Button small disabled={after === ''} onClick={() => setQuery({ after: null }, { push: true })}>
                  First page
                </Button>
                <Button small disabled={next === null} onClick={() => setQuery({ after: next }, { push: true })}>
                  Next page
                </Button>
              </div>
            )}
          </Card>
        )}
      </Loaded>
      {isRetrying && <RetryDialog id={id} onClose={() => setRetrying(false)} />}
    </>
  )
}

const deadColumns: readonly Column<DeadJob>[] = [
  { id: 'died', label: 'Died', cell: ({ diedAtMs }) => <Ago ms={diedAtMs} /> },
  { id: 'key', label: 'Key', wideOnly: true, cell: ({ key }) => <Bytes of={key} max={32} /> },
  { id: 'value', label: 'Value', grow: true, cell: ({ value }) => <Bytes of={value} /> },
  { id: 'cause', label: 'Cause', wideOnly: true, cell: ({ reason }) => <Text value={causeOf(reason)} max={40} /> },
  {
    id: 'deliveries',
    label: 'Attempts',
    numeric: true,
    wideOnly: true,
    cell: job => <Figure value={job.deliveries} />,
  },
]

/** Shortens the cause of a dead letter, which is stored in Kafka's wording. */
const causeOf = (reason: string) =>
  /rejected by client/.test(reason) ? 'rejected' : /delivery count exceeded/.test(reason) ? 'out of attempts' : reason

function Bytes({ of, whole = false, max = 1_024 }: { of: Excerpt | null; whole?: boolean; max?: number }) {
  if (of === null) return <None />
  const text = of.encoding === 'hex' ? `0x${of.text}` : of.text
  if (!whole) return <Text value={text} mono clip max={max} />
  return (
    <>
      <Text value={text} mono multiline />
      {of.truncated && <span class="muted small">The beginning of {bytes(of.bytes)}</span>}
    </>
  )
}

function JobDetails({ job, letters }: { readonly job: DeadJob; readonly letters: string }) {
  const link = (topic: string, { partition, offset }: DeadJob['letter']) => (
    <a href={href(['topics', topic, 'records'], { record: `${partition}:${offset}` })}>
      <Text value={topic} />, partition {partition}, offset {offset}
    </a>
  )
  return (
    <Facts
      facts={[
        ['Job', link(job.topic, job)],
        ['Letter', link(letters, job.letter)],
        [
          'Died',
          `${dateTime(job.diedAtMs)}${job.deliveries === null ? '' : `, after ${plural(job.deliveries, 'attempt')}`}`,
        ],
        ['Cause', <Text key="cause" value={causeOf(job.reason)} />],
        ['Key', <Bytes key="key" of={job.key} whole />],
        ['Value', <Bytes key="value" of={job.value} whole />],
      ]}
    />
  )
}

/** The timeout of the retry request. Retrying millions of dead letters takes minutes. */
const retryMsMax = 3_600_000

function RetryDialog({ id, onClose }: { readonly id: string; readonly onClose: () => void }) {
  const retry = async () => {
    const path = apiPath(['groups', id, 'retry'])
    const { retried, skipped } = await post<{ retried: number; skipped: number }>(path, {}, { timeoutMs: retryMsMax })
    const rest =
      skipped === 0 ? '' : `; skipped ${count(skipped)} that are deleted, unfinished or were delivered again by a reset`
    toast(`Retried ${plural(retried, 'job')}${rest}`)
    setQuery({ after: null, job: null })
  }
  return (
    <FormDialog title={`Retry the dead jobs of ${id}?`} action="Retry" onSubmit={retry} onClose={onClose}>
      <p>All dead jobs become ready again, with all their attempts. Other groups do not get them a second time.</p>
    </FormDialog>
  )
}
