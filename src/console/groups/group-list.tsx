/** The lists of groups and of queues, and a topic's groups. */
import type { ComponentChildren } from 'preact'
import type { GroupLag, GroupSummaries } from '../../services/gateway/admin/types.ts'
import { plural } from '../core/format.ts'
import { useOutdated } from '../core/outdated.ts'
import { href, navigate, type Query, useParam } from '../core/router.ts'
import { useMaySee } from '../core/session.ts'
import { jobColumns } from '../queues/jobs.tsx'
import { Badge, type Tone } from '../ui/badge.tsx'
import { Figure, Members, None } from '../ui/figure.tsx'
import { LagRecords, LagTime } from '../ui/lag.tsx'
import { Filter, Pages, sortedByNode, useListing } from '../ui/listing.tsx'
import { Card, Page } from '../ui/page.tsx'
import { Empty, Loaded, Notice } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'

type Row = GroupSummaries['groups'][number]
type Named = Pick<GroupLag, 'id' | 'type'>

const groupPath = ({ id, type }: Named) => [type === 'share' ? 'queues' : 'groups', id]

const figure = { numeric: true, sortBy: sortedByNode }

const name = (label: string): Column<Row> => ({
  id: 'name',
  label,
  grow: true,
  sortBy: sortedByNode,
  cell: group => (
    <a href={href(groupPath(group))}>
      <Text value={group.id || '(empty id)'} clip max={300} />
    </a>
  ),
})
const state: Column<Row> = { id: 'state', label: 'State', wideOnly: true, cell: group => <State of={group} /> }
const topics: Column<Row> = { id: 'topics', label: 'Topics', wideOnly: true, cell: group => <Topics of={group} /> }

const groupColumns: readonly Column<Row>[] = [
  name('Group'),
  {
    id: 'type',
    label: 'Type',
    wideOnly: true,
    cell: ({ type }) => <span class="muted">{type === 'share' ? 'queue' : type}</span>,
  },
  state,
  { id: 'members', label: 'Members', ...figure, wideOnly: true, cell: group => <Members of={group} /> },
  topics,
  { id: 'lag', label: 'Lag', ...figure, cell: group => <LagRecords of={group} /> },
  { id: 'lagSeconds', label: 'Behind', ...figure, cell: group => <LagTime of={group} /> },
]

const queueColumns: readonly Column<Row>[] = [
  name('Queue'),
  state,
  topics,
  ...jobColumns,
  { id: 'lagSeconds', label: 'Oldest job', ...figure, wideOnly: true, cell: group => <LagTime of={group} /> },
]

export function GroupList() {
  const empty = (
    <Empty icon="groups" title={`No groups${useMaySee() || ' yet'}`}>
      A group appears when its first consumer joins or commits an offset.
    </Empty>
  )
  return (
    <Page title="Groups">
      <Groups noun="group" columns={groupColumns} query={{}} empty={empty} />
    </Page>
  )
}

export function QueueList() {
  const empty = (
    <Empty icon="queues" title={`No queues${useMaySee() || ' yet'}`}>
      A queue is a share group: each job goes to one of its workers. It appears when a program calls{' '}
      <code>queue()</code>, or a worker asks for jobs.
    </Empty>
  )
  return (
    <Page title="Queues" actions={<a href={href(['schedules'])}>All schedules</a>}>
      <Groups noun="queue" columns={queueColumns} query={{ kind: 'queues' }} empty={empty} />
    </Page>
  )
}

export function GroupsTab({ topic }: { readonly topic: string }) {
  const maySee = useMaySee()
  const columns = groupColumns.filter(column => column !== topics)
  return (
    <Groups
      noun="group"
      columns={columns}
      query={{ topic }}
      empty={<Empty icon="groups" title={`No group${maySee} reads this topic`} />}
    />
  )
}

function Groups(props: { noun: string; columns: readonly Column<Row>[]; query: Query; empty: ComponentChildren }) {
  const { noun, columns, query } = props
  const listing = useListing<GroupSummaries, Row>('groups', columns, query)
  const empty = useParam('q')[0] === '' ? props.empty : <Empty icon="search" title={`No ${noun} matches the filter`} />
  return (
    <>
      <div class="toolbar">
        <Filter label={`Filter ${noun}s`} />
        {listing.data && <span class="push muted small">{plural(listing.data.total, noun)}</span>}
      </div>
      <Loaded from={listing}>
        {({ groups, total, complete }) => (
          <>
            {!complete && <GroupsMissing />}
            {(complete || total > 0) && (
              <Card flush>
                <Table
                  label={`${noun}s`}
                  columns={columns}
                  rows={groups}
                  rowKey={({ id }) => id}
                  sort="name"
                  urlPrefix=""
                  empty={total === 0 && empty}
                  onRowClick={group => navigate(href(groupPath(group)))}
                />
                <Pages total={total} />
              </Card>
            )}
          </>
        )}
      </Loaded>
    </>
  )
}

export function GroupsMissing() {
  return (
    <Notice tone="warning" title="Some groups may be missing.">
      A group coordinator is loading or does not respond.
    </Notice>
  )
}

const stateTones: Readonly<Record<string, Tone>> = { Stable: 'good', Empty: 'neutral', Dead: 'neutral' }

/** Shows a group state in plain words: `PreparingRebalance` becomes "preparing rebalance". */
export function State({ of }: { readonly of: Pick<Row, 'type' | 'state' | 'jobs' | 'isPaused'> }) {
  const { type, state, jobs, isPaused } = of
  // A node that is cut off loses the group's members, which go on at another coordinator.
  if (useOutdated()) return <Badge>not known</Badge>
  if (isPaused)
    return (
      <Badge tone="warning" dot>
        paused
      </Badge>
    )
  if (type === 'share') return <QueueState jobs={jobs} />
  return (
    <Badge tone={stateTones[state] ?? 'warning'} dot>
      {state.replace(/(?<=[a-z])(?=[A-Z])/g, ' ').toLowerCase()}
    </Badge>
  )
}

/** Kafka's state of a share group only says whether it has members, and most workers are none. Its jobs say more. */
function QueueState({ jobs }: Pick<Row, 'jobs'>) {
  if (jobs?.locked == null || jobs.ready === null) return <Figure value={null} />
  return (
    <Badge tone={jobs.locked > 0 ? 'good' : 'neutral'} dot>
      {jobs.locked > 0 ? 'working' : jobs.ready > 0 ? 'jobs ready' : 'idle'}
    </Badge>
  )
}

function Topics({ of: { topics, topicCount, members } }: { readonly of: Row }) {
  if (topicCount === 0) return members === null ? <Figure value={null} /> : <None />
  const shown = topics.slice(0, 2)
  return (
    <div class="chips">
      {shown.map(({ topic }) => (
        <a key={topic} class="chip" href={href(['topics', topic])}>
          <Text value={topic} clip />
        </a>
      ))}
      {topicCount > shown.length && <span class="muted small">+{topicCount - shown.length}</span>}
    </div>
  )
}
