/** What retention means for queues (decision 81): what it must keep, which delays fit, and which jobs it has deleted. */

import { canWait } from '../../base/faults.ts'
import type { TopicId } from '../../base/ids.ts'
import { holdsJobsOf, queueMark } from '../../config/queue-defaults.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { HeldTopic } from '../../engine/api/holds.ts'
import type { PartitionApi, Storage } from '../../engine/api/storage.ts'
import { listedQueuesMax, type QueueHealth } from './queue-health.ts'

export const keptDelayMsMax = 366 * 86_400_000
/** How long expired jobs stay in the health notes. */
const notedMs = 3_600_000
const largeShareOfDisk = 0.1
const markAttemptsMax = 5

export const delayAdvice =
  'Use a shorter delay, or raise retention.ms. With keepUnfinished (tidelog.retention.share.groups), delays go up to 366 days.'

export const expiresByTime = ({ deletesOld, retentionMs }: TopicSettings) => deletesOld && retentionMs >= 0

/** Whether a record of this age is sure to outlast the delay. `isKept` says that retention waits for its queue. */
export function outlasts(settings: TopicSettings, isKept: boolean, ageMs: number, delayMs: number): boolean {
  return !expiresByTime(settings) || ageMs + delayMs < settings.retentionMs || (isKept && delayMs <= keptDelayMsMax)
}

/** Whether retention by time waits for this group, or without one for any. */
export function isKeptFor({ keptFor, queueHolds }: TopicSettings, groupId?: string): boolean {
  return (groupId === undefined ? keptFor.length > 0 : keptFor.includes(groupId)) || holdsJobsOf(queueHolds, groupId)
}

/** Tries to change a topic's `tidelog.queue`, if it is `from`. */
export async function markTopic(storage: Storage, id: TopicId, from: string | undefined, to: string): Promise<void> {
  for (let attempt = 0; attempt < markAttemptsMax; attempt++) {
    const topic = storage.topicById(id)
    if (topic === undefined || topic.configs.get(queueMark) !== from) return
    const marking = storage.configureTopic(id, topic.version, new Map(topic.configs).set(queueMark, to))
    const outcome = await marking.catch(error => (canWait(error) ? null : Promise.reject(error)))
    if (outcome !== 'STALE') return
  }
}

interface HeldPartition {
  readonly groupId: string
  readonly topic: string
  readonly bytes: number
  readonly settings: TopicSettings
}

/** The bytes that retention would have deleted but for queues, in the partitions that this node leads. */
export class HeldBytes {
  readonly #storage: Storage
  readonly #partitions = new Map<PartitionApi, HeldPartition>()
  #diskBytes = Number.POSITIVE_INFINITY
  #pruneAtSize = 0

  constructor(storage: Storage) {
    this.#storage = storage
  }

  /** Call it at each retention check. */
  async note({ name, settings }: HeldTopic, partition: PartitionApi, groupId: string, bytes: number): Promise<void> {
    this.#partitions.delete(partition)
    if (bytes === 0) return
    if (this.#partitions.size >= this.#pruneAtSize) this.#prune()
    this.#partitions.set(partition, { groupId, topic: name, bytes, settings })
    const [disk] = await this.#storage.logDirs()
    if (disk !== undefined && disk.totalBytes > 0) this.#diskBytes = disk.totalBytes
  }

  /** The topics that keep much of the disk, largest first. */
  large(): QueueHealth['holding'] {
    const topics = new Map<string, QueueHealth['holding'][number]>()
    this.#prune()
    for (const { groupId, topic, bytes } of this.#partitions.values())
      topics.set(topic, { groupId, topic, bytes: bytes + (topics.get(topic)?.bytes ?? 0) })
    const large = [...topics.values()].filter(({ bytes }) => bytes >= this.#diskBytes * largeShareOfDisk)
    return large.sort((a, b) => b.bytes - a.bytes).slice(0, listedQueuesMax)
  }

  /** Forgets the partitions for which no further check may come. */
  #prune(): void {
    for (const [partition, { settings }] of this.#partitions) {
      const isSame = this.#storage.topicById(partition.topicId)?.settings === settings
      if (!isSame || partition.leader !== this.#storage.nodeId) this.#partitions.delete(partition)
    }
    this.#pruneAtSize = 2 * this.#partitions.size
  }
}

/** The queues at this node that lost unfinished jobs to retention in the last hour. The newest are kept. */
export class ExpiredJobs {
  readonly #queues = new Map<string, QueueHealth['expiring'][number] & { readonly atMs: number }>()

  note(groupId: string, topic: string, atMs: number): void {
    const key = `${topic} ${groupId}`
    this.#queues.delete(key)
    this.#queues.set(key, { groupId, topic, atMs })
    if (this.#queues.size > listedQueuesMax) this.#queues.delete(this.#queues.keys().next().value as string)
  }

  /** For a queue that was deleted or reset, which also ends its count of expired jobs. */
  forget(groupId: string, topic: string): void {
    this.#queues.delete(`${topic} ${groupId}`)
  }

  recent(nowMs: number): QueueHealth['expiring'] {
    return [...this.#queues.values()].filter(({ atMs }) => nowMs - atMs < notedMs)
  }
}
