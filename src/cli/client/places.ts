/** Resolves a target, such as the end or a time, to an offset in each partition of a topic. */

import { type OffsetRange, targetOffset } from '../../services/gateway/admin/target-offset.ts'
import type { Target } from '../../services/gateway/admin/types.ts'
import type { OffsetSpec } from '../terminal/values.ts'
import { type ClusterConnection, partitionsOf, type TopicFacts } from './connection.ts'

type Ranges = ReadonlyMap<number, OffsetRange>

/** Returns one offset per partition. A time after the last record resolves to the end offset. */
export function offsetsOf(
  cluster: ClusterConnection,
  topic: TopicFacts,
  ranges: Ranges,
  spec: OffsetSpec,
): Promise<ReadonlyMap<number, number>> {
  return targetOffsets(cluster, topic, ranges, targetOf(spec), partition => ranges.get(partition)?.end ?? 0)
}

function targetOf(spec: OffsetSpec): Target {
  if (spec.at === 'offset') return { to: 'offset', value: spec.offset }
  if (spec.at === 'time') return { to: 'time', value: spec.timestampMs }
  if (spec.at === 'last') return { to: 'shift', value: -spec.count }
  return { to: spec.at === 'end' ? 'latest' : 'earliest' }
}

/** A shift counts from each partition's position, and leaves out the partitions that have none. */
export async function targetOffsets(
  cluster: ClusterConnection,
  topic: TopicFacts,
  ranges: Ranges,
  target: Target,
  positionOf: (partition: number) => number | undefined,
): Promise<ReadonlyMap<number, number>> {
  const byTime = target.to === 'time' ? await offsetsByTime(cluster, topic, target.value) : null
  return new Map(
    topic.partitions.flatMap(({ partition }) => {
      const { start, end } = ranges.get(partition) ?? { start: 0, end: 0 }
      const offset = targetOffset(target, {
        start,
        end,
        timed: byTime?.get(partition),
        position: positionOf(partition),
      })
      return offset === null ? [] : [[partition, offset] as const]
    }),
  )
}

async function offsetsByTime(cluster: ClusterConnection, topic: TopicFacts, at: number): Promise<Map<number, number>> {
  const responses = await cluster.offsets(partitionsOf(topic), at)
  return new Map(responses.map(({ partition, offset }) => [partition, offset]))
}
