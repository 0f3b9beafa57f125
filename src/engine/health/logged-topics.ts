/**
 * Finds the topics that may have health warnings for the broker log. Works in steps, so that a scan of all partitions
 * does not block the event loop.
 */
import { type Steps, WorkSliceCounter } from '../../io/steps.ts'
import type { Topic } from '../api/storage.ts'

/**
 * Returns the topics with one replica, with `min.insync.replicas=1`, or with unreadable records. As a side effect, the
 * replica counts of all partitions are cached.
 */
export function* loggedTopics(
  topics: readonly Topic[],
  segmentsOf: (topic: Topic, index: number) => number,
): Steps<Set<Topic['id']>> {
  const meter = new WorkSliceCounter()
  const found = new Set<Topic['id']>()
  for (const topic of topics) {
    if (topic.settings.isMinInsyncSet && topic.settings.minInsyncReplicas === 1) found.add(topic.id)
    for (const partition of topic.partitions) {
      const segments = segmentsOf(topic, partition.index)
      // The topic was deleted while this scan yielded to the event loop.
      if (segments < 0) break
      const { wanted, unreadable } = partition.redundancy
      if (wanted === 1 || unreadable.length > 0) found.add(topic.id)
      if (meter.isFullWith(1 + segments)) yield
    }
  }
  return found
}
