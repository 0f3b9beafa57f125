/**
 * What a broker holds, as ordinary requests show it: everything that must be read back from a data directory of a release. Taken
 * from the release itself when the directory was written, and from today's code whenever the tests run.
 */
import { createHash } from 'node:crypto'
import { type TopicId, topicIdText } from '../../src/base/ids.ts'
import { apis } from '../../src/wire/api-keys.ts'
import type { KafkaClient } from '../support/kafka-client.ts'
import type { StoredBatch } from '../support/stored-batches.ts'

export interface Contents {
  readonly clusterId: string | null
  readonly nodeId: number
  readonly topics: Readonly<Record<string, TopicContents>>
  readonly groups: Readonly<Record<string, GroupContents>>
}

export interface TopicContents {
  readonly id: string
  /** Its own, not the broker's. */
  readonly configs: Readonly<Record<string, string | null>>
  readonly partitions: readonly PartitionContents[]
}

export interface PartitionContents {
  readonly start: number
  readonly end: number
  /** Offsets, codec, leader epoch and a checksum of the records; `lost` for those that the disk had damaged. */
  readonly batches: readonly string[]
  /** Idempotent producers with their last sequence. */
  readonly producers: readonly string[]
}

export interface GroupContents {
  readonly protocolType: string
  /** Committed offsets with their metadata, by `topic-partition`. */
  readonly offsets: Readonly<Record<string, string>>
  /** Only if the group has configs of its own. */
  readonly configs?: TopicContents['configs']
  /** Only of a group with `group.protocol=consumer`: its epoch and members. */
  readonly members?: string
}

/** Records that only the object store has come after a wait. */
const storeWaitMs = 10_000
/** Each with the source of the configs that are set for the resource itself. */
const resources = {
  topic: { resourceType: 2, ownSource: 1 },
  broker: { resourceType: 4, ownSource: 3 },
  group: { resourceType: 32, ownSource: 8 },
}

/** `nodes`: in a cluster, a connection to each node by its id. */
export async function contentsOf(client: KafkaClient, nodes?: ReadonlyMap<number, KafkaClient>): Promise<Contents> {
  const { clusterId, brokers, topics } = await client.call(apis.metadata, 12, { topics: null })
  const found: Record<string, TopicContents> = {}
  for (const { name, topicId, isInternal, partitions } of topics.toSorted(byName)) {
    if (name === null || isInternal) continue
    found[name] = {
      id: topicIdText(topicId as TopicId),
      configs: await configsOf(client, 'topic', name),
      partitions: await Promise.all(
        partitions.map(({ leaderId }, partition) => partitionOf(nodes?.get(leaderId) ?? client, name, partition)),
      ),
    }
  }
  const groups = await Promise.all([...(nodes?.values() ?? [client])].map(groupsOf))
  return { clusterId, nodeId: brokers[0]?.nodeId ?? -1, topics: found, groups: Object.assign({}, ...groups) }
}

const byName = (a: { readonly name: string | null }, b: { readonly name: string | null }) =>
  `${a.name}` < `${b.name}` ? -1 : 1

export async function configsOf(client: KafkaClient, kind: keyof typeof resources, resourceName: string) {
  const { resourceType, ownSource } = resources[kind]
  const resource = { resourceType, resourceName, configurationKeys: null }
  const { results } = await client.call(apis.describeConfigs, 4, { resources: [resource] })
  const own = results[0]?.configs.filter(({ configSource }) => configSource === ownSource) ?? []
  return Object.fromEntries(own.toSorted(byName).map(({ name, value }) => [name, value]))
}

async function partitionOf(client: KafkaClient, topic: string, partition: number): Promise<PartitionContents> {
  const start = await client.earliest(topic, partition)
  const end = await client.latest(topic, partition)
  const batches: string[] = []
  for (let offset = start; offset < end; ) {
    const read = await client.fetch(topic, partition, offset, { maxWaitMs: storeWaitMs })
    const isLost = read.error === 'CORRUPT_MESSAGE'
    if (read.error !== 'NONE' && !isLost) throw new Error(`${topic}-${partition} at ${offset}: ${read.error}`)
    if (!isLost && read.batches.length === 0)
      throw new Error(`${topic}-${partition} has nothing at ${offset} of ${end}`)
    batches.push(...(isLost ? [`${offset} lost`] : read.batches.map(batchLine)))
    offset = isLost ? offset + 1 : (read.batches.at(-1) as StoredBatch).endOffset
  }
  return { start, end, batches, producers: await producersOf(client, topic, partition) }
}

function batchLine({ baseOffset, endOffset, codec, leaderEpoch, records }: StoredBatch): string {
  const hash = createHash('sha256')
  for (const { offset, timestampMs, key, value, headers } of records) {
    const texts = [key, value, ...headers.flat()].map(each => (Buffer.isBuffer(each) ? each.toString('hex') : each))
    hash.update(JSON.stringify([offset, timestampMs, ...texts]))
  }
  return `${baseOffset} to ${endOffset - 1}, ${codec}, epoch ${leaderEpoch}: ${hash.digest('hex').slice(0, 16)}`
}

async function producersOf(client: KafkaClient, name: string, partition: number): Promise<string[]> {
  const { topics } = await client.call(apis.describeProducers, 0, { topics: [{ name, partitionIndexes: [partition] }] })
  const active = topics[0]?.partitions[0]?.activeProducers ?? []
  return active.map(({ producerId, producerEpoch, lastSequence }) => `${producerId} ${producerEpoch}: ${lastSequence}`)
}

async function groupsOf(client: KafkaClient): Promise<Contents['groups']> {
  const { groups } = await client.call(apis.listGroups, 4, {})
  const found: Record<string, GroupContents> = {}
  for (const { groupId, protocolType } of groups.toSorted((a, b) => (a.groupId < b.groupId ? -1 : 1))) {
    const answer = await client.call(apis.offsetFetch, 8, { groups: [{ groupId, topics: null }] })
    const offsets = (answer.groups[0]?.topics ?? [])
      .toSorted(byName)
      .flatMap(({ name, partitions }) =>
        partitions
          .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
          .map(each => [`${name}-${each.partitionIndex}`, `${each.committedOffset} ${each.metadata}`.trim()] as const),
      )
    const configs = await configsOf(client, 'group', groupId)
    const [described] = (await client.call(apis.consumerGroupDescribe, 1, { groupIds: [groupId] })).groups
    found[groupId] = {
      protocolType,
      offsets: Object.fromEntries(offsets),
      ...(Object.keys(configs).length > 0 && { configs }),
      ...(described?.errorCode === 0 && { members: JSON.stringify([described.groupEpoch, described.members]) }),
    }
  }
  return found
}
