/**
 * The partitions of a group's topics in which it has never committed. They have no lag, because a consumer may start at
 * either end of the log. But one that fails on a partition's first record never commits, so their records are reported.
 */
import type { PartitionApi } from '../../../engine/api/storage.ts'
import { consumerAssignment } from '../../../wire/groups/consumer-protocol.ts'
import type { GroupView } from '../group-view.ts'
import type { BrokerOverview } from '../overview.ts'
import { type Extents, sumOf } from './extents.ts'

export type ByTopic = ReadonlyMap<string, readonly PartitionApi[]>

/**
 * Covers the topics in which the group has an offset or an assignment, and omits those without such a partition. A
 * queue commits no offsets, and a view that left some out cannot tell, so both give none.
 */
export function partitionsWithoutCommit(overview: BrokerOverview, { described, offsets, leftOut }: GroupView): ByTopic {
  const { type = 'classic', protocolType, members } = described
  const found = new Map<string, readonly PartitionApi[]>()
  if (type === 'share' || leftOut > 0) return found
  const consumers = type !== 'classic' || protocolType === 'consumer' ? members : []
  const assigned = consumers.flatMap(({ assignment }) => consumerAssignment(assignment) ?? [])
  const committed = Map.groupBy(offsets, ({ topic }) => topic)
  for (const name of new Set([...committed.keys(), ...assigned.map(({ topic }) => topic)])) {
    const indexes = new Set(committed.get(name)?.map(({ partition }) => partition))
    const others = overview.topic(name)?.partitions.filter(({ index }) => !indexes.has(index)) ?? []
    if (others.length > 0) found.set(name, others)
  }
  return found
}

/** Null if the leader of one of the partitions did not respond. */
export function recordsIn(partitions: readonly PartitionApi[], extents: Extents): number | null {
  const views = partitions.map(partition => extents.get(partition))
  return sumOf(views.map(view => (view === undefined ? null : view.highWatermark - view.logStartOffset)))
}
