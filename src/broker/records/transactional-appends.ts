/**
 * Appends transactional batches. If the producer's transaction is already open in the partition, the batch is appended
 * directly. Otherwise the coordinator first verifies that the partition belongs to the transaction (KIP-890). The
 * producer's later batches queue behind it, which preserves their order. The queue is bounded by the memory budget of
 * in-flight requests, and the verification has a timeout.
 */

import type { MarkerWriter } from '../../coordinator/transactions/marker-writer.ts'
import { leftOpenEnd } from '../../coordinator/transactions/restored-outcomes.ts'
import type { TransactionVerifier } from '../../coordinator/transactions/verifier.ts'
import { confirmedRefusal } from '../../engine/api/confirmed-refusal.ts'
import type { Acks, AppendOutcome, Batch, PartitionApi, Refused, Storage } from '../../engine/api/storage.ts'
import { RefusedProducerBatches } from '../../engine/partition/missed-batches.ts'
import type { Clock } from '../../io/clock.ts'
import { isLaterSequence } from '../../log/producers/producers.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'

export interface TransactionalAppendsDeps {
  readonly verifier: TransactionVerifier
  readonly markers: Pick<MarkerWriter, 'verificationsOf' | 'isLeftToCoordinator'>
  readonly clock: Clock
  readonly storage: Pick<Storage, 'history' | 'topicByName' | 'catchUp'>
  /** Called when the first batch of a transaction in a partition has its outcome. */
  readonly onBegin?: () => void
}

export interface TransactionalBatch {
  readonly transactionalId: string
  readonly topic: string
  readonly partition: PartitionApi
  readonly batch: Batch
  readonly acks: Acks
  /** True for Produce 12+, where the verification also adds the partition to the transaction. */
  readonly adds: boolean
}

interface Waiting extends TransactionalBatch {
  readonly resolve: (outcome: AppendOutcome | Promise<AppendOutcome>) => void
}

/** By producer id, the batches that wait until the coordinator has verified the transaction's first batch. */
type Queues = Map<number, Waiting[]>

/**
 * Transient errors: the leader or the coordinator is moving, or the producer's previous transaction is still ending.
 */
const passing: ReadonlySet<KafkaErrorName> = new Set(['NOT_ENOUGH_REPLICAS', 'CONCURRENT_TRANSACTIONS'])

const afterRefused: Refused = {
  error: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  message: 'An earlier batch of this producer was refused.',
}

export class TransactionalAppends {
  readonly #deps: TransactionalAppendsDeps
  readonly #queues = new WeakMap<PartitionApi, Queues>()
  /**
   * Batches that were refused and may be retried. Later batches of the same producer must not be appended in their
   * place.
   */
  readonly #missed = new WeakMap<PartitionApi, RefusedProducerBatches>()

  constructor(deps: TransactionalAppendsDeps) {
    this.#deps = deps
  }

  append(given: TransactionalBatch): Promise<AppendOutcome> {
    const asked = { ...given, batch: { ...given.batch, isOfOwnEpoch: given.adds } }
    const { partition, batch, acks } = asked
    const { producerId } = batch.header
    const queue = this.#queues.get(partition)?.get(producerId)
    if (queue === undefined && this.#isOpen(asked) && !this.#isLeftOpen(asked)) return partition.append(batch, acks)
    return new Promise<AppendOutcome>(resolve => {
      const waiting = { ...asked, resolve }
      if (queue === undefined) this.#begin([waiting])
      else queue.push(waiting)
    }).finally(this.#deps.onBegin)
  }

  /** Whether the producer's transaction is open in the partition. False once its marker is being written. */
  #isOpen({ partition, batch }: TransactionalBatch): boolean {
    const { producerId, producerEpoch } = batch.header
    if (partition.openTransaction(producerId)?.producerEpoch !== producerEpoch) return false
    return !this.#deps.markers.verificationsOf(partition).isEnding(producerId)
  }

  #begin(queue: Waiting[]): void {
    const { partition, batch } = queue[0] as Waiting
    const queues = this.#queues.get(partition) ?? new Map()
    this.#queues.set(partition, queues)
    queues.set(batch.header.producerId, queue)
    void this.#verify(queue)
  }

  #verify(queue: Waiting[]): Promise<void> {
    const { transactionalId, topic, partition, batch, adds } = queue[0] as Waiting
    const { producerId, producerEpoch } = batch.header
    const { verifier, markers } = this.#deps
    const { leaderEpoch } = partition
    const question = { transactionalId, producerId, producerEpoch, topic, partition: partition.index, adds }
    return markers.verificationsOf(partition).ask(
      batch.header,
      () => verifier.verify(question).catch((): KafkaErrorName => 'UNKNOWN_SERVER_ERROR'),
      response => {
        // If the leader epoch changed during the verification, another leader may have written the marker.
        const isOutdated = partition.leaderEpoch !== leaderEpoch || this.#isLeftOpen(queue[0] as Waiting)
        this.#goOn(queue, response === 'NONE' && isOutdated ? 'NOT_ENOUGH_REPLICAS' : response)
      },
    )
  }

  #goOn(queue: Waiting[], error: KafkaErrorName): void {
    const { partition, batch } = queue[0] as Waiting
    const { producerId, producerEpoch } = batch.header
    this.#queues.get(partition)?.delete(producerId)
    // Batches with a different producer epoch need their own verification.
    const same = queue.findIndex(one => one.batch.header.producerEpoch !== producerEpoch)
    const rest = same < 0 ? [] : queue.splice(same)
    for (const waiting of queue) waiting.resolve(this.#outcome(waiting, error))
    if (rest.length > 0) this.#begin(rest)
  }

  /**
   * Whether the producer's open transaction was restored and still lacks its marker
   * (`coordinator/transactions/dangling-transactions.ts`). A new batch must not join that transaction: it would be
   * committed or aborted together with the restored records, which may have been aborted.
   */
  #isLeftOpen({ topic, partition, batch }: TransactionalBatch): boolean {
    const { storage } = this.#deps
    const { history } = storage
    const open = partition.openTransaction(batch.header.producerId)
    const topicId = open === null ? undefined : storage.topicByName(topic)?.id
    if (open === null || topicId === undefined) return false
    const isRestored = open.firstOffset < (leftOpenEnd(history, { topicId, index: partition.index }) ?? 0)
    return isRestored && !this.#deps.markers.isLeftToCoordinator(partition, open.firstOffset)
  }

  #outcome(waiting: Waiting, error: KafkaErrorName): Promise<AppendOutcome> | Refused {
    const { partition, batch, acks } = waiting
    const at = { leaderEpoch: partition.leaderEpoch, nowMs: this.#deps.clock.monotonicMs() }
    const missed = this.#missed.get(partition)
    if (error !== 'NONE') {
      const batches = missed ?? new RefusedProducerBatches()
      this.#missed.set(partition, batches)
      batches.note(batch.header, at)
      const message = `The batch is not part of a transaction that includes this partition: ${error}.`
      const refusal = { error, message, mayResend: passing.has(error) }
      batch.orderSlot?.refused(refusal)
      return refusal
    }
    const isBehindGap = missed?.followsRefused(batch.header, at, sequence => hasStored(partition, batch, sequence))
    if (isBehindGap !== true) return partition.append(batch, acks)
    // A new leader that is still fetching the producer state cannot tell a missing batch from a late copy.
    if (partition.lastStableOffset === null) return this.#outcome(waiting, 'NOT_ENOUGH_REPLICAS')
    return confirmedRefusal(afterRefused, partition, this.#deps.storage)
  }
}

/** Whether the partition has reached this sequence number of the batch's producer and epoch. */
function hasStored(partition: PartitionApi, { header }: Batch, sequence: number): boolean {
  const known = partition.producers().find(({ producerId }) => producerId === header.producerId)
  if (known?.producerEpoch !== header.producerEpoch) return false
  return known.lastSequence >= 0 && !isLaterSequence(sequence, known.lastSequence)
}
