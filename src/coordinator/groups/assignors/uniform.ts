/**
 * The `uniform` assignor: each partition has one member, members have as equal numbers of partitions as their subscriptions allow, and
 * a partition moves only to improve that balance. With equal subscriptions, no balanced assignment moves fewer partitions.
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
  // The partitions of topics with the same subscribers are interchangeable.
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

/** By topic and partition, the position of a subscriber that had it. Of several, as in share groups, the one that had fewest. */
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
