/** The cluster screen: nodes, under-replicated partitions, the timeline, and the cost of the object store. */
import { useState } from 'preact/hooks'
import type { AffectedPartition, Cluster, Listeners, Nodes } from '../../server/http/cluster/types.ts'
import { Replicas } from '../chain/picture.tsx'
import { Timeline } from '../chain/timeline.tsx'
import { bytes, count, plural, sentence } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { href } from '../core/router.ts'
import { HealthCard } from '../overview/health.tsx'
import { Badge, Meter, NodeChip } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { Card, Page } from '../ui/page.tsx'
import { Loaded } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'
import { AddNodeDialog, NodeCard, removeCommand } from './nodes.tsx'
import { StoreCostCard } from './store-cost.tsx'

export function ClusterScreen() {
  const cluster = useApi<Cluster>('cluster', { everyMs: 2_000 })
  const { data } = cluster
  const [isAdding, setAdding] = useState(false)
  const reports = useApi<Nodes>(data ? 'cluster/nodes' : null, { everyMs: 3_000 }).data
  const listeners = useApi<Listeners>(data ? 'listeners' : null).data
  return (
    <Page
      title="Cluster"
      actions={
        data && (
          <Button icon="plus" onClick={() => setAdding(true)}>
            Add a node
          </Button>
        )
      }
      badges={reports?.stateless && <Badge tone="info">Stateless</Badge>}
      subtitle={
        data && (
          <>
            Cluster id <code>{data.clusterId}</code>, feature level {data.featureLevel}
            {data.nodes.length > 1 && `, as node ${data.node} sees it`}. Counts of partitions include internal topics.
          </>
        )
      }
    >
      <Loaded from={cluster}>{view => <Members cluster={view} reports={reports} listeners={listeners} />}</Loaded>
      <div class="columns cluster-columns">
        <Timeline eventsMax={30} />
        {data && <StoreCostCard />}
      </div>
      {isAdding && (
        <AddNodeDialog isAlone={data?.nodes.length === 1} listeners={listeners} onClose={() => setAdding(false)} />
      )}
    </Page>
  )
}

interface MembersProps {
  readonly cluster: Cluster
  readonly reports: Nodes | undefined
  readonly listeners: Listeners | undefined
}

function Members({ cluster, reports, listeners }: MembersProps) {
  const { nodes, drains, notes, affected } = cluster
  return (
    <>
      <HealthCard {...cluster} notes={notes.filter(({ code }) => code !== 'DRAINING')} nodeCount={nodes.length} />
      <div class="columns cluster-nodes">
        {nodes.map(node => (
          <NodeCard
            key={node.id}
            node={node}
            facts={reports?.nodes.find(({ id }) => id === node.id)?.facts}
            drain={drains.find(drain => drain.node === node.id)}
            removal={removeCommand(node.id, nodes, listeners)}
            isAlone={nodes.length === 1}
            isStateless={reports?.stateless === true}
          />
        ))}
      </div>
      {affected.length + cluster.partitions.underReplicated > 0 && <Repair {...cluster} />}
    </>
  )
}

function Repair({ partitions: { total, underReplicated }, missingBytes, affected }: Cluster) {
  const whole = `${count(total - underReplicated)} of ${plural(total, 'partition')} have all their replicas`
  const text = `${whole}${missingBytes > 0 ? `; ${bytes(missingBytes)} to copy` : ''}.`
  const columns: Column<AffectedPartition>[] = [
    {
      id: 'partition',
      label: 'Partition',
      cell: ({ topic, partition, unreadable }) => (
        <>
          <a href={href(['topics', topic, 'chain'], { partition })}>
            <Text value={`${topic}-${partition}`} />
          </a>{' '}
          {unreadable && <Badge tone="bad">Cannot be read</Badge>}
        </>
      ),
    },
    { id: 'leader', label: 'Leader', cell: row => <NodeChip id={row.leader} /> },
    {
      id: 'replicas',
      label: 'Replicas',
      cell: row => (
        <Replicas ids={row.replicas.toSorted((a, b) => a - b)} isUp={id => row.inSyncReplicas.includes(id)} />
      ),
    },
    {
      id: 'bytes',
      label: 'To copy',
      numeric: true,
      cell: row => bytes(row.missingBytes),
      sortBy: row => row.missingBytes,
    },
    { id: 'why', label: 'Why', grow: true, cell: row => <Text value={sentence(row.why)} multiline /> },
  ]
  return (
    <Card
      flush
      title={`${affected[0]?.unreadable ? 'Unreadable and under' : 'Under'}-replicated partitions`}
      subtitle={text}
      actions={
        <span class="repair-meter">
          <Meter value={1 - underReplicated / total} tone="good" label={whole} />
        </span>
      }
    >
      <Table
        label="Under-replicated partitions"
        urlPrefix=""
        pageSize={8}
        columns={columns}
        rows={affected}
        rowKey={row => `${row.topic}-${row.partition}`}
      />
      {affected.length < underReplicated && <p class="muted small">Only the first {affected.length} are listed.</p>}
    </Card>
  )
}
