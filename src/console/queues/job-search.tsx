/** The tab that finds a job by its id, in any state and in all topics of the queue. */
import { useEffect, useState } from 'preact/hooks'
import type { GroupDetails, JobById } from '../../services/gateway/admin/types.ts'
import { apiPath, get, problemOf } from '../core/api.ts'
import { dateTime } from '../core/format.ts'
import { useLoad } from '../core/load.ts'
import { href, navigate, useParam } from '../core/router.ts'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { SearchBox } from '../ui/form.tsx'
import { everyMs } from '../ui/listing.tsx'
import { Card, Facts } from '../ui/page.tsx'
import { Empty, Loaded, Notice } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { CancelDialog, DiscardDialog, type NamedJob, needsRead, PromoteDialog, RetryDialog } from './job-changes.tsx'
import { contentOf, labelsOf, RecordLink } from './job-table.tsx'
import { useQueueTopic } from './queue-topic.tsx'

type Job = NonNullable<JobById['job']> & NamedJob

/** The field for a job's id. It leads to the tab that finds the job. */
export function JobSearch({ group }: { readonly group: GroupDetails }) {
  const [id] = useParam('id')
  const [typed, setTyped] = useState(id)
  useEffect(() => setTyped(id), [id])
  const find = () => navigate(href(['queues', group.id, 'find'], { id: typed }))
  return (
    <>
      <SearchBox label="Job id" value={typed} onChange={setTyped} onSubmit={find} />
      <Button onClick={find}>Find</Button>
    </>
  )
}

export function FindTab({ group }: { readonly group: GroupDetails }) {
  const { topic, choice } = useQueueTopic(group)
  const [id] = useParam('id')
  const loading = useLoad(topic === null || id === '' ? null : id, signal => search(group, id, signal), { everyMs })
  if (topic === null) return choice
  const missing = (
    <Card>
      <Empty icon="search" title="No job with this id was found">
        A job that was completed, cancelled or discarded is found only if the queue keeps results.
      </Empty>
    </Card>
  )
  return (
    <>
      <div class="toolbar">
        <JobSearch group={group} />
      </div>
      {id !== '' && (
        <Loaded from={loading}>
          {({ jobs, isPartial }) => (
            <>
              {isPartial && <Notice tone="warning">Topics that you may not read were not searched.</Notice>}
              {jobs.length === 0 && missing}
              {jobs.map(job => (
                <Found key={`${job.topic} ${job.id}`} group={group} job={job} />
              ))}
            </>
          )}
        </Loaded>
      )}
    </>
  )
}

/** A pasted id often has a space at its end, but an id may really have one. */
async function search({ id: queue, topics }: GroupDetails, typed: string, signal: AbortSignal) {
  const ids = [...new Set([typed, typed.trim() || typed])]
  const ask = async (topic: string, id: string) => {
    try {
      const { job, letter, hidesDeadJobs } = await get<JobById>(
        apiPath(['groups', queue, 'job'], { topic, id }),
        signal,
      )
      return { job: job && { ...job, topic, id, letter }, isPartial: hidesDeadJobs === true }
    } catch (error) {
      if (problemOf(error).code !== 'NOT_ALLOWED' || topics.length === 1) throw error
      return { job: null, isPartial: true }
    }
  }
  const results = await Promise.all(topics.flatMap(({ topic }) => ids.map(id => ask(topic, id))))
  return { jobs: results.flatMap(({ job }) => job ?? []), isPartial: results.some(({ isPartial }) => isPartial) }
}

function Found({ group, job }: { readonly group: GroupDetails; readonly job: Job }) {
  // A dialog keeps the job that the user saw, even if a replacement takes its id meanwhile.
  const [open, setOpen] = useState<{ Dialog: typeof CancelDialog; job: Job } | null>(null)
  const { state, untilMs, timestampMs } = job
  const action = (label: string, icon: 'play' | 'retry' | 'trash', Dialog: typeof CancelDialog) => (
    <Button small changes needs={needsRead(group)} icon={icon} onClick={() => setOpen({ Dialog, job })}>
      {label}
    </Button>
  )
  const actions = (
    <>
      {state === 'delayed' && action('Run now', 'play', PromoteDialog)}
      {['ready', 'delayed', 'blocked'].includes(state) && action('Cancel job', 'trash', CancelDialog)}
      {job.letter && action('Retry', 'retry', RetryDialog)}
      {job.letter && action('Discard', 'trash', DiscardDialog)}
    </>
  )
  const reports = Object.entries({ Progress: job.progress, Result: job.result }).flatMap(([label, text]) =>
    text === null ? [] : [[label, <Text key={label} value={text} mono multiline />] as const],
  )
  return (
    <Card title={<Badge tone={state === 'dead' ? 'bad' : 'neutral'}>{state}</Badge>} actions={actions}>
      <Facts
        facts={[
          ...labelsOf(job),
          ['Job', <RecordLink key="job" topic={job.topic} at={job} />],
          ...(timestampMs === null ? [] : [['Added', dateTime(timestampMs)] as const]),
          ...(untilMs === null ? [] : [[state === 'locked' ? 'Lock ends' : 'Due', dateTime(untilMs)] as const]),
          ...(job.endedAtMs === undefined ? [] : [['Ended', dateTime(job.endedAtMs)] as const]),
          ['Attempts', job.deliveries],
          ...reports,
          // Without a history, an ended job has only its error here, and the link leads to its record.
          ...contentOf(job).slice(0, job.value === null ? 1 : undefined),
        ]}
      />
      {open && <open.Dialog queue={group.id} job={open.job} onClose={() => setOpen(null)} />}
    </Card>
  )
}
