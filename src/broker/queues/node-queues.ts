/** Assembles a node's queue components for the broker. docs/internals/queues.md has the overview. */

import type { TopicId } from '../../base/ids.ts'
import type { ShareGroupConfig } from '../../config/group-configs.ts'
import type { QueueStore } from '../../coordinator/groups/share/queue-store.ts'
import type { RoutedQueueStore } from '../../coordinator/groups/share/routing/routed-queue-store.ts'
import { within } from '../../engine/api/deadline.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { FaultHooks, Refused } from '../../engine/api/refusals.ts'
import { failure, ok, refusalFor, refusalUnlessFatal, stopping } from '../../engine/api/refusals.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { Handler, Subsystem } from '../request/handler.ts'
import { internalHandler } from '../request/handler.ts'
import type { TakenRecord } from './api.ts'
import { QueueCalendarFollower } from './calendar-follower.ts'
import { DeadLetterSweeper } from './dead-letter-sweeper.ts'
import { DeletedQueues } from './deleted-queues.ts'
import { ActiveWorkers } from './deletion/active-workers.ts'
import { JobControls } from './job-controls.ts'
import { byLeader, QueueLeaderRouter } from './leader-router.ts'
import { LoadedQueues, type LoadedQueuesDeps } from './loaded-queues.ts'
import { handOverApi, itemsMax, leaderFailed, learnConfigsApi, readLetterApi, withAction } from './messages.ts'
import { queueHealthApi } from './queue-health.ts'
import { searchMsMax } from './queue-takes.ts'
import { GatewayQueueDelivery } from './receipt-delivery.ts'
import type { LeaderQueues } from './share/share-delivery.ts'
import { ShareSessions } from './share/share-sessions.ts'
import { ShareFetchDelivery } from './share-fetch-delivery.ts'
import { type LongPollRequest, QueueLongPolls, type QueueLongPollsDeps } from './waiting-takes.ts'

export interface QueueSubsystemDeps extends Omit<LoadedQueuesDeps, 'fail' | 'permit' | 'readLetter'>, FaultHooks {
  readonly store: RoutedQueueStore
}

export interface QueueServiceDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly store: QueueStore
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
  readonly controls: JobControls
  readonly service: QueueServiceDeps
  readonly #lifetime: ServiceLifetime
  readonly #deps: QueueSubsystemDeps
  readonly #longPolls = new Map<TopicId, Map<string, QueueLongPolls>>()
  #longPollsCount = 0
  /** The requests in flight that lock records for this node's takes, or release undelivered ones. */
  readonly #inFlight = new Set<Promise<unknown>>()
  readonly #deadLetterSweeper: DeadLetterSweeper
  #dropIdleAtCount = idleLongPollsMax
  #waitingTakeCount = 0

  constructor(deps: QueueSubsystemDeps) {
    const { storage, store, clock, forwarder } = deps
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(clock)
    this.loaded = new LoadedQueues({
      ...deps,
      fail: error => this.#report(error),
      readLetter: async (groupId, { offset: jobOffset, letterTopicId, letterPartition, letterOffset }) => {
        const topicId = letterTopicId as TopicId
        const isDeleted = () => storage.topicById(topicId) === undefined
        if (isDeleted() && (await storage.catchUp()) && isDeleted()) return { ...ok, batch: null }
        return this.service.leaders.ask(
          readLetterApi,
          { groupId, topicId, partition: letterPartition, offset: letterOffset, jobOffset },
          searchMsMax,
        )
      },
      permit: async ({ groupId, starter, partition: { topicId, index } }, wanted) => {
        const response = await this.service.leaders.permit({
          groupId,
          topicId,
          partition: index,
          wanted,
          isKafka: starter === 'kafka',
        })
        return response?.errorCode === 0 ? response : null
      },
    })
    const failed = (error: unknown) => refusalUnlessFatal(error, 'queues', deps)
    this.controls = new JobControls(this.loaded, clock, failed)
    this.share = new ShareFetchDelivery(this.loaded, clock)
    this.shareSessions = new ShareSessions({
      sessionsMax: groupId => this.loaded.configOf(groupId).sessionsMax,
      onEnd: member => {
        // This runs when a connection closes, where no caller could handle an exception.
        try {
          this.share.releaseMember(member)
        } catch (error) {
          this.#report(error)
        }
      },
    })
    this.receipts = new GatewayQueueDelivery(this.loaded, clock)
    const workers = new ActiveWorkers({
      ...deps,
      queues: this.loaded,
      isWaiting: groupId => this.#longPolls.values().some(pools => (pools.get(groupId)?.size ?? 0) > 0),
    })
    this.handlers = [
      workers.handler,
      ...this.receipts.handlers,
      ...this.controls.handlers,
      internalHandler(queueHealthApi, () => ({ ...ok, ...this.loaded.health() })),
      internalHandler(handOverApi, request => this.loaded.handOverPartition(request).then(() => ok), leaderFailed),
      internalHandler(learnConfigsApi, ({ groupId }) => this.loaded.learnConfigs(groupId).then(() => ok), leaderFailed),
    ]
    this.service = {
      storage,
      clock,
      store,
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
    const fail = (error: unknown) => this.#report(error)
    const deleted = new DeletedQueues({ ...deps, fail, hasWorkers: groupId => workers.exist(groupId) })
    this.#deadLetterSweeper = new DeadLetterSweeper({ ...this.service, coordinated: store.local, deleted, fail })
    const unfollow = clock.calendar?.follow(
      new QueueCalendarFollower({
        clock,
        queues: () => this.loaded.all(),
        isLoading: () => this.loaded.isLoading,
        rateStops: () => this.controls.rateStops(),
        loadAll: () => this.#deadLetterSweeper.sweep(store.local.all()),
      }),
    )
    this.#lifetime.onEnd(unfollow)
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
    this.#deadLetterSweeper.close()
    for (const pools of this.#longPolls.values()) for (const pool of pools.values()) pool.endAll(stopping)
    await this.loaded.close()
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
