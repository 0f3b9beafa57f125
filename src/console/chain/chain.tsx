/**
 * Shows the partitions' segment chains, as a screen and as a tab of a topic: each node's share of leaderships, the
 * segments as a diagram or table, and the timeline.
 */
import { useState } from 'preact/hooks'
import type { Chain, ChainNode, ChainPartition, ChainSegment } from '../../server/http/cluster/types.ts'
import { apiPath } from '../core/api.ts'
import { bytes, count, dateTime, plural } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { useOutdated } from '../core/outdated.ts'
import { href, setQuery, useParam } from '../core/router.ts'
import { Badge, NodeChip, nodeColor } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { SearchBox, Segmented } from '../ui/form.tsx'
import { Card, Page } from '../ui/page.tsx'
import { Empty, Loaded } from '../ui/state.tsx'
import { type Column, Pager, Table } from '../ui/table.tsx'
import { classes, Text } from '../ui/text.tsx'
import { Key, Picture, type PictureProps, Replicas } from './picture.tsx'
import { Timeline } from './timeline.tsx'
import { offsetsText, placeNames, stateText } from './words.ts'

export function ChainScreen() {
  return (
    <Page
      title="Chain"
      subtitle="Each partition is a chain of segments. Width shows bytes, and colour shows the writer."
    >
      <TopicChain />
    </Page>
  )
}

const views = [
  ['picture', 'Picture'],
  ['table', 'Table'],
] as const

/** How many segments the table requests when it shows a single partition. */
const segmentsOfOne = 1_000

export function TopicChain({ topic }: { readonly topic?: string }) {
  const [view, setView] = useParam('view', 'picture')
  const [match] = useParam('q')
  const [after] = useParam('after')
  const [partition] = useParam('partition')
  const [isPaused, setPaused] = useState(false)
  const segments = view === 'table' && partition !== '' && segmentsOfOne
  const chain = useApi<Chain>(apiPath(['chain'], { topic, match, after, partition, segments }), {
    everyMs: isPaused ? undefined : 1_000,
    keep: true,
  })
  return (
    <>
      {chain.data !== undefined && chain.data.total > 0 && chain.data.nodes.length > 1 && <Writers {...chain.data} />}
      <div
        class={classes('chain-columns', view !== 'table' && 'beside', chain.data?.nodes.length === 1 && 'standalone')}
      >
        <Card flush>
          <div class="toolbar">
            {topic === undefined && (
              <SearchBox label="Filter topics" value={match} onChange={q => setQuery({ q, after: null })} />
            )}
            {partition !== '' && (
              <Button small icon="close" onClick={() => setQuery({ partition: null })}>
                <span class="sr-only">Show all, not only </span>Partition <Text value={partition} max={12} />
              </Button>
            )}
            <span class="push" />
            <Button small icon={isPaused ? 'play' : 'pause'} onClick={() => setPaused(!isPaused)}>
              {isPaused ? 'Resume' : 'Pause'}
            </Button>
            <Segmented label="View" options={views} value={view} onChange={setView} />
          </div>
          <Loaded from={chain}>
            {data => (
              <Partitions
                chain={data}
                isTable={view === 'table'}
                namesTopics={topic === undefined}
                isFiltered={match + partition !== ''}
              />
            )}
          </Loaded>
        </Card>
        <Timeline topic={topic} eventsMax={10} />
      </div>
    </>
  )
}

function Writers({ nodes, total }: Chain) {
  return (
    <ul class="writers" aria-label="Writers">
      {nodes.map(node => (
        <li key={node.id} class={node.up ? undefined : 'down'} style={{ '--color': nodeColor(node.id) }}>
          <div class="row">
            <span class="writer-mark" />
            <span>
              <strong>Node {node.id}</strong> writes <strong>{count(node.writes)}</strong> of{' '}
              {plural(total, 'partition')}
            </span>
            <NodeBadge {...node} />
          </div>
          <span class="writer-share">
            <span style={{ width: `${(node.writes / total) * 100}%` }} />
          </span>
        </li>
      ))}
    </ul>
  )
}

/** Shows a badge for a node that is down, draining or lost. Renders nothing for one that is known to be up and active. */
export function NodeBadge({ up, state, removable }: Pick<ChainNode, 'up' | 'state' | 'removable'>) {
  const isOutdated = useOutdated()
  if (state === 'lost') return <Badge tone="bad">Lost</Badge>
  return (
    <>
      {!up && <Badge tone="bad">Down</Badge>}
      {up && isOutdated && <Badge>Last known: up</Badge>}
      {state === 'draining' &&
        (removable ? <Badge tone="good">Drained</Badge> : <Badge tone="warning">Draining</Badge>)}
    </>
  )
}

interface PartitionsProps {
  readonly chain: Chain
  readonly isTable: boolean
  readonly namesTopics: boolean
  readonly isFiltered: boolean
}

function Partitions({ chain, isTable, namesTopics, isFiltered }: PartitionsProps) {
  const { partitions, nodes, total, skipped, previous, next } = chain
  if (total === 0 && isFiltered) return <Empty icon="search" title="No partition matches" />
  if (total === 0) {
    return (
      <Empty icon="chain" title="No topics yet" action={<a href={href([])}>Send a first record</a>}>
        Each partition will appear here as a row of segments.
      </Empty>
    )
  }
  const isUp = (id: number) => nodes.some(node => node.id === id && node.up)
  const View = isTable ? SegmentTable : Picture
  const turnTo = (after: string | null) => (after === null ? null : () => setQuery({ after }, { push: true }))
  return (
    <>
      <View partitions={partitions} isUp={isUp} namesTopics={namesTopics} />
      {!isTable && (
        <Key hasStore={partitions.some(({ segments }) => segments.some(({ place }) => place === 'store'))} />
      )}
      {partitions.length < total && (
        <Pager onPrevious={turnTo(previous)} onNext={turnTo(next)}>
          Partitions {count(Math.min(skipped + 1, total))}–{count(skipped + partitions.length)} of {count(total)}
        </Pager>
      )}
    </>
  )
}

interface SegmentRow {
  readonly partition: ChainPartition
  readonly segment: ChainSegment
}

function SegmentTable({ partitions, isUp, namesTopics }: PictureProps) {
  const rows = partitions.flatMap(partition => partition.segments.map(segment => ({ partition, segment })).reverse())
  const older = partitions.reduce((sum, one) => sum + one.older.segments, 0)
  const columns: Column<SegmentRow>[] = [
    {
      id: 'partition',
      label: 'Partition',
      cell: ({ partition: { topic, partition } }) => (
        <a href={href(['topics', topic, 'chain'], { view: 'table', partition })}>
          <Text value={namesTopics ? `${topic}-${partition}` : `Partition ${partition}`} />
        </a>
      ),
    },
    { id: 'offsets', label: 'Offsets', numeric: true, cell: row => offsetsText(row.partition, row.segment) },
    {
      id: 'size',
      label: 'Size',
      numeric: true,
      cell: row => bytes(row.segment.bytes),
      sortBy: row => row.segment.bytes,
    },
    {
      id: 'writer',
      label: 'Writer',
      cell: row => <NodeChip id={row.segment.writer} />,
      sortBy: row => row.segment.writer,
    },
    { id: 'replicas', label: 'Replicas', cell: row => <Replicas ids={row.segment.replicas} isUp={isUp} /> },
    { id: 'state', label: 'State', cell: row => <span class="nowrap">{stateText(row.partition, row.segment)}</span> },
    { id: 'place', label: 'Place', cell: row => <span class="nowrap">{placeNames[row.segment.place]}</span> },
    {
      id: 'opened',
      label: 'Opened',
      numeric: true,
      cell: row => dateTime(row.segment.createdAtMs),
      sortBy: row => row.segment.createdAtMs,
    },
  ]
  return (
    <>
      <Table
        label="Segments"
        urlPrefix=""
        columns={columns}
        rows={rows}
        rowKey={({ partition, segment }) => `${partition.topic}-${partition.partition}-${segment.id}`}
      />
      {older > 0 && (
        <p class="muted small">
          Not listed: {plural(older, 'older segment')}.
          {partitions.length > 1 && ' Select a partition to see more of it.'}
        </p>
      )}
    </>
  )
}
