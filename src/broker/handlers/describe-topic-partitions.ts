/**
 * DescribeTopicPartitions: returns the same topic data as Metadata, in pages, ordered by name and partition. If a page
 * is full, its cursor gives the start of the next one.
 *
 * An empty topic list requests all topics. Otherwise each requested topic that does not exist gets an error, and a
 * cursor must point to one of the requested topics.
 */
import { noTopicId } from '../../base/ids.ts'
import { topicNameProblem } from '../../config/topic-names.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  DescribeTopicPartitionsRequest,
  DescribeTopicPartitionsResponse,
} from '../../wire/messages/describe-topic-partitions.ts'
import { accessRules, authorizedOperations, permits } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { partitionDescriber } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { closeIfStale } from '../request/nodes.ts'

type TopicResponse = DescribeTopicPartitionsResponse['topics'][number]

/** Maximum number of partitions per page, even if the client allows more; the same as in Kafka. */
const partitionsPerPageMax = 2_000

export const describeTopicPartitions = handler({
  api: apis.describeTopicPartitions,

  topicsOf: ({ topics }: DescribeTopicPartitionsRequest) => topics,

  handle(request: DescribeTopicPartitionsRequest, context): DescribeTopicPartitionsResponse {
    closeIfStale(context)
    const { topics, cursor } = request
    const all = topics.length === 0
    const isOnAsked = cursor === null || topics.some(({ name }) => name === cursor.topicName)
    if (!all && (!isOnAsked || (cursor?.partitionIndex ?? 0) < 0)) return refuseAll(request, 'INVALID_REQUEST')
    const names = all ? context.deps.storage.topics().map(({ name }) => name) : topics.map(({ name }) => name)
    const from = cursor?.topicName ?? ''
    const ahead = [...new Set(names)].filter(name => name >= from).sort()
    const { access } = context.deps
    const rule = accessRules.describeTopicPartitions
    const page = pageOf(
      ahead.filter(name => permits(access, context.principal, rule, name)),
      request,
      context,
    )
    const hidden = all ? [] : ahead.filter(name => !access.check(context.principal, rule, name))
    return { ...page, topics: [...page.topics, ...hidden.map(name => problem(name, rule.refusal))] }
  },

  failed: (request: DescribeTopicPartitionsRequest, error) => refuseAll(request, error),
})

/** Returns the topics that fit on one page, and the cursor for the next. */
function pageOf(
  names: readonly string[],
  { topics: asked, cursor, responsePartitionLimit }: DescribeTopicPartitionsRequest,
  context: RequestContext,
): Pick<DescribeTopicPartitionsResponse, 'topics' | 'nextCursor'> {
  // Return at least one partition, or the client would request the same empty page forever.
  let room = Math.max(1, Math.min(responsePartitionLimit, partitionsPerPageMax))
  const topics: TopicResponse[] = []
  const describePartition = partitionDescriber(context)
  for (const topicName of names) {
    if (room === 0) return { topics, nextCursor: { topicName, partitionIndex: 0 } }
    const topic = context.deps.storage.topicByName(topicName)
    if (topic === undefined) {
      if (asked.length > 0) topics.push(unknown(topicName, context))
      continue
    }
    const from = cursor?.topicName === topicName ? Math.max(0, cursor.partitionIndex) : 0
    const partitions = topic.partitions.slice(from, from + room)
    topics.push(describe(topic, partitions.map(describePartition), context))
    room -= partitions.length
    const next = from + partitions.length
    if (next < topic.partitions.length) return { topics, nextCursor: { topicName, partitionIndex: next } }
  }
  return { topics, nextCursor: null }
}

type Described = ReturnType<ReturnType<typeof partitionDescriber>>

function describe(topic: Topic, partitions: readonly Described[], context: RequestContext): TopicResponse {
  return {
    errorCode: kafkaErrors.NONE,
    name: topic.name,
    topicId: topic.id,
    isInternal: topic.internal,
    partitions: partitions.map(partition => ({ ...partition, eligibleLeaderReplicas: [], lastKnownElr: [] })),
    topicAuthorizedOperations: operationsOn(topic.name, context),
  }
}

function unknown(name: string, context: RequestContext): TopicResponse {
  const error = topicNameProblem(name) === null ? 'UNKNOWN_TOPIC_OR_PARTITION' : 'INVALID_TOPIC_EXCEPTION'
  return { ...problem(name, error), topicAuthorizedOperations: operationsOn(name, context) }
}

function operationsOn(name: string, { deps, principal }: RequestContext): number {
  return authorizedOperations(deps.access, principal, 'topic', name)
}

function problem(name: string, error: KafkaErrorName): TopicResponse {
  return { errorCode: kafkaErrors[error], name, topicId: noTopicId, partitions: [] }
}

function refuseAll({ topics }: DescribeTopicPartitionsRequest, error: KafkaErrorName): DescribeTopicPartitionsResponse {
  return { topics: topics.map(({ name }) => problem(name, error)) }
}
