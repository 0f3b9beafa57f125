/**
 * OffsetFetch: returns groups' committed offsets. A partition without a commit has offset -1 and no error, even if the
 * partition or the group does not exist.
 *
 * Version 1 has no top-level error, so each partition carries it. Version 2+ can request all offsets of a group.
 * Version 7+ can require stable offsets: an offset that an open transaction may change gets an error, and the client
 * retries (KIP-447). Version 8+ takes several groups, each with its own result. Version 10+ identifies topics by id.
 */
import type { TopicId } from '../../base/ids.ts'
import type { FetchOffsetsResult, TopicPartition } from '../../coordinator/groups/model/requests.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { OffsetFetchRequest, OffsetFetchResponse } from '../../wire/messages/offset-fetch.ts'
import { accessRules, permits, topicRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import { type Handler, handler } from '../request/handler.ts'
import { mapPaced } from '../request/paced.ts'

type AskedGroup = Omit<OffsetFetchRequest['groups'][number], 'topics'> & {
  readonly requireStable: boolean
  readonly topics: readonly AskedTopic[] | null
}
interface AskedTopic {
  readonly name: string
  readonly topicId?: TopicId
  readonly partitionIndexes: readonly number[]
}
type TopicResponse = NonNullable<OffsetFetchResponse['groups']>[number]['topics'][number] & { readonly name: string }
interface GroupResponse {
  readonly groupId: string
  readonly topics: readonly TopicResponse[]
  readonly errorCode?: number
}
type FetchedOffset = FetchOffsetsResult['partitions'][number]

export const offsetFetch = handler({
  api: apis.offsetFetch,

  async handle(request: OffsetFetchRequest, context): Promise<OffsetFetchResponse> {
    // Catch up with the metadata first: a coordinator that was replaced without knowing it would return offsets older
    // than those its successor has accepted.
    const isConfirmed = await context.deps.storage.catchUp()
    return fetchGroups(request, context, isConfirmed)
  },

  failed(request: OffsetFetchRequest, error, { version }): OffsetFetchResponse {
    if (version >= 8) return { groups: request.groups.map(group => refused(group, error, version)) }
    const group = refused(onlyGroup(request), error, version)
    return { topics: group.topics, errorCode: group.errorCode }
  },
})

/**
 * OffsetFetch without the quorum round trip that confirms that this node is still the coordinator. Callers on the
 * coordinator's own node do not need it: a standalone broker cannot be replaced, and the text protocol's cursors rely
 * on the coordinator's lease.
 */
export const unconfirmedOffsetFetch: Handler = {
  ...offsetFetch,
  handle: (request, context) => fetchGroups(request as OffsetFetchRequest, context, true),
}

async function fetchGroups(
  request: OffsetFetchRequest,
  context: RequestContext,
  isConfirmed: boolean,
): Promise<OffsetFetchResponse> {
  if (context.version >= 8) {
    const { requireStable } = request
    const groups = withoutRepeats(request.groups).map(group => ({ ...group, requireStable }))
    return { groups: await mapPaced(context, groups, group => fetchGroup(group, context, isConfirmed)) }
  }
  const group = await fetchGroup(onlyGroup(request), context, isConfirmed)
  return { topics: group.topics, errorCode: group.errorCode }
}

/** Returns the single group of a request before version 8. */
function onlyGroup({ groupId, topics, requireStable }: OffsetFetchRequest): AskedGroup {
  return { groupId, topics, memberId: null, memberEpoch: -1, requireStable }
}

/**
 * Drops repeated requests for all offsets of the same group. Otherwise a few request bytes could multiply a large
 * response.
 */
function withoutRepeats(groups: OffsetFetchRequest['groups']): OffsetFetchRequest['groups'] {
  const told = new Set<string>()
  return groups.filter(({ groupId, topics }) => topics !== null || (!told.has(groupId) && told.add(groupId)))
}

function fetchGroup(
  asked: AskedGroup,
  context: RequestContext,
  isConfirmed: boolean,
): Promise<GroupResponse> | GroupResponse {
  const { principal, version, deps } = context
  const rule = accessRules.offsetFetch
  if (!deps.access.check(principal, rule, asked.groupId)) return refused(asked, rule.refusal, version)
  if (!isConfirmed) return refused(asked, 'COORDINATOR_NOT_AVAILABLE', version)
  return asked.topics === null ? fetchAll(asked, context) : fetchAsked(asked, asked.topics, context)
}

/**
 * Returns all of the group's offsets for topics that the principal may describe. Version 10+ uses topic ids, so it also
 * omits deleted topics.
 */
async function fetchAll(asked: AskedGroup, context: RequestContext): Promise<GroupResponse> {
  const { principal, version, deps } = context
  const { error, partitions } = await deps.groups.fetchOffsets({ ...asked, partitions: null })
  if (error !== 'NONE') return refused(asked, error, version)
  const topics = [...Map.groupBy(partitions, ({ topic }) => topic)]
    .filter(([name]) => permits(deps.access, principal, topicRules.describe, name))
    .flatMap(([name, offsets]) => {
      const topicId = deps.storage.topicByName(name)?.id
      return version >= 10 && topicId === undefined ? [] : { name, topicId, partitions: offsets.map(offsetResponse) }
    })
  return { groupId: asked.groupId, topics }
}

async function fetchAsked(
  asked: AskedGroup,
  askedTopics: readonly AskedTopic[],
  context: RequestContext,
): Promise<GroupResponse> {
  // As in Kafka, refused topics come last.
  const topics = askedTopics
    .map(topic => ({ ...topic, found: nameOf(topic, context) }))
    .sort((a, b) => Number('error' in a.found) - Number('error' in b.found))
  const partitions = topics.flatMap(({ found, partitionIndexes }): TopicPartition[] =>
    'error' in found ? [] : partitionIndexes.map(partition => ({ topic: found.name, partition })),
  )
  const { groupId, memberId, memberEpoch, requireStable } = asked
  const response = await context.deps.groups.fetchOffsets({ groupId, memberId, memberEpoch, partitions, requireStable })
  if (response.error !== 'NONE') return refused(asked, response.error, context.version)
  const offsets = response.partitions.values()
  return {
    groupId,
    topics: topics.map(topic => {
      if ('error' in topic.found) return refusedTopic(topic, topic.found.error)
      const responses = topic.partitionIndexes.map(() => offsetResponse(offsets.next().value as FetchedOffset))
      return { name: topic.name, topicId: topic.topicId, partitions: responses }
    }),
  }
}

/**
 * Authorizes a requested topic and resolves its name. A topic requested by name need not exist; it is reported as
 * having no committed offsets.
 */
function nameOf(topic: AskedTopic, context: RequestContext): { name: string } | { error: KafkaErrorName } {
  const rule = topicRules.describe
  if (context.version < 10) {
    const allowed = context.deps.access.check(context.principal, rule, topic.name)
    return allowed ? { name: topic.name } : { error: rule.refusal }
  }
  const found = findTopic(context, rule, true, '', topic.topicId as TopicId)
  return typeof found === 'string' ? { error: found } : { name: found.name }
}

function offsetResponse({ partition, offset, leaderEpoch, metadata, error }: FetchedOffset) {
  return {
    partitionIndex: partition,
    committedOffset: offset,
    committedLeaderEpoch: leaderEpoch,
    metadata,
    errorCode: kafkaErrors[error],
  }
}

function refused(
  { groupId, topics }: Pick<AskedGroup, 'groupId' | 'topics'>,
  error: KafkaErrorName,
  version: number,
): GroupResponse {
  if (version >= 2) return { groupId, topics: [], errorCode: kafkaErrors[error] }
  return { groupId, topics: (topics ?? []).map(topic => refusedTopic(topic, error)) }
}

function refusedTopic({ name, topicId, partitionIndexes }: AskedTopic, error: KafkaErrorName): TopicResponse {
  const partitions = partitionIndexes.map(partition =>
    offsetResponse({ topic: name, partition, offset: -1, leaderEpoch: -1, metadata: '', error }),
  )
  return { name, topicId, partitions }
}
