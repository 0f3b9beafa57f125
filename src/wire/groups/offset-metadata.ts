/**
 * The metadata that a consumer of `tidelog/kafka` stores with an offset: `tidelog`, or `tidelog CLUSTER-ID TOPIC-ID` if
 * its request can only name the topic. The ids keep an offset of a deleted topic from counting for a new one of that name.
 */
interface TopicIds {
  readonly clusterId: string | null
  readonly topicId: string | null
}

const mark = 'tidelog'
const pattern = /^tidelog(?: (\S+) (\S+))?$/

export const ownMetadata = (ids: TopicIds | null): string =>
  ids?.topicId == null ? mark : `${mark} ${ids.clusterId} ${ids.topicId}`

export const isOwnMetadata = (metadata: string | null): boolean => pattern.test(metadata ?? '')

/** In another cluster, the ids say nothing: a copy has other ids, and the same offsets. */
export function isOfDeletedTopic(metadata: string | null, current: TopicIds): boolean {
  const [, clusterId, topicId] = pattern.exec(metadata ?? '') ?? []
  return current.topicId !== null && clusterId === current.clusterId && topicId !== current.topicId
}

/** For a copy of an offset. The ids would void it if the records came back to their cluster under another topic id. */
export const withoutIds = (metadata: string): string => (isOwnMetadata(metadata) ? mark : metadata)
