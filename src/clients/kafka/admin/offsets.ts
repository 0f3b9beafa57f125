/** Where the partitions of topics begin and end, and how far a group is behind. What is unknown is null. */
import { isOfDeletedTopic } from '../../../wire/groups/offset-metadata.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../../../wire/messages/list-offsets.ts'
import { checkOptions } from '../../shared/arguments.ts'
import type { CallOptions, GroupLag, PartitionLag, PartitionOffsets } from '../api/admin-types.ts'
import type { KafkaError } from '../api/errors.ts'
import type { Cluster, TopicMetadata } from '../connections/cluster.ts'
import { Coordinator } from '../connections/coordinator.ts'
import { indexed, requests, routedRequest } from '../connections/requests.ts'
import { shortName } from '../core/arguments.ts'
import { isPassing } from '../core/failures.ts'
import { type AdminCall, type AdminDeps, callOptionNames, runCall, whileSettling } from './call.ts'

interface FoundTopic {
  readonly name: string
  readonly metadata: TopicMetadata
  readonly partitions: PartitionOffsets[]
}

export async function partitionsOf(deps: AdminDeps, name: string, options: CallOptions): Promise<PartitionOffsets[]> {
  checkOptions(options, callOptionNames, 'partitions()')
  const { found, missing } = await runCall(deps, options, call => findTopics(deps.cluster, call, [name]))
  if (found[0] === undefined) throw missing[0]
  return found[0].partitions
}

export async function groupLag(deps: AdminDeps, group: string, options: CallOptions): Promise<GroupLag> {
  checkOptions(options, callOptionNames, 'lag()')
  const { cluster } = deps
  const coordinator = new Coordinator(cluster, 'group', shortName('group', group), cluster.settings.requestTimeoutMs)
  const { members, partitions } = await runCall(deps, options, async call => {
    const members = await call.retrying(() => memberCount(coordinator))
    // The offsets come first, so that none is beyond an end that has grown meanwhile.
    const stored = await call.retrying(() => storedOffsets(coordinator))
    const storedAt = indexed(
      stored,
      one => [one.name, one.partitions],
      one => one.partitionIndex,
    )
    const { found } = await findTopics(cluster, call, stored.map(({ name }) => name).sort())
    const partitions = found.flatMap(({ name: topic, metadata, partitions: all }) =>
      all.map((offsets): PartitionLag => {
        const part = storedAt({ topic, partition: offsets.partition })
        const isValid = part !== undefined && part.committedOffset >= 0 && !isOfDeletedTopic(part.metadata, metadata)
        const committed = isValid ? part.committedOffset : null
        return { topic, ...offsets, committed, lag: lagOf(offsets, committed) }
      }),
    )
    return { members, partitions }
  }).finally(() => coordinator.close())
  const lags = partitions.flatMap(({ lag }) => lag ?? [])
  const isKnown = lags.length > 0 && lags.length === partitions.length
  return { total: isKnown ? lags.reduce((sum, lag) => sum + lag) : null, members, partitions }
}

/** DescribeGroups knows only classic groups, and calls any other dead or missing. */
async function memberCount(coordinator: Coordinator): Promise<number> {
  const countOf = (group?: { readonly errorCode: number; readonly members: readonly unknown[] }) => {
    if (group?.errorCode === 0 || group?.errorCode === kafkaErrors.GROUP_ID_NOT_FOUND) return group.members.length
    throw coordinator.errorOf('describe', group)
  }
  const [classic] = (await coordinator.request(requests.describeGroups, { groups: [coordinator.key] })).groups
  const count = countOf(classic)
  if (classic?.errorCode === 0 && classic.groupState !== 'Dead') return count
  try {
    const [group] = (await coordinator.request(requests.consumerGroupDescribe, { groupIds: [coordinator.key] })).groups
    return countOf(group)
  } catch (error) {
    // Such a broker has only classic groups.
    if ((error as KafkaError).brokerError === 'UNSUPPORTED_VERSION') return 0
    throw error
  }
}

/** Unlike a member, it does not wait for open transactions, of which a transactional consumer nearly always has one. */
async function storedOffsets(coordinator: Coordinator) {
  const response = await coordinator.request(requests.offsetFetch, { groupId: coordinator.key, topics: null })
  const parts = [response, ...response.topics.flatMap(({ partitions }) => partitions)]
  const failed = parts.find(({ errorCode }) => errorCode !== 0)
  if (failed !== undefined) throw coordinator.errorOf('fetch the offsets of', failed)
  return response.topics
}

function lagOf({ earliest, latest }: PartitionOffsets, committed: number | null): number | null {
  if (latest === null) return null
  if (committed === null) return earliest === latest ? 0 : null
  // The partition has lost records, so the group will go on from another offset.
  return committed > latest ? null : latest - committed
}

/** A topic may be new to this broker, so a missing one gets further attempts. */
function findTopics(cluster: Cluster, call: AdminCall, names: readonly string[]) {
  const attempt = async () => {
    const described = await call.retrying(async () => {
      const results = await cluster.describe(names)
      for (const one of results.values()) if (one instanceof Error && one.code !== 'NOT_FOUND') throw one
      return [...results]
    })
    const topics = described.flatMap(([name, metadata]) => (metadata instanceof Error ? [] : [{ name, metadata }]))
    const missing = described.flatMap(([, result]) => (result instanceof Error ? [result] : []))
    return { found: await withOffsets(cluster, call, topics), missing }
  }
  return call.settling(attempt, ({ missing }) => missing.length === 0)
}

async function withOffsets(cluster: Cluster, call: AdminCall, topics: readonly Omit<FoundTopic, 'partitions'>[]) {
  const places = topics.flatMap(({ name: topic, metadata }) =>
    metadata.leaders.map((led, partition) => ({
      topic,
      partition,
      leader: led?.broker.nodeId ?? -1,
      epoch: led?.epoch ?? -1,
    })),
  )
  const offsetsAt = async (timestamp: number) => {
    const results = await cluster.router.offsets(places, timestamp, {
      send: (leader, api, body) => call.pool.to(leader).request(routedRequest(api), body),
      retries: whileSettling(cluster.host.clock),
      signal: call.signal,
    })
    return results.map(result => {
      if (typeof result === 'number') return result
      if (isPassing(result.error)) return null
      throw result.error
    })
  }
  const [starts, ends] = await Promise.all([offsetsAt(listOffsetsTimes.earliest), offsetsAt(listOffsetsTimes.latest)])
  const all = places.map(({ partition }, at) => ({ partition, earliest: starts[at] ?? null, latest: ends[at] ?? null }))
  const byTopic = Map.groupBy(all, (_, at) => places[at]?.topic)
  return topics.map((topic): FoundTopic => ({ ...topic, partitions: byTopic.get(topic.name) ?? [] }))
}
