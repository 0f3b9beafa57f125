/** Looks up where partitions of the source begin or end. */
import { apis } from '../wire/api-keys.ts'
import type { PartitionCopy } from './partition-copy.ts'
import type { RemoteCluster } from './remote-cluster.ts'

export const byTopic = (partitions: Iterable<PartitionCopy>) => [...Map.groupBy(partitions, ({ topic }) => topic)]

/** `timestamp` is one of `listOffsetsTimes`. Leaves out the partitions for which the source returns an error. */
export async function sourceOffsets(
  source: RemoteCluster,
  partitions: readonly PartitionCopy[],
  timestamp: number,
): Promise<Map<PartitionCopy, number>> {
  const offsets = new Map<PartitionCopy, number>()
  const askLeader = async ([leader, led]: [number, PartitionCopy[]]) => {
    const topics = byTopic(led).map(([{ name }, some]) => ({
      name,
      partitions: some.map(one => ({ partitionIndex: one.index, currentLeaderEpoch: one.sourceEpoch, timestamp })),
    }))
    const byName = new Map(led.map(one => [one.name, one]))
    const response = await source.ask(leader, apis.listOffsets, { replicaId: -1, topics }, 7)
    for (const topic of response.topics) {
      for (const { partitionIndex, errorCode, offset } of topic.partitions) {
        const partition = byName.get(`${topic.name}-${partitionIndex}`)
        if (partition !== undefined && errorCode === 0 && offset >= 0) offsets.set(partition, offset)
      }
    }
  }
  await Promise.all(
    Array.from(
      Map.groupBy(partitions, ({ sourceLeader }) => sourceLeader),
      askLeader,
    ),
  )
  return offsets
}
