/**
 * DeleteTopics: deletes topics by name, or in version 6+ also by id. After a successful response the topic is gone from
 * the metadata, and a new topic with the same name gets another id. Internal topics cannot be deleted, because the
 * groups' committed offsets would be lost.
 *
 * If deletion is disabled, version 3+ gets TOPIC_DELETION_DISABLED. Version 5+ gets error messages.
 */
import { noTopicId, type TopicId } from '../../base/ids.ts'
import { newFeature } from '../../engine/api/features.ts'
import { repeated } from '../../engine/api/repeated.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DeleteTopicsRequest, DeleteTopicsResponse } from '../../wire/messages/delete-topics.ts'
import { accessRules, permits, topicRules } from '../access/api-permissions.ts'
import { mayChange, tooManyChanges } from '../admin/mutation-quota.ts'
import { audited } from '../request/audit.ts'
import { isMany } from '../request/change-queue.ts'
import type { RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { changeMsWithin } from '../request/timeouts.ts'

type TopicResponse = DeleteTopicsResponse['responses'][number]

interface Asked {
  readonly name: string | null
  readonly topicId: TopicId
}

const expiringTables = newFeature('Deletions of topics whose tables have a retention')

export const deleteTopics = handler({
  api: apis.deleteTopics,

  topicsOf: askedTopics,

  async handle(request: DeleteTopicsRequest, context): Promise<DeleteTopicsResponse> {
    const asked = askedTopics(request)
    const { deleteTopics } = context.deps.configs.settings
    if (!deleteTopics) return refuseAll(asked, context.version < 3 ? 'INVALID_REQUEST' : 'TOPIC_DELETION_DISABLED')
    const twice = repeated(asked.map(keyOf))
    const { adminChanges, storage } = context.deps
    const responses = await adminChanges.run(context.connection, {
      items: [...new Map(asked.map(topic => [keyOf(topic), topic])).values()],
      waitMs: changeMsWithin(context, request.timeoutMs),
      outlastsWait: request.timeoutMs <= 0,
      partitionsOf: ({ name, topicId }) =>
        (name === null ? storage.topicById(topicId) : storage.topicByName(name))?.partitions.length ?? 0,
      change: topic =>
        twice.has(keyOf(topic))
          ? refused(topic, 'INVALID_REQUEST', 'The topic is named twice in the request.')
          : remove(topic, context, isMany(asked)),
      timedOut: (topic, cause) => refused(topic, 'REQUEST_TIMED_OUT', cause ?? null),
    })
    return { responses }
  },

  failed: (request: DeleteTopicsRequest, error) => refuseAll(askedTopics(request), error),
})

function remove(asked: Asked, context: RequestContext, isOneOfMany: boolean): TopicResponse | Promise<TopicResponse> {
  const { name, topicId } = asked
  const byId = topicId !== noTopicId
  if (byId === (name !== null)) {
    return refused(asked, 'INVALID_REQUEST', 'A topic is named either by its name or by its id.')
  }
  // As in Kafka, Describe is enough to learn that a topic is missing.
  const { storage, access } = context.deps
  const isMissing = name !== null && storage.topicByName(name) === undefined
  if (isMissing && permits(access, context.principal, topicRules.describe, name))
    return refused(asked, 'UNKNOWN_TOPIC_OR_PARTITION', null)
  const topic = findTopic(context, accessRules.deleteTopics, byId, name ?? '', topicId)
  if (typeof topic === 'string') return refused(asked, topic, null)
  if (topic.internal) return refused(asked, 'INVALID_TOPIC_EXCEPTION', `${topic.name} is an internal topic.`)
  // Below that level, the table's retention would end with its topic.
  if ((topic.settings.table?.retentionMs ?? -1) >= 0 && !storage.features.has(expiringTables)) {
    return storage.features.requireLevel(expiringTables).then(refusal => {
      if (refusal === null) return remove(asked, context, isOneOfMany)
      const error = refusal.error === 'UNSUPPORTED_VERSION' ? 'INVALID_REQUEST' : 'REQUEST_TIMED_OUT'
      return refused(asked, error, refusal.message)
    })
  }
  if (!mayChange(context, apis.deleteTopics, topic.partitions.length)) {
    return refused(asked, tooManyChanges.error, tooManyChanges.message)
  }
  return removeWhole(topic, context, isOneOfMany).then(error =>
    // A concurrent request deleted the topic first. A client that deleted by name may not understand UNKNOWN_TOPIC_ID,
    // so it gets the error for names.
    error === 'UNKNOWN_TOPIC_ID' && !byId
      ? refused(asked, 'UNKNOWN_TOPIC_OR_PARTITION', null)
      : { ...topicResponse({ name: topic.name, topicId: topic.id }, error), errorMessage: null },
  )
}

/** Deletes the topic and the offsets committed for it. This runs to completion even if the request has timed out. */
async function removeWhole(
  { id, name, partitions }: Topic,
  context: RequestContext,
  isOneOfMany: boolean,
): Promise<KafkaErrorName> {
  let records = 0
  let bytes = 0
  for (const { highWatermark, logStartOffset, storedBytes } of partitions) {
    records += highWatermark - logStartOffset
    bytes += storedBytes
  }
  const { storage, groups } = context.deps
  const error = await audited(context, storage.deleteTopic(id), [
    { event: 'topic deleted', topic: name, partitions: partitions.length, records, bytes },
  ])
  if (error !== 'NONE') return error
  if (isOneOfMany) groups.deletedTopics.soon(name, id)
  else await groups.deletedTopics.now(name, id)
  return error
}

function askedTopics({ topics, topicNames }: DeleteTopicsRequest): readonly Asked[] {
  return topicNames.length > 0 ? topicNames.map(name => ({ name, topicId: noTopicId })) : topics
}

function keyOf({ name, topicId }: Asked): string {
  return `${topicId}/${name ?? ''}`
}

function refuseAll(asked: readonly Asked[], error: KafkaErrorName): DeleteTopicsResponse {
  return { responses: asked.map(topic => refused(topic, error, null)) }
}

function refused(asked: Asked, error: KafkaErrorName, errorMessage: string | null): TopicResponse {
  return { ...topicResponse(asked, error), errorMessage }
}

function topicResponse({ name, topicId }: Asked, error: KafkaErrorName) {
  return { name, topicId, errorCode: kafkaErrors[error] }
}
