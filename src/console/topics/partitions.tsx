/** A topic's partitions: leaders, replicas, offsets and sizes. */
import type { PartitionSummaries, PartitionSummary } from '../../services/gateway/admin/types.ts'
import { apiPath } from '../core/api.ts'
import { bytes } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { Badge, NodeChip } from '../ui/badge.tsx'
import { Figure } from '../ui/figure.tsx'
import { LogBar, longestOf } from '../ui/lag.tsx'
import { everyMs, Pages, usePage } from '../ui/listing.tsx'
import { Card } from '../ui/page.tsx'
import { Loaded } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'

export function PartitionsTab({ topic }: { readonly topic: string }) {
  const loading = useApi<PartitionSummaries>(apiPath(['topics', topic, 'partitions'], usePage()), {
    everyMs,
    keep: true,
  })
  return (
    <Loaded from={loading}>
      {({ partitions, total, replicationFactor }) => (
        <Card flush>
          <Table
            label="Partitions"
            columns={columnsFor(longestOf(partitions), replicationFactor)}
            rows={partitions}
            rowKey={row => row.partition}
          />
          <Pages total={total} />
        </Card>
      )}
    </Loaded>
  )
}

const columnsFor = (longest: number, factor: number | null): Column<PartitionSummary>[] => [
  { id: 'partition', label: 'Partition', cell: ({ partition }) => partition },
  {
    id: 'leader',
    label: 'Leader',
    cell: ({ leader }) => (leader === null ? <Badge tone="bad">none</Badge> : <NodeChip id={leader} />),
  },
  { id: 'replicas', label: 'Replicas', cell: row => <Replicas of={row} factor={factor} /> },
  {
    id: 'log',
    label: 'Records',
    grow: true,
    wideOnly: true,
    cell: row => <LogBar {...row} offset={null} longest={longest} />,
  },
  { id: 'start', label: 'Start', numeric: true, wideOnly: true, cell: ({ start }) => <Figure value={start} /> },
  { id: 'end', label: 'End', numeric: true, cell: ({ end }) => <Figure value={end} /> },
  { id: 'bytes', label: 'Size', numeric: true, cell: row => <Figure value={row.bytes} as={bytes} /> },
]

function Replicas({ of: { replicas, inSyncReplicas }, factor }: { of: PartitionSummary; factor: number | null }) {
  if (factor === null) return <span class="muted nowrap">object store</span>
  return (
    <span class="nowrap">
      {replicas.map(id => (
        <NodeChip key={id} id={id} hollow={!inSyncReplicas.includes(id)} />
      ))}{' '}
      {inSyncReplicas.length < factor && (
        <Badge tone="warning">
          {inSyncReplicas.length} of {factor} in sync
        </Badge>
      )}
    </span>
  )
}
