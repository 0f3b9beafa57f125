/**
 * Finds the partitions whose metadata has changed since the controller's last round, so that a round does not check all
 * of them. Metadata objects are immutable, so a change shows in their identity.
 */
import type { TopicId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Metadata } from '../metadata.ts'
import type { Topic } from '../state/topics.ts'

export interface Changes {
  /** Excludes the partitions of deleted topics. */
  readonly partitions: readonly PartitionId[]
  readonly topics: readonly Topic[]
}

const noChanges: Changes = { partitions: [], topics: [] }

export class ChangeFinder {
  #seen = new Map<TopicId, Topic>()
  #metadata: Metadata | null = null
  #applied = -1
  #facts = ''

  /**
   * Returns the changes since the last call. `facts` is a fingerprint of the caller's other inputs; if it changes, all
   * partitions count as changed.
   */
  take(metadata: Metadata, facts: string): Changes {
    if (facts !== this.#facts) this.#seen.clear()
    else if (metadata === this.#metadata && metadata.applied === this.#applied) return noChanges
    this.#facts = facts
    this.#metadata = metadata
    this.#applied = metadata.applied
    const changes = { partitions: [] as PartitionId[], topics: [] as Topic[] }
    for (const topic of metadata.topics.values()) {
      const before = this.#seen.get(topic.id)
      if (before === topic) continue
      this.#seen.set(topic.id, topic)
      changes.topics.push(topic)
      // A topic's configs decide whether its writers rotate.
      const known = before?.configs === topic.configs ? before.partitions : []
      for (let index = 0; index < topic.partitions.length && !topic.isDeleting; index++) {
        if (topic.partitions[index] !== known[index]) changes.partitions.push({ topicId: topic.id, index })
      }
    }
    if (this.#seen.size > metadata.topics.size) this.#seen = new Map(metadata.topics)
    return changes
  }
}
