/**
 * Frees the configs of deleted queues (decision 59). A deletion only marks them, because a worker that still runs starts
 * its queue anew and relies on them. They go after `offsets.retention.minutes`, or when another group needs their place.
 *
 * A mark proves nothing. Configs are removed only if the coordinator then knows no such queue, and only at the version
 * that they had before it was asked.
 */
import type { BrokerConfigs } from '../../config/configs.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import type { RoutedQueueStore } from '../../coordinator/groups/share/routing/routed-queue-store.ts'
import type { DeletedQueueHooks, GroupConfigStore, MarkedConfigs } from '../../engine/api/group-config-store.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { type Clock, deletionTimeMs } from '../../io/clock.ts'

export interface DeletedQueuesDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly configs: BrokerConfigs
  readonly store: RoutedQueueStore
  readonly fail: (error: unknown) => void
}

/** How many queues are freed at once. */
const batchMax = 32

export class DeletedQueues implements DeletedQueueHooks {
  readonly #deps: DeletedQueuesDeps
  readonly #configs: GroupConfigStore
  #makingRoom: Promise<boolean> | null = null

  constructor(deps: DeletedQueuesDeps) {
    this.#deps = deps
    this.#configs = deps.storage.groupConfigs
    this.#configs.deletedQueues = this
  }

  note(groupId: string): Promise<void> {
    return this.#configs.mark(groupId, this.#deps.clock.nowMs()).catch(this.#deps.fail)
  }

  makeRoom(): Promise<boolean> {
    this.#makingRoom ??= this.#free(this.#configs.marked()).finally(() => {
      this.#makingRoom = null
    })
    return this.#makingRoom
  }

  /** Frees the queues whose time is over, among the groups that this node coordinates. */
  async expire(): Promise<void> {
    const { clock, configs, store } = this.#deps
    const due = this.#configs.marked(deletionTimeMs(clock) - configs.settings.offsetsRetentionMs)
    await this.#free(due.filter(({ groupId }) => store.isLocal(groupId)))
  }

  /** Returns false if no coordinator responded. */
  async #free(marked: readonly MarkedConfigs[]): Promise<boolean> {
    const { store } = this.#deps
    const freeing = marked.slice(0, batchMax).map(async one => {
      const { error } = await store.summaries(one.groupId)
      if (error === 'NONE') await this.#configs.settle(one, 'keep')
      else if (error !== 'GROUP_ID_NOT_FOUND') return false
      else if (await this.#configs.settle(one, 'remove')) await store.deleteAnywhere(retryGroupPrefix + one.groupId)
      return true
    })
    return (await Promise.all(freeing)).includes(true)
  }
}
