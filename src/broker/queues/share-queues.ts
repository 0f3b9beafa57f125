/** Assembles what Kafka's share groups need of a node's queues. docs/internals/queues.md has the overview. */

import type { TopicId } from '../../base/ids.ts'
import type { RoutedQueueStorage } from '../../coordinator/groups/share/routing/routed-queue-storage.ts'
import { type FaultHooks, failure, ok, refusalFor, refusalUnlessFatal } from '../../engine/api/refusals.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { type Handler, internalHandler } from '../request/handler.ts'
import { ActiveWorkers, type ActiveWorkersDeps } from './active-workers.ts'
import { QueueCalendarFollower } from './calendar-follower.ts'
import { DeadLetterSweeper, type DeadLetterSweeperDeps } from './dead-letter-sweeper.ts'
import { DeletedQueues } from './deleted-queues.ts'
import { leaderFailed, leaderHandlers } from './leader-handlers.ts'
import { LoadedQueues, type LoadedQueuesDeps } from './loaded-queues.ts'
import { handOverApi, learnConfigsApi, permitApi, readLetterApi } from './messages.ts'
import { DeliveryPermits } from './permits.ts'
import { queueHealthApi } from './queue-health.ts'
import { readRecord } from './queue-reader.ts'
import { searchMsMax } from './queue-takes.ts'
import { batchOfLetter } from './revived-jobs.ts'
import type { LeaderQueues } from './share/share-delivery.ts'
import { ShareSessions } from './share/share-sessions.ts'
import { ShareFetchDelivery } from './share-fetch-delivery.ts'

export interface ShareQueuesDeps extends Omit<LoadedQueuesDeps, 'fail' | 'permit' | 'readLetter'>, FaultHooks {
  readonly queueStorage: RoutedQueueStorage
  readonly isWaiting: ActiveWorkersDeps['isWaiting']
  readonly load: DeadLetterSweeperDeps['load']
}

/**
 * The timeout of a request for rate-limit permits. A later permit would count for the wrong part of the limit's window.
 */
const permitMsMax = 500
const direct = 'when leading'

export class ShareQueues {
  readonly handlers: readonly Handler[]
  readonly loaded: LoadedQueues
  /** Serves ShareFetch and ShareAcknowledge. */
  readonly delivery: LeaderQueues
  readonly sessions: ShareSessions
  readonly #sweeper: DeadLetterSweeper
  readonly #unfollow: (() => void) | undefined

  constructor(deps: ShareQueuesDeps) {
    const { storage, queueStorage, clock, forwarder } = deps
    const fail = (error: unknown) => refusalFor(error, 'queues', deps)
    this.loaded = new LoadedQueues({
      ...deps,
      fail,
      readLetter: async (groupId, { offset: jobOffset, letterTopicId, letterPartition: partition, letterOffset }) => {
        const topicId = letterTopicId as TopicId
        const isDeleted = () => storage.topicById(topicId) === undefined
        if (isDeleted() && (await storage.catchUp()) && isDeleted()) return { ...ok, batch: null }
        const request = { groupId, topicId, partition, offset: letterOffset, jobOffset }
        return forwarder.askLeader(topicId, partition, readLetterApi, request, { direct, waitMs: searchMsMax })
      },
      permit: async ({ groupId, starter, partition: { topicId, index } }, wanted) => {
        const request = { groupId, topicId, partition: index, wanted, isKafka: starter === 'kafka' }
        const response = await forwarder.askLeader(topicId, 0, permitApi, request, { direct, waitMs: permitMsMax })
        return response?.errorCode === 0 ? response : null
      },
    })
    this.delivery = new ShareFetchDelivery(this.loaded, clock)
    this.sessions = new ShareSessions({
      sessionsMax: groupId => this.loaded.configOf(groupId).sessionsMax,
      onEnd: member => {
        // This runs when a connection closes, where no caller could handle an exception.
        try {
          this.delivery.releaseMember(member)
        } catch (error) {
          fail(error)
        }
      },
    })
    const permits = new DeliveryPermits(this.loaded, clock)
    const workers = new ActiveWorkers({ ...deps, queues: this.loaded })
    const serve = leaderHandlers(error => refusalUnlessFatal(error, 'queues', deps))
    this.handlers = [
      workers.handler,
      serve(readLetterApi, request => this.#readLetter(request)),
      serve(permitApi, request => permits.permit(request)),
      internalHandler(queueHealthApi, () => ({ ...ok, ...this.loaded.health() })),
      internalHandler(handOverApi, request => this.loaded.handOverPartition(request).then(() => ok), leaderFailed),
      internalHandler(learnConfigsApi, ({ groupId }) => this.loaded.learnConfigs(groupId).then(() => ok), leaderFailed),
    ]
    const deleted = new DeletedQueues({ ...deps, fail, hasWorkers: groupId => workers.exist(groupId) })
    this.#sweeper = new DeadLetterSweeper({ ...deps, coordinated: queueStorage.local, deleted, fail })
    this.#unfollow = clock.calendar?.follow(
      new QueueCalendarFollower({
        clock,
        queues: () => this.loaded.all(),
        isLoading: () => this.loaded.isLoading,
        rateStops: () => permits.rateStops(),
        loadAll: () => this.#sweeper.sweep(queueStorage.local.all()),
      }),
    )
  }

  /** Flushes pending acknowledgements. */
  close(): Promise<void> {
    this.#unfollow?.()
    this.#sweeper.close()
    return this.loaded.close()
  }

  async #readLetter({ groupId, offset, jobOffset, ...id }: Body<typeof readLetterApi.request>) {
    const partition = this.loaded.led(id)
    if ('error' in partition) return partition
    if (!partition.isReady) return failure('KAFKA_STORAGE_ERROR', 'late')
    const isThere = offset >= partition.logStartOffset && offset < partition.highWatermark
    const letter = isThere ? await readRecord(this.loaded.cache, partition, false, offset) : null
    if (typeof letter === 'string') return failure('KAFKA_STORAGE_ERROR', letter)
    return { ...ok, batch: letter && batchOfLetter(letter, groupId, jobOffset) }
  }
}
