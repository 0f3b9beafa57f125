/**
 * Finds a job that crashes the process in which both its worker and the broker run. A take writes nothing, so such a
 * job would stay at its first attempt. After an unclean stop, the jobs that may have been running are therefore counted
 * ahead: their delivery count is durable before they are delivered. Jobs added since the start are not.
 */
import type { PartitionApi, Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { SharePartitionQueue } from '../../queues/queue.ts'
import type { AcquireRequest } from '../../queues/types.ts'

interface GuardedQueue {
  readonly core: SharePartitionQueue
  readonly partition: PartitionApi
}

/** A job that was running is ready at once, and so among the first to be delivered. */
const firstAttemptsMax = 1_000
/** How long a last attempt and the other counted jobs wait for each other. One may need the other's result. */
const waitMsMax = 30_000
/** How long a last attempt keeps its turn after its worker has stopped asking. */
const turnKeptMs = 500

export class CrashGuard {
  readonly #clock: Clock
  /** The partitions' end offsets at the start. */
  readonly #ends = new WeakMap<PartitionApi, number>()
  readonly #deliveries = new WeakMap<GuardedQueue, { count: number; takeMax: number }>()
  /** The queues that may have locks which were counted ahead. */
  readonly #running = new Set<GuardedQueue>()
  /** A crash ends the jobs of all queues, so a last attempt runs apart from all other counted jobs of the node. */
  #last: { readonly queue: GuardedQueue; readonly sinceMs: number; readonly askedAtMs: number | null } | null = null

  constructor(storage: Storage, clock: Clock) {
    this.#clock = clock
    for (const partition of storage.topics().flatMap(({ partitions }) => partitions))
      this.#ends.set(partition, partition.isReady ? partition.highWatermark : Number.POSITIVE_INFINITY)
  }

  /** Decides how a take goes on. `dead` means that its first job had no attempt left, and is now given up. */
  check(queue: GuardedQueue, take: AcquireRequest): 'plain' | 'count' | 'wait' | 'dead' {
    const { core, partition } = queue
    const end = this.#ends.get(partition) ?? 0
    if ((core.firstReady() ?? end) >= end) return 'plain'
    const { acquired, alone } = core.choose({ ...take, storesCountFirst: true })
    const old = acquired.filter(({ from }) => from < end)
    if (old[0] === undefined) return 'plain'
    if (core.giveUpIfOutOfAttempts(old[0])) return 'dead'
    const { count, takeMax } = this.#deliveries.get(queue) ?? { count: 0, takeMax: take.countMax }
    // Jobs with one attempt run one by one, so only as many as a worker can have had running or unconfirmed.
    const isEarly = count < (alone ? 2 * takeMax : firstAttemptsMax)
    if (!isEarly && old.every(({ deliveryCount }) => deliveryCount === 1)) return 'plain'
    return this.#mustWait(queue, alone) ? 'wait' : 'count'
  }

  counted(queue: GuardedQueue, take: AcquireRequest, taken: { readonly count: number; readonly alone: boolean }): void {
    const { count = 0, takeMax = 0 } = this.#deliveries.get(queue) ?? {}
    this.#deliveries.set(queue, { count: count + taken.count, takeMax: Math.max(takeMax, take.countMax) })
    this.#running.add(queue)
    if (taken.alone) this.#last = { queue, sinceMs: this.#clock.monotonicMs(), askedAtMs: null }
  }

  forget(queue: GuardedQueue): void {
    this.#running.delete(queue)
    if (this.#last?.queue === queue) this.#last = null
  }

  #mustWait(queue: GuardedQueue, isLast: boolean): boolean {
    const nowMs = this.#clock.monotonicMs()
    for (const one of this.#running) if (!one.core.hasCountedLocks) this.#running.delete(one)
    const last = this.#last
    const isOwnTurn = last?.queue === queue && last.askedAtMs !== null
    if (last !== null && !isOwnTurn && nowMs < last.sinceMs + waitMsMax) {
      if (last.askedAtMs === null ? this.#running.has(last.queue) : nowMs < last.askedAtMs + turnKeptMs) return true
    }
    if (!isLast || this.#running.size === 0) return false
    // The longest wait is shared, or two waiting queues would restart it for each other.
    const isWaited = last?.askedAtMs != null && nowMs < last.askedAtMs + turnKeptMs
    this.#last = { queue, sinceMs: isWaited ? last.sinceMs : nowMs, askedAtMs: nowMs }
    return nowMs < this.#last.sinceMs + waitMsMax
  }
}
