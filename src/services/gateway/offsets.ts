/** Looks up partition offsets at the leaders, and reads and commits group offsets at the coordinators. */
import type { Offset } from '../../base/ids.ts'
import { listOffsets } from '../../broker/handlers/list-offsets.ts'
import { offsetCommit } from '../../broker/handlers/offset-commit.ts'
import { unconfirmedOffsetFetch } from '../../broker/handlers/offset-fetch.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../../wire/messages/list-offsets.ts'
import type { OffsetCommitResponse } from '../../wire/messages/offset-commit.ts'
import { askCoordinator, askLeaders, errorOf, timeoutMs } from './requests.ts'
import type { FoundOffset, OffsetBounds } from './routing.ts'

/** A number is a time in ms since 1970. */
export type ExactQuery = 'earliest' | 'latest' | number

export interface TopicCommits {
  readonly topic: Topic
  readonly offsets: readonly { readonly partition: number; readonly offset: number; readonly metadata?: string }[]
}

/** Sends ListOffsets even if this node is the leader, because that handler confirms the leadership with a quorum. */
export async function offsetAt(
  context: RequestContext,
  topic: Topic,
  partition: PartitionApi,
  at: ExactQuery,
  isCommitted = false,
): Promise<FoundOffset> {
  if (context.deps.forwarder.isStandalone) return standaloneOffsetAt(partition, at, isCommitted)
  const found = (await listedOffsets(context, topic, [partition], at, isCommitted)).get(partition.index)
  if (found === undefined) return { error: 'NOT_LEADER_OR_FOLLOWER', offset: null }
  return { error: errorOf(found), offset: offsetOrNull(found.offset) }
}

/**
 * Looks the offset up directly on a standalone broker. ListOffsets refuses a partition that is not ready, and only the
 * request forwarder, which a standalone broker lacks, would retry that error.
 */
async function standaloneOffsetAt(partition: PartitionApi, at: ExactQuery, isCommitted: boolean): Promise<FoundOffset> {
  if (at === 'earliest') return { error: 'NONE', offset: partition.logStartOffset }
  if (at === 'latest') {
    const offset = isCommitted ? partition.lastStableOffset : partition.highWatermark
    return { error: offset === null ? 'OFFSET_NOT_AVAILABLE' : 'NONE', offset }
  }
  return { error: 'NONE', offset: (await partition.findByTime(at))?.offset ?? null }
}

export async function marksOf(
  context: RequestContext,
  topic: Topic,
  partition: PartitionApi,
): Promise<{ readonly error: KafkaErrorName } & OffsetBounds> {
  const [first, last] = await Promise.all([
    offsetAt(context, topic, partition, 'earliest'),
    offsetAt(context, topic, partition, 'latest'),
  ])
  const error = first.error === 'NONE' ? last.error : first.error
  return { error, logStartOffset: first.offset as Offset, highWatermark: last.offset as Offset }
}

/** The results of ListOffsets by partition, without the partitions whose leaders did not respond. */
export function listedOffsets(
  context: RequestContext,
  { name }: Topic,
  partitions: readonly PartitionApi[],
  at: ExactQuery,
  isCommitted = false,
) {
  const timestamp = typeof at === 'number' ? at : listOffsetsTimes[at]
  return askLeaders(
    context,
    partitions,
    indexes => {
      const asked = indexes.map(partitionIndex => ({ partitionIndex, timestamp, currentLeaderEpoch: -1 }))
      const body = { replicaId: -1, isolationLevel: +isCommitted, topics: [{ name, partitions: asked }], timeoutMs }
      return { api: apis.listOffsets, handler: listOffsets, body }
    },
    ({ topics }) => topics[0]?.partitions ?? [],
  )
}

/** Returns the group's committed offset for each partition of the topic; null for a partition without one. */
export async function committedOffsets(
  context: RequestContext,
  groupId: string,
  topic: Topic,
): Promise<{ readonly error: KafkaErrorName; readonly offsets: readonly (Offset | null)[] }> {
  const partitionIndexes = topic.partitions.map(({ index }) => index)
  const topics = [{ name: topic.name, topicId: topic.id, partitionIndexes }]
  const groups = [{ groupId, memberId: null, memberEpoch: -1, topics }]
  const body = { groupId: '', topics: [], groups, requireStable: false }
  const request = { api: apis.offsetFetch, handler: unconfirmedOffsetFetch, body }
  const group = (await askCoordinator(context, groupId, request, ({ groups = [] }) => groups))?.groups?.[0]
  if (group === undefined) return { error: 'COORDINATOR_NOT_AVAILABLE', offsets: [] }
  const found = group.topics[0]?.partitions ?? []
  const error = [group, ...found].map(errorOf).find(name => name !== 'NONE') ?? 'NONE'
  const offsets = new Map(found.map(one => [one.partitionIndex, one.committedOffset]))
  return { error, offsets: partitionIndexes.map(index => offsetOrNull(offsets.get(index))) }
}

/** Commits offsets without being a member of the group. Returns null if the coordinator does not respond. */
export async function commitOffsets(context: RequestContext, groupId: string, all: readonly TopicCommits[]) {
  const topics = all.map(({ topic, offsets }) => ({
    name: topic.name,
    topicId: topic.id,
    partitions: offsets.map(({ partition, offset, metadata = '' }) => ({
      partitionIndex: partition,
      committedOffset: offset,
      committedLeaderEpoch: -1,
      committedMetadata: metadata,
    })),
  }))
  const asNoMember = { generationIdOrMemberEpoch: -1, memberId: '', groupInstanceId: null }
  const body = { groupId, ...asNoMember, retentionTimeMs: -1, topics }
  const request = { api: apis.offsetCommit, handler: offsetCommit, body }
  const resultsIn = (response: OffsetCommitResponse) => response.topics.flatMap(({ partitions }) => partitions)
  const response = await askCoordinator(context, groupId, request, resultsIn)
  return response && resultsIn(response)
}

export async function commitOffset(
  context: RequestContext,
  groupId: string,
  topic: Topic,
  offset: TopicCommits['offsets'][number],
): Promise<KafkaErrorName> {
  const result = (await commitOffsets(context, groupId, [{ topic, offsets: [offset] }]))?.[0]
  const error = result === undefined ? 'COORDINATOR_NOT_AVAILABLE' : errorOf(result)
  // For a topic that was deleted meanwhile, OffsetCommit turns the coordinator's UNKNOWN_TOPIC_OR_PARTITION into
  // UNKNOWN_TOPIC_ID. Callers on a standalone broker expect the original error.
  return error === 'UNKNOWN_TOPIC_ID' && context.deps.forwarder.isStandalone ? 'UNKNOWN_TOPIC_OR_PARTITION' : error
}

const offsetOrNull = (offset = -1) => (offset < 0 ? null : (offset as Offset))
