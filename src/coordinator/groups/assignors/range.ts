/**
 * The `range` assignor. Each topic is cut into consecutive ranges, one for each subscriber, so topics with the same subscribers and
 * partition count are co-partitioned. As in Kafka, it ignores the previous assignment. Static members come first, in order of instance
 * id, so one that restarts under another member id keeps its ranges.
 */
import {
  type Assignor,
  type AssignorMember,
  assign,
  compareText,
  emptyTargets,
  subscribersByTopic,
} from './assignor.ts'

export const rangeAssignor: Assignor = (unsorted, partitionCounts) => {
  const members = unsorted.toSorted(compareMembers)
  const targets = emptyTargets(members)
  for (const [topic, subscribers] of subscribersByTopic(members, partitionCounts)) {
    const count = partitionCounts.get(topic)!
    const each = Math.floor(count / subscribers.length)
    const surplus = count % subscribers.length
    for (let rank = 0, partition = 0; partition < count; rank++) {
      const end = partition + each + (rank < surplus ? 1 : 0)
      while (partition < end) assign(targets, members[subscribers[rank]!]!, topic, partition++)
    }
  }
  return targets
}

function compareMembers(a: AssignorMember, b: AssignorMember): number {
  const isDynamic = ({ instanceId }: AssignorMember) => Number(typeof instanceId !== 'string')
  return isDynamic(a) - isDynamic(b) || compareText(a.instanceId ?? a.memberId, b.instanceId ?? b.memberId)
}
