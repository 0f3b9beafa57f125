/** Looks up where partitions of either cluster of a link begin or end, by the cluster's metadata. */
import { apis } from '../wire/api-keys.ts'
import { type ClusterMetadata, errorText, messageOf, type RemoteCluster } from './remote-cluster.ts'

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
  const found = new Map<string, number | string>(places.map(one => [nameOf(one), 'it has no leader']))
  const askLeader = async ([leader, led]: [number, Place[]]) => {
    if (leader < 0) return
    const topics = [...Map.groupBy(led, ({ topic }) => topic)].map(([name, some]) => ({
      name,
      partitions: some.map(one => ({
        partitionIndex: one.partition,
        currentLeaderEpoch: leaderOf(known, one).leaderEpoch,
        timestamp,
      })),
    }))
    const response = await cluster
      .ask(leader, apis.listOffsets, { replicaId: -1, isolationLevel, topics }, 7)
      .catch(messageOf)
    if (typeof response === 'string') for (const one of led) found.set(nameOf(one), response)
    else {
      for (const { name, partitions } of response.topics)
        for (const one of partitions)
          found.set(
            `${name}-${one.partitionIndex}`,
            one.errorCode === 0 && one.offset >= 0 ? one.offset : errorText(one),
          )
    }
  }
  await Promise.all([...Map.groupBy(places, one => leaderOf(known, one).leaderId)].map(askLeader))
  return found
}
