/**
 * OffsetDelete: deletes a group's committed offsets, each partition with its own result. Offsets of a topic to which
 * the group is subscribed are kept. A response with a top-level error has no partitions.
 */

import { noTopicId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import type { TopicPartition } from '../../coordinator/groups/model/requests.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { OffsetDeleteRequest, OffsetDeleteResponse } from '../../wire/messages/offset-delete.ts'
import { accessRules, topicRules } from '../access/api-permissions.ts'
import { audit } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'

export const offsetDelete = handler({
  api: apis.offsetDelete,

  async handle(request: OffsetDeleteRequest, context): Promise<OffsetDeleteResponse> {
    const { principal, deps } = context
    const { groupId } = request
    const rule = accessRules.offsetDelete
    if (!deps.access.check(principal, rule, groupId)) return refused(rule.refusal)
    if (groupId === '') return refused('INVALID_GROUP_ID')
    const topics = request.topics.map(topic => itemsOf(topic, context))
    const wanted = topics.flatMap(({ items }) => items.filter(item => typeof item !== 'string'))
    const response = await deps.groups.deleteOffsets(groupId, wanted)
    if (response.error !== 'NONE') return refused(response.error)
    const { offsets = 0 } = response
    if (offsets > 0) audit(context, { event: 'offsets deleted', group: groupId, offsets })
    invariant(response.partitions.length === wanted.length, 'each partition has an outcome')
    const outcomes = response.partitions.values()
    return {
      errorCode: kafkaErrors.NONE,
      topics: topics.map(({ name, indexes, items }) => ({
        name,
        partitions: items.map((item, i) => {
          const error = typeof item === 'string' ? item : (outcomes.next().value as KafkaErrorName)
          return { partitionIndex: indexes[i] as number, errorCode: kafkaErrors[error] }
        }),
      })),
    }
  },

  failed: (_request, error): OffsetDeleteResponse => refused(error),
})

interface AskedItems {
  readonly name: string
  readonly indexes: readonly number[]
  /** For each partition, the offset to delete or the error that prevents it. */
  readonly items: readonly (TopicPartition | KafkaErrorName)[]
}

function itemsOf(topic: OffsetDeleteRequest['topics'][number], context: RequestContext): AskedItems {
  const found = findTopic(context, topicRules.read, false, topic.name, noTopicId)
  const indexes = topic.partitions.map(({ partitionIndex }) => partitionIndex)
  const items = indexes.map(partition => {
    if (typeof found === 'string') return found
    return found.partitions[partition] === undefined ? 'UNKNOWN_TOPIC_OR_PARTITION' : { topic: found.name, partition }
  })
  return { name: topic.name, indexes, items }
}

function refused(error: KafkaErrorName): OffsetDeleteResponse {
  return { errorCode: kafkaErrors[error], topics: [] }
}
