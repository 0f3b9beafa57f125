/**
 * ElectLeaders: triggers a preferred or unclean leader election. A partition that already has a suitable leader gets
 * ELECTION_NOT_NEEDED if it was listed, and is omitted if the request covers all partitions.
 *
 * Version 1+ has the election type and a top-level error.
 */

import { byTopic } from '../../engine/api/by-topic.ts'
import type { ChangeOutcome } from '../../engine/api/change-outcome.ts'
import type { PartitionApi, Storage, Topic } from '../../engine/api/storage.ts'
import { within } from '../../io/waits.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { ElectLeadersRequest, ElectLeadersResponse } from '../../wire/messages/elect-leaders.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { auditResult } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { itemsOfEntry, startInTurns } from '../request/paced.ts'
import { changeMsWithin } from '../request/timeouts.ts'

type PartitionResponse = ElectLeadersResponse['replicaElectionResults'][number]['partitionResult'][number]

const electionTypes = { preferred: 0, unclean: 1 } as const

export const electLeaders = handler({
  api: apis.electLeaders,

  topicsOf: ({ topicPartitions }: ElectLeadersRequest) => (topicPartitions ?? []).map(({ topic }) => ({ name: topic })),

  async handle(request: ElectLeadersRequest, context): Promise<ElectLeadersResponse | null> {
    const { electionType, topicPartitions } = request
    const rule = accessRules.electLeaders
    const { access, storage } = context.deps
    if (!access.check(context.principal, rule, clusterResource)) return failure(request, rule.refusal, context)
    const isKnown = electionType === electionTypes.preferred || electionType === electionTypes.unclean
    if (!isKnown) return failure(request, 'INVALID_REQUEST', context)
    const asked =
      topicPartitions === null
        ? storage.topics().map(({ name, partitions }) => [name, partitions.map(({ index }) => index)] as const)
        : [...indexesByTopic(topicPartitions)]
    const electIn = async ([topic, indexes]: readonly [string, readonly number[]]) => {
      const results = await elect(storage.topicByName(topic), [...new Set(indexes)], request, context)
      const isNew = ({ errorCode }: PartitionResponse) =>
        topicPartitions !== null || errorCode !== kafkaErrors.ELECTION_NOT_NEEDED
      return { topic, partitionResult: results.filter(isNew) }
    }
    return { replicaElectionResults: await startInTurns(context, asked, electIn, itemsOfEntry) }
  },

  failed: failure,
})

function indexesByTopic(asked: NonNullable<ElectLeadersRequest['topicPartitions']>) {
  return byTopic(
    asked,
    ({ topic }) => topic,
    ({ partitions }) => partitions,
  )
}

async function elect(
  topic: Topic | undefined,
  indexes: readonly number[],
  { electionType, timeoutMs }: ElectLeadersRequest,
  context: RequestContext,
): Promise<PartitionResponse[]> {
  const { clock, storage } = context.deps
  const known = indexes.map(index => outcomeAtOnce(topic?.partitions[index], electionType, storage))
  const elections = indexes.flatMap((index, i) => {
    const leader = topic?.partitions[index]?.replicas[0]
    return known[i] === null && leader !== undefined ? [{ partition: index, leader }] : []
  })
  const electing = topic === undefined || elections.length === 0 ? [] : storage.electLeaders(topic.id, elections)
  const elected = await within(clock, changeMsWithin(context, timeoutMs), Promise.resolve(electing))
  for (const [i, election] of elections.entries()) {
    const error = elected?.[i]?.error ?? 'REQUEST_TIMED_OUT'
    auditResult(context, { event: 'leader elected', topic: topic?.name ?? '', ...election }, error)
  }
  const outcomes = (elected ?? []).values()
  return indexes.map((index, i) => {
    const { error, message } = known[i] ?? outcomes.next().value ?? { error: 'REQUEST_TIMED_OUT', message: null }
    return response(index, error, message)
  })
}

/**
 * Returns the outcome if it can be decided locally. Null means that an election is needed: the preferred replica can
 * lead but does not.
 */
function outcomeAtOnce(
  partition: PartitionApi | undefined,
  electionType: number,
  storage: Storage,
): ChangeOutcome | null {
  if (partition === undefined) return { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: null }
  const { leader, replicas, inSyncReplicas } = partition
  if (electionType === electionTypes.unclean) {
    // A replica that may lack acknowledged records never becomes leader, so an unclean election has no candidates.
    return { error: leader >= 0 ? 'ELECTION_NOT_NEEDED' : 'ELIGIBLE_LEADERS_NOT_AVAILABLE', message: null }
  }
  const [preferred] = replicas
  // A storage node never leads, so a partition whose first replica is a storage node has no preferred leader.
  const isOnStorage = storage.nodes().some(({ nodeId, role }) => nodeId === preferred && role === 'storage')
  if (leader === preferred || (isOnStorage && leader >= 0)) return { error: 'ELECTION_NOT_NEEDED', message: null }
  const isAlive = storage.nodes().some(({ nodeId, isUp }) => nodeId === preferred && isUp)
  const canLead = isAlive && !isOnStorage && preferred !== undefined && inSyncReplicas.includes(preferred)
  return canLead ? null : { error: 'PREFERRED_LEADER_NOT_AVAILABLE', message: null }
}

function response(partitionId: number, error: KafkaErrorName, errorMessage: string | null = null): PartitionResponse {
  return { partitionId, errorCode: kafkaErrors[error], errorMessage }
}

/**
 * Version 0 has no top-level error code, so a failed request for all partitions cannot be answered and returns null.
 */
function failure(
  { topicPartitions }: ElectLeadersRequest,
  error: KafkaErrorName,
  { version }: RequestContext,
): ElectLeadersResponse | null {
  if (version < 1 && topicPartitions === null) return null
  const replicaElectionResults = [...indexesByTopic(topicPartitions ?? [])].map(([topic, indexes]) => ({
    topic,
    partitionResult: [...new Set(indexes)].map(index => response(index, error)),
  }))
  return version < 1 ? { replicaElectionResults } : { errorCode: kafkaErrors[error], replicaElectionResults }
}
