/** The start offsets of a share group, which take the place of committed offsets. */
import type { Address } from '../../platform/sockets/address.ts'
import { apis } from '../../wire/api-keys.ts'
import { requireSuccess, sendDirectQuery, sendDirectRequest } from '../client/direct-request.ts'

export interface StartOffset {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  /** The number of unfinished records. Null if the partition's leader did not respond. */
  readonly lag: number | null
}

/** Leaves out the partitions that the group has not started to consume. */
export async function startOffsetsOf(coordinator: Address, groupId: string): Promise<StartOffset[]> {
  const doing = `read the offsets of group ${groupId}`
  const body = { groups: [{ groupId, topics: null }] }
  const request = { doing, api: apis.describeShareGroupOffsets, body }
  const { groups } = await sendDirectQuery([coordinator], request, response => [
    ...response.groups,
    ...response.groups.flatMap(({ topics }) => topics.flatMap(({ partitions }) => partitions)),
  ])
  const topics = groups.flatMap(group => group.topics)
  return topics.flatMap(({ topicName: topic, partitions }) =>
    partitions
      .filter(({ startOffset }) => startOffset >= 0)
      .map(({ partitionIndex: partition, startOffset: offset, lag }) => ({
        topic,
        partition,
        offset,
        lag: lag < 0 ? null : lag,
      })),
  )
}

export async function resetStartOffsets(
  coordinator: Address,
  groupId: string,
  moves: readonly { readonly topic: string; readonly partition: number; readonly newOffset: number }[],
): Promise<void> {
  const doing = `reset group ${groupId}`
  const topics = [...Map.groupBy(moves, ({ topic }) => topic)].map(([topicName, ofTopic]) => ({
    topicName,
    partitions: ofTopic.map(({ partition, newOffset }) => ({ partitionIndex: partition, startOffset: newOffset })),
  }))
  const response = await sendDirectRequest([coordinator], {
    doing,
    api: apis.alterShareGroupOffsets,
    body: { groupId, topics },
  })
  requireSuccess(doing, [response])
  for (const { topicName, partitions } of response.responses) requireSuccess(`${doing} on ${topicName}`, partitions)
}
