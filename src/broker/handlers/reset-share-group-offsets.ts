/**
 * AlterShareGroupOffsets resets partitions of a share group to a new start offset, and DeleteShareGroupOffsets deletes
 * the group's state for topics. The group must have no members. Both discard delivery counts and due times, and
 * invalidate the locks of workers that take records without being members.
 */
import { noTopicId, type Offset, type TopicId } from '../../base/ids.ts'
import { isRefused, type Refused, refusal } from '../../coordinator/groups/model/membership.ts'
import type { ShareGroup } from '../../coordinator/groups/share/share-group.ts'
import type { QueueReset } from '../../coordinator/groups/share/stored-queues.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  AlterShareGroupOffsetsResponse,
  DeleteShareGroupOffsetsResponse,
} from '../../wire/messages/share-group-offsets.ts'
import { accessRules, topicRules } from '../access/api-permissions.ts'
import { audit } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'

/** As in Kafka, -1 leaves the partition without a start offset, so that `share.auto.offset.reset` applies. */
const noStart = -1

export const alterShareGroupOffsets = handler({
  api: apis.alterShareGroupOffsets,

  topicsOf: ({ topics }) => topics.map(({ topicName }) => ({ name: topicName })),

  async handle({ groupId, topics }, context): Promise<AlterShareGroupOffsetsResponse> {
    const rule = accessRules.alterShareGroupOffsets
    if (!context.deps.access.check(context.principal, rule, groupId)) return refused(refusal(rule.refusal))
    const resets: QueueReset[] = []
    const responses = topics.map(({ topicName, partitions }) => {
      const topic = readableTopic(context, topicName)
      const outcomes = partitions.map(({ partitionIndex, startOffset }) => {
        const error = resetError(topic, partitionIndex, startOffset)
        const start = startOffset === noStart ? null : (startOffset as Offset)
        if (error === 'NONE') resets.push({ topicId: idOf(topic), partition: partitionIndex, start })
        return { partitionIndex, errorCode: kafkaErrors[error] }
      })
      return { topicName, topicId: idOf(topic), partitions: outcomes }
    })
    const offsets = await reset(context, groupId, true, () => resets)
    if (typeof offsets !== 'number') return refused(offsets)
    if (offsets > 0) audit(context, { event: 'offsets reset', group: groupId, offsets })
    return { errorCode: kafkaErrors.NONE, responses }
  },

  failed: (_request, error) => refused(refusal(error)),
})

export const deleteShareGroupOffsets = handler({
  api: apis.deleteShareGroupOffsets,

  topicsOf: ({ topics }) => topics.map(({ topicName }) => ({ name: topicName })),

  async handle({ groupId, topics }, context): Promise<DeleteShareGroupOffsetsResponse> {
    const rule = accessRules.deleteShareGroupOffsets
    if (!context.deps.access.check(context.principal, rule, groupId)) return refused(refusal(rule.refusal))
    const asked = new Map(topics.map(({ topicName }) => [topicName, readableTopic(context, topicName)]))
    const wanted = new Set(Array.from(asked.values(), idOf))
    const stored = new Set<TopicId>()
    const offsets = await reset(context, groupId, false, ({ queues }) => {
      const meant = [...queues.ids()].filter(({ topicId }) => wanted.has(topicId))
      for (const { topicId } of meant) stored.add(topicId)
      return meant.map(({ topicId, partition }) => ({ topicId, partition, start: null }))
    })
    if (typeof offsets !== 'number') return refused(offsets)
    if (offsets > 0) audit(context, { event: 'offsets deleted', group: groupId, offsets })
    const responses = Array.from(asked, ([topicName, topic]) => {
      if (typeof topic === 'string') return { topicName, topicId: noTopicId, errorCode: kafkaErrors[topic] }
      if (stored.has(topic.id)) return { topicName, topicId: topic.id, errorCode: kafkaErrors.NONE }
      const errorMessage = 'The group has no offsets of this topic.'
      return { topicName, topicId: noTopicId, errorCode: kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION, errorMessage }
    })
    return { errorCode: kafkaErrors.NONE, responses }
  },

  failed: (_request, error) => refused(refusal(error)),
})

/** Applies the resets and notifies the partition leaders. Returns the number of partitions that changed. */
async function reset(
  { deps: { queueStorage } }: RequestContext,
  groupId: string,
  creates: boolean,
  resetsOf: (group: ShareGroup) => readonly QueueReset[],
): Promise<number | Refused> {
  const outcome = await queueStorage.local.reset(groupId, creates, resetsOf)
  if (isRefused(outcome)) return outcome
  await queueStorage.tellLeaders(groupId, outcome.fenced)
  return outcome.fenced.length
}

function resetError(topic: Topic | KafkaErrorName, partition: number, startOffset: number): KafkaErrorName {
  if (typeof topic === 'string') return topic
  if (topic.partitions[partition] === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION'
  return startOffset < noStart ? 'INVALID_REQUEST' : 'NONE'
}

function readableTopic(context: RequestContext, name: string): Topic | KafkaErrorName {
  return findTopic(context, topicRules.read, false, name, noTopicId)
}

function idOf(topic: Topic | KafkaErrorName): TopicId {
  return typeof topic === 'string' ? noTopicId : topic.id
}

function refused({ error, message }: Refused) {
  return { errorCode: kafkaErrors[error], errorMessage: message, responses: [] }
}
