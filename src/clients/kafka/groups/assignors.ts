/** How the leader of a classic consumer group assigns partitions. */
import type { TopicPartition } from '../api/types.ts'

export interface Member {
  readonly memberId: string
  readonly groupInstanceId: string | null
  readonly topics: readonly string[]
}

/** kafkajs has a name of its own for round robin. A group chooses it only if a member offers no other. */
export const kafkajsProtocol = 'RoundRobinAssigner'

/** The protocols that a member offers, by its preference. */
export const protocolNames = {
  range: ['range', 'roundrobin', kafkajsProtocol],
  roundrobin: ['roundrobin', kafkajsProtocol, 'range'],
} as const

/** Gives each partition to one of the members that subscribe to its topic, as Java's assignors of these names do. */
export function assign(
  protocol: string | null,
  members: readonly Member[],
  counts: ReadonlyMap<string, number>,
): Map<string, TopicPartition[]> {
  // Static members are sorted by their lasting ids, so that they keep their partitions.
  const nameOf = ({ groupInstanceId, memberId }: Member) =>
    groupInstanceId === null ? `1${memberId}` : `0${groupInstanceId}`
  const sorted = members
    .toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1))
    .map(one => ({ ...one, topics: new Set(one.topics) }))
  const shares = new Map(members.map(({ memberId }) => [memberId, [] as TopicPartition[]]))
  let turn = 0
  for (const topic of [...counts.keys()].sort()) {
    const takers = sorted.filter(({ topics }) => topics.has(topic))
    const count = takers.length === 0 ? 0 : (counts.get(topic) as number)
    if (protocol === 'range') {
      let partition = 0
      takers.forEach(({ memberId }, at) => {
        const end = partition + Math.floor(count / takers.length) + Number(at < count % takers.length)
        for (; partition < end; partition++) shares.get(memberId)?.push({ topic, partition })
      })
      continue
    }
    for (let partition = 0; partition < count; turn++) {
      const { memberId, topics } = sorted[turn % sorted.length]!
      if (topics.has(topic)) shares.get(memberId)?.push({ topic, partition: partition++ })
    }
  }
  return shares
}
