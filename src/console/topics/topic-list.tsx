/** The list of topics, with size, rates, last write, groups and lag in each row. */
import { useState } from 'preact/hooks'
import type { TopicSize, TopicSummaries, TopicSummary } from '../../services/gateway/admin/types.ts'
import { byteRate, bytes, compact, plural } from '../core/format.ts'
import { href, navigate, setQuery, useParam } from '../core/router.ts'
import { useMaySee } from '../core/session.ts'
import { GroupsMissing } from '../groups/group-list.tsx'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { Figure, None } from '../ui/figure.tsx'
import { Checkbox } from '../ui/form.tsx'
import { LagRecords } from '../ui/lag.tsx'
import { Filter, Pages, sortedByNode, useListing } from '../ui/listing.tsx'
import { Card, Page } from '../ui/page.tsx'
import { Empty, Loaded } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Ago, Text } from '../ui/text.tsx'
import { CreateTopicDialog } from './create-topic.tsx'

export const isUnwritten = ({ lastWriteMs, records }: TopicSummary) => lastWriteMs === null && records === 0

/**
 * Formats a topic's record count. For a compacted topic it is an upper bound, because the broker counts offsets and
 * compaction leaves most offsets without a record.
 */
export const recordCount = ({ records, compacted }: TopicSize, as: (value: number | null) => string) =>
  `${compacted && records ? '≤ ' : ''}${as(records)}`

const figure = { numeric: true, sortBy: sortedByNode }

const columnsFor = (groupsComplete: boolean): readonly Column<TopicSummary>[] => [
  { id: 'name', label: 'Topic', grow: true, sortBy: sortedByNode, cell: topic => <Name topic={topic} /> },
  {
    id: 'partitions',
    label: 'Partitions',
    ...figure,
    wideOnly: true,
    cell: topic => <Figure value={topic.partitions} />,
  },
  {
    id: 'records',
    label: 'Records',
    ...figure,
    wideOnly: true,
    cell: topic => <Figure value={topic.records} as={() => recordCount(topic, compact)} />,
  },
  { id: 'bytes', label: 'Size', ...figure, cell: topic => <Figure value={topic.bytes} as={bytes} /> },
  {
    id: 'bytesInPerSecond',
    label: 'In',
    ...figure,
    wideOnly: true,
    cell: topic => <Figure value={topic.bytesInPerSecond} as={byteRate} />,
  },
  {
    id: 'bytesOutPerSecond',
    label: 'Out',
    ...figure,
    wideOnly: true,
    cell: topic => <Figure value={topic.bytesOutPerSecond} as={byteRate} />,
  },
  {
    id: 'lastWriteMs',
    label: 'Last write',
    ...figure,
    wideOnly: true,
    cell: topic => (isUnwritten(topic) ? <None /> : <Ago ms={topic.lastWriteMs} />),
  },
  {
    id: 'groups',
    label: 'Groups',
    wideOnly: true,
    cell: topic => (topic.groupCount > 0 || groupsComplete ? <Readers topic={topic} /> : <Figure value={null} />),
  },
  {
    id: 'lag',
    label: 'Lag',
    ...figure,
    cell: topic => (topic.groupCount > 0 || !groupsComplete) && <LagRecords of={topic} />,
  },
]

export function TopicList() {
  const [filter] = useParam('q')
  const internal = useParam('internal')[0] === 'true'
  const listing = useListing<TopicSummaries, TopicSummary>('topics', columnsFor(true), { internal })
  const [isCreating, setCreating] = useState(false)
  const { data } = listing
  const maySee = useMaySee()
  const create = data && (
    <Button
      kind="primary"
      icon="plus"
      changes
      needs={!data.mayCreate && 'Create on a topic or the cluster'}
      onClick={() => setCreating(true)}
    >
      Create topic
    </Button>
  )
  const empty =
    filter === '' ? (
      <Empty title="No topics yet">
        A topic is a log of records. Create one here, or produce to it with any Kafka client.
      </Empty>
    ) : (
      <Empty icon="search" title="No topic matches the filter" />
    )
  return (
    <Page title="Topics" actions={create}>
      <div class="toolbar">
        <Filter label="Filter topics" />
        <Checkbox label="Internal topics" value={internal} onChange={on => setQuery({ internal: on, page: null })} />
        {data && <span class="push muted small">{plural(data.total, 'topic')}</span>}
      </div>
      <Loaded from={listing}>
        {({ topics, total, groupsComplete }) => (
          <>
            {!groupsComplete && <GroupsMissing />}
            <Card flush>
              <Table
                label="Topics"
                columns={columnsFor(groupsComplete)}
                rows={topics}
                rowKey={({ id }) => id}
                sort="name"
                urlPrefix=""
                empty={total === 0 && empty}
                onRowClick={({ name }) => navigate(href(['topics', name]))}
              />
              <Pages total={total} />
            </Card>
            {total > 0 && (
              <p class="muted small">
                Records are counted by offsets, so transaction markers and what compaction has removed count too.
                {maySee && ` Groups and lag cover the groups${maySee}.`}
              </p>
            )}
          </>
        )}
      </Loaded>
      {isCreating && <CreateTopicDialog hasStore={data?.hasStore === true} onClose={() => setCreating(false)} />}
    </Page>
  )
}

export function TopicBadges({ topic }: { readonly topic: TopicSize }) {
  return (
    <>
      {topic.unavailable > 0 && (
        <Badge tone="bad" dot>
          {plural(topic.unavailable, 'partition')} unavailable
        </Badge>
      )}
      {topic.internal && <Badge>internal</Badge>}
      {topic.compacted && <Badge>compacted</Badge>}
      {topic.diskless ? <Badge tone="info">diskless</Badge> : topic.tiered && <Badge tone="info">tiered</Badge>}
    </>
  )
}

function Name({ topic }: { readonly topic: TopicSummary }) {
  return (
    <div class="named">
      <a href={href(['topics', topic.name])}>
        <Text value={topic.name} clip />
      </a>
      <TopicBadges topic={topic} />
    </div>
  )
}

/** Shows the topic's consumer group with the most lag, and the number of its other groups. */
function Readers({ topic: { name, groups, groupCount } }: { readonly topic: TopicSummary }) {
  const [first] = groups
  if (first === undefined) return <None />
  return (
    <div class="chips">
      <a class="chip" href={href(['groups', first.id])}>
        <Text value={first.id} clip max={100} />
      </a>
      {groupCount > 1 && (
        <a class="chip" href={href(['topics', name, 'groups'])} title={plural(groupCount, 'group')}>
          +{groupCount - 1}
        </a>
      )}
    </div>
  )
}
