/**
 * Offset ranges of partitions and sizes of topics, as reported by the partition leaders. Both are unknown if the leader
 * does not respond.
 */
import { topicIdText } from '../../../base/ids.ts'
import type { PartitionApi, Storage, Topic } from '../../../engine/api/storage.ts'
import { isKnown, type PartitionView } from '../leader-offsets.ts'
import type { BrokerOverview } from '../overview.ts'
import type { PartitionSummary, TopicSize } from './types.ts'

export interface ExtentDeps {
  readonly overview: BrokerOverview
  readonly node: Pick<Storage, 'nodeId' | 'isLeased'>
}

/** The leader's view of each partition. Omits partitions whose leader is missing or did not respond. */
export type Extents = ReadonlyMap<PartitionApi, PartitionView>

export async function extentsOf({ overview, node }: ExtentDeps, partitions: readonly PartitionApi[]): Promise<Extents> {
  const views = await overview.partitions(partitions)
  const extents = new Map<PartitionApi, PartitionView>()
  for (const [i, partition] of partitions.entries()) {
    const view = views[i] ?? partition
    if (isKnown(node, partition, view)) extents.set(partition, view)
  }
  return extents
}

export function sizeOf(topic: Topic, extents: Extents): TopicSize {
  const { name, internal, partitions, replicationFactor, settings } = topic
  const known = partitions.flatMap(partition => extents.get(partition) ?? [])
  const sum = (of: (view: PartitionView) => number) => (known.length < partitions.length ? null : sumOf(known.map(of)))
  return {
    name,
    id: topicIdText(topic.id),
    internal,
    partitions: partitions.length,
    replicationFactor,
    compacted: settings.compacts,
    diskless: settings.flush === 'store',
    tiered: settings.isTiered,
    records: sum(({ highWatermark, logStartOffset }) => highWatermark - logStartOffset),
    bytes: sum(bytesOf),
    unavailable: partitions.length - known.length,
  }
}

export function summaryOf(partition: PartitionApi, extents: Extents): PartitionSummary {
  const { index, leader, replicas, inSyncReplicas } = partition
  const view = extents.get(partition)
  return {
    partition: index,
    leader: leader < 0 ? null : leader,
    replicas,
    inSyncReplicas,
    start: view?.logStartOffset ?? null,
    end: view?.highWatermark ?? null,
    bytes: view === undefined ? null : bytesOf(view),
  }
}

/** Returns the sum, or null if any figure is null. */
export function sumOf(figures: readonly (number | null)[]): number | null {
  return figures.reduce<number | null>((sum, one) => (sum === null || one === null ? null : sum + one), 0)
}

/**
 * Returns the partition's size as the sum over its retained segments in the metadata. The leader's disk usage would
 * omit segments that are on other nodes or in the object store.
 */
function bytesOf(view: PartitionView): number {
  const [newest] = view.segments(1)
  return view.sealedBytes + (newest?.end === null ? newest.bytes : 0)
}
