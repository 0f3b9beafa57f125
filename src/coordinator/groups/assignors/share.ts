/**
 * The assignor of share groups, which Kafka calls `simple`. Every partition gets a member, and every member gets a
 * partition if its topics have any. Partitions are first divided as by `uniform`. Each member that is left without one
 * then shares a partition, so that the partitions' member counts are as equal as the subscriptions allow. Both steps
 * are sticky.
 */
import { type Assignment, type Assignor, type AssignorMember, compareText } from './assignor.ts'
import { balance, unplaced } from './balance.ts'
import { uniformAssignor } from './uniform.ts'

export const shareAssignor: Assignor = (members, partitionCounts) => {
  const targets = uniformAssignor(members, partitionCounts)
  const countOf = (topic: string) => partitionCounts.get(topic) ?? 0
  const loadOf = ({ memberId }: AssignorMember) =>
    [...targets.get(memberId)!.values()].reduce((sum, { size }) => sum + size, 0)
  // A member with one partition may have to move too. No member with more has a partition that an idle one could take.
  const sharers = members
    .filter(member => loadOf(member) <= 1)
    .sort((a, b) => compareText(a.memberId, b.memberId))
    .map(member => ({ member, topics: [...new Set(member.topics)].filter(topic => countOf(topic) > 0).sort() }))
    .filter(({ topics }) => topics.length > 0)
  if (sharers.every(({ member }) => loadOf(member) === 1)) return targets
  const heldBy = (member: AssignorMember) => (loadOf(member) === 1 ? targets.get(member.memberId)! : member.previous)

  // For `balance`, the partitions are now the bins and the members are the items.
  const partitions: { readonly topic: string; readonly partition: number }[] = []
  const binsByTopic = new Map<string, number[]>()
  for (const topic of new Set(sharers.flatMap(({ topics }) => topics))) {
    const bins = Array.from({ length: countOf(topic) }, (_, partition) => partitions.push({ topic, partition }) - 1)
    binsByTopic.set(topic, bins)
  }
  const pools = [...Map.groupBy(sharers, ({ topics }) => JSON.stringify(topics)).values()]
  const { placements } = balance(
    partitions.length,
    pools.map(alike => ({
      bins: alike[0]!.topics.flatMap(topic => binsByTopic.get(topic)!),
      items: alike.map(({ member, topics }) => previousBin(heldBy(member), topics, binsByTopic)),
    })),
  )
  pools.forEach((alike, pool) => {
    alike.forEach(({ member }, item) => {
      const { topic, partition } = partitions[placements[pool]![item]!]!
      targets.set(member.memberId, new Map([[topic, new Set([partition])]]))
    })
  })
  return targets
}

function previousBin(
  previous: Assignment,
  topics: readonly string[],
  binsByTopic: ReadonlyMap<string, readonly number[]>,
): number {
  const bins = topics.flatMap(topic =>
    [...(previous.get(topic) ?? [])].flatMap(one => binsByTopic.get(topic)![one] ?? []),
  )
  return bins.length === 0 ? unplaced : bins.reduce((a, b) => Math.min(a, b))
}
