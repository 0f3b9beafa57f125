/**
 * Measures the lag, in records, of the consumer groups that this node coordinates. It reads no records and sends one
 * request to each leader.
 */

import { type NodeId, noTopicId, type TopicId } from '../../base/ids.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { GroupCoordinator } from '../../coordinator/groups/coordinator.ts'
import type { PartitionApi, Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { Turns } from '../../io/turns.ts'
import { lagIn } from '../gateway/lag.ts'
import { isCurrentLeader } from '../gateway/leader-offsets.ts'
import type { GroupLag } from './ring.ts'

/** If a node has more committed offsets than this, its lag is reported as unknown. */
const offsetsMax = 100_000

export interface LagDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly groups: Pick<GroupCoordinator, 'list' | 'firstOffsets'>
  /** Requests the partitions' offset ranges from their leader. Returns null if the leader does not respond. */
  readonly askEnds: (leader: NodeId, partitions: readonly PartitionApi[]) => Promise<readonly LogRange[] | null>
}

export interface LogRange {
  readonly start: number
  readonly end: number
}

interface Position {
  readonly groupId: string
  readonly partition: PartitionApi
  readonly offset: number
}

/** Returns the nonzero lags by group and topic, or null if any part of the lag is unknown. */
export async function measureLag(deps: LagDeps): Promise<GroupLag[] | null> {
  const positions = await positionsOf(deps)
  const ends = positions === null ? null : await endsOf(deps, new Set(positions.map(({ partition }) => partition)))
  if (positions === null || ends === null) return null
  const lags: { groupId: string; topicId: TopicId; records: number }[] = []
  for (const { groupId, partition, offset } of positions) {
    const { start, end } = ends.get(partition) as LogRange
    const records = lagIn({ logStartOffset: start, highWatermark: end }, offset, 'withoutDeleted')
    if (records === 0) continue
    const last = lags.at(-1)
    if (last?.groupId === groupId && last.topicId === partition.topicId) last.records += records
    else lags.push({ groupId, topicId: partition.topicId, records })
  }
  return lags
}

export function rangeHere(
  storage: Pick<Storage, 'nodeId' | 'isLeased'>,
  partition: PartitionApi | undefined,
): LogRange {
  const leads = partition !== undefined && isCurrentLeader(storage, partition)
  return leads ? { start: partition.logStartOffset, end: partition.highWatermark } : { start: -1, end: -1 }
}

/** Returns the committed offsets, ordered by group and topic, or null if they are not all available. */
async function positionsOf({ storage, clock, groups }: LagDeps): Promise<Position[] | null> {
  const offsetsTopic = storage.topicByName(offsetsTopicName)
  if (offsetsTopic === undefined) return []
  // If an offsets topic partition has no leader, no node reports its groups, so the lag would be incomplete.
  if (offsetsTopic.partitions.some(({ leader }) => leader < 0)) return null
  const listed = await groups.list()
  if (listed.error !== 'NONE') return null
  const positions: Position[] = []
  const turns = new Turns(clock)
  for (const { groupId, type } of listed.groups) {
    if (type === 'share') continue
    const committed = await groups.firstOffsets(groupId, () => true, offsetsMax - positions.length)
    if (typeof committed === 'string' || committed.total > committed.offsets.length) return null
    for (const { topic, partition: index, value } of committed.offsets) {
      const partition = storage.topicByName(topic)?.partitions[index]
      const isSame = partition !== undefined && (value.topicId === noTopicId || value.topicId === partition.topicId)
      if (isSame && value.offset >= 0) positions.push({ groupId, partition, offset: value.offset })
    }
    if (turns.isOver(1 + committed.total)) await turns.next()
  }
  return positions
}

async function endsOf({ storage, askEnds }: LagDeps, partitions: ReadonlySet<PartitionApi>) {
  const ends = new Map<PartitionApi, LogRange>()
  const asking = Array.from(
    Map.groupBy(partitions, ({ leader }) => leader),
    async ([leader, led]) => {
      const told = leader === storage.nodeId ? led.map(one => rangeHere(storage, one)) : await askEnds(leader, led)
      for (const [i, range] of told?.entries() ?? []) if (range.end >= 0) ends.set(led[i] as PartitionApi, range)
    },
  )
  await Promise.all(asking)
  return ends.size === partitions.size ? ends : null
}
