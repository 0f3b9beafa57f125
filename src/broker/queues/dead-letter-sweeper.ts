/**
 * Makes partition leaders load the queues that have pending dead letters. A leader loads a queue only when a client
 * uses it, so after a restart or a leader change those dead letters could wait forever. The coordinator knows which
 * queues have them. Expired jobs of a queue without workers are noticed in the same way. Each sweep also frees
 * the configs of deleted queues.
 */
import type { ShareQueueCoordinator } from '../../coordinator/queues/coordinated-queues.ts'
import { newGroups } from '../../engine/api/features.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { DeletedQueues } from './deleted-queues.ts'
import type { QueueLeaderRouter } from './leader-router.ts'

export interface DeadLetterSweeperDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly coordinated: ShareQueueCoordinator
  readonly leaders: QueueLeaderRouter
  readonly deleted: DeletedQueues
  readonly fail: (error: unknown) => void
}

const sweepMs = 10_000
const requestsMax = 16

export class DeadLetterSweeper {
  readonly #deps: DeadLetterSweeperDeps
  /** Stays set during a sweep, so that sweeps do not overlap. */
  #timer: Timer | null = null
  #isClosed = false

  constructor(deps: DeadLetterSweeperDeps) {
    this.#deps = deps
    this.arm()
  }

  /** Starts the sweep timer if the cluster's feature level supports queues. Call it after every metadata change. */
  arm(): void {
    const { storage, clock, fail } = this.#deps
    if (this.#timer !== null || this.#isClosed || !storage.features.has(newGroups)) return
    this.#timer = clock.setTimer(sweepMs, async () => {
      await this.sweep().catch(fail)
      this.#timer = null
      this.arm()
    })
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  async sweep(queues = this.#deps.coordinated.needingLeader()): Promise<void> {
    const { leaders } = this.#deps
    const pending = queues.values()
    const describeNext = async () => {
      for (const { partition, ...queue } of pending)
        if (!this.#isClosed) await leaders.describe({ ...queue, partitions: [{ partition, isStored: true }] })
    }
    await Promise.all(Array.from({ length: requestsMax }, describeNext))
    if (!this.#isClosed) await this.#deps.deleted.expire()
  }
}
