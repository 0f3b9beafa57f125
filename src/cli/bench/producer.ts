/**
 * Sends each batch of the benchmark as one request, at once. The client's own producer would choose the sizes and the
 * number of requests itself. It is not idempotent, because `--in-flight` may exceed the five batches that this allows.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Compression } from '../../clients/kafka/api/types.ts'
import { type Cluster, isPassing, type TopicMetadata } from '../../clients/kafka/inner/connecting.ts'
import { sendBatch } from '../../clients/kafka/inner/producing.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import { clusterAt } from '../client/kafka-client.ts'

export interface RequestFlags {
  readonly acks: 'all' | '1'
  readonly compression: Compression
}

/** Enough retries to outlast a broker restart. */
const retries = 12
const retryMs = 400

export class BenchProducer implements Disposable {
  readonly #client: Cluster
  readonly #topic: string
  readonly #flags: RequestFlags
  #metadata: TopicMetadata | null = null

  constructor(brokers: readonly Address[], topic: string, flags: RequestFlags) {
    this.#client = clusterAt(brokers)
    this.#topic = topic
    this.#flags = flags
  }

  async send(partition: number, records: readonly RecordDraft[]): Promise<void> {
    const { compression: codec } = this.#flags
    const compress = (plain: Buffer) => this.#client.host.codecs.compress(codec, null, plain)
    const batch = buildBatch(records, {
      baseTimestamp: Date.now(),
      ...(codec !== 'none' && { compression: { codec, compress } }),
    })
    for (let left = retries; ; left--) {
      try {
        return await this.#sendOnce(partition, batch)
      } catch (error) {
        if (left === 0 || !isPassing(error)) throw error
      }
      await sleep(retryMs)
      this.#metadata = null
    }
  }

  async #sendOnce(partition: number, batch: Buffer): Promise<void> {
    const topic = this.#topic
    const metadata = this.#metadata ?? (await this.#client.describe([topic])).get(topic)!
    if (metadata instanceof Error) throw metadata
    this.#metadata = metadata
    await sendBatch(this.#client, { topic, partition, metadata }, batch, this.#flags.acks === 'all' ? -1 : 1)
  }

  [Symbol.dispose](): void {
    this.#client.pool.close()
  }
}
