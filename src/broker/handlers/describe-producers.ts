/** DescribeProducers: returns the idempotent producers in a partition's producer state, and their open transactions. */

import { noTopicId } from '../../base/ids.ts'
import { topicNameProblem } from '../../config/topic-names.ts'
import { byTopic } from '../../engine/api/by-topic.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { mapInTurns } from '../../io/turns.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DescribeProducersRequest, DescribeProducersResponse } from '../../wire/messages/describe-producers.ts'
import { accessRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { confirmedFinder, findTopic, type PartitionFinder } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { itemsOfEntry } from '../request/paced.ts'

type PartitionResponse = DescribeProducersResponse['topics'][number]['partitions'][number]

export const describeProducers = handler({
  api: apis.describeProducers,

  topicsOf: ({ topics }: DescribeProducersRequest) => topics,

  async handle(request: DescribeProducersRequest, context): Promise<DescribeProducersResponse> {
    const named = request.topics.map(({ name, partitionIndexes }) => ({ name, partitions: partitionIndexes }))
    const findLed = await confirmedFinder(context, named)
    const topics = await mapInTurns(
      context.deps.clock,
      indexesByTopic(request),
      ([name, indexes]) => {
        const topic = findNamed(name, context)
        return { name, partitions: [...new Set(indexes)].map(index => producersOf(topic, index, findLed)) }
      },
      itemsOfEntry,
    )
    return { topics }
  },

  failed: (request: DescribeProducersRequest, error): DescribeProducersResponse => ({
    topics: [...indexesByTopic(request)].map(([name, indexes]) => ({
      name,
      partitions: [...new Set(indexes)].map(index => refused(index, error)),
    })),
  }),
})

function indexesByTopic({ topics }: DescribeProducersRequest): ReadonlyMap<string, readonly number[]> {
  return byTopic(
    topics,
    ({ name }) => name,
    ({ partitionIndexes }) => partitionIndexes,
  )
}

function findNamed(name: string, context: RequestContext): Topic | KafkaErrorName {
  const found = findTopic(context, accessRules.describeProducers, false, name, noTopicId)
  const isNoName = found === 'UNKNOWN_TOPIC_OR_PARTITION' && topicNameProblem(name) !== null
  return isNoName ? 'INVALID_TOPIC_EXCEPTION' : found
}

function producersOf(topic: Topic | KafkaErrorName, index: number, findLed: PartitionFinder): PartitionResponse {
  const partition = findLed(topic, index, -1)
  if (typeof partition === 'string') return refused(index, partition)
  // A new leader that has not received the producer state yet would wrongly report no producers.
  if (!partition.isReady || partition.lastStableOffset === null) return refused(index, 'NOT_LEADER_OR_FOLLOWER')
  return {
    partitionIndex: index,
    errorCode: kafkaErrors.NONE,
    activeProducers: partition.producers().map(producer => ({
      producerId: producer.producerId,
      producerEpoch: producer.producerEpoch,
      lastSequence: producer.lastSequence,
      lastTimestamp: producer.lastTimestampMs,
      coordinatorEpoch: producer.coordinatorEpoch,
      currentTxnStartOffset: producer.transactionStart,
    })),
  }
}

function refused(partitionIndex: number, error: KafkaErrorName): PartitionResponse {
  return { partitionIndex, errorCode: kafkaErrors[error], activeProducers: [] }
}
