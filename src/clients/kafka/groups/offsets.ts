/** A group's committed offsets at its coordinator. Each function makes one attempt. */
import type { KafkaError } from '../api/errors.ts'
import type { TopicPartition } from '../api/types.ts'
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

export interface Commit extends TopicPartition, EpochOffset {}

/** The producer whose open transaction takes the offsets. */
export interface TransactionalProducer {
  readonly transactionalId: string
  readonly producerId: number
  readonly producerEpoch: number
}

/** Waits for the offsets of open transactions. An entry is null if the group has no offset for that partition. */
export async function committedOffsets(
  coordinator: Coordinator,
  partitions: readonly TopicPartition[],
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
    return part.committedOffset < 0 ? null : { offset: part.committedOffset, epoch: part.committedLeaderEpoch }
  })
}

export async function hasOffsets(coordinator: Coordinator): Promise<boolean> {
  const topics = await fetchOffsets(coordinator, null)
  return topics.some(({ partitions }) => partitions.some(one => one.errorCode !== 0 || one.committedOffset >= 0))
}

/** Returns an error or null for each commit. */
export async function commitOffsets(
  coordinator: Coordinator,
  { generationId, memberId, groupInstanceId }: Committer,
  commits: readonly Commit[],
  producer?: TransactionalProducer,
): Promise<(KafkaError | null)[]> {
  const topics = byTopic(
    commits,
    ({ partition, offset, epoch }: Commit) => ({
      partitionIndex: partition,
      committedOffset: offset,
      committedLeaderEpoch: epoch,
      committedMetadata: '',
    }),
    (name, partitions) => ({ name, partitions }),
  )
  const body = { groupId: coordinator.key, generationIdOrMemberEpoch: generationId, memberId, groupInstanceId, topics }
  const response = await (producer === undefined
    ? coordinator.request(requests.offsetCommit, body)
    : coordinator.request(requests.txnOffsetCommit, { ...body, ...producer }))
  const partOf = indexed(
    response.topics,
    one => [one.name, one.partitions],
    one => one.partitionIndex,
  )
  return commits.map(commit => {
    const part = partOf(commit)
    return part?.errorCode === 0 ? null : coordinator.errorOf('commit in', part, commit)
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
