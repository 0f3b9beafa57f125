/**
 * OffsetForLeaderEpoch: returns the end offset of a leader epoch. A client that has read beyond that offset in that
 * epoch has read records that were lost when the leader failed, and must seek back. For an epoch without records, the
 * latest earlier epoch is returned.
 *
 * Version 2+ checks the client's current leader epoch. Version 3+ has a replica id, which tidelog ignores.
 */

import { noTopicId } from '../../base/ids.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { mapInTurns } from '../../io/turns.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  OffsetForLeaderEpochRequest,
  OffsetForLeaderEpochResponse,
} from '../../wire/messages/offset-for-leader-epoch.ts'
import { accessRules, clusterResource, clusterRule, permits } from '../access/api-permissions.ts'
import { confirmedFinder, findTopic, type PartitionFinder } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { itemsOfTopic } from '../request/paced.ts'

type AskedPartition = OffsetForLeaderEpochRequest['topics'][number]['partitions'][number]
type PartitionResponse = OffsetForLeaderEpochResponse['topics'][number]['partitions'][number]

export const offsetForLeaderEpoch = handler({
  api: apis.offsetForLeaderEpoch,

  topicsOf: ({ topics }: OffsetForLeaderEpochRequest) => topics.map(({ topic }) => ({ name: topic })),

  async handle(request: OffsetForLeaderEpochRequest, context): Promise<OffsetForLeaderEpochResponse> {
    const named = request.topics.map(one => ({ name: one.topic, partitions: one.partitions.map(p => p.partition) }))
    const findLed = await confirmedFinder(context, named)
    const { storage, access } = context.deps
    const seesAll = permits(access, context.principal, clusterRule('CLUSTER_ACTION'), clusterResource)
    const topics = await mapInTurns(
      context.deps.clock,
      request.topics,
      ({ topic: name, partitions }) => {
        const topic = seesAll
          ? (storage.topicByName(name) ?? 'UNKNOWN_TOPIC_OR_PARTITION')
          : findTopic(context, accessRules.offsetForLeaderEpoch, false, name, noTopicId)
        return { topic: name, partitions: partitions.map(asked => endOf(asked, topic, findLed)) }
      },
      itemsOfTopic,
    )
    return { topics }
  },

  failed: (request: OffsetForLeaderEpochRequest, error): OffsetForLeaderEpochResponse => ({
    topics: request.topics.map(({ topic, partitions }) => ({
      topic,
      partitions: partitions.map(({ partition }) => refused(partition, error)),
    })),
  }),
})

function endOf(asked: AskedPartition, topic: Topic | KafkaErrorName, findLed: PartitionFinder): PartitionResponse {
  const partition = findLed(topic, asked.partition, asked.currentLeaderEpoch)
  if (typeof partition === 'string') return refused(asked.partition, partition)
  // A leader that is not ready does not know its log end yet. An end offset that is too low would make the client
  // reread or skip records.
  if (!partition.isReady) return refused(asked.partition, 'NOT_LEADER_OR_FOLLOWER')
  const { epoch, endOffset } = partition.endOfEpoch(asked.leaderEpoch)
  return { errorCode: kafkaErrors.NONE, partition: asked.partition, leaderEpoch: epoch, endOffset }
}

function refused(partition: number, error: KafkaErrorName): PartitionResponse {
  return { errorCode: kafkaErrors[error], partition, leaderEpoch: -1, endOffset: -1 }
}
