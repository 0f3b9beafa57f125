/** Code shared by OffsetCommit and TxnOffsetCommit, whose requests have many partitions, each with its own result. */

import { invariant } from '../../base/invariant.ts'
import type { OffsetToCommit } from '../../coordinator/groups/model/requests.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { OffsetCommitRequest } from '../../wire/messages/offset-commit.ts'
import { audit } from './audit.ts'
import type { RequestContext } from './context.ts'

type Request = Pick<OffsetCommitRequest, 'topics'>
type AskedOffset = Request['topics'][number]['partitions'][number]

export const topicsOf = ({ topics }: Request) =>
  topics.map(({ name, topicId, partitions }) => ({
    name,
    topicId,
    partitions: partitions.map(one => one.partitionIndex),
  }))

/** Builds the response. `outcome` is called once for each partition, in request order. */
export const answered = ({ topics }: Request, outcome: () => KafkaErrorName) => ({
  topics: topics.map(({ name, topicId, partitions }) => ({
    name,
    topicId,
    partitions: partitions.map(({ partitionIndex }) => ({ partitionIndex, errorCode: kafkaErrors[outcome()] })),
  })),
})

/** An offset to commit, or the error that prevents it. */
export type CommitItem = OffsetToCommit | KafkaErrorName

export function commitItems(found: Topic | KafkaErrorName, partitions: readonly AskedOffset[]): CommitItem[] {
  return partitions.map(asked => {
    if (typeof found === 'string') return found
    if (found.partitions[asked.partitionIndex] === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION'
    return {
      topic: found.name,
      topicId: found.id,
      partition: asked.partitionIndex,
      offset: asked.committedOffset,
      leaderEpoch: asked.committedLeaderEpoch,
      metadata: asked.committedMetadata ?? '',
    }
  })
}

/** Commits the valid items. Returns a function that yields each item's result, in request order. */
export async function outcomesOf(
  items: readonly CommitItem[],
  commit: (offsets: readonly OffsetToCommit[]) => Promise<readonly KafkaErrorName[]>,
): Promise<() => KafkaErrorName> {
  const offsets = items.filter(item => typeof item !== 'string')
  const errors = offsets.length === 0 ? [] : await commit(offsets)
  invariant(errors.length === offsets.length, 'each offset has an outcome')
  const committed = errors.values()
  const outcomes = items
    .map(item => (typeof item === 'string' ? item : (committed.next().value as KafkaErrorName)))
    .values()
  return () => outcomes.next().value as KafkaErrorName
}

/** Audits a commit from outside the group's membership, which is how Kafka's tools reset offsets. */
export function auditOutsideCommit(
  context: RequestContext,
  group: string,
  offsets: readonly OffsetToCommit[],
  errors: readonly KafkaErrorName[],
): void {
  const topics = new Set(offsets.filter((_, i) => errors[i] === 'NONE').map(({ topic }) => topic))
  for (const topic of topics) audit(context, { event: 'offsets committed', group, topic })
}
