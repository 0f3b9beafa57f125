/** Finds the offsets that the positions of `FETCH` and `STATE` stand for (`chain/numbering.ts`). */
import type { Offset } from '../../base/ids.ts'
import { numberAt, numberingOf } from '../../chain/numbering.ts'
import type { Numbering, Partition } from '../../chain/segment.ts'
import { newFeature } from '../../engine/api/features.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'

const feature = newFeature('Lasting segment numbers')

const noController: Refused = { error: 'REQUEST_TIMED_OUT', message: 'The controller did not respond; try again.' }

export const partitionsOf = ({ metadata }: Storage, { id }: Topic): readonly Partition[] =>
  metadata.current?.topics.get(id)?.partitions ?? []

/** Stores the topic's numbers before a client first sees them. Beside a node of release 0.9.0, they cannot be stored. */
export async function storeNumbers(storage: Storage, topic: Topic): Promise<Refused | null> {
  // Partitions are only appended, and the command numbers all of them.
  if (partitionsOf(storage, topic).at(-1)?.numbering !== undefined) return null
  if (storage.features.whyOutdated(feature) !== null) return null
  const outcome = await storage.metadata.decide({ do: 'numberSegments', topicId: topic.id })
  return outcome?.ok === true ? null : noController
}

/** A partition has no numbers once its topic is deleted. */
export function numbersOf(storage: Storage, topic: Topic, index: number): Numbering {
  const partition = partitionsOf(storage, topic)[index]
  return partition === undefined ? { first: 1, bases: [] } : numberingOf(partition)
}

/**
 * Like `numbersOf`, for reading the segment `number` on a node that does not lead the partition. Such a node may not
 * know yet where that segment has ended, and would give the records of the next one a second position.
 */
export async function currentNumbersOf(storage: Storage, topic: Topic, index: number, number: number) {
  const { first, bases } = numbersOf(storage, topic, index)
  const isSealed = number < first + bases.length - 1
  return isSealed || (await storage.catchUp()) ? numbersOf(storage, topic, index) : noController
}

/** The position of the oldest record that is not deleted. */
export function oldestPosition(numbering: Numbering, logStartOffset: Offset) {
  const segment = Math.max(numberAt(numbering, logStartOffset), numbering.first)
  return { segment, offset: Math.max(logStartOffset - (numbering.bases[segment - numbering.first] ?? 0), 0) }
}
