/**
 * The assignor of share groups, which Kafka calls `simple`. Every partition gets a member, and every member gets a
 * partition if its topics have any. Partitions are first divided as by `uniform`. Each member that is left without one
 * then shares a partition, so that the partitions' member counts are as equal as the subscriptions allow. Both steps
 * are sticky.
 */
import { type Assignor, type AssignorMember, assign, compareText } from './assignor.ts'
import { balance, unplaced } from './balance.ts'
import { uniformAssignor } from './uniform.ts'

export const shareAssignor: Assignor = (members, partitionCounts) => {
  const targets = uniformAssignor(members, partitionCounts)
  const countOf = (topic: string) => partitionCounts.get(topic) ?? 0
  const idle = members
    .filter(({ memberId }) => targets.get(memberId)!.size === 0)
    .sort((a, b) => compareText(a.memberId, b.memberId))
    .map(member => ({ member, topics: [...new Set(member.topics)].filter(topic => countOf(topic) > 0).sort() }))
    .filter(({ topics }) => topics.length > 0)

  // Give each member without a partition one to share. For `balance`, the partitions are now the bins and the members
  // are the items.
  const partitions: { readonly topic: string; readonly partition: number }[] = []
  const binsByTopic = new Map<string, number[]>()
  for (const topic of new Set(idle.flatMap(({ topics }) => topics))) {
    const bins = Array.from({ length: countOf(topic) }, (_, partition) => partitions.push({ topic, partition }) - 1)
    binsByTopic.set(topic, bins)
  }
  const pools = [...Map.groupBy(idle, ({ topics }) => JSON.stringify(topics)).values()]
  const { placements } = balance(
    partitions.length,
    pools.map(alike => ({
      bins: alike[0]!.topics.flatMap(topic => binsByTopic.get(topic)!),
      items: alike.map(({ member, topics }) => previousBin(member, topics, binsByTopic)),
    })),
  )
  pools.forEach((alike, pool) => {
    alike.forEach(({ member }, item) => {
      const { topic, partition } = partitions[placements[pool]![item]!]!
      assign(targets, member, topic, partition)
    })
  })
  return targets
}

function previousBin(
  { previous }: AssignorMember,
  topics: readonly string[],
  binsByTopic: ReadonlyMap<string, readonly number[]>,
): number {
  const bins = topics.flatMap(topic =>
    [...(previous.get(topic) ?? [])].flatMap(one => binsByTopic.get(topic)![one] ?? []),
  )
  return bins.length === 0 ? unplaced : bins.reduce((a, b) => Math.min(a, b))
}
