/** The tab that finds a job by its id. */
import { useEffect, useState } from 'preact/hooks'
import type { GroupDetails, JobById } from '../../services/gateway/admin/types.ts'
import { apiPath } from '../core/api.ts'
import { dateTime } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { useParam } from '../core/router.ts'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { SearchBox } from '../ui/form.tsx'
import { everyMs } from '../ui/listing.tsx'
import { Card, Facts } from '../ui/page.tsx'
import { Empty, Loaded } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { CancelDialog, PromoteDialog } from './job-changes.tsx'
import { contentOf, RecordLink } from './job-table.tsx'
import { useQueueTopic } from './queue-topic.tsx'

type Job = NonNullable<JobById['job']> & { readonly topic: string }

export function FindTab({ group }: { readonly group: GroupDetails }) {
  const { topic, choice } = useQueueTopic(group)
  const [id, setId] = useParam('id')
  const [typed, setTyped] = useState(id)
  useEffect(() => setTyped(id), [id])
  const path = topic === null || id === '' ? null : apiPath(['groups', group.id, 'job'], { topic, id })
  const loading = useApi<JobById>(path, { everyMs })
  if (topic === null) return choice
  const missing = (
    <Card>
      <Empty icon="search" title="No unfinished job has this id">
        A job that has ended is found only if the queue keeps results.
      </Empty>
    </Card>
  )
  return (
    <>
      <div class="toolbar">
        {choice}
        <SearchBox label="Job id" value={typed} onChange={setTyped} onSubmit={() => setId(typed)} />
        <Button onClick={() => setId(typed)}>Find</Button>
      </div>
      {path !== null && (
        <Loaded from={loading}>
          {({ job }) => (job === null ? missing : <Found group={group} job={{ ...job, topic }} />)}
        </Loaded>
      )}
    </>
  )
}

function Found({ group, job }: { readonly group: GroupDetails; readonly job: Job }) {
  // A dialog keeps the job that the user saw, even if a replacement takes its id meanwhile.
  const [open, setOpen] = useState<{ Dialog: typeof CancelDialog; job: Job } | null>(null)
  const { state, untilMs } = job
  const actions = group.may.read && ['ready', 'delayed', 'blocked'].includes(state) && (
    <>
      {state === 'delayed' && (
        <Button small changes icon="play" onClick={() => setOpen({ Dialog: PromoteDialog, job })}>
          Run now
        </Button>
      )}
      <Button small changes icon="trash" onClick={() => setOpen({ Dialog: CancelDialog, job })}>
        Cancel job
      </Button>
    </>
  )
  const reports = Object.entries({ Name: job.name ?? null, Progress: job.progress, Result: job.result }).flatMap(
    ([label, text]) => (text === null ? [] : [[label, <Text key={label} value={text} mono multiline />] as const]),
  )
  return (
    <Card title={<Badge>{state}</Badge>} actions={actions}>
      <Facts
        facts={[
          ['Job', <RecordLink key="job" topic={job.topic} at={job} />],
          ['Added', dateTime(job.timestampMs)],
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
