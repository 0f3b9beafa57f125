/** What retention means for queues (decision 81): what it must keep, which delays fit, and which jobs it has deleted. */
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { QueueStore } from '../../coordinator/groups/share/queue-store.ts'
import type { Hold } from '../../engine/api/holds.ts'
import { listedQueuesMax, type QueueHealth } from './queue-health.ts'

export const keptDelayMsMax = 366 * 86_400_000
/** How long expired jobs stay in the health notes. */
const notedMs = 3_600_000

export const delayAdvice =
  'Use a shorter delay, or raise retention.ms. With keepUnfinished (tidelog.retention.share.groups), delays go up to 366 days.'

export const expiresByTime = ({ deletesOld, retentionMs }: TopicSettings) => deletesOld && retentionMs >= 0

/** Whether a record of this age is sure to outlast the delay. `isKept` says that retention waits for its queue. */
export function outlasts(settings: TopicSettings, isKept: boolean, ageMs: number, delayMs: number): boolean {
  return !expiresByTime(settings) || ageMs + delayMs < settings.retentionMs || (isKept && delayMs <= keptDelayMsMax)
}

/**
 * Asks the groups' coordinators, so that no queue has to be loaded. A group without state has finished nothing, and one
 * whose coordinator is silent may have finished nothing.
 */
export function holdForQueues(store: QueueStore): Hold {
  return async ({ id, settings }) => {
    const asking = settings.keptFor.map(async groupId => {
      const { queues } = await store.summaries(groupId)
      return new Map(queues.filter(({ topicId }) => topicId === id).map(({ partition, start }) => [partition, start]))
    })
    const starts = await Promise.all(asking)
    return ({ index }) => Math.min(...starts.map(ofGroup => ofGroup.get(index) ?? 0))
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
