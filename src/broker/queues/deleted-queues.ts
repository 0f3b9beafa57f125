/**
 * Deletes a queue that has no active workers, with the broker's topic for its dead jobs, and frees its configs
 * (decision 59). A deletion only marks them, as Kafka keeps them, and the mark ends the workers that were not seen. They
 * go after `offsets.retention.minutes`, or when another group needs their place.
 *
 * A mark proves nothing. Configs are removed only if the coordinator then knows no such queue, and only at the version
 * that they had before it was asked.
 */

import { canWait } from '../../base/faults.ts'
import type { TopicId } from '../../base/ids.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import type { RoutedQueueStorage } from '../../coordinator/groups/share/routing/routed-queue-storage.ts'
import type { DeletedQueueHooks, GroupConfigApi, MarkedConfigs } from '../../engine/api/group-config-api.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { type Clock, deletionTimeMs } from '../../io/clock.ts'
import { ownLetterTopicOf } from '../../security/own-letter-topics.ts'
import { markTopic } from './retention.ts'

export interface DeletedQueuesDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly configs: BrokerConfigs
  readonly queueStorage: RoutedQueueStorage
  hasWorkers(groupId: string): Promise<boolean>
  readonly fail: (error: unknown) => void
}

/** How many queues are freed at once. */
const batchMax = 32

export class DeletedQueues implements DeletedQueueHooks {
  readonly #deps: DeletedQueuesDeps
  readonly #configs: GroupConfigApi
  #makingRoom: Promise<boolean> | null = null

  constructor(deps: DeletedQueuesDeps) {
    this.#deps = deps
    this.#configs = deps.storage.groupConfigs
    this.#configs.deletedQueues = this
  }

  async delete<T extends { readonly error: string }>(
    groupId: string,
    topicIds: readonly TopicId[],
    remove: () => Promise<T>,
  ) {
    const { storage, clock, hasWorkers } = this.#deps
    if (await hasWorkers(groupId)) return { error: 'NON_EMPTY_GROUP' } as const
    // Mark the queue first, or a worker could start it anew in between.
    const unmarked = this.#configs.isQueue(groupId)
      ? await this.#configs.markDeleted(groupId, clock.nowMs(), true)
      : null
    if (unmarked !== null) return { error: 'COORDINATOR_NOT_AVAILABLE' } as const
    const outcome = await remove()
    // After any other error the queue may be gone. If it is not, the mark has no effect.
    if (outcome.error === 'NON_EMPTY_GROUP') await this.#configs.markOpen(groupId, false)
    if (outcome.error !== 'NONE') return outcome
    for (const id of topicIds) await markTopic(storage, id, 'true', 'deleted')
    await (this.#configs.isQueue(groupId) ? this.#deleteDeadJobs(groupId) : this.note(groupId))
    return outcome
  }

  async note(groupId: string): Promise<void> {
    const marking = this.#configs.markDeleted(groupId, this.#deps.clock.nowMs(), false)
    await marking.then(() => this.#deleteDeadJobs(groupId)).catch(this.#deps.fail)
  }

  /** Deletes the broker's topic for the dead jobs of a group that has no queue. Returns false if that may have failed. */
  async #deleteDeadJobs(groupId: string): Promise<boolean> {
    const { storage, queueStorage } = this.#deps
    const topic = storage.topicByName(ownLetterTopicOf(groupId))
    if (topic === undefined) return true
    const { error, queues } = await queueStorage.summaries(groupId)
    if (error !== 'GROUP_ID_NOT_FOUND' && (error !== 'NONE' || queues.length > 0)) return false
    const deleting = storage.deleteTopic(topic.id)
    return (await deleting.catch(failure => (canWait(failure) ? null : Promise.reject(failure)))) === 'NONE'
  }

  makeRoom(): Promise<boolean> {
    this.#makingRoom ??= this.#free(this.#configs.marked()).finally(() => {
      this.#makingRoom = null
    })
    return this.#makingRoom
  }

  /** Frees the queues whose time is over, among the groups that this node coordinates. */
  async expire(): Promise<void> {
    const { clock, configs, queueStorage } = this.#deps
    const due = this.#configs.marked(deletionTimeMs(clock) - configs.settings.offsetsRetentionMs)
    await this.#free(due.filter(({ groupId }) => queueStorage.isLocal(groupId)))
  }

  /** Returns false if no coordinator responded. */
  async #free(marked: readonly MarkedConfigs[]): Promise<boolean> {
    const { queueStorage } = this.#deps
    const freeing = marked.slice(0, batchMax).map(async one => {
      const { error } = await queueStorage.summaries(one.groupId)
      if (error === 'NONE') await this.#configs.settle(one, 'keep')
      else if (error !== 'GROUP_ID_NOT_FOUND' || !(await this.#deleteDeadJobs(one.groupId))) return false
      else if (await this.#configs.settle(one, 'remove'))
        await queueStorage.deleteAnywhere(retryGroupPrefix + one.groupId)
      return true
    })
    return (await Promise.all(freeing)).includes(true)
  }
}
