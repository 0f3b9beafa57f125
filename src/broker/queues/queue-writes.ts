/**
 * Turns the changes of one queue into writes to its coordinator, and notifies callers when their changes are durable.
 */

import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import type { QueueWrite } from '../../coordinator/groups/share/queue-storage.ts'
import type { PartitionApi, Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import {
  encodeChange,
  encodeHandover,
  encodeJobError,
  encodePermits,
  encodeRetried,
  encodeRevived,
  encodeSkipped,
} from '../../queues/encoding.ts'
import type { SharePartitionQueue } from '../../queues/queue.ts'
import type { RetriedRecords } from '../../queues/retried.ts'
import type { GrantedPermits, Handover } from '../../queues/types.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { JobErrors } from './job-errors.ts'
import type { ExpiredJobs } from './retention.ts'
import type { ChangeSource, QueueStateBatcher } from './state-batcher.ts'

export interface QueueWritesHost {
  readonly storage: Storage
  readonly clock: Clock
  readonly stateBatcher: QueueStateBatcher
  readonly expired: ExpiredJobs
}

export interface QueueToPersist {
  readonly groupId: string
  readonly partition: PartitionApi
  readonly ownerEpoch: number
  readonly core: SharePartitionQueue
  readonly errors: JobErrors
  readonly retried: RetriedRecords
  readonly isRetired: boolean
  readonly observer: { written(): void } | null
  settle(): void
  retire(): void
}

interface DurabilityWaiter {
  readonly version: number
  readonly untilMs: number
  readonly done: PromiseWithResolvers<KafkaErrorName>
}

/**
 * Time limit for an acknowledgement to become durable. After it the acknowledgement fails with REQUEST_TIMED_OUT, but
 * may still become durable.
 */
export const durableMsMax = 20_000
const never = Number.POSITIVE_INFINITY

export class QueueWrites implements ChangeSource {
  readonly #host: QueueWritesHost
  readonly #queue: QueueToPersist
  readonly #core: SharePartitionQueue
  /** Callers that wait for a version of the queue's state to become durable, in version order. */
  #waiting: DurabilityWaiter[] = []
  #isHandingOver = false
  /** The version whose write is being delayed. Every caller that waits for it has allowed the delay. */
  #heldVersion = never
  /** The queue's total of expired records as of the last change written, to detect new expiries. */
  #lastExpiredTotal: number
  readonly #skippedBefore: number
  #skippedWritten = 0
  #unwrittenPermits: Buffer | null = null
  #isFenced = false

  constructor(host: QueueWritesHost, queue: QueueToPersist, before: { expired: number; skipped: number }) {
    this.#host = host
    this.#queue = queue
    this.#core = queue.core
    this.#lastExpiredTotal = before.expired
    this.#skippedBefore = before.skipped
  }

  get isIdle(): boolean {
    return this.#waiting.length === 0 && this.#core.durableVersion >= this.#core.version
  }

  start(): void {
    const isHeld = this.#heldVersion === this.#core.durableVersion + 1
    if (this.#core.hasChange && !isHeld && !this.#isFenced) this.#host.stateBatcher.add(this.#queue.groupId, this)
  }

  async storePermits(permits: readonly GrantedPermits[]): Promise<boolean> {
    this.#unwrittenPermits = encodePermits(permits)
    this.#core.touch()
    return (await this.durable()) === 'NONE'
  }

  get completed(): number {
    return Math.max(this.#core.completed(this.#skippedBefore), 0)
  }

  /** Delays the write of the changes since `version` for a moment, if more changes are expected that could share it. */
  hold(version: number, expectsMore: boolean): void {
    // Do not delay a version that already has other changes, because their callers may not allow a delay.
    if (version === this.#core.version && version !== this.#heldVersion) return
    const isUseful = expectsMore && !this.#isHandingOver
    this.#heldVersion = isUseful ? this.#core.version : never
    if (isUseful) this.#host.stateBatcher.hold(this.#queue.groupId, this)
  }

  endHold(): void {
    this.#heldVersion = never
    this.#queue.settle()
  }

  /**
   * Resolves when all changes so far are durable, or with NOT_LEADER_OR_FOLLOWER if the queue has another owner. Changes
   * that are held are written now, unless the caller may wait.
   */
  durable(mayWait = false): Promise<KafkaErrorName> {
    const { version, durableVersion } = this.#core
    if (!mayWait) this.#heldVersion = never
    this.#queue.settle()
    if (durableVersion >= version) return Promise.resolve('NONE')
    if (this.#isFenced) return Promise.resolve('NOT_LEADER_OR_FOLLOWER')
    const last = this.#waiting.at(-1)
    if (last?.version === version) return last.done.promise
    const done = Promise.withResolvers<KafkaErrorName>()
    this.#waiting.push({ version, done, untilMs: this.#host.clock.monotonicMs() + durableMsMax })
    return done.promise
  }

  /** Stores the locks and errors for the next owner, now and with every later change. */
  handOver(): void {
    this.#isHandingOver = !this.#isFenced
    this.#core.uncountLocks()
    if (this.#buildHandover() !== null) this.#core.touch()
    this.endHold()
  }

  #buildHandover(): Handover | null {
    if (!this.#isHandingOver) return null
    const locks = this.#core.handoverLocks(this.#queue.ownerEpoch)
    const errors = this.#queue.errors.passed(offset => this.#core.isUnfinished(offset))
    return locks.length + errors.length === 0 ? null : { atMs: Math.ceil(this.#host.clock.nowMs()), locks, errors }
  }

  nextWrite(): QueueWrite | null {
    const change = this.#isFenced ? null : this.#core.nextChange()
    if (change === null) return null
    const { topicId, index: partition } = this.#queue.partition
    this.#reportExpired(change.totals.expired)
    const handover = this.#buildHandover()
    const lastError = this.#queue.errors.unwritten()
    const revived = this.#core.revived.unwritten()
    const retried = this.#queue.retried.after(change)
    const { skipped } = this.#core
    const notes = {
      handover: handover && encodeHandover(handover),
      lastError: lastError && encodeJobError(lastError),
      revived: revived && encodeRevived(revived),
      retried: retried && encodeRetried(retried),
      skipped: skipped === this.#skippedWritten ? null : encodeSkipped(this.#skippedBefore + skipped),
      permits: this.#unwrittenPermits,
    }
    this.#skippedWritten = skipped
    this.#unwrittenPermits = null
    return { topicId, partition, ownerEpoch: this.#queue.ownerEpoch, change: encodeChange(change), ...notes }
  }

  #reportExpired(total: number): void {
    const { storage, expired, clock } = this.#host
    const topic = total > this.#lastExpiredTotal ? storage.topicById(this.#queue.partition.topicId) : undefined
    if (topic !== undefined && !this.#queue.groupId.startsWith(retryGroupPrefix))
      expired.note(this.#queue.groupId, topic.name, clock.monotonicMs())
    this.#lastExpiredTotal = total
  }

  written(): void {
    this.#core.written()
    this.#queue.observer?.written()
    const { durableVersion } = this.#core
    this.#resolveWaiters('NONE', ({ version }) => version <= durableVersion)
    this.#queue.settle()
  }

  delayed(): boolean {
    const nowMs = this.#host.clock.monotonicMs()
    this.#resolveWaiters('REQUEST_TIMED_OUT', ({ untilMs }) => untilMs <= nowMs)
    return !this.#isFenced && (!this.#queue.isRetired || this.#waiting.length > 0)
  }

  /** Retires the queue and stops its writes, because the coordinator has fenced it. */
  refused(): void {
    this.#isFenced = true
    this.#queue.retire()
    this.#resolveWaiters('NOT_LEADER_OR_FOLLOWER', () => true)
  }

  #resolveWaiters(error: KafkaErrorName, isSettled: (waiting: DurabilityWaiter) => boolean): void {
    const count = this.#waiting.findIndex(one => !isSettled(one))
    for (const { done } of this.#waiting.splice(0, count < 0 ? this.#waiting.length : count)) done.resolve(error)
  }
}
