/**
 * What a node adds to its share groups' queues for tidelog's own interfaces: takes that wait, locks by receipt, and the
 * controls of jobs. docs/internals/queues.md has the overview.
 */

import type { TopicId } from '../../../base/ids.ts'
import type { LoadedQueues } from '../../../broker/queues/loaded-queues.ts'
import type { LeaderQueues } from '../../../broker/queues/share/share-delivery.ts'
import type { ShareSessions } from '../../../broker/queues/share/share-sessions.ts'
import { ShareQueues, type ShareQueuesDeps } from '../../../broker/queues/share-queues.ts'
import type { Handler, Subsystem } from '../../../broker/request/handler.ts'
import type { ShareGroupConfig } from '../../../config/group-configs.ts'
import type { QueueStorage } from '../../../coordinator/groups/share/queue-storage.ts'
import type { RequestForwarder } from '../../../engine/api/forward.ts'
import type { Refused } from '../../../engine/api/refusals.ts'
import { failure, refusalFor, refusalUnlessFatal, stopping } from '../../../engine/api/refusals.ts'
import type { Storage } from '../../../engine/api/storage.ts'
import type { Clock } from '../../../io/clock.ts'
import { ServiceLifetime } from '../../../io/lifetime.ts'
import { within } from '../../../io/waits.ts'
import { JobControls } from '../leaders/job-controls.ts'
import { byLeader, QueueLeaderRouter } from '../leaders/leader-router.ts'
import { itemsMax, withAction } from '../leaders/messages.ts'
import { GatewayQueueDelivery } from '../leaders/receipt-delivery.ts'
import type { TakenRecord } from '../model/api.ts'
import { type LongPollRequest, QueueLongPolls, type QueueLongPollsDeps } from './waiting-takes.ts'

export type QueueSubsystemDeps = Omit<ShareQueuesDeps, 'isWaiting' | 'load'>

export interface QueueServiceDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly queueStorage: QueueStorage
  readonly forwarder: RequestForwarder
  readonly leaders: QueueLeaderRouter
  configOf(groupId: string): ShareGroupConfig
  learnConfigs(groupId: string): Promise<void>
  take(groupId: string, topicId: TopicId, take: LongPollRequest): Promise<readonly TakenRecord[] | Refused>
  tryTakeCached(groupId: string, topicId: TopicId, bytesMax: number): Promise<readonly TakenRecord[]> | null
  releaseUndelivered(groupId: string, topicId: TopicId, records: readonly TakenRecord[]): void
  /** Converts an exception to the failure to report. Rethrows fatal errors. */
  failed(error: unknown): Refused
}

const waitingTakesMax = 100_000
/** Up to this many idle `QueueLongPolls` objects are kept, because each remembers which leaders it is watching. */
const idleLongPollsMax = 1_000
/** How long a shutdown waits to release undelivered records. A new leader may take two seconds to load its queue. */
const releaseOnCloseMsMax = 3_000

const tooManyWaitingTakes = failure(
  'THROTTLING_QUOTA_EXCEEDED',
  `${waitingTakesMax} takes wait at this node already; try again.`,
)

export class QueueSubsystem implements Subsystem {
  readonly handlers: readonly Handler[]
  readonly loaded: LoadedQueues
  /** Serves ShareFetch and ShareAcknowledge. */
  readonly share: LeaderQueues
  readonly shareSessions: ShareSessions
  /**
   * Serves the queue requests of non-Kafka clients, which identify locks by receipts. They come from this node or from
   * others.
   */
  readonly receipts: GatewayQueueDelivery
  readonly service: QueueServiceDeps
  readonly #lifetime: ServiceLifetime
  readonly #deps: QueueSubsystemDeps
  readonly #longPolls = new Map<TopicId, Map<string, QueueLongPolls>>()
  #longPollsCount = 0
  /** The requests in flight that lock records for this node's takes, or release undelivered ones. */
  readonly #inFlight = new Set<Promise<unknown>>()
  readonly #shared: ShareQueues
  #dropIdleAtCount = idleLongPollsMax
  #waitingTakeCount = 0

  constructor(deps: QueueSubsystemDeps) {
    const { storage, queueStorage, clock, forwarder } = deps
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(clock)
    const failed = (error: unknown) => refusalUnlessFatal(error, 'queues', deps)
    this.#shared = new ShareQueues({
      ...deps,
      isWaiting: groupId => this.#longPolls.values().some(pools => (pools.get(groupId)?.size ?? 0) > 0),
      load: ({ partition, ...queue }) =>
        this.service.leaders.describe({ ...queue, partitions: [{ partition, isStored: true }] }),
    })
    this.loaded = this.#shared.loaded
    this.share = this.#shared.delivery
    this.shareSessions = this.#shared.sessions
    this.receipts = new GatewayQueueDelivery(this.loaded, clock)
    const controls = new JobControls(this.loaded, clock, failed)
    this.handlers = [...this.#shared.handlers, ...this.receipts.handlers, ...controls.handlers]
    this.service = {
      storage,
      clock,
      queueStorage,
      forwarder,
      leaders: new QueueLeaderRouter({
        storage,
        clock,
        forwarder,
        local: this.receipts,
        isClosed: () => this.#lifetime.isOver,
      }),
      configOf: groupId => this.loaded.configOf(groupId),
      learnConfigs: groupId => this.loaded.learnConfigs(groupId),
      take: (...take) => this.#take(...take),
      tryTakeCached: (groupId, topicId, bytesMax) => this.#longPollsOf(groupId, topicId).tryTakeCached(bytesMax),
      releaseUndelivered: (...records) => this.#releaseUndelivered(...records),
      failed,
    }
    const unsubscribe = storage.onChange(changed => {
      for (const topicId of changed ?? this.#longPolls.keys())
        for (const pool of this.#longPolls.get(topicId)?.values() ?? []) pool.schedule()
    })
    this.#lifetime.onEnd(unsubscribe)
  }

  /** Stops deliveries and flushes acknowledgements, before other nodes take over this node's partitions and groups. */
  handOver(): Promise<void> {
    return this.loaded.handOver()
  }

  /**
   * Fails the `take` calls that are waiting for records, and flushes pending acknowledgements. Releases the records
   * that leaders still lock for those calls, which would otherwise lose an attempt without having run.
   */
  async close(): Promise<void> {
    this.#lifetime.end()
    for (const pools of this.#longPolls.values()) for (const pool of pools.values()) pool.endAll(stopping)
    await this.#shared.close()
    const { clock } = this.#deps
    const untilMs = clock.monotonicMs() + releaseOnCloseMsMax
    while (this.#inFlight.size > 0) {
      const leftMs = Math.max(untilMs - clock.monotonicMs(), 0)
      if ((await within(clock, leftMs, Promise.allSettled(this.#inFlight))) === null) return
    }
  }

  #trackInFlight<T>(request: Promise<T>): Promise<T> {
    this.#inFlight.add(request)
    return request.finally(() => this.#inFlight.delete(request))
  }

  async #take(groupId: string, topicId: TopicId, take: LongPollRequest): Promise<readonly TakenRecord[] | Refused> {
    if (this.#lifetime.isOver) return stopping
    if (this.#waitingTakeCount >= waitingTakesMax) return tooManyWaitingTakes
    this.#waitingTakeCount++
    const result = await this.#longPollsOf(groupId, topicId).take(take)
    this.#waitingTakeCount--
    return result
  }

  #longPollsOf(groupId: string, topicId: TopicId): QueueLongPolls {
    const known = this.#longPolls.get(topicId)?.get(groupId)
    if (known !== undefined) return known
    if (this.#longPollsCount >= this.#dropIdleAtCount) this.#dropIdleLongPolls()
    const deps: QueueLongPollsDeps = {
      ...this.service,
      track: request => this.#trackInFlight(request),
      failed: error => this.#report(error),
    }
    const pool = new QueueLongPolls(deps, groupId, topicId)
    this.#longPolls.set(topicId, (this.#longPolls.get(topicId) ?? new Map()).set(groupId, pool))
    this.#longPollsCount++
    return pool
  }

  #dropIdleLongPolls(): void {
    for (const [topicId, pools] of this.#longPolls) {
      for (const [groupId, { size }] of pools) if (size === 0 && pools.delete(groupId)) this.#longPollsCount--
      if (pools.size === 0) this.#longPolls.delete(topicId)
    }
    this.#dropIdleAtCount = Math.max(idleLongPollsMax, 2 * this.#longPollsCount)
  }

  /** Releases the locks of undelivered records. If this fails, the locks simply expire. */
  #releaseUndelivered(groupId: string, topicId: TopicId, records: readonly TakenRecord[]): void {
    const topic = this.#deps.storage.topicById(topicId)
    if (topic === undefined) return
    const all = records.map(record => withAction(record, 'giveBack'))
    for (const receipts of byLeader(topic, all, ({ partition }) => partition, itemsMax))
      this.#trackInFlight(this.service.leaders.acknowledge({ groupId, topicId, receipts, mayWait: false })).catch(
        error => this.#report(error),
      )
  }

  /** Reports an exception, and returns the failure to give to the caller. */
  #report(error: unknown): Refused {
    return refusalFor(error, 'queues', this.#deps)
  }
}
