/**
 * Code shared by ShareFetch and ShareAcknowledge: validating the member, applying its acknowledgements and building the
 * response.
 */
import type { TopicId } from '../../base/ids.ts'
import { within } from '../../io/waits.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { ShareAcknowledgeRequest } from '../../wire/messages/share-fetch.ts'
import { type AccessRule, topicRules } from '../access/api-permissions.ts'
import type { AcknowledgedRange, QueuePartition, ShareMember } from '../queues/share/share-delivery.ts'
import { partitionKey, type ShareSession, shareEpochs } from '../queues/share/share-sessions.ts'
import type { NamedTopic } from '../request/catch-up.ts'
import type { RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import type { LeaderHints } from '../request/leader-hints.ts'

/** The fields that both requests have: ShareFetch includes all those of ShareAcknowledge. */
type ShareRequest = ShareAcknowledgeRequest

export interface NamedPartition extends QueuePartition {
  readonly ranges: readonly AcknowledgedRange[]
}

export interface Acknowledged extends QueuePartition {
  readonly error: KafkaErrorName
}

/** Kafka's limit on a member id: the length of a UUID as text. */
const memberIdLengthMax = 36
const renewType = 4
/**
 * Timeout of a session's final request, so that a closing consumer does not wait through a coordinator outage. Its
 * acknowledgements may still become durable.
 */
const finalMsMax = 5_000
const noLeader = { leaderId: -1, leaderEpoch: -1 }

const acknowledgeMessages: Partial<Record<KafkaErrorName, string>> = {
  INVALID_RECORD_STATE:
    'This member does not hold the lock of every record, or the group does not allow renewal. No acknowledgement was applied.',
  INVALID_REQUEST:
    'Acknowledgement batches must ascend without overlap and have known types, and a renewal needs IsRenewAck.',
}

export const acknowledgeMessageOf = (error: KafkaErrorName): string | null => acknowledgeMessages[error] ?? null

/** The response to a request that fails as a whole. */
export function refusalOf(error: KafkaErrorName, errorMessage: string | null = null) {
  return { errorCode: kafkaErrors[error], errorMessage, responses: [], nodeEndpoints: [] }
}

/**
 * Authorizes and validates the member. As in Kafka, the leader does not ask the coordinator whether the member is in
 * the group.
 */
export function memberOf({ groupId, memberId }: ShareRequest, rule: AccessRule, { deps, principal }: RequestContext) {
  if (groupId === null || groupId === '') return refusalOf('INVALID_REQUEST', 'GroupId must not be empty.')
  if (!deps.access.check(principal, rule, groupId)) return refusalOf(rule.refusal)
  if (memberId === null || memberId === '' || memberId.length > memberIdLengthMax)
    return refusalOf('INVALID_REQUEST', `MemberId must have 1 to ${memberIdLengthMax} characters.`)
  return { groupId, memberId } satisfies ShareMember
}

export function topicsOf({ topics }: ShareRequest): NamedTopic[] {
  return topics.map(({ topicId, partitions }) => ({ topicId, partitions: partitions.map(one => one.partitionIndex) }))
}

/**
 * Returns the request's partitions without duplicates. The ranges of a partition that is listed twice are merged, so
 * that they are still applied atomically.
 */
export function partitionsOf({ topics }: ShareRequest): NamedPartition[] {
  const named = new Map<string, QueuePartition & { ranges: AcknowledgedRange[] }>()
  for (const { topicId, partitions } of topics) {
    for (const { partitionIndex: partition, acknowledgementBatches } of partitions) {
      const key = partitionKey({ topicId, partition })
      const entry = named.get(key) ?? { topicId, partition, ranges: [] }
      named.set(key, entry)
      for (const range of acknowledgementBatches) entry.ranges.push(range)
    }
  }
  return [...named.values()]
}

/**
 * Returns a function that gives the error for reading a partition, or NONE. It caches its results, so use it for one
 * request only.
 */
export function topicChecker(context: RequestContext): (id: QueuePartition) => KafkaErrorName {
  const errors = new Map<TopicId, KafkaErrorName>()
  return ({ topicId, partition }) => {
    const found = errors.get(topicId) ?? findTopic(context, topicRules.read, true, '', topicId)
    const error = typeof found === 'string' ? found : 'NONE'
    errors.set(topicId, error)
    return context.injectedError?.(topicId, partition) ?? error
  }
}

/**
 * Applies the acknowledgements synchronously, and resolves when they are durable. A final request also ends its
 * session, which releases the records that are still locked.
 */
export function acknowledge(
  session: ShareSession,
  partitions: readonly NamedPartition[],
  { isRenewAck, shareSessionEpoch }: ShareRequest,
  context: RequestContext,
): Promise<Acknowledged[]> {
  const { queues, shareSessions, clock } = context.deps
  const isFinal = shareSessionEpoch === shareEpochs.final
  const errorOf = topicChecker(context)
  const all = partitions.map(async ({ topicId, partition, ranges }): Promise<Acknowledged> => {
    let error = errorOf({ topicId, partition })
    if (error === 'NONE' && !isRenewAck && ranges.some(range => range.acknowledgeTypes.includes(renewType)))
      error = 'INVALID_REQUEST'
    if (error !== 'NONE') return { topicId, partition, error }
    const storing = queues.acknowledge(session, { topicId, partition }, ranges)
    error = (await (isFinal ? within(clock, finalMsMax, storing) : storing)) ?? 'REQUEST_TIMED_OUT'
    return { topicId, partition, error }
  })
  if (isFinal) shareSessions.end(session)
  return Promise.all(all)
}

/**
 * Returns the response's `currentLeader` field, with -1 values if there is no leader hint. The field is mandatory in
 * these responses, and its zero value would name node 0.
 */
export function leaderOf(hints: LeaderHints, error: KafkaErrorName, { topicId, partition }: QueuePartition) {
  const leader = hints.of(error, '', topicId, partition)?.currentLeader ?? noLeader
  return leader.leaderId < 0 ? noLeader : leader
}

/** Groups the responses so that each topic appears once, because the Java client keeps a response's topics in a set. */
export function byTopic<T extends QueuePartition, P>(items: Iterable<T>, responseOf: (item: T) => P) {
  return [...Map.groupBy(items, ({ topicId }) => topicId)].map(([topicId, ofTopic]) => ({
    topicId,
    partitions: ofTopic.map(responseOf),
  }))
}
