/**
 * AddPartitionsToTxn: registers the partitions that a transaction is about to write to. Either all are added or none:
 * if one does not exist, the others get OPERATION_NOT_ATTEMPTED.
 *
 * Version 4+ takes several transactions, and can merely verify that partitions belong to them. Kafka intends it for
 * brokers, but some clients send it too.
 */

import { isInternalTopic } from '../../config/topic-names.ts'
import { forVersion, ofFailure } from '../../coordinator/transactions/errors-by-version.ts'
import type { AddPartitionsRequest, TopicPartition } from '../../coordinator/transactions/requests.ts'
import { transactionApis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  AddPartitionsToTxnRequest,
  AddPartitionsToTxnResponse,
} from '../../wire/messages/add-partitions-to-txn.ts'
import { accessRules, clusterResource, topicRules } from '../access/api-permissions.ts'
import { peerConnection, type RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'

type Topics = AddPartitionsToTxnRequest['v3AndBelowTopics']

export const addPartitionsToTxn = handler({
  api: transactionApis.addPartitionsToTxn,

  async handle(request: AddPartitionsToTxnRequest, context): Promise<AddPartitionsToTxnResponse> {
    if (context.version < 4) {
      const { v3AndBelowTransactionalId, v3AndBelowProducerId, v3AndBelowProducerEpoch, v3AndBelowTopics } = request
      const asked = {
        transactionalId: v3AndBelowTransactionalId,
        producerId: v3AndBelowProducerId,
        producerEpoch: v3AndBelowProducerEpoch,
        verifyOnly: false,
        version: 0,
      }
      return { resultsByTopicV3AndBelow: resultsOf(v3AndBelowTopics, await add(asked, v3AndBelowTopics, context)) }
    }
    // Version 4+ is meant for brokers, so it requires CLUSTER_ACTION.
    const { refusal } = accessRules.writeTxnMarkers
    if (!context.deps.access.check(context.principal, accessRules.writeTxnMarkers, clusterResource)) {
      return { errorCode: kafkaErrors[refusal], resultsByTransaction: [] }
    }
    const resultsByTransaction = request.transactions.map(async ({ topics, ...asked }) => ({
      transactionalId: asked.transactionalId,
      topicResults: resultsOf(topics, await add({ ...asked, version: asked.verifyOnly ? 0 : 2 }, topics, context)),
    }))
    return { resultsByTransaction: await Promise.all(resultsByTransaction) }
  },

  topicsOf: function* ({ transactions, v3AndBelowTopics }: AddPartitionsToTxnRequest) {
    yield* v3AndBelowTopics
    for (const { topics } of transactions) yield* topics
  },

  failed(request: AddPartitionsToTxnRequest, failure, { version }): AddPartitionsToTxnResponse {
    const error = ofFailure(failure)
    if (version >= 4) return { errorCode: kafkaErrors[error], resultsByTransaction: [] }
    return { resultsByTopicV3AndBelow: resultsOf(request.v3AndBelowTopics, () => error) }
  },
})

type ErrorOf = (place: TopicPartition) => KafkaErrorName

async function add(
  asked: Omit<AddPartitionsRequest, 'partitions'>,
  topics: Topics,
  context: RequestContext,
): Promise<ErrorOf> {
  const { deps, principal, connection, version } = context
  const { transactionalId } = asked
  if (transactionalId === '') return () => 'INVALID_REQUEST'
  const rule = accessRules.endTxn
  if (!deps.access.check(principal, rule, transactionalId)) return () => rule.refusal
  // Skip the topic checks for another node's request: that node has authorized its client, and it may add
  // `__consumer_offsets`.
  const isPeer = connection === peerConnection
  const refusals = new Map<string, KafkaErrorName>()
  const partitions = topics.flatMap(({ name, partitions: indexes }) =>
    indexes.map(partition => ({ topic: name, partition })),
  )
  for (const place of partitions) {
    const refusal = refusalOf(place, isPeer, context)
    if (refusal !== null) refusals.set(keyOf(place), refusal)
  }
  if (refusals.size > 0) return place => refusals.get(keyOf(place)) ?? 'OPERATION_NOT_ATTEMPTED'
  const { errors } = await deps.transactions.addPartitions({ ...asked, partitions }, context)
  const outcomes = new Map(partitions.map((place, i) => [keyOf(place), errors[i] as KafkaErrorName]))
  return place => forVersion(outcomes.get(keyOf(place)) as KafkaErrorName, version >= 2)
}

function refusalOf(
  { topic, partition }: TopicPartition,
  isPeer: boolean,
  { deps, principal }: RequestContext,
): KafkaErrorName | null {
  const rule = topicRules.write
  if (!isPeer && (!deps.access.check(principal, rule, topic) || isInternalTopic(topic))) return rule.refusal
  const isThere = deps.storage.topicByName(topic)?.partitions[partition] !== undefined
  return isThere ? null : 'UNKNOWN_TOPIC_OR_PARTITION'
}

function resultsOf(topics: Topics, errorOf: ErrorOf) {
  return topics.map(({ name, partitions }) => ({
    name,
    resultsByPartition: partitions.map(partition => ({
      partitionIndex: partition,
      partitionErrorCode: kafkaErrors[errorOf({ topic: name, partition })],
    })),
  }))
}

function keyOf({ topic, partition }: TopicPartition): string {
  return `${partition} ${topic}`
}
