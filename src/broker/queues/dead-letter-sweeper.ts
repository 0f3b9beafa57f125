/**
 * Makes partition leaders load the queues that have pending dead letters. A leader loads a queue only when a client
 * uses it, so after a restart or a leader change those dead letters could wait forever. The coordinator knows which
 * queues have them. Expired jobs of a queue without workers are noticed in the same way. Each sweep also frees
 * the configs of deleted queues.
 */

import type { QueueId } from '../../coordinator/groups/share/queue-storage.ts'
import type { ShareQueueCoordinator } from '../../coordinator/groups/share/routing/coordinated-queues.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { DeletedQueues } from './deleted-queues.ts'

export interface DeadLetterSweeperDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly coordinated: ShareQueueCoordinator
  /** Has the partition's leader load a stored queue. */
  load(queue: QueueId & { readonly groupId: string }): Promise<unknown>
  readonly deleted: DeletedQueues
  readonly fail: (error: unknown) => void
}

const sweepMs = 10_000
const requestsMax = 16

export class DeadLetterSweeper {
  readonly #lifetime: ServiceLifetime
  readonly #deps: DeadLetterSweeperDeps

  constructor(deps: DeadLetterSweeperDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    const { groupConfigs } = deps.storage
    // A broker that has no queues never wakes up for them.
    let isStarted = false
    const start = () => {
      isStarted = true
      this.#lifetime.repeat(sweepMs, () => this.sweep().catch(deps.fail))
    }
    const startIfMarked = () => {
      if (!isStarted && groupConfigs.marked().length > 0) start()
    }
    groupConfigs.shareGroupListeners.add(start)
    this.#lifetime.onEnd(() => groupConfigs.shareGroupListeners.delete(start))
    this.#lifetime.onEnd(deps.storage.onChange(startIfMarked))
    startIfMarked()
  }

  close(): void {
    this.#lifetime.end()
  }

  async sweep(queues = this.#deps.coordinated.needingLeader()): Promise<void> {
    const pending = queues.values()
    const loadNext = async () => {
      for (const queue of pending) if (!this.#lifetime.isOver) await this.#deps.load(queue)
    }
    await Promise.all(Array.from({ length: requestsMax }, loadNext))
    if (!this.#lifetime.isOver) await this.#deps.deleted.expire()
  }
}
