/** Shows the cost of the object store. Renders nothing for a cluster without one. */
import type { StoreCost } from '../../server/http/cluster/types.ts'
import { nodesText } from '../chain/words.ts'
import { bytes, compact, duration } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { Card } from '../ui/page.tsx'
import { ProblemNotice } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'

const inDollars = new Intl.NumberFormat('en-US', { style: 'currency', currency: 'USD' })
const dollars = (value: number) => (value > 0 && value < 0.005 ? '< $0.01' : inDollars.format(value))

interface Line {
  readonly name: string
  readonly amount: string
  readonly dollars: number
}

const columns = (title: string, amount: string): Column<Line>[] => [
  { id: 'name', label: title, grow: true, cell: line => <Text value={line.name} clip /> },
  { id: 'amount', label: amount, numeric: true, cell: line => line.amount },
  { id: 'dollars', label: 'A month', numeric: true, cell: line => dollars(line.dollars) },
]

export function StoreCostCard() {
  const { data, problem } = useApi<StoreCost>('cluster/store-cost', { everyMs: 15_000 })
  if (!data?.cost) return problem?.code === 'UNREACHABLE' ? null : <ProblemNotice problem={problem} />
  const { storage, topics, measuredSeconds, uncountedNodes, ...cost } = data.cost
  const requests = (['put', 'get', 'list'] as const).map(name => {
    return { ...cost[name], name: `${name.toUpperCase()} requests`, amount: compact(cost[name].count) }
  })
  const lines = [{ ...storage, name: 'Storage', amount: bytes(storage.bytes) }, ...requests]
  const ofTopics = topics.map(topic => ({ ...topic, amount: bytes(topic.bytes) }))
  return (
    <Card
      flush
      title="Cost of the object store"
      subtitle={`About ${dollars(cost.dollars).replace('< ', '')} a month at the present load`}
    >
      <Table label="Cost by kind" columns={columns('Kind', 'Amount')} rows={lines} rowKey={line => line.name} />
      {topics.length > 0 && (
        <Table label="Cost by topic" columns={columns('Topic', 'Stored')} rows={ofTopics} rowKey={line => line.name} />
      )}
      <p class="muted small">
        Requests are projected from the last {duration(measuredSeconds * 1000)}
        {measuredSeconds < 600 && ', so the figure is still rough'}. Those for metadata and journals belong to no topic.
        Prices are from <code>tidelog.store.prices</code>.
        {uncountedNodes.length > 0 && ` The requests of ${nodesText(uncountedNodes)} are not known, and not included.`}
      </p>
    </Card>
  )
}
