/** The page of a group or queue: its offsets drawn on the partitions' logs, its members, and a queue's jobs. */
import type { ComponentType } from 'preact'
import { useState } from 'preact/hooks'
import type { GroupDetails, Member, Position, TopicPositions } from '../../services/gateway/admin/types.ts'
import { apiPath } from '../core/api.ts'
import { count, plural } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { href, type Params, usePlace } from '../core/router.ts'
import { type GroupDialogProps, needsRead, PauseDialog, ResumeDialog } from '../queues/job-changes.tsx'
import { DeadTab, DelayedTab, HistoryTab, LockedTab, ReadyTab } from '../queues/job-lists.tsx'
import { FindTab } from '../queues/job-search.tsx'
import { JobFigures, jobColumns, LastError } from '../queues/jobs.tsx'
import { SettingsTab } from '../queues/queue-settings.tsx'
import { SchedulesTab } from '../queues/schedules.tsx'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { Figure, None } from '../ui/figure.tsx'
import { behind, Incomplete, LagRecords, LagTime, LogBar, lagTone, longestOf, QueueBar } from '../ui/lag.tsx'
import { Pages, usePage } from '../ui/listing.tsx'
import { Card, Page, Stat, Stats, Tabs } from '../ui/page.tsx'
import { Empty, Loaded, Notice } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'
import { DeleteGroupDialog, ResetDialog } from './group-changes.tsx'
import { State } from './group-list.tsx'

interface Shown {
  readonly group: GroupDetails
}

const everyMs = 2_000

const tabs = [
  { id: 'positions', label: 'Positions', component: PositionsTab },
  { id: 'ready', label: 'Ready jobs', component: ReadyTab },
  { id: 'locked', label: 'Locked jobs', component: LockedTab },
  { id: 'delayed', label: 'Delayed jobs', component: DelayedTab },
  { id: 'dead', label: 'Dead jobs', component: DeadTab },
  { id: 'history', label: 'History', component: HistoryTab },
  { id: 'find', label: 'Find a job', component: FindTab },
  { id: 'schedules', label: 'Schedules', component: SchedulesTab },
  { id: 'settings', label: 'Settings', component: SettingsTab },
  { id: 'members', label: 'Members', component: MembersTab },
] as const

export function GroupPage({ params }: { readonly params: Params }) {
  const id = params['name'] as string
  const loading = useApi<GroupDetails>(apiPath(['summaries', 'groups', id]), { everyMs })
  const group = loading.data
  const [section] = usePlace().segments
  const parent = { label: section === 'queues' ? 'Queues' : 'Groups', href: href([section ?? 'groups']) }
  if (loading.problem?.code === 'UNKNOWN_GROUP') {
    return (
      <Page title={id} parent={parent}>
        <Card>
          <Empty icon="groups" title="There is no such group" action={<a href={parent.href}>Show all {section}</a>} />
        </Card>
      </Page>
    )
  }
  // Most workers of a queue are not members, so "no members" would mislead.
  const hasMembers = group?.type !== 'share' || group.members.length > 0 || params['tab'] === 'members'
  const offered = tabs.filter(({ id }) =>
    id === 'members' ? hasMembers : id === 'positions' || group?.type === 'share',
  )
  const current = offered.find(tab => tab.id === params['tab']) ?? tabs[0]
  return (
    <Page
      title={id}
      parent={parent}
      badges={group && <Badges group={group} />}
      actions={group && <Changes group={group} />}
    >
      <Loaded from={loading}>
        {group => (
          <>
            <div class="compact-stats">
              {group.jobs === null ? <Figures group={group} /> : <JobFigures group={group} jobs={group.jobs} />}
            </div>
            {group.type === 'share' && <LastError group={group} />}
            <Tabs
              label="Group"
              tabs={offered.map(tab => ({
                id: tab.id,
                label: tab.label,
                href: href([section ?? 'groups', id, tab.id]),
              }))}
              current={current.id}
            />
            <current.component group={group} />
          </>
        )}
      </Loaded>
    </Page>
  )
}

function Badges({ group }: Shown) {
  return (
    <>
      <State of={group} />
      <Badge>{group.type} group</Badge>
    </>
  )
}

function Figures({ group }: Shown) {
  const partitions = group.topics.reduce((sum, { positions }) => sum + positions.length, 0)
  return (
    <Stats>
      <Stat
        label="Lag"
        value={
          <>
            {count(group.lag)} <Incomplete of={group} />
          </>
        }
        tone={lagTone(group)}
        note="records to read"
      />
      <Stat label="Behind" value={behind(group)} tone={lagTone(group)} note="age of the oldest" />
      <Stat
        label="Members"
        value={count(group.members.length)}
        note={group.protocol && <Text value={group.protocol} clip max={100} />}
      />
      <Stat
        label="Partitions"
        value={count(partitions + group.leftOut)}
        note={`in ${plural(group.topics.length, 'topic')}`}
      />
    </Stats>
  )
}

function Changes({ group }: Shown) {
  const [open, setOpen] = useState<{ Dialog: ComponentType<GroupDialogProps> } | null>(null)
  return (
    <>
      {group.type === 'share' && (
        <Button
          kind={group.isPaused ? 'primary' : 'plain'}
          icon={group.isPaused ? 'play' : 'pause'}
          changes
          needs={!group.may.pause && 'AlterConfigs on the group'}
          onClick={() => setOpen({ Dialog: group.isPaused ? ResumeDialog : PauseDialog })}
        >
          {group.isPaused ? 'Resume' : 'Pause'}
        </Button>
      )}
      <Button icon="clock" changes needs={needsRead(group)} onClick={() => setOpen({ Dialog: ResetDialog })}>
        Reset
      </Button>
      <Button
        kind="danger"
        icon="trash"
        changes
        needs={!group.may.delete && 'Delete on the group'}
        onClick={() => setOpen({ Dialog: DeleteGroupDialog })}
      >
        Delete
      </Button>
      {open && <open.Dialog group={group} onClose={() => setOpen(null)} />}
    </>
  )
}

function PositionsTab({ group }: Shown) {
  const { skip, limit } = usePage()
  if (group.topics.length === 0) {
    return (
      <Card>
        <Empty icon="groups" title="No positions yet">
          The group has not read a topic that you may see.
        </Empty>
      </Card>
    )
  }
  return (
    <>
      {group.leftOut > 0 && (
        <Notice tone="warning" title={`${plural(group.leftOut, 'more position')} cannot be shown.`} />
      )}
      {group.topics.slice(skip, skip + limit).map(topic => (
        <Positions key={topic.topic} of={topic} members={group.members} />
      ))}
      <Pages total={group.topics.length} />
    </>
  )
}

function Positions({ of, members }: { readonly of: TopicPositions; readonly members: readonly Member[] }) {
  const { topic, positions, jobs, problem } = of
  const longest = longestOf(positions)
  const Bar = jobs === null ? LogBar : QueueBar
  const missed = positions.reduce((sum, { offset, start }) => sum + Math.max((start ?? 0) - (offset ?? Infinity), 0), 0)
  const owners = new Map(
    members.flatMap(member =>
      (member.assignment ?? []).flatMap(one =>
        one.topic === topic ? one.partitions.map(index => [index, member] as const) : [],
      ),
    ),
  )
  const ofConsumers: Column<Position>[] = [
    { id: 'end', label: 'End', numeric: true, wideOnly: true, cell: ({ end }) => <Figure value={end} /> },
    {
      id: 'lag',
      label: 'Lag',
      numeric: true,
      sortBy: row => row.lag ?? row.recordsWithoutCommit,
      cell: row => <PartitionLag of={row} />,
    },
    {
      id: 'behind',
      label: 'Behind',
      numeric: true,
      wideOnly: true,
      sortBy: row => row.lagSeconds,
      cell: row => <LagTime of={row} />,
    },
    {
      id: 'member',
      label: 'Member',
      wideOnly: true,
      cell: ({ partition }) => <Owner member={owners.get(partition)} />,
    },
  ]
  const columns: Column<Position>[] = [
    { id: 'partition', label: 'Partition', sortBy: row => row.partition, cell: row => row.partition },
    { id: 'log', label: 'Log', grow: true, cell: row => <Bar {...row} longest={longest} /> },
    {
      id: 'offset',
      label: jobs ? 'First unfinished' : 'Committed',
      numeric: true,
      wideOnly: true,
      cell: row => <Offset topic={topic} of={row} />,
    },
    ...(jobs === null ? ofConsumers : jobColumns),
  ]
  const title = (
    <a class="plain-link" href={href(['topics', topic])}>
      <Text value={topic} />
    </a>
  )
  const legend = (
    <span class="log-legend muted small">
      <span>{jobs ? 'finished' : 'read'}</span>
      <span>{jobs ? 'unfinished' : 'lag'}</span>
    </span>
  )
  return (
    <Card title={title} actions={legend} flush>
      {jobs === null && missed > 0 && (
        <Notice tone="warning" title={`Up to ${plural(missed, 'record')} left the log before the group read them.`}>
          Its position is before the log's start, so its consumers continue where their auto.offset.reset says. The
          command line and the metrics count these records as lag.
        </Notice>
      )}
      <WithoutCommit of={of} />
      {problem && (
        <Notice tone="warning">
          <Text value={problem} />
        </Notice>
      )}
      <Table
        label={`Positions in ${topic}`}
        columns={columns}
        rows={positions}
        rowKey={row => row.partition}
        pageSize={25}
      />
    </Card>
  )
}

function WithoutCommit({ of: { positions } }: { readonly of: TopicPositions }) {
  const lacking = positions.filter(({ recordsWithoutCommit }) => recordsWithoutCommit)
  if (lacking.length === 0) return null
  const records = plural(
    lacking.reduce((sum, one) => sum + (one.recordsWithoutCommit ?? 0), 0),
    'record',
  )
  const numbers = rangesOf(lacking.map(({ partition }) => partition))
  const where = lacking.length === 1 ? `partition ${numbers}, which has` : `partitions ${numbers}, which have`
  return (
    <Notice tone="warning" title={`The group has no committed offset in ${where} ${records}.`}>
      The lag leaves them out. A consumer may fail on the first record, or may have started at the end.
    </Notice>
  )
}

function PartitionLag({ of }: { readonly of: Position }) {
  if (!of.recordsWithoutCommit) return <LagRecords of={of} />
  return <span class="toned tone-warning nowrap">up to {count(of.recordsWithoutCommit)}</span>
}

/** Shows the offset as a link to the record that the group will consume next. */
function Offset({ topic, of }: { readonly topic: string; readonly of: Position }) {
  const { partition, offset, start, end } = of
  const next = of.recordsWithoutCommit ? start : offset
  if (next === null || start === null || end === null || next >= end) return <Figure value={offset} />
  return (
    <a
      href={href(['topics', topic, 'records'], { partition, offset: Math.max(next, start), order: 'oldest' })}
      title="Show the next records"
    >
      {offset === null ? 'none' : count(offset)}
    </a>
  )
}

function Owner({ member }: { readonly member: Member | undefined }) {
  return member === undefined ? <None /> : <Text value={nameOf(member)} max={24} />
}

const nameOf = ({ instanceId, clientId, id }: Member) => instanceId || clientId || id

const memberColumns: readonly Column<Member>[] = [
  {
    id: 'client',
    label: 'Client',
    sortBy: nameOf,
    cell: member => (
      <>
        <Text value={nameOf(member)} max={100} />{' '}
        {member.stopped && (
          <Badge tone="warning" title="It keeps its partitions until its session ends.">
            stopped
          </Badge>
        )}
      </>
    ),
  },
  {
    id: 'host',
    label: 'Host',
    wideOnly: true,
    sortBy: row => row.clientHost,
    cell: row => <Text value={row.clientHost} mono />,
  },
  { id: 'assignment', label: 'Assigned partitions', cell: row => <Assignment of={row} /> },
  { id: 'id', label: 'Member id', wideOnly: true, cell: ({ id }) => <Text value={id} mono max={200} /> },
]

function MembersTab({ group: { members, type } }: Shown) {
  const empty = (
    <Empty icon="groups" title="No members">
      {type === 'share'
        ? "Only Kafka's share consumers are members. Workers that use HTTP, the text protocol or the library take jobs without joining."
        : 'No consumer is in this group at the moment. Its committed offsets stay.'}
    </Empty>
  )
  return (
    <Card flush>
      <Table
        label="Members"
        columns={memberColumns}
        rows={members}
        rowKey={({ id }) => id}
        sort="client"
        urlPrefix=""
        empty={empty}
      />
    </Card>
  )
}

function Assignment({ of: { assignment } }: { readonly of: Member }) {
  if (!assignment?.length) return <span class="muted">{assignment === null ? 'In a format of its own' : 'None'}</span>
  return (
    <>
      {assignment.map(({ topic, partitions }) => (
        <div key={topic}>
          <Text value={topic} /> <span class="muted numeric">{rangesOf(partitions)}</span>
        </div>
      ))}
    </>
  )
}

/** Formats partition numbers as ranges, such as `0–2, 5`. */
function rangesOf(partitions: readonly number[]): string {
  const all = new Set(partitions)
  const firsts = [...all].filter(index => !all.has(index - 1)).sort((a, b) => a - b)
  const ranges = firsts.map(first => {
    let last = first
    while (all.has(last + 1)) last++
    return last === first ? first : `${first}–${last}`
  })
  return ranges.join(', ')
}
