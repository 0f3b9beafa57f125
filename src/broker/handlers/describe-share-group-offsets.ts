/**
 * DescribeShareGroupOffsets: returns the start offset of a share group's partitions, and from version 1 their lag. As
 * in Kafka, a partition without state has start offset -1, and a group that is not a share group has no state. Neither
 * is an error.
 */
import { noTopicId, type TopicId } from '../../base/ids.ts'
import { isRefused } from '../../coordinator/groups/model/membership.ts'
import { type ShareGroup, shareKind } from '../../coordinator/groups/share/share-group.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../../wire/messages/list-offsets.ts'
import type {
  DescribeShareGroupOffsetsRequest,
  DescribeShareGroupOffsetsResponse,
} from '../../wire/messages/share-group-offsets.ts'
import { accessRules, permits, topicRules } from '../access/api-permissions.ts'
import type { BrokerDeps, RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { mapPaced } from '../request/paced.ts'

type AskedGroup = DescribeShareGroupOffsetsRequest['groups'][number]
type AskedTopic = NonNullable<AskedGroup['topics']>[number]
type DescribedGroup = DescribeShareGroupOffsetsResponse['groups'][number]
type DescribedTopic = DescribedGroup['topics'][number]
type Ends = ReadonlyMap<PartitionApi, number>

const leaderWaitMs = 2_000

export const describeShareGroupOffsets = handler({
  api: apis.describeShareGroupOffsets,

  topicsOf: ({ groups }) => groups.flatMap(({ topics }) => topics ?? []).map(({ topicName }) => ({ name: topicName })),

  async handle(request, context): Promise<DescribeShareGroupOffsetsResponse> {
    // Describe each group only once, because its description can be far larger than its id.
    const groups = new Map(request.groups.map(group => [group.groupId, group]))
    return { groups: await mapPaced(context, groups.values(), group => describe(group, context)) }
  },

  failed: ({ groups }, error) => ({ groups: groups.map(({ groupId }) => refused(groupId, error)) }),
})

async function describe({ groupId, topics }: AskedGroup, context: RequestContext): Promise<DescribedGroup> {
  const { principal, deps } = context
  const rule = accessRules.describeShareGroupOffsets
  if (!deps.access.check(principal, rule, groupId)) return refused(groupId, rule.refusal)
  const mayDescribe = ({ topicName }: AskedTopic) => permits(deps.access, principal, topicRules.describe, topicName)

  const known = await readGroup(deps, groupId, group => (group === null ? [] : topicsOf(group, deps)))
  if (typeof known === 'string') return refused(groupId, known)
  const wanted = (topics ?? known).filter(mayDescribe)
  const hasLag = context.version >= 1 && known.length > 0
  const ends = await endsOf(hasLag ? wanted : [], deps)
  const described = await readGroup(deps, groupId, group => describeTopics(wanted, group, hasLag ? ends : null, deps))
  if (typeof described === 'string') return refused(groupId, described)

  const denied = (topics ?? []).filter(({ topicName }) => !deps.access.check(principal, topicRules.describe, topicName))
  const refusedTopics = denied.map(({ topicName, partitions }) => ({
    topicName,
    topicId: noTopicId,
    partitions: partitions.map(index => withoutState(index, 'TOPIC_AUTHORIZATION_FAILED')),
  }))
  return { groupId, errorCode: kafkaErrors.NONE, topics: [...described, ...refusedTopics] }
}

async function readGroup<T>(
  { groups }: BrokerDeps,
  groupId: string,
  read: (group: ShareGroup | null) => T[],
): Promise<T[] | KafkaErrorName> {
  const found = await groups.read(shareKind, groupId, read)
  if (!isRefused(found)) return found
  return found.error === 'GROUP_ID_NOT_FOUND' ? read(null) : found.error
}

/** Returns all partitions of the topics for which the group has state or to which its members subscribe. */
function topicsOf(group: ShareGroup, { storage }: BrokerDeps): AskedTopic[] {
  const stored = Array.from(group.queues.states(), ({ topicId }) => storage.topicById(topicId)?.name ?? '')
  return [...new Set([...stored, ...group.members.protocol.subscribedTopics()])].sort().flatMap(topicName => {
    const partitions = storage.topicByName(topicName)?.partitions.map(({ index }) => index)
    return partitions === undefined ? [] : [{ topicName, partitions }]
  })
}

function describeTopics(
  wanted: readonly AskedTopic[],
  group: ShareGroup | null,
  ends: Ends | null,
  { storage, clock }: BrokerDeps,
): DescribedTopic[] {
  const keyOf = (topicId: TopicId, partition: number) => `${topicId}-${partition}`
  const queues = new Map(Array.from(group?.queues.states() ?? [], one => [keyOf(one.topicId, one.partition), one]))
  return wanted.map(({ topicName, partitions }) => {
    const topic = storage.topicByName(topicName)
    const topicId = topic?.id ?? noTopicId
    const described = [...new Set(partitions)].map(partitionIndex => {
      const partition = topic?.partitions[partitionIndex]
      const queue = queues.get(keyOf(topicId, partitionIndex))
      if (partition === undefined || queue === undefined) return withoutState(partitionIndex, 'NONE')
      const end = ends?.get(partition)
      const lag = end === undefined ? -1 : queue.state.summary(end, clock.nowMs(), partition.logStartOffset).lag
      const leaderEpoch = Math.max(queue.leaderEpoch, 0)
      return { partitionIndex, startOffset: queue.start, leaderEpoch, lag, errorCode: kafkaErrors.NONE }
    })
    return { topicName, topicId, partitions: described }
  })
}

/** Returns the partitions' high watermarks. Omits partitions whose leader does not respond. */
async function endsOf(topics: readonly AskedTopic[], { storage, forwarder }: BrokerDeps): Promise<Ends> {
  const asked = topics.flatMap(({ topicName, partitions }) => {
    const topic = storage.topicByName(topicName)
    return partitions.flatMap(index => topic?.partitions[index] ?? [])
  })
  const ends = new Map<PartitionApi, number>()
  const lookups = Array.from(
    Map.groupBy(new Set(asked), ({ leader }) => leader),
    async ([leader, led]) => {
      if (leader === storage.nodeId) for (const one of led) if (one.isReady) ends.set(one, one.highWatermark)
      if (leader === storage.nodeId || leader < 0) return
      const listed = Array.from(
        Map.groupBy(led, ({ topicId }) => storage.topicById(topicId)?.name ?? ''),
        ([name, some]) => ({
          name,
          partitions: some.map(({ index }) => ({ partitionIndex: index, timestamp: listOffsetsTimes.latest })),
        }),
      )
      const body = { replicaId: -1, isolationLevel: 0, topics: listed }
      const response = await forwarder.askNode(leader, apis.listOffsets, body, leaderWaitMs)
      for (const { name, partitions } of response?.topics ?? []) {
        for (const { partitionIndex, errorCode, offset } of partitions) {
          const partition = storage.topicByName(name)?.partitions[partitionIndex]
          if (partition !== undefined && errorCode === kafkaErrors.NONE) ends.set(partition, offset)
        }
      }
    },
  )
  await Promise.all(lookups)
  return ends
}

function withoutState(partitionIndex: number, error: KafkaErrorName): DescribedTopic['partitions'][number] {
  return { partitionIndex, startOffset: -1, leaderEpoch: 0, lag: -1, errorCode: kafkaErrors[error] }
}

function refused(groupId: string, error: KafkaErrorName): DescribedGroup {
  return { groupId, errorCode: kafkaErrors[error], topics: [] }
}
