/**
 * ListPartitionReassignments: lists the reassignments in progress. Other partitions, including unknown ones, are
 * omitted.
 */

import { byTopic } from '../../engine/api/by-topic.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { mapInTurns } from '../../io/turns.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  ListPartitionReassignmentsRequest,
  ListPartitionReassignmentsResponse,
} from '../../wire/messages/list-partition-reassignments.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import type { BrokerDeps } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { itemsOfTopic } from '../request/paced.ts'

type TopicResponse = ListPartitionReassignmentsResponse['topics'][number]
type PartitionResponse = TopicResponse['partitions'][number]

export const listPartitionReassignments = handler({
  api: apis.listPartitionReassignments,

  topicsOf: ({ topics }: ListPartitionReassignmentsRequest) => (topics ?? []).map(({ name }) => ({ name })),

  async handle(
    { topics }: ListPartitionReassignmentsRequest,
    { deps, principal },
  ): Promise<ListPartitionReassignmentsResponse> {
    const rule = accessRules.listPartitionReassignments
    if (!deps.access.check(principal, rule, clusterResource)) return response(rule.refusal)
    return response('NONE', await moving(deps, topics))
  },

  failed: (_request: ListPartitionReassignmentsRequest, error) => response(error),
})

async function moving(
  { storage, clock }: BrokerDeps,
  asked: ListPartitionReassignmentsRequest['topics'],
): Promise<TopicResponse[]> {
  const wanted =
    asked === null
      ? null
      : byTopic(
          asked,
          ({ name }) => name,
          ({ partitionIndexes }) => partitionIndexes,
        )
  const topics = storage.topics().filter(({ name }) => wanted?.has(name) ?? true)
  const describe = ({ name, partitions }: Topic) => {
    const indexes = wanted && new Set(wanted.get(name))
    return { name, partitions: partitions.filter(({ index }) => indexes?.has(index) ?? true).flatMap(moveOf) }
  }
  return (await mapInTurns(clock, topics, describe, itemsOfTopic)).filter(({ partitions }) => partitions.length > 0)
}

function moveOf(partition: PartitionApi): PartitionResponse[] {
  const { index: partitionIndex, move } = partition
  if (move === null) return []
  const { replicas } = partition
  return [{ partitionIndex, replicas, addingReplicas: move.adding, removingReplicas: move.removing }]
}

function response(error: KafkaErrorName, topics: TopicResponse[] = []): ListPartitionReassignmentsResponse {
  return { errorCode: kafkaErrors[error], errorMessage: null, topics }
}
