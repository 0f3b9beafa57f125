/**
 * A topic that another node has just created may not be known on this node yet. The broker therefore catches up with
 * the metadata before it reports a topic as unknown, so that it never contradicts what the client learned from another
 * node.
 */
import { noTopicId, type TopicId } from '../../base/ids.ts'
import type { Storage } from '../../engine/api/storage.ts'

/** A topic that a request refers to, by name or by id, and the partitions that it names. */
export interface NamedTopic {
  readonly name?: string | null
  readonly topicId?: TopicId
  readonly partitions?: readonly number[]
}

/** Catches up with the metadata if one of the topics or partitions is unknown. Returns null if none is. */
export function catchUpFor(storage: Storage, topics: Iterable<NamedTopic>): Promise<unknown> | null {
  for (const named of topics) if (!isKnown(storage, named)) return storage.catchUp()
  return null
}

function isKnown(storage: Storage, { name = null, topicId = noTopicId, partitions = [] }: NamedTopic): boolean {
  if (name === null && topicId === noTopicId) return true
  const topic = topicId === noTopicId ? storage.topicByName(name ?? '') : storage.topicById(topicId)
  return topic !== undefined && partitions.every(index => index < topic.partitions.length)
}
