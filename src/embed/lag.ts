/** Computes a group's lag: the distance from its committed offsets to the ends of the partitions. */
import type { Offset } from '../base/ids.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import { lagIn } from '../services/gateway/lag.ts'
import { orThrow } from './failure.ts'

/**
 * The lag in records, summed over all partitions of `topics`, or by default of all topics for which the group has
 * offsets. A partition without a committed offset counts from its log start offset. Null if the group has committed
 * nothing, or nothing for one of the named topics.
 */
export async function lagOf(
  gateway: Gateway,
  groupId: string,
  topics: readonly string[] | null,
): Promise<number | null> {
  let lag: number | null = null
  for (const name of topics ?? gateway.topics().flatMap(({ name, internal }) => (internal ? [] : [name]))) {
    const { offsets } = orThrow(await gateway.committed(groupId, name))
    if (offsets.every(offset => offset === null)) {
      if (topics !== null) return null
      continue
    }
    const { topic } = orThrow(gateway.topic(name))
    for (const partition of topic.partitions) {
      const marks = orThrow(await gateway.marks(topic, partition))
      const from = offsets[partition.index] ?? marks.logStartOffset
      const next = from < marks.highWatermark ? await afterGap(gateway, name, partition.index, from) : from
      lag = (lag ?? 0) + lagIn(marks, next, 'withDeleted')
    }
  }
  return lag
}

/** Skips the offsets without records at `from`. A reset leaves such gaps, and a consumer commits nothing for them. */
async function afterGap(gateway: Gateway, topic: string, partition: number, from: Offset): Promise<Offset> {
  for (let next = from; ; ) {
    const read = await gateway.read({ topic, partition, from: next, bytesMax: 1, recordsMax: 1 })
    if (read.error !== 'NONE' || read.records.length > 0 || read.next <= next) return next
    next = read.next
  }
}
