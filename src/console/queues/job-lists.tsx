/** The tabs that list a queue's ready, locked, delayed and dead jobs, and its history. */
import { useState } from 'preact/hooks'
import type {
  DeadJob,
  DeadJobs,
  GroupDetails,
  JobHistory,
  ListedJob,
  ListedJobs,
} from '../../services/gateway/admin/types.ts'
import { apiPath } from '../core/api.ts'
import { dateTime, plural } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { href, setQuery, useParam } from '../core/router.ts'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { None } from '../ui/figure.tsx'
import { Select } from '../ui/form.tsx'
import { everyMs } from '../ui/listing.tsx'
import { Card } from '../ui/page.tsx'
import { Empty, Loaded } from '../ui/state.tsx'
import type { Column } from '../ui/table.tsx'
import { Ago, Text } from '../ui/text.tsx'
import { CancelDialog, DiscardDialog, needsRead, RetryAllDialog, RetryDialog } from './job-changes.tsx'
import { JobSearch } from './job-search.tsx'
import { ErrorLine, JobTable, nameOf, placeKey, RecordLink } from './job-table.tsx'
import { useQueueTopic } from './queue-topic.tsx'

interface Shown {
  readonly group: GroupDetails
}

export const ReadyTab = ({ group }: Shown) => <Unfinished group={group} state="ready" />
export const LockedTab = ({ group }: Shown) => <Unfinished group={group} state="locked" />
export const DelayedTab = ({ group }: Shown) => <Unfinished group={group} state="delayed" />

const words = {
  ready: { until: null, about: 'Jobs that wait for a worker, by partition and offset.' },
  locked: { until: 'Lock ends', about: 'Jobs that a worker holds. A worker renews the lock while its handler runs.' },
  delayed: { until: 'Due', about: 'Jobs that were added with a delay, or wait for their next attempt.' },
}

function Unfinished({ group, state }: Shown & { readonly state: keyof typeof words }) {
  const { topic, choice } = useQueueTopic(group)
  const [after] = useParam('after')
  const [cancelling, setCancelling] = useState<(ListedJob & { topic: string }) | null>(null)
  const loading = useApi<ListedJobs>(topic && apiPath(['groups', group.id, 'jobs'], { topic, state, after }), {
    everyMs,
  })
  if (topic === null) return choice
  const { until, about } = words[state]
  const cancel = (job: ListedJob) =>
    state !== 'locked' && (
      <Button
        kind="quiet"
        small
        changes
        needs={needsRead(group)}
        icon="trash"
        label={`Cancel ${nameOf(job)}`}
        onClick={() => setCancelling({ ...job, topic })}
      />
    )
  return (
    <>
      <div class="toolbar">
        {choice}
        <span class="muted">{about}</span>
      </div>
      <Loaded from={loading}>
        {page => (
          <JobTable
            state={state}
            page={page}
            time={until === null ? added : { id: 'until', label: until, cell: ({ untilMs }) => <Ago ms={untilMs} /> }}
            facts={job => [
              ['Job', <RecordLink key="job" topic={topic} at={job} />],
              ['Added', dateTime(job.timestampMs)],
              ...(until === null ? [] : [[until, dateTime(job.untilMs)] as const]),
            ]}
            action={cancel}
          />
        )}
      </Loaded>
      {cancelling && <CancelDialog queue={group.id} job={cancelling} onClose={() => setCancelling(null)} />}
    </>
  )
}

export function DeadTab({ group }: Shown) {
  const { id, deadLetterTopic, may } = group
  const [after] = useParam('after')
  const [retrying, setRetrying] = useState<DeadJob | 'all' | null>(null)
  const [discarding, setDiscarding] = useState<DeadJob | 'all' | null>(null)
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
  const needs = needsRead(group)
  const actions = (job: DeadJob) => (
    <>
      <Button
        kind="quiet"
        small
        changes
        needs={needs}
        icon="retry"
        label={`Retry ${nameOf(job)}`}
        onClick={() => setRetrying(job)}
      />
      <Button
        kind="quiet"
        small
        changes
        needs={needs}
        icon="trash"
        label={`Discard ${nameOf(job)}`}
        onClick={() => setDiscarding(job)}
      />
    </>
  )
  const close = () => setRetrying(null)
  return (
    <>
      <div class="toolbar">
        <JobSearch group={group} />
        <span class="push chips">
          <Button icon="trash" changes needs={needs} onClick={() => setDiscarding('all')}>
            Discard dead jobs
          </Button>
          <Button kind="primary" icon="retry" changes needs={needs} onClick={() => setRetrying('all')}>
            Retry dead jobs
          </Button>
        </span>
      </div>
      <Loaded from={loading}>
        {page => (
          <JobTable
            state="dead"
            page={page}
            time={died}
            cause={cause}
            keyOf={({ letter }) => placeKey(letter)}
            facts={job => [
              ['Job', <RecordLink key="job" topic={job.topic} at={job} />],
              [
                'Letter',
                may.seeLetters ? (
                  <RecordLink key="letter" topic={deadLetterTopic} at={job.letter} />
                ) : (
                  'kept by the broker'
                ),
              ],
              [
                'Died',
                `${dateTime(job.diedAtMs)}${job.deliveries === null ? '' : `, after ${plural(job.deliveries, 'attempt')}`}`,
              ],
              ['Cause', <Text key="cause" value={causeOf(job.reason)} />],
            ]}
            action={actions}
          />
        )}
      </Loaded>
      <p class="muted small">
        Dead jobs that can be retried.
        {may.seeLetters && (
          <>
            {' '}
            They are stored in{' '}
            <a href={href(['topics', deadLetterTopic])}>
              <Text value={deadLetterTopic} />
            </a>
            .
          </>
        )}
      </p>
      {discarding && <DiscardDialog queue={id} job={discarding} onClose={() => setDiscarding(null)} />}
      {retrying === 'all' && <RetryAllDialog queue={id} onClose={close} />}
      {retrying !== 'all' && retrying && <RetryDialog queue={id} job={retrying} onClose={close} />}
    </>
  )
}

export function HistoryTab({ group }: Shown) {
  const { topic, choice } = useQueueTopic(group)
  const [after] = useParam('after')
  const [state] = useParam('state')
  const loading = useApi<JobHistory>(topic && apiPath(['groups', group.id, 'history'], { topic, state, after }), {
    everyMs,
  })
  if (topic === null) return choice
  const choose = (next: string) => setQuery({ state: next === 'all' ? null : next, after: null, job: null })
  const missing = (
    <Card>
      <Empty icon="queues" title="This queue keeps no history">
        With the options <code>keepHistory</code> and <code>keepResultsMs</code>, it lists the jobs that have ended.
      </Empty>
    </Card>
  )
  const facts = (job: Ended) =>
    [
      ['Job', <RecordLink key="job" topic={topic} at={job} />],
      ['Added', dateTime(job.timestampMs)],
      ['Started', dateTime(job.startedAtMs ?? null)],
      ['Ended', dateTime(job.endedAtMs ?? null)],
      ['Result', textOrNone(job.result)],
    ] as const
  const keyOf = (job: Ended) => `${placeKey(job)}-${job.endedAtMs}`
  return (
    <>
      <div class="toolbar">
        {choice}
        <Select
          label="State"
          hideLabel
          options={['all', 'completed', 'dead']}
          value={state || 'all'}
          onChange={choose}
        />
        <span class="muted">Jobs that workers have completed or given up, newest first.</span>
      </div>
      <Loaded from={loading}>
        {page =>
          page.isKept ? (
            <JobTable state="ended" page={page} time={ended} more={outcome} keyOf={keyOf} facts={facts} />
          ) : (
            missing
          )
        }
      </Loaded>
    </>
  )
}

type Ended = JobHistory['jobs'][number]

const textOrNone = (text: string | null = null) => (text === null ? <None /> : <Text value={text} mono multiline />)

const ended: Column<Ended> = { id: 'ended', label: 'Ended', cell: ({ endedAtMs = 0 }) => <Ago ms={endedAtMs} /> }

const outcome: readonly Column<Ended>[] = [
  { id: 'state', label: 'State', cell: ({ state }) => <Badge tone={state === 'dead' ? 'bad' : 'good'}>{state}</Badge> },
]

const added: Column<ListedJob> = {
  id: 'added',
  label: 'Added',
  cell: ({ timestampMs }) => timestampMs !== null && <Ago ms={timestampMs} />,
}

const died: Column<DeadJob> = { id: 'died', label: 'Died', cell: ({ diedAtMs }) => <Ago ms={diedAtMs} /> }

const cause: Column<DeadJob> = {
  id: 'cause',
  label: 'Cause',
  wideOnly: true,
  cell: ({ error, reason }) =>
    error === null ? <Text value={causeOf(reason)} max={40} /> : <ErrorLine text={error} />,
}

/** Shortens the cause of a dead letter, which is stored in Kafka's wording. */
const causeOf = (reason: string) =>
  /rejected by client/.test(reason) ? 'rejected' : /delivery count exceeded/.test(reason) ? 'out of attempts' : reason
