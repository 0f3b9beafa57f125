/**
 * The `QueueStorage` of a node. It calls the coordinator directly if that is this node, and sends internal requests
 * otherwise. It also notifies partition leaders when this node, as a coordinator, has fenced their queues.
 */

import type { Answer, RequestForwarder } from '../../../../engine/api/forward.ts'
import { hasErrorAmong } from '../../../../engine/api/forward.ts'
import type { Storage } from '../../../../engine/api/storage.ts'
import type { Clock } from '../../../../io/clock.ts'
import { nextTurn } from '../../../../io/turns.ts'
import {
  decoded,
  decodeHandover,
  decodeJobError,
  decodePermits,
  decodeRetried,
  decodeRevived,
  decodeSkipped,
  decodeStateInSteps,
} from '../../../../queues/encoding.ts'
import type { QueueState } from '../../../../queues/state.ts'
import { type Api, apis } from '../../../../wire/api-keys.ts'
import { coordinatorMoved, type KafkaErrorName, kafkaErrorName } from '../../../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../../../wire/messages/schema.ts'
import type { DeleteResponse } from '../../classic/events.ts'
import type { GroupCoordinator } from '../../coordinator.ts'
import { isRefused, type Refused, refusal } from '../../model/membership.ts'
import {
  type FencedQueue,
  type LoadedQueue,
  type LoadRequest,
  type QueueStorage,
  type QueueSummaries,
  type QueueWrite,
  type StoredSummary,
  starters,
} from '../queue-storage.ts'
import type { QueueStateChunk } from '../stored-queues.ts'
import { invalidGroupId, ShareQueueCoordinator } from './coordinated-queues.ts'
import { claimQueueApi, fenceQueuesApi, readQueueApi, summarizeQueuesApi, writeQueuesApi } from './queue-messages.ts'

export interface RoutedQueueStorageDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly groups: GroupCoordinator
  readonly forwarder: RequestForwarder
}

type Listener = (groupId: string, queues: readonly FencedQueue[]) => void

const waitMs = 10_000
const fenceWaitMs = 1_000
/** The bytes of queue state that are decoded before yielding to the event loop: about 30,000 delayed records. */
const decodedBytesPerStep = 256 << 10
const hasMoved = hasErrorAmong(coordinatorMoved)
const unavailable = 'COORDINATOR_NOT_AVAILABLE'

export class RoutedQueueStorage implements QueueStorage {
  /** For the groups that this node coordinates. */
  readonly local: ShareQueueCoordinator
  readonly #deps: RoutedQueueStorageDeps
  readonly #listeners = new Set<Listener>()

  constructor(deps: RoutedQueueStorageDeps) {
    this.#deps = deps
    this.local = new ShareQueueCoordinator(deps)
  }

  async load(groupId: string, request: LoadRequest): Promise<LoadedQueue | Refused> {
    const refused = invalidGroupId(groupId)
    if (refused !== null) return refused
    const parts: Buffer[] = []
    let portion = await this.#claim(groupId, request)
    if (isRefused(portion)) return portion
    const { handover, lastError, revived, retried, skipped, permits } = portion
    const notes = {
      handover: handover && decoded(() => decodeHandover(handover)),
      lastError: lastError && decoded(() => decodeJobError(lastError)),
      revived: (revived && decoded(() => decodeRevived(revived))) ?? [],
      retried: (retried && decoded(() => decodeRetried(retried))) ?? [],
      skipped: (skipped && decoded(() => decodeSkipped(skipped))) ?? 0,
      permits: (permits && decoded(() => decodePermits(permits))) ?? [],
    }
    while (!isRefused(portion)) {
      const { ownerEpoch, starter, nextPage }: QueueStateChunk = portion
      for (const part of portion.parts) parts.push(part)
      if (nextPage < 0) return { error: 'NONE', ownerEpoch, starter, ...notes, state: await this.#decode(parts) }
      portion = this.isLocal(groupId)
        ? await this.local.portion(groupId, request, ownerEpoch, nextPage)
        : portionOf(await this.#ask(groupId, readQueueApi, { groupId, ...request, ownerEpoch, fromPage: nextPage }))
    }
    return portion
  }

  async write(groupId: string, round: number, changes: readonly QueueWrite[]): Promise<readonly KafkaErrorName[]> {
    if (this.isLocal(groupId)) {
      const outcome = await this.local.write(groupId, round, changes)
      return isRefused(outcome) ? changes.map(() => outcome.error) : outcome.errors
    }
    const response = await this.#ask(groupId, writeQueuesApi, { groupId, round, changes })
    if (response?.errorCode === 0) return response.errorCodes.map(code => kafkaErrorName(code))
    return changes.map(() => (response === null ? unavailable : kafkaErrorName(response.errorCode)))
  }

  async summaries(groupId: string): Promise<QueueSummaries> {
    if (invalidGroupId(groupId) !== null) return { error: 'INVALID_GROUP_ID', queues: [] }
    if (this.isLocal(groupId)) return this.local.summaries(groupId)
    const response = await this.#ask(groupId, summarizeQueuesApi, { groupId })
    if (response === null) return { error: unavailable, queues: [] }
    const { errorCode, queues, ...facts } = response
    return { error: kafkaErrorName(errorCode), queues: queues as readonly StoredSummary[], ...facts }
  }

  onFenced(listener: Listener): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Deletes a group of any kind that this node coordinates, and notifies the leaders of its queues. */
  async deleteGroup(groupId: string): Promise<DeleteResponse> {
    const { error, queues } = await this.local.summaries(groupId)
    const hooks = this.#deps.storage.groupConfigs.deletedQueues
    if (error !== 'NONE' || hooks === null) return this.#delete(groupId)
    return hooks.delete(groupId, [...new Set(queues.map(({ topicId }) => topicId))], () => this.#delete(groupId))
  }

  async #delete(groupId: string): Promise<DeleteResponse> {
    const [{ queues }, outcome] = await Promise.all([
      this.local.summaries(groupId),
      this.#deps.groups.deleteGroup(groupId),
    ])
    const fenced = queues.map(queue => ({ ...queue, ownerEpoch: queue.ownerEpoch + 1 }))
    if (outcome.error === 'NONE') await this.tellLeaders(groupId, fenced)
    return outcome
  }

  /** Tries to delete a share group at its coordinator, if it exists. */
  async deleteAnywhere(groupId: string): Promise<void> {
    if ((await this.summaries(groupId)).error !== 'NONE') return
    const { forwarder, groups } = this.#deps
    if (forwarder.isStandalone) await this.deleteGroup(groupId)
    else await forwarder.askNode(groups.coordinatorOf(groupId), apis.deleteGroups, { groupsNames: [groupId] }, waitMs)
  }

  /**
   * Notifies the partition leaders that their queues were reset or deleted. Resolves when each leader has dropped its
   * queues or has not responded in time.
   */
  async tellLeaders(groupId: string, queues: readonly FencedQueue[]): Promise<void> {
    const { storage, forwarder } = this.#deps
    const leaderOf = ({ topicId, partition }: FencedQueue) => forwarder.leaderOf(topicId, partition)
    const told = Array.from(Map.groupBy(queues, leaderOf), async ([leader, led]) => {
      if (leader === storage.nodeId) this.fenced(groupId, led)
      else if (leader >= 0) await forwarder.askNode(leader, fenceQueuesApi, { groupId, queues: led }, fenceWaitMs)
    })
    await Promise.all(told)
  }

  /** Called when a coordinator has fenced queues of partitions that this node leads. */
  fenced(groupId: string, queues: readonly FencedQueue[]): void {
    for (const listener of [...this.#listeners]) listener(groupId, queues)
  }

  async #decode(parts: readonly Buffer[]): Promise<QueueState> {
    const steps = decodeStateInSteps(parts)
    for (let bytes = 0, step = steps.next(); ; step = steps.next()) {
      if (step.done === true) return step.value
      bytes += step.value
      if (bytes < decodedBytesPerStep) continue
      bytes = 0
      await nextTurn(this.#deps.clock)
    }
  }

  async #claim(groupId: string, request: LoadRequest): Promise<QueueStateChunk | Refused> {
    if (this.isLocal(groupId)) return this.local.claim(groupId, request)
    const numbers = { start: request.start ?? -1, starter: starters.indexOf(request.starter ?? 'nobody') }
    return portionOf(await this.#ask(groupId, claimQueueApi, { groupId, ...request, ...numbers }))
  }

  /** Whether the coordinator is called directly, which saves converting its state to a message. */
  isLocal(groupId: string): boolean {
    return this.#deps.forwarder.isDirect('when leading with a lease', this.#deps.groups.coordinatorOf(groupId))
  }

  #ask<A extends Api>(groupId: string, api: A, body: Draft<A['request']>): Answer<A> {
    const { forwarder } = this.#deps
    return forwarder.ask({ api, body: () => body, leader: () => forwarder.coordinatorOf(groupId), hasMoved, waitMs })
  }
}

function portionOf(response: Body<(typeof claimQueueApi)['response']> | null): QueueStateChunk | Refused {
  if (response === null) return refusal(unavailable)
  if (response.errorCode !== 0) return refusal(kafkaErrorName(response.errorCode), response.errorMessage)
  return { ...response, starter: starters[response.starter] ?? 'nobody' }
}
