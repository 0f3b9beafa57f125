/**
 * An idempotent producer with a delivery timeout, which treats expired batches and errors as Java's does with one request in flight.
 * It notices a gap in its sequence numbers only if the batch that expired had been retried.
 */
import { ropeOf } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { ProduceResponse } from '../../src/wire/messages/produce.ts'
import type { NodesCluster } from './cluster.ts'
import { KafkaClient, orNull } from './kafka-client.ts'

/** A tenth of Java's defaults. */
export const deliveryMs = 12_000
const requestMs = 3000
const backoffMs = 100
/**
 * Limit on OUT_OF_ORDER_SEQUENCE_NUMBER errors for one batch. Beyond it the producer counts as stuck, because only the
 * batch's expiry would end the errors.
 */
const outOfOrderMax = 4

interface Pending {
  readonly value: string
  /** Null until the batch is first sent, and again after an epoch bump. */
  numbers: { readonly producerEpoch: number; readonly baseSequence: number } | null
  isRetried: boolean
  outOfOrder: number
}

class Sequences {
  readonly queue: Pending[] = []
  epoch = 0
  next = 0
  acknowledged = -1
  isUnresolved = false

  raiseEpoch(): void {
    Object.assign(this, { epoch: this.epoch + 1, next: 0, acknowledged: -1, isUnresolved: false })
    for (const batch of this.queue) batch.numbers = null
  }

  /** Returns the next batch to send, and assigns its epoch and sequence number if it has none. */
  head(): Pending | undefined {
    if (this.isUnresolved) this.raiseEpoch()
    const [batch] = this.queue
    if (batch !== undefined) batch.numbers ??= { producerEpoch: this.epoch, baseSequence: this.next++ }
    return batch
  }

  take(batch: Pending, { errorCode, logStartOffset }: PartitionResponse): void {
    const error = kafkaErrorName(errorCode)
    if (error === 'OUT_OF_ORDER_SEQUENCE_NUMBER') batch.outOfOrder++
    const sequence = batch.numbers?.baseSequence ?? 0
    if (error === 'NONE') {
      this.acknowledged = sequence
      this.queue.shift()
    } else if (error === 'OUT_OF_ORDER_SEQUENCE_NUMBER' && sequence === this.acknowledged + 1) this.raiseEpoch()
    else if (error === 'UNKNOWN_PRODUCER_ID' && logStartOffset !== -1) this.raiseEpoch()
  }
}

type PartitionResponse = ProduceResponse['responses'][number]['partitionResponses'][number]

export class ExpiringProducer {
  readonly #cluster: NodesCluster
  readonly #topic: string
  readonly #producerId: number
  readonly #partitions: readonly Sequences[]

  constructor(cluster: NodesCluster, topic: string, partitions: number, producerId: number) {
    this.#cluster = cluster
    this.#topic = topic
    this.#producerId = producerId
    this.#partitions = Array.from({ length: partitions }, () => new Sequences())
  }

  /** The partitions that have batches to deliver. */
  get waiting(): number[] {
    return this.#partitions.flatMap(({ queue }, index) => (queue.length > 0 ? [index] : []))
  }

  send(index: number, value: string): void {
    const { scheduler } = this.#cluster
    const partition = this.#partitions[index] as Sequences
    const batch: Pending = { value, numbers: null, isRetried: false, outOfOrder: 0 }
    partition.queue.push(batch)
    scheduler.after(deliveryMs, () => {
      if (!partition.queue.includes(batch)) return
      partition.queue.splice(partition.queue.indexOf(batch), 1)
      partition.isUnresolved ||= batch.isRetried
      if (batch.numbers !== null && !batch.isRetried) this.#cluster.count('batches that expire in their first request')
    })
  }

  /** Sends the queued batches to `nodeId` until `isOver`. */
  async run(nodeId: number, isOver: () => boolean): Promise<void> {
    const client = new KafkaClient(this.#cluster)
    while (!isOver()) {
      const heads = this.#partitions.map(partition => partition.head())
      const partitionData = heads.flatMap((batch, index) => {
        if (batch === undefined) return []
        const bytes = buildBatch([{ value: batch.value }], { producerId: this.#producerId, ...batch.numbers })
        return [{ index, records: ropeOf(bytes) }]
      })
      const request = { acks: -1, timeoutMs: requestMs, topicData: [{ name: this.#topic, partitionData }] }
      const response = partitionData.length === 0 ? null : await orNull(client.call(nodeId, apis.produce, 9, request))
      const outcomes = response?.responses[0]?.partitionResponses ?? []
      for (const outcome of outcomes) {
        const partition = this.#partitions[outcome.index] as Sequences
        const batch = heads[outcome.index] as Pending
        this.#cluster.count(`expiring producer: ${kafkaErrorName(outcome.errorCode)}`)
        if (partition.queue[0] === batch) partition.take(batch, outcome)
        if (batch.outOfOrder > outOfOrderMax) this.#cluster.broken('stuck behind a gap', `partition ${outcome.index}`)
      }
      for (const batch of heads) if (batch !== undefined) batch.isRetried = true
      if (response === null || outcomes.some(({ errorCode }) => errorCode !== 0)) await this.#cluster.sleep(backoffMs)
    }
  }
}
