/**
 * The `uniform` assignor. Each partition goes to one member, and the members' partition counts are as equal as their
 * subscriptions allow. A partition moves only to improve that balance. With equal subscriptions, no balanced assignment
 * moves fewer partitions.
 */
import {
  type Assignor,
  type AssignorMember,
  assign,
  compareText,
  emptyTargets,
  subscribersByTopic,
} from './assignor.ts'
import { balance, unplaced } from './balance.ts'

export const uniformAssignor: Assignor = (unsorted, partitionCounts) => {
  const members = unsorted.toSorted((a, b) => compareText(a.memberId, b.memberId))
  const subscribers = subscribersByTopic(members, partitionCounts)
  const owners = previousOwners(members, subscribers, partitionCounts)
  // Pool the topics that have the same subscribers, because their partitions are interchangeable for balancing.
  const pools = [...Map.groupBy(subscribers.keys(), topic => subscribers.get(topic)!.join()).values()]
  const { placements } = balance(
    members.length,
    pools.map(topics => ({ bins: subscribers.get(topics[0]!)!, items: topics.flatMap(topic => owners.get(topic)!) })),
  )
  const targets = emptyTargets(members)
  pools.forEach((topics, pool) => {
    let item = 0
    for (const topic of topics) {
      for (let partition = 0; partition < partitionCounts.get(topic)!; partition++) {
        assign(targets, members[placements[pool]![item++]!]!, topic, partition)
      }
    }
  })
  return targets
}

/**
 * Returns each partition's previous owner, as an index into `members`, by topic. If a partition had several owners, as
 * in share groups, the owner that had the fewest partitions is chosen.
 */
function previousOwners(
  members: readonly AssignorMember[],
  subscribers: ReadonlyMap<string, readonly number[]>,
  partitionCounts: ReadonlyMap<string, number>,
): Map<string, number[]> {
  const sizes = members.map(({ previous }) => [...previous.values()].reduce((sum, { size }) => sum + size, 0))
  const ownersByTopic = new Map<string, number[]>()
  for (const [topic, positions] of subscribers) {
    const owners = new Array<number>(partitionCounts.get(topic)!).fill(unplaced)
    for (const position of positions) {
      for (const partition of members[position]!.previous.get(topic) ?? []) {
        const rival = owners[partition]
        if (rival === unplaced || (rival !== undefined && sizes[position]! < sizes[rival]!))
          owners[partition] = position
      }
    }
    ownersByTopic.set(topic, owners)
  }
  return ownersByTopic
}
