/**
 * Writes transaction markers to partitions that this node leads. A retry of a marker that is still in flight waits for
 * that write, so markers do not pile up in a partition that lacks in-sync replicas.
 */

import { isLinked } from '../../config/topic-link.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { PartitionApi, Storage, TransactionMarker } from '../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { TopicPartition } from './requests.ts'
import { leftOpenEnd } from './restored-outcomes.ts'
import { TransactionVerifications } from './verifications.ts'

export interface MarkerWriterDeps {
  readonly storage: Pick<Storage, 'topicByName' | 'nodeId' | 'history' | 'catchUp'>
  /** Markers for `__consumer_offsets` go through the group coordinator, which orders the writes to that log. */
  readonly groups: { appendMarker(partition: number, marker: TransactionMarker): Promise<KafkaErrorName> }
}

/** The maximum number of marker writes in flight. Further ones are refused. */
const underWayMax = 100_000

export class MarkerWriter {
  readonly #deps: MarkerWriterDeps
  readonly #underWay = new Map<string, Promise<KafkaErrorName>>()
  readonly #verifications = new WeakMap<PartitionApi, TransactionVerifications>()
  /** The first offsets of restored transactions that their coordinators are going to end. */
  readonly #ongoing = new WeakMap<PartitionApi, Set<number>>()

  constructor(deps: MarkerWriterDeps) {
    this.#deps = deps
  }

  /**
   * Returns a data partition's pending checks that it belongs to a producer's transaction (KIP-890). The group
   * coordinator tracks those of `__consumer_offsets`.
   */
  verificationsOf(partitionApi: PartitionApi): TransactionVerifications {
    const known = this.#verifications.get(partitionApi)
    if (known !== undefined) return known
    const verifications = new TransactionVerifications()
    this.#verifications.set(partitionApi, verifications)
    return verifications
  }

  /**
   * Resolves with NONE when the marker is committed, or with an error. `isOfRestore` is set for a marker that ends a
   * transaction left open by a restore. Other markers of that producer are refused until then, because they belong to a
   * later transaction whose outcome may differ.
   */
  write(place: TopicPartition, marker: TransactionMarker, isOfRestore = false): Promise<KafkaErrorName> {
    if (this.#isLinked(place)) return this.#skip(place)
    if (!isOfRestore && this.#isLeftOpen(place, marker)) return Promise.resolve('NOT_ENOUGH_REPLICAS')
    const { producerId, producerEpoch, coordinatorEpoch, isCommit } = marker
    const key = [place.topic, place.partition, producerId, producerEpoch, coordinatorEpoch, isCommit].join(' ')
    const same = this.#underWay.get(key)
    if (same !== undefined) return same
    if (this.#underWay.size >= underWayMax) return Promise.resolve('REQUEST_TIMED_OUT')
    const written = this.#write(place, marker).finally(() => this.#underWay.delete(key))
    this.#underWay.set(key, written)
    return written
  }

  /** Lets a transaction that a restore left open go on, because its coordinator still has it. */
  leaveToCoordinator(partitionApi: PartitionApi, firstOffset: number): void {
    this.#ongoing.set(partitionApi, (this.#ongoing.get(partitionApi) ?? new Set<number>()).add(firstOffset))
  }

  isLeftToCoordinator(partitionApi: PartitionApi, firstOffset: number): boolean {
    return this.#ongoing.get(partitionApi)?.has(firstOffset) === true
  }

  #isLinked({ topic }: TopicPartition): boolean {
    return isLinked(this.#deps.storage.topicByName(topic)?.settings ?? {})
  }

  /**
   * A local producer has no records in a linked topic, and its marker could end a transaction of the source. But a node
   * with stale metadata must not drop the marker of a topic that has been promoted.
   */
  async #skip(place: TopicPartition): Promise<KafkaErrorName> {
    return (await this.#deps.storage.catchUp()) && this.#isLinked(place) ? 'NONE' : 'NOT_LEADER_OR_FOLLOWER'
  }

  #isLeftOpen({ topic, partition }: TopicPartition, { producerId }: TransactionMarker): boolean {
    const { storage } = this.#deps
    const { history } = storage
    const found = storage.topicByName(topic)
    const partitionApi = found?.partitions[partition]
    const end = found && partitionApi && leftOpenEnd(history, { topicId: found.id, index: partition })
    if (end == null || partitionApi === undefined) return false
    // A new leader reports no last stable offset until it has loaded its producer state. Until then, assume that the
    // restore left a transaction open.
    if (partitionApi.lastStableOffset === null) return true
    const firstOffset = partitionApi.openTransaction(producerId)?.firstOffset ?? end
    return firstOffset < end && !this.isLeftToCoordinator(partitionApi, firstOffset)
  }

  async #write({ topic, partition }: TopicPartition, marker: TransactionMarker): Promise<KafkaErrorName> {
    const { storage, groups } = this.#deps
    const partitionApi = storage.topicByName(topic)?.partitions[partition]
    if (partitionApi === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION'
    if (partitionApi.leader !== storage.nodeId) return 'NOT_LEADER_OR_FOLLOWER'
    if (topic === offsetsTopicName) return groups.appendMarker(partition, marker)
    const hasCome = this.verificationsOf(partitionApi).markerComes(marker)
    try {
      return (await partitionApi.appendMarker(marker)).error
    } finally {
      hasCome()
    }
  }
}
