/** The partitions of a group's topics that have records, but no committed offset. Its lag leaves them out. */
import type { ClusterConnection } from '../client/connection.ts'
import { attempt } from '../terminal/failure.ts'
import { tableOf } from '../terminal/output.ts'
import type { GroupFacts } from './describe.ts'

export interface WithoutCommit {
  readonly topic: string
  readonly partition: number
  /** Null if the partition has no leader. */
  readonly records: number | null
}

export async function withoutCommitOf(
  cluster: ClusterConnection,
  { id, type, members }: GroupFacts,
  committed: readonly { readonly topic: string; readonly partition: number }[],
): Promise<WithoutCommit[]> {
  if (type === 'share') return []
  const used = [...committed, ...members.flatMap(({ assignment }) => assignment ?? [])]
  const known = new Set(committed.map(({ topic, partition }) => `${topic}/${partition}`))
  const topics = await cluster.topics([...new Set(used.map(({ topic }) => topic))])
  const asking = topics.map(async topic => {
    const others = topic.partitions.filter(({ partition }) => !known.has(`${topic.name}/${partition}`))
    const led = others.filter(({ leader }) => leader >= 0)
    const ranges = led.length === 0 ? null : await cluster.ranges({ ...topic, partitions: led })
    return others.map(({ partition }) => {
      const range = ranges?.get(partition)
      return { topic: topic.name, partition, records: range === undefined ? null : range.end - range.start }
    })
  })
  const all = await attempt(`read the lag of group ${id}`, () => Promise.all(asking))
  return all.flat().filter(({ records }) => records !== 0)
}

export function withoutCommitTable(partitions: readonly WithoutCommit[]): string {
  if (partitions.length === 0) return ''
  const table = tableOf<WithoutCommit>(
    [
      { title: 'topic', of: row => row.topic },
      { title: 'partition', of: row => row.partition, right: true },
      { title: 'records without a commit', of: row => row.records, right: true },
    ],
    partitions,
  )
  return `\n${table}`
}
