/** Looks up where partitions of either cluster of a link begin or end, by the cluster's metadata. */
import type { PartitionCopy } from './partition-copy.ts'
import { type ClusterMetadata, messageOf, type RemoteCluster } from './remote-cluster.ts'

export interface Place {
  readonly topic: string
  readonly partition: number
}

export type TopicsByName = ReadonlyMap<string, ClusterMetadata['topics'][number]>

export const nameOf = ({ topic, partition }: Place): string => `${topic}-${partition}`

export const topicsIn = ({ topics }: ClusterMetadata): TopicsByName => new Map(topics.map(one => [one.name ?? '', one]))

export function leaderOf(topics: TopicsByName, { topic, partition }: Place) {
  const found = topics.get(topic)?.partitions.find(one => one.partitionIndex === partition)
  return found ?? { leaderId: -1, leaderEpoch: -1 }
}

/** By `nameOf`, each partition's offset or why it is unknown. `timestamp` is one of `listOffsetsTimes`. */
export async function offsetsOf(
  cluster: RemoteCluster,
  known: TopicsByName,
  places: readonly Place[],
  timestamp: number,
  isolationLevel: number,
): Promise<Map<string, number | string>> {
  const led = places.map(place => {
    const { leaderId, leaderEpoch } = leaderOf(known, place)
    return { topic: place.topic, partition: place.partition, leader: leaderId, epoch: leaderEpoch }
  })
  const results = await cluster.router.offsets(led, timestamp, { isolationLevel })
  return new Map(results.map((one, at) => [nameOf(places[at]!), typeof one === 'number' ? one : messageOf(one.error)]))
}

/** The same for the source of a copier. It leaves out the partitions with an error, and rejects if a request fails. */
export async function sourceOffsets(
  source: RemoteCluster,
  copies: readonly PartitionCopy[],
  timestamp: number,
): Promise<Map<PartitionCopy, number>> {
  const led = copies.map(({ topic, index, sourceLeader, sourceEpoch }) => {
    return { topic: topic.name, partition: index, leader: sourceLeader, epoch: sourceEpoch }
  })
  const offsets = new Map<PartitionCopy, number>()
  for (const [at, result] of (await source.router.offsets(led, timestamp)).entries()) {
    if (typeof result === 'number') offsets.set(copies[at]!, result)
    else if (!result.isRefused) throw result.error
  }
  return offsets
}
