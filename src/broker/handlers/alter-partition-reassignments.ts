/**
 * AlterPartitionReassignments: starts or cancels the reassignment of partitions. The response is sent once the cluster
 * has accepted the change. Replicas move in the background, and ListPartitionReassignments shows the reassignments in
 * progress.
 *
 * In version 1+ the request states whether the replication factor may change.
 */

import type { NodeId } from '../../base/ids.ts'
import { byTopic } from '../../engine/api/by-topic.ts'
import type { ChangeOutcome } from '../../engine/api/change-outcome.ts'
import type { PartitionApi, Storage, Topic } from '../../engine/api/storage.ts'
import { within } from '../../io/waits.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  AlterPartitionReassignmentsRequest,
  AlterPartitionReassignmentsResponse,
} from '../../wire/messages/alter-partition-reassignments.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { auditResult } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { itemsOfEntry, startInTurns } from '../request/paced.ts'
import { assignmentProblem, fewReplicasProblem } from '../request/replica-placement.ts'
import { changeMsWithin } from '../request/timeouts.ts'

type AskedPartition = AlterPartitionReassignmentsRequest['topics'][number]['partitions'][number]
type TopicResponse = AlterPartitionReassignmentsResponse['responses'][number]

export const alterPartitionReassignments = handler({
  api: apis.alterPartitionReassignments,

  topicsOf: ({ topics }: AlterPartitionReassignmentsRequest) => topics.map(({ name }) => ({ name })),

  async handle(request: AlterPartitionReassignmentsRequest, context): Promise<AlterPartitionReassignmentsResponse> {
    const { access } = context.deps
    const rule = accessRules.alterPartitionReassignments
    if (!access.check(context.principal, rule, clusterResource)) return failure(request, rule.refusal)
    const asked = byTopic(
      request.topics,
      ({ name }) => name,
      ({ partitions }) => partitions,
    )
    const start = ([name, partitions]: [string, readonly AskedPartition[]]) =>
      reassign(name, partitions, request, context)
    return {
      allowReplicationFactorChange: request.allowReplicationFactorChange,
      errorCode: kafkaErrors.NONE,
      errorMessage: null,
      responses: await startInTurns(context, asked, start, itemsOfEntry),
    }
  },

  failed: failure,
})

const done: ChangeOutcome = { error: 'NONE', message: null }

async function reassign(
  name: string,
  partitions: readonly AskedPartition[],
  { allowReplicationFactorChange, timeoutMs }: AlterPartitionReassignmentsRequest,
  context: RequestContext,
): Promise<TopicResponse> {
  const { clock, storage } = context.deps
  const topic = storage.topicByName(name)
  const known = partitions.map(asked => outcomeAtOnce(asked, topic, storage, allowReplicationFactorChange))
  const moves = partitions.flatMap(({ partitionIndex: partition, replicas }, i) =>
    known[i] === null ? [{ partition, replicas: replicas as readonly NodeId[] | null }] : [],
  )
  const asking = topic === undefined || moves.length === 0 ? [] : storage.reassign(topic.id, moves)
  const moved = await within(clock, changeMsWithin(context, timeoutMs), Promise.resolve(asking))
  for (const [i, move] of moves.entries())
    auditResult(context, { event: 'partition reassigned', topic: name, ...move }, (moved?.[i] ?? timedOut).error)
  const outcomes = (moved ?? []).values()
  return {
    name,
    partitions: partitions.map(({ partitionIndex }, i) => {
      const { error, message } = known[i] ?? outcomes.next().value ?? timedOut
      return { partitionIndex, errorCode: kafkaErrors[error], errorMessage: message }
    }),
  }
}

const timedOut: ChangeOutcome = {
  error: 'REQUEST_TIMED_OUT',
  message: 'The reassignment timed out; it may still be applied.',
}

/** Returns the outcome if it can be decided locally, or null if the reassignment must be submitted to the cluster. */
function outcomeAtOnce(
  { partitionIndex, replicas }: AskedPartition,
  topic: Topic | undefined,
  storage: Storage,
  mayChangeFactor: boolean,
): ChangeOutcome | null {
  const partition = topic?.partitions[partitionIndex]
  if (topic === undefined || partition === undefined) return { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: null }
  if (replicas === null) {
    return partition.move === null ? { error: 'NO_REASSIGNMENT_IN_PROGRESS', message: null } : null
  }
  const problem = assignmentProblem(storage, replicas)
  if (problem !== null) return { error: 'INVALID_REPLICA_ASSIGNMENT', message: `The assignment ${problem}` }
  const wanted = wantedReplicas(partition)
  if (!mayChangeFactor && replicas.length !== wanted.length) {
    const message = `The replication factor would change from ${wanted.length} to ${replicas.length}.`
    return { error: 'INVALID_REPLICATION_FACTOR', message }
  }
  const tooFew = replicas.length < wanted.length ? fewReplicasProblem(storage, topic.name, replicas.length) : null
  if (tooFew !== null) return { error: 'INVALID_REPLICATION_FACTOR', message: tooFew }
  const isPresent = replicas.length === wanted.length && replicas.every((id, i) => id === wanted[i])
  return isPresent ? done : null
}

/** Returns the replicas that remain once the current reassignment completes. */
function wantedReplicas({ replicas, move }: PartitionApi): readonly number[] {
  return replicas.filter(id => move?.removing.includes(id) !== true)
}

function failure(
  { allowReplicationFactorChange }: AlterPartitionReassignmentsRequest,
  error: KafkaErrorName,
): AlterPartitionReassignmentsResponse {
  return { allowReplicationFactorChange, errorCode: kafkaErrors[error], errorMessage: null, responses: [] }
}
