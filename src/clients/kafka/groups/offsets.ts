/** A group's committed offsets at its coordinator. Each function makes one attempt. */
import type { TopicId } from '../../../base/ids.ts'
import { isOfDeletedTopic, isOwnMetadata, ownMetadata } from '../../../wire/groups/offset-metadata.ts'
import { KafkaError } from '../api/errors.ts'
import type { TopicPartition } from '../api/types.ts'
import type { TopicMetadata } from '../connections/cluster.ts'
import type { Coordinator } from '../connections/coordinator.ts'
import { byTopic, indexed, requests } from '../connections/requests.ts'
import type { EpochOffset } from '../reading/cursor.ts'

/** Who commits. A group without members also accepts the generation -1 and no member id. */
export interface Committer {
  /** With KIP-848, the member's current epoch. */
  readonly generationId: number
  readonly memberId: string
  readonly groupInstanceId: string | null
}

export interface SourcedPartition extends TopicPartition {
  /** The topic from which the records come. */
  readonly source?: TopicMetadata | null
}

export interface Commit extends SourcedPartition, EpochOffset {
  /** The command line commits only where it has printed, so its offsets must not pass for a consumer's. */
  readonly isOfTool?: boolean
}

/** Its offset is -1 while a transaction is changing it. */
export interface StoredOffset extends Commit {
  /** Whether a consumer of this client has committed it. */
  readonly isOwn: boolean
}

/** Kafka 4.2. It refuses an offset of a deleted topic, even if a new one has that name. */
const commitById = { ...requests.offsetCommit, max: 10 }

/** The producer whose open transaction takes the offsets. */
export interface TransactionalProducer {
  readonly transactionalId: string
  readonly producerId: number
  readonly producerEpoch: number
}

/** Waits for the offsets of open transactions. An entry is null if the group has no offset for that partition. */
export async function committedOffsets(
  coordinator: Coordinator,
  partitions: readonly SourcedPartition[],
): Promise<(EpochOffset | null)[]> {
  const asked = byTopic(
    partitions,
    ({ partition }: TopicPartition) => partition,
    (name, partitionIndexes) => ({ name, partitionIndexes }),
  )
  const partOf = indexed(
    await fetchOffsets(coordinator, asked),
    one => [one.name, one.partitions],
    one => one.partitionIndex,
  )
  return partitions.map(place => {
    const part = partOf(place)
    if (part?.errorCode !== 0) throw coordinator.errorOf('fetch the offsets of', part, place)
    if (part.committedOffset < 0 || (place.source != null && isOfDeletedTopic(part.metadata, place.source))) return null
    return { offset: part.committedOffset, epoch: part.committedLeaderEpoch }
  })
}

export async function allOffsets(coordinator: Coordinator): Promise<StoredOffset[]> {
  return (await fetchOffsets(coordinator, null)).flatMap(({ name: topic, partitions }) =>
    partitions
      .filter(one => one.errorCode !== 0 || one.committedOffset >= 0)
      .map(({ partitionIndex: partition, committedOffset: offset, committedLeaderEpoch: epoch, metadata }) => {
        return { topic, partition, offset, epoch, isOwn: isOwnMetadata(metadata) }
      }),
  )
}

/** Returns an error or null for each commit. */
export async function commitOffsets(
  coordinator: Coordinator,
  { generationId, memberId, groupInstanceId }: Committer,
  commits: readonly Commit[],
  producer?: TransactionalProducer,
): Promise<(KafkaError | null)[]> {
  const ids = new Map(commits.map(({ topic, source }) => [topic, source?.topicId as TopicId]))
  let isById = false
  const body = (version: number) => {
    isById = producer === undefined && version === commitById.max
    const topics = byTopic(
      commits,
      ({ partition, offset, epoch, source = null, isOfTool }: Commit) => ({
        partitionIndex: partition,
        committedOffset: offset,
        committedLeaderEpoch: epoch,
        committedMetadata: isOfTool ? '' : ownMetadata(isById ? null : source),
      }),
      (name, partitions) => ({ name, partitions, ...(isById && { topicId: ids.get(name)! }) }),
    )
    return { groupId: coordinator.key, generationIdOrMemberEpoch: generationId, memberId, groupInstanceId, topics }
  }
  const hasIds = ids.values().every(id => id != null)
  const response = await (producer === undefined
    ? coordinator.request(hasIds ? commitById : requests.offsetCommit, body)
    : coordinator.request(requests.txnOffsetCommit, version => ({ ...body(version), ...producer })))
  const partOf = indexed(
    response.topics,
    one => [isById ? one.topicId : one.name, one.partitions],
    one => one.partitionIndex,
  )
  return commits.map(commit => {
    const part = partOf(isById ? { ...commit, topic: ids.get(commit.topic)! } : commit)
    if (part?.errorCode === 0) return null
    const error = coordinator.errorOf('commit in', part, commit)
    return error.brokerError === 'UNKNOWN_TOPIC_ID' ? new KafkaError('NOT_FOUND', error.message, error) : error
  })
}

async function fetchOffsets(
  coordinator: Coordinator,
  topics: readonly { name: string; partitionIndexes: number[] }[] | null,
) {
  const body = (version: number) => ({ groupId: coordinator.key, topics, requireStable: version >= 7 })
  const response = await coordinator.request(requests.offsetFetch, body)
  if (response.errorCode !== 0) throw coordinator.errorOf('fetch the offsets of', response)
  return response.topics
}
