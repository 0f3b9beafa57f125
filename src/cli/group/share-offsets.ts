/** The start offsets of a share group, which take the place of committed offsets. */
import type { Address } from '../../platform/sockets/address.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { requireSuccess, sendDirectRequest } from '../client/direct-request.ts'
import { pollUntil } from '../client/poll-until.ts'

/** How long to retry while the coordinator is unavailable, which happens briefly on a busy machine. */
const unavailableMsMax = 5_000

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
  const ask = async () => {
    const { groups } = await sendDirectRequest([coordinator], { doing, api: apis.describeShareGroupOffsets, body })
    const topics = groups.flatMap(group => group.topics)
    return { topics, parts: [...groups, ...topics.flatMap(({ partitions }) => partitions)] }
  }
  const { topics, parts } = await pollUntil(unavailableMsMax, ask, response =>
    response.parts.every(({ errorCode }) => errorCode !== kafkaErrors.COORDINATOR_NOT_AVAILABLE),
  )
  requireSuccess(doing, parts)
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
