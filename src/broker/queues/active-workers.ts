/** Finds out whether a queue has workers. Those of tidelog's own interfaces are no members of the group. */
import { newFeature } from '../../engine/api/features.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { SharePartitionQueue } from '../../queues/queue.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { bool, int16, string } from '../../wire/messages/schema.ts'
import { internalHandler } from '../request/handler.ts'

const findWorkersApi = nodeApi(20_291, 'FindQueueWorkers', { groupId: string }, { errorCode: int16, isActive: bool })
const findingWorkers = newFeature('Searches for the workers of a queue')

interface LoadedQueue {
  readonly core: SharePartitionQueue
  readonly usedAtMs: number
  readonly activity: { readonly deliveries: number }
}

export interface ActiveWorkersDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly forwarder: RequestForwarder
  readonly queues: { of(groupId: string): Iterable<LoadedQueue> }
  /** Whether a take of the group waits at this node. */
  isWaiting(groupId: string): boolean
}

const waitMs = 2_000
/** Between two jobs, a worker has neither a lock nor a waiting take for about one round trip. */
const betweenJobsMs = 200

export class ActiveWorkers {
  readonly handler = internalHandler(findWorkersApi, async ({ groupId }) => ({
    errorCode: 0,
    isActive: await this.#existHere(groupId),
  }))
  readonly #deps: ActiveWorkersDeps

  constructor(deps: ActiveWorkersDeps) {
    this.#deps = deps
  }

  /** Misses the workers of a silent node, and paused ones. The mark of a deleted queue ends those. */
  async exist(groupId: string): Promise<boolean> {
    const { storage, forwarder } = this.#deps
    const [isHere, others] = await Promise.all([
      this.#existHere(groupId),
      storage.features.isSupported(findingWorkers) ? forwarder.askOthers(findWorkersApi, { groupId }, waitMs) : null,
    ])
    return isHere || others?.values().some(({ isActive }) => isActive) === true
  }

  async #existHere(groupId: string): Promise<boolean> {
    const { queues, clock, isWaiting } = this.#deps
    const loaded = () => [...queues.of(groupId)]
    const isActive = () => isWaiting(groupId) || loaded().some(({ core }) => core.summary(0).locked > 0)
    if (isActive()) return true
    const recent = loaded().find(({ usedAtMs }) => clock.monotonicMs() - usedAtMs < betweenJobsMs)
    if (recent === undefined) return false
    const { deliveries } = recent.activity
    await sleep(clock, betweenJobsMs)
    return isActive() || recent.activity.deliveries > deliveries
  }
}
