/**
 * ListPartitionReassignments: lists the reassignments in progress. Other partitions, including unknown ones, are
 * omitted.
 */

import { byTopic } from '../../engine/api/by-topic.ts'
import type { PartitionStore, Storage } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  ListPartitionReassignmentsRequest,
  ListPartitionReassignmentsResponse,
} from '../../wire/messages/list-partition-reassignments.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { handler } from '../request/handler.ts'

type TopicAnswer = ListPartitionReassignmentsResponse['topics'][number]
type PartitionAnswer = TopicAnswer['partitions'][number]

export const listPartitionReassignments = handler({
  api: apis.listPartitionReassignments,

  topicsOf: ({ topics }: ListPartitionReassignmentsRequest) => (topics ?? []).map(({ name }) => ({ name })),

  handle({ topics }: ListPartitionReassignmentsRequest, { deps, principal }): ListPartitionReassignmentsResponse {
    const rule = accessRules.listPartitionReassignments
    if (!deps.access.check(principal, rule, clusterResource)) return answer(rule.refusal)
    return answer('NONE', moving(deps.storage, topics))
  },

  failed: (_request: ListPartitionReassignmentsRequest, error) => answer(error),
})

function moving(storage: Storage, asked: ListPartitionReassignmentsRequest['topics']): TopicAnswer[] {
  const wanted =
    asked === null
      ? null
      : byTopic(
          asked,
          ({ name }) => name,
          ({ partitionIndexes }) => partitionIndexes,
        )
  const isWanted = (name: string, index: number) => wanted === null || wanted.get(name)?.includes(index) === true
  return storage
    .topics()
    .map(({ name, partitions }) => ({
      name,
      partitions: partitions.flatMap(one => (isWanted(name, one.index) ? moveOf(one) : [])),
    }))
    .filter(({ partitions }) => partitions.length > 0)
}

function moveOf({ index: partitionIndex, replicas, move }: PartitionStore): PartitionAnswer[] {
  if (move === null) return []
  return [{ partitionIndex, replicas, addingReplicas: move.adding, removingReplicas: move.removing }]
}

function answer(error: KafkaErrorName, topics: TopicAnswer[] = []): ListPartitionReassignmentsResponse {
  return { errorCode: kafkaErrors[error], errorMessage: null, topics }
}
