/** Computes a group's lag: the distance from its committed offsets to the ends of the partitions. */
import type { Offset } from '../base/ids.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import { describeGroup } from '../services/gateway/group-view.ts'
import { lagIn } from '../services/gateway/lag.ts'
import { consumerAssignment } from '../wire/groups/consumer-protocol.ts'
import type { ConsumerStarts } from './consumer-starts.ts'
import { orThrow } from './failure.ts'

const uncommitted = 'has not committed anything'

/**
 * The lag in records, summed over all partitions of `topics`. By default, it covers the assigned partitions and all topics
 * for which the group has offsets. A partition without a committed offset counts from where its consumer began, or else
 * from its log start offset. If the lag is not known yet, the result is the rest of a sentence about the group.
 */
export async function lagOf(
  gateway: Gateway,
  starts: ConsumerStarts,
  groupId: string,
  topics: readonly string[] | null,
): Promise<number | string> {
  const group = await gateway.withContext('waitForLag', context => describeGroup(context, groupId))
  const members = 'members' in group ? group.members.filter(({ memberId }) => !starts.isGone(memberId)) : []
  // During a rebalance, the assignments are unknown.
  const isRebalancing = 'state' in group && group.state !== 'Stable' && members.length === group.members.length
  if (topics === null && isRebalancing && members.length > 0) return 'is rebalancing'
  const readers = new Map<string, (typeof members)[number]>()
  for (const member of members)
    for (const { topic, partitions } of consumerAssignment(member.assignment) ?? [])
      for (const partition of partitions) readers.set(`${topic}-${partition}`, member)
  let lag = 0
  let hasCommitted = false
  for (const name of topics ?? gateway.topics().flatMap(({ name, internal }) => (internal ? [] : [name]))) {
    // The application may still create it.
    if ((await gateway.find(name)).error === 'UNKNOWN_TOPIC_OR_PARTITION') return `has no topic ${name} to read`
    const { offsets } = orThrow(await gateway.committed(groupId, name))
    const hasOffsets = offsets.some(offset => offset !== null)
    if (!hasOffsets && topics !== null) return uncommitted
    hasCommitted ||= hasOffsets
    const { topic } = orThrow(gateway.topic(name))
    for (const partition of topic.partitions) {
      const { index } = partition
      const reader = readers.get(`${name}-${index}`)
      if (!hasOffsets && reader === undefined) continue
      const marks = orThrow(await gateway.marks(topic, partition))
      const began = reader && starts.startOf(reader, topic, index)
      const from = offsets[index] ?? began ?? marks.logStartOffset
      const next = from < marks.highWatermark ? await afterGap(gateway, name, index, from) : from
      lag += lagIn(marks, next, 'withDeleted')
    }
  }
  return hasCommitted ? lag : uncommitted
}

/** Skips the offsets without records at `from`. A reset leaves such gaps, and a consumer commits nothing for them. */
async function afterGap(gateway: Gateway, topic: string, partition: number, from: Offset): Promise<Offset> {
  for (let next = from; ; ) {
    const read = await gateway.read({ topic, partition, from: next, bytesMax: 1, recordsMax: 1 })
    if (read.error !== 'NONE' || read.records.length > 0 || read.next <= next) return next
    next = read.next
  }
}
