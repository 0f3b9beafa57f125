/** Work that belongs to partitions while this node leads them, such as a queue or the writer of a table. */
import type { TopicId } from '../../base/ids.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'
import type { ChangedTopics, PartitionApi, Storage, Topic } from './storage.ts'

export interface PartitionWork {
  readonly partition: PartitionApi
  /** Set for work that must also end if this node loses the partition and gets it back. */
  readonly leaderEpoch?: number
  retire?(): void
}

/** Describes work that starts when this node becomes the leader. Work that a request starts is passed to `add`. */
export interface WorkPlan<W> {
  wanted(topic: Topic): readonly PartitionApi[]
  start(topic: Topic, partition: PartitionApi): W
  /** Called after the start, and after each change of the topic. */
  onChange?(topic: Topic, work: W): void
}

export function isLed(storage: Storage, { partition, leaderEpoch = partition.leaderEpoch }: PartitionWork): boolean {
  const leads = partition.leader === storage.nodeId && partition.leaderEpoch === leaderEpoch
  return leads && storage.topicById(partition.topicId) !== undefined
}

/** Retires work when its partition has moved or is deleted, when the plan no longer wants it, and at the end. */
export class LedPartitions<W extends PartitionWork> {
  readonly #storage: Storage
  readonly #byTopic = new Map<TopicId, Set<W>>()
  #plan: WorkPlan<W> | undefined

  constructor(storage: Storage, lifetime: ServiceLifetime) {
    this.#storage = storage
    lifetime.onEnd(storage.onChange(changed => this.#follow(changed)))
    lifetime.onEnd(() => this.#retire(this.all()))
  }

  run(plan: WorkPlan<W>): void {
    this.#plan = plan
    this.#follow(null)
  }

  all(): W[] {
    return [...this.#byTopic.values()].flatMap(work => [...work])
  }

  /** The topics that have work on this node. */
  topics(): Topic[] {
    return [...this.#byTopic.keys()].flatMap(id => this.#storage.topicById(id) ?? [])
  }

  of(id: TopicId): W[] {
    return [...(this.#byTopic.get(id) ?? [])]
  }

  add(work: W): void {
    const { topicId } = work.partition
    this.#byTopic.set(topicId, (this.#byTopic.get(topicId) ?? new Set()).add(work))
  }

  delete(work: W): void {
    const ofTopic = this.#byTopic.get(work.partition.topicId)
    if (ofTopic?.delete(work) === true && ofTopic.size === 0) this.#byTopic.delete(work.partition.topicId)
  }

  #follow(changed: ChangedTopics): void {
    const storage = this.#storage
    const plan = this.#plan
    const work = changed === null ? this.all() : [...changed].flatMap(id => this.of(id))
    this.#retire(work.filter(one => !isLed(storage, one)))
    if (plan === undefined) return
    for (const topic of changed === null ? storage.topics() : [...changed].flatMap(id => storage.topicById(id) ?? [])) {
      const unserved = new Set(plan.wanted(topic).filter(({ leader }) => leader === storage.nodeId))
      this.#retire(this.of(topic.id).filter(({ partition }) => !unserved.delete(partition)))
      for (const partition of unserved) this.add(plan.start(topic, partition))
      for (const one of this.of(topic.id)) plan.onChange?.(topic, one)
    }
  }

  #retire(work: readonly W[]): void {
    for (const one of work) {
      this.delete(one)
      one.retire?.()
    }
  }
}
