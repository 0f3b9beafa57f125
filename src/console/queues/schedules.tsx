/** The schedules of all topics, or of the topics of one queue. */
import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import type { GroupDetails } from '../../services/gateway/admin/types.ts'
import type { Schedule, ScheduleList } from '../../services/queues/schedules/types.ts'
import { apiPath, post } from '../core/api.ts'
import { duration, plural } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { href, useParam } from '../core/router.ts'
import { useMaySee } from '../core/session.ts'
import { visible } from '../core/visible-text.ts'
import { Button } from '../ui/button.tsx'
import { ConfirmDialog } from '../ui/dialog.tsx'
import { None } from '../ui/figure.tsx'
import { everyMs, Filter, Pages, usePage } from '../ui/listing.tsx'
import { Card, Page } from '../ui/page.tsx'
import { Empty, Loaded, Notice } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Ago, Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'
import { useQueueTopic } from './queue-topic.tsx'

export function ScheduleListPage() {
  return (
    <Page title="Schedules" parent={{ label: 'Queues', href: href(['queues']) }}>
      <Schedules />
    </Page>
  )
}

export function SchedulesTab({ group }: { readonly group: GroupDetails }) {
  const { topic, choice } = useQueueTopic(group)
  return topic === null ? (
    choice
  ) : (
    <Schedules key={topic} topic={topic}>
      {choice}
    </Schedules>
  )
}

function Schedules({ topic, children }: { readonly topic?: string; readonly children?: ComponentChildren }) {
  const [contains] = useParam('q')
  const loading = useApi<ScheduleList>(apiPath(['summaries', 'schedules'], { topic, contains, ...usePage() }), {
    everyMs,
    keep: true,
  })
  const [removing, setRemoving] = useState<Schedule | null>(null)
  const maySee = useMaySee()
  const remover: Column<Schedule> = {
    id: 'remove',
    label: 'Remove',
    hideLabel: true,
    cell: one => (
      <Button
        kind="quiet"
        small
        changes
        needs={!one.mayRemove && 'Write on the topic'}
        icon="trash"
        label={`Remove ${visible(one.name)}`}
        onClick={() => setRemoving(one)}
      />
    ),
  }
  const empty =
    contains === '' ? (
      <Empty icon="clock" title={`No schedules${maySee}`}>
        A schedule adds a job at each tick of a cron line or an interval. A program sets it with{' '}
        <code>queue.schedule()</code>.
      </Empty>
    ) : (
      <Empty icon="search" title="No schedule matches the filter" />
    )
  return (
    <>
      <div class="toolbar">
        {children}
        <Filter label="Filter schedules" />
        {loading.data && <span class="push muted small">{plural(loading.data.total, 'schedule')}</span>}
      </div>
      <Loaded from={loading}>
        {({ schedules, total }) => (
          <Card flush>
            <Table
              label="Schedules"
              columns={[...columns.filter(({ id }) => id !== 'topic' || topic === undefined), remover]}
              rows={schedules}
              rowKey={one => `${one.topic} ${one.name}`}
              detail={({ problem }) =>
                problem !== null && (
                  <Notice tone="warning" title="The tick that is due has not added its job.">
                    <Text value={problem} />
                  </Notice>
                )
              }
              empty={total === 0 && empty}
            />
            <Pages total={total} />
          </Card>
        )}
      </Loaded>
      {removing && <RemoveDialog schedule={removing} onClose={() => setRemoving(null)} />}
    </>
  )
}

const columns: readonly Column<Schedule>[] = [
  { id: 'name', label: 'Schedule', grow: true, cell: ({ name }) => <Text value={name} clip /> },
  {
    id: 'topic',
    label: 'Topic',
    wideOnly: true,
    cell: ({ topic }) => (
      <div class="chips">
        <a class="chip" href={href(['topics', topic])}>
          <Text value={topic} clip />
        </a>
      </div>
    ),
  },
  { id: 'timing', label: 'Timing', wideOnly: true, cell: one => <Timing of={one} /> },
  { id: 'next', label: 'Next job', cell: ({ nextMs }) => (nextMs === null ? <None /> : <Ago ms={nextMs} />) },
  {
    id: 'last',
    label: 'Last job',
    wideOnly: true,
    cell: ({ topic, last }) =>
      last === null ? (
        <None />
      ) : (
        <a href={href(['topics', topic, 'records'], { record: `${last.partition}:${last.offset}` })}>
          <Ago ms={last.tickMs} />
        </a>
      ),
  },
]

function Timing({ of: { cron, timeZone, everyMs } }: { readonly of: Schedule }) {
  if (cron === null)
    return (
      <span class="nowrap" title={`${everyMs} ms`}>
        every {duration(everyMs)}
      </span>
    )
  return (
    <span class="nowrap">
      <Text value={cron} mono max={40} /> <span class="muted">{timeZone}</span>
    </span>
  )
}

function RemoveDialog({
  schedule: { topic, name },
  onClose,
}: {
  readonly schedule: Schedule
  readonly onClose: () => void
}) {
  const remove = async () => {
    await post(apiPath(['topics', topic, 'unschedule']), { name })
    toast(`Removed the schedule ${name}`)
  }
  return (
    <ConfirmDialog title={`Remove ${name}?`} action="Remove schedule" onSubmit={remove} onClose={onClose}>
      <p>
        It adds no more jobs to <Text value={topic} />, for any group, and its jobs so far stay. A program that sets
        this schedule when it starts will create it again.
      </p>
    </ConfirmDialog>
  )
}
