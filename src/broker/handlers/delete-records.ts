/**
 * DeleteRecords: advances the log start offset of partitions; -1 means the high watermark. The response has the new
 * start offset, which Fetch and ListOffsets see from then on. The data before it is removed from disk in the
 * background. As in Apache Kafka, if a partition is listed twice, the last offset applies.
 */

import { noTopicId, type Offset, offset } from '../../base/ids.ts'
import { byTopic } from '../../engine/api/by-topic.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { within } from '../../io/waits.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DeleteRecordsRequest, DeleteRecordsResponse } from '../../wire/messages/delete-records.ts'
import { accessRules } from '../access/api-permissions.ts'
import { audit } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { findPartition, findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { itemsOfEntry, startInTurns } from '../request/paced.ts'
import { changeMsWithin } from '../request/timeouts.ts'

type AskedPartition = DeleteRecordsRequest['topics'][number]['partitions'][number]
type PartitionResponse = DeleteRecordsResponse['topics'][number]['partitions'][number]

const toTheEnd = -1

export const deleteRecords = handler({
  api: apis.deleteRecords,

  topicsOf: ({ topics }: DeleteRecordsRequest) => topics.map(({ name }) => ({ name })),

  async handle(request: DeleteRecordsRequest, context): Promise<DeleteRecordsResponse> {
    const { timeoutMs } = request
    const start = async ([name, partitions]: [string, readonly AskedPartition[]]) => ({
      name,
      partitions: await Promise.all(deleteFrom(name, partitions, timeoutMs, context)),
    })
    return { topics: await startInTurns(context, partitionsByTopic(request), start, itemsOfEntry) }
  },

  failed: (request: DeleteRecordsRequest, error): DeleteRecordsResponse => ({
    topics: [...partitionsByTopic(request)].map(([name, partitions]) => ({
      name,
      partitions: partitions.map(({ partitionIndex }) => refused(partitionIndex, error)),
    })),
  }),
})

function partitionsByTopic({ topics }: DeleteRecordsRequest): ReadonlyMap<string, readonly AskedPartition[]> {
  return byTopic(
    topics,
    ({ name }) => name,
    ({ partitions }) => partitions,
  )
}

function deleteFrom(
  name: string,
  asked: readonly AskedPartition[],
  timeoutMs: number,
  context: RequestContext,
): (PartitionResponse | Promise<PartitionResponse>)[] {
  const found = findTopic(context, accessRules.deleteRecords, false, name, noTopicId)
  const topic = typeof found === 'string' ? found : (whyNotTrimmed(found) ?? found)
  const once = new Map(asked.map(partition => [partition.partitionIndex, partition]))
  return [...once.values()].map(({ partitionIndex, offset: before }) => {
    const partition = findPartition(context, topic, partitionIndex, -1)
    if (typeof partition === 'string') return refused(partitionIndex, partition)
    return deleteBefore(name, partition, before, timeoutMs, context)
  })
}

/** Returns the error if DeleteRecords is not allowed on this topic, otherwise null. */
export function whyNotTrimmed({ internal, settings }: Topic): KafkaErrorName | null {
  if (internal) return 'INVALID_TOPIC_EXCEPTION'
  // Without `delete` in its cleanup policy, a compacted topic retains records by key, so they cannot be deleted by
  // offset.
  return settings.compacts && !settings.deletesOld ? 'POLICY_VIOLATION' : null
}

async function deleteBefore(
  topic: string,
  partition: PartitionApi,
  asked: number,
  timeoutMs: number,
  context: RequestContext,
): Promise<PartitionResponse> {
  const { index, highWatermark } = partition
  const before = asked === toTheEnd ? highWatermark : asked
  if (before < 0 || before > highWatermark) return refused(index, 'OFFSET_OUT_OF_RANGE')
  if (before <= partition.logStartOffset) return deleted(index, partition.logStartOffset)
  const cutting = cut(topic, partition, offset(before), context)
  const outcome = await within(context.deps.clock, changeMsWithin(context, timeoutMs), cutting)
  if (outcome === null) return refused(index, 'REQUEST_TIMED_OUT')
  return outcome.error === 'NONE' ? deleted(index, outcome.logStartOffset) : refused(index, outcome.error)
}

async function cut(topic: string, partition: PartitionApi, before: Offset, context: RequestContext) {
  const { index, logStartOffset: former } = partition
  const outcome = await partition.deleteRecords(before)
  const records = outcome.logStartOffset - former
  if (outcome.error === 'NONE' && records > 0) {
    audit(context, { event: 'records deleted', topic, partition: index, records, start: outcome.logStartOffset })
  }
  return outcome
}

function deleted(partitionIndex: number, lowWatermark: number): PartitionResponse {
  return { partitionIndex, lowWatermark, errorCode: kafkaErrors.NONE }
}

function refused(partitionIndex: number, error: KafkaErrorName): PartitionResponse {
  return { partitionIndex, lowWatermark: -1, errorCode: kafkaErrors[error] }
}
