/**
 * Sends the markers of decided transactions to the leaders of all their partitions. Each marker is retried until it is
 * written, the topic is deleted, or the transaction moves to another coordinator.
 *
 * Markers for the same node in the same tick share one request. A partition that cannot accept its marker blocks no
 * later markers, because they do not wait for its request.
 */

import { backoffMs } from '../../base/backoff.ts'
import { queueMicrotask } from '../../base/fake-timers.ts'
import type { NodeId } from '../../base/ids.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { PartitionApi, Storage, TransactionMarker } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { transactionApis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { MarkerWriter } from './marker-writer.ts'
import { eachPartition, type Partitions } from './partition-sets.ts'
import type { TopicPartition } from './requests.ts'

export interface MarkerSenderDeps {
  readonly storage: Pick<Storage, 'topicByName' | 'nodeId'>
  readonly clock: Clock
  readonly writer: Pick<MarkerWriter, 'write'>
  readonly forwarder: Pick<RequestForwarder, 'askNode'>
  readonly fail: (error: unknown) => void
}

export interface Marking {
  readonly marker: TransactionMarker
  readonly partitions: Partitions
  /** Whether to stop sending the markers, because this node no longer coordinates the transaction. */
  readonly isOver: () => boolean
  readonly onMarked: (partition: TopicPartition) => void
}

interface MarkerDelivery {
  readonly of: Marking
  readonly place: TopicPartition
  attempts: number
  notBeforeMs: number
  /** The partition's leader at the last attempt. A leader change triggers an immediate retry. */
  leader: NodeId
}

/** The maximum number of markers in one request. */
const batchMax = 1_000
/** The maximum number of requests in flight to one node. Further markers wait for one of them to finish. */
const requestsMax = 32
const answerMsMax = 10_000
const checkMs = 20
/**
 * The list of markers to retry is scanned at an interval of 1 ms for every this many entries, so that a long list is
 * scanned less often.
 */
const checkedPerMs = 500
const retryMsMax = 1_000

export class MarkerSender {
  readonly #lifetime: ServiceLifetime
  readonly #deps: MarkerSenderDeps
  readonly #queues = new Map<NodeId, MarkerDelivery[]>()
  readonly #requests = new Map<NodeId, number>()
  /**
   * Failed markers that wait for a retry. Like the queues, this list is bounded by the partitions of decided
   * transactions, and each transactional id has at most one such transaction.
   */
  #later: MarkerDelivery[] = []

  constructor(deps: MarkerSenderDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
  }

  /** The number of markers that are queued or wait for a retry. */
  get left(): number {
    let left = this.#later.length
    for (const queue of this.#queues.values()) left += queue.length
    return left
  }

  send(marking: Marking): void {
    for (const place of eachPartition(marking.partitions)) {
      this.#begin({ of: marking, place, attempts: 0, notBeforeMs: 0, leader: -1 as NodeId })
    }
  }

  close(): void {
    this.#lifetime.end()
    this.#later = []
    this.#queues.clear()
  }

  #begin(errand: MarkerDelivery): void {
    if (this.#lifetime.isOver || errand.of.isOver()) return
    const partitionApi = this.#logOf(errand)
    if (partitionApi === undefined) {
      // The topic has been deleted, so no marker is needed. This node's metadata cannot be lagging: it had the topic
      // when the partition was added to the transaction.
      queueMicrotask(() => this.#finish(errand))
      return
    }
    errand.leader = partitionApi.leader
    errand.attempts++
    const { storage } = this.#deps
    if (partitionApi.leader === storage.nodeId) void this.#writeHere(errand)
    else if (partitionApi.leader < 0) this.#retry(errand)
    else this.#enqueue(partitionApi.leader, errand)
  }

  #logOf({ place }: MarkerDelivery): PartitionApi | undefined {
    return this.#deps.storage.topicByName(place.topic)?.partitions[place.partition]
  }

  async #writeHere(errand: MarkerDelivery): Promise<void> {
    try {
      this.#settle(errand, await this.#deps.writer.write(errand.place, errand.of.marker))
    } catch (error) {
      this.#deps.fail(error)
    }
  }

  #enqueue(node: NodeId, errand: MarkerDelivery): void {
    const queue = this.#queues.get(node) ?? []
    this.#queues.set(node, queue)
    queue.push(errand)
    if (queue.length === 1) queueMicrotask(() => this.#flush(node))
  }

  #flush(node: NodeId): void {
    const queue = this.#queues.get(node) ?? []
    while (queue.length > 0 && (this.#requests.get(node) ?? 0) < requestsMax) {
      const errands = queue.splice(0, batchMax)
      this.#requests.set(node, (this.#requests.get(node) ?? 0) + 1)
      void this.#ask(node, errands)
    }
  }

  async #ask(node: NodeId, errands: readonly MarkerDelivery[]): Promise<void> {
    try {
      const markers = errands.map(({ of: { marker }, place }) => ({
        ...marker,
        transactionResult: marker.isCommit,
        transactionVersion: marker.transactionVersion ?? 0,
        topics: [{ name: place.topic, partitionIndexes: [place.partition] }],
      }))
      const { forwarder } = this.#deps
      const answer = await forwarder.askNode(node, transactionApis.writeTxnMarkers, { markers }, answerMsMax)
      for (const [i, errand] of errands.entries()) {
        const code = answer?.markers[i]?.topics[0]?.partitions[0]?.errorCode
        this.#settle(
          errand,
          code === undefined ? 'REQUEST_TIMED_OUT' : (kafkaErrorName(code) ?? 'UNKNOWN_SERVER_ERROR'),
        )
      }
    } catch (error) {
      this.#deps.fail(error)
    }
    this.#requests.set(node, (this.#requests.get(node) ?? 1) - 1)
    this.#flush(node)
  }

  #settle(errand: MarkerDelivery, error: KafkaErrorName): void {
    // INVALID_PRODUCER_EPOCH counts as success: the partition has a higher epoch only after some coordinator has
    // written this transaction's marker.
    if (error === 'NONE' || error === 'INVALID_PRODUCER_EPOCH') this.#finish(errand)
    else this.#retry(errand)
  }

  #finish({ of: marking, place }: MarkerDelivery): void {
    if (this.#lifetime.isOver || marking.isOver()) return
    try {
      marking.onMarked(place)
    } catch (error) {
      this.#deps.fail(error)
    }
  }

  #retry(errand: MarkerDelivery): void {
    if (this.#lifetime.isOver) return
    const delayMs = backoffMs(errand.attempts, checkMs, retryMsMax)
    errand.notBeforeMs = this.#deps.clock.monotonicMs() + delayMs
    this.#later.push(errand)
    this.#check()
  }

  #check(): void {
    const waitMs = Math.max(checkMs, this.#later.length / checkedPerMs)
    this.#lifetime.schedule(waitMs, () => this.#tryAgain())
  }

  #tryAgain(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    const all = this.#later
    this.#later = []
    for (const errand of all) {
      const partitionApi = this.#logOf(errand)
      const isDue = nowMs >= errand.notBeforeMs || partitionApi === undefined || partitionApi.leader !== errand.leader
      if (isDue) this.#begin(errand)
      else if (!errand.of.isOver()) this.#later.push(errand)
    }
    if (this.#later.length > 0) this.#check()
  }
}
