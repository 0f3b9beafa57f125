/** Looks up where partitions of either cluster of a link begin or end, by the cluster's metadata. */
import { apis } from '../wire/api-keys.ts'
import type { Draft } from '../wire/messages/schema.ts'
import { askLeaders } from '../wire/routing.ts'
import type { PartitionCopy } from './partition-copy.ts'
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
  const led = places.map(place => {
    const { leaderId, leaderEpoch } = leaderOf(known, place)
    return { topic: place.topic, partition: place.partition, leader: leaderId, leaderEpoch }
  })
  const asked = led.filter(({ leader }) => leader >= 0)
  const parts = await askLeaders(asked, { ...listOffsets(cluster, timestamp, isolationLevel), onFailure: messageOf })
  return new Map(
    led.map(one => {
      const part = parts.get(one) ?? 'it has no leader'
      return [nameOf(one), typeof part === 'string' ? part : hasOffset(part) ? part.offset : errorText(part)]
    }),
  )
}

/** The same for the source of a copier. It leaves out the partitions with an error, and rejects if a request fails. */
export async function sourceOffsets(
  source: RemoteCluster,
  copies: readonly PartitionCopy[],
  timestamp: number,
): Promise<Map<PartitionCopy, number>> {
  const led = copies.map(copy => {
    return {
      copy,
      topic: copy.topic.name,
      partition: copy.index,
      leader: copy.sourceLeader,
      leaderEpoch: copy.sourceEpoch,
    }
  })
  const parts = await askLeaders(led, listOffsets(source, timestamp, 0))
  return new Map(
    led.flatMap(one => {
      const part = parts.get(one)
      return part !== undefined && hasOffset(part) ? [[one.copy, part.offset]] : []
    }),
  )
}

type Topics = Draft<typeof apis.listOffsets.request>['topics']

const listOffsets = (cluster: RemoteCluster, timestamp: number, isolationLevel: number) => ({
  fieldsOf: ({ leaderEpoch }: { readonly leaderEpoch: number }) => ({ currentLeaderEpoch: leaderEpoch, timestamp }),
  send: (topics: Topics, { leader }: { readonly leader: number }) =>
    cluster.ask(leader, apis.listOffsets, { replicaId: -1, isolationLevel, topics }, 7),
})

const hasOffset = (part: { readonly errorCode: number; readonly offset: number }) =>
  part.errorCode === 0 && part.offset >= 0
