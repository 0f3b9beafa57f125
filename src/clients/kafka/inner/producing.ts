/** The inner API for commands that write records. */
import type { TidelogError } from '../../../base/errors.ts'
import { ropeOf } from '../../../base/rope.ts'
import type { Appended, Compression } from '../api/types.ts'
import { brokerError, noLeader } from '../connections/broker-errors.ts'
import type { Cluster, TopicMetadata } from '../connections/cluster.ts'
import { requests } from '../connections/requests.ts'
import type { EncodedRecord } from '../core/topic-format.ts'
import type { Destination } from '../producing/call.ts'
import { Producer } from '../producing/producer.ts'
import type { RequestFields } from '../producing/sender.ts'
import { silentReporter } from './connecting.ts'

interface SerialOptions extends RequestFields {
  readonly compression: Compression
  readonly onRetry: (error: TidelogError) => void
}

/** For one open call for each partition. A partition stores nothing after its first failed record. */
export class SerialProducer {
  readonly #producer: Producer
  readonly #destination: Destination

  constructor(cluster: Cluster, topic: string, { compression, onRetry, ...fields }: SerialOptions) {
    this.#producer = new Producer(cluster, silentReporter(cluster, onRetry), null, fields)
    this.#destination = { name: topic, compression, mayCreate: false, isSerial: true }
  }

  /** Retries until the signal aborts. Rejects with a `ProduceError`. */
  produce(records: EncodedRecord[], signal: AbortSignal): Promise<Appended[]> {
    const options = { timeoutMs: Number.POSITIVE_INFINITY, signal }
    return this.#producer.produce(
      this.#destination,
      records.length,
      () => records,
      options,
      places => places,
    )
  }

  close(): void {
    this.#producer.close()
  }
}

interface BatchPlace {
  readonly topic: string
  readonly partition: number
  readonly metadata: TopicMetadata
}

/** Makes one attempt to send a finished batch as a request of its own. */
export async function sendBatch(
  cluster: Cluster,
  { topic, partition, metadata }: BatchPlace,
  batch: Buffer,
  acks: number,
): Promise<void> {
  const leader = metadata.leaders[partition]
  if (leader == null) throw noLeader(topic, partition)
  const { responses } = await cluster.pool.to(leader.broker).request(requests.produce, {
    transactionalId: null,
    acks,
    timeoutMs: cluster.settings.requestTimeoutMs,
    topicData: [{ name: topic, partitionData: [{ index: partition, records: ropeOf(batch) }] }],
  })
  const response = responses[0]?.partitionResponses[0]
  if (response?.errorCode !== 0) throw brokerError(`produce to ${topic}`, response, { topic, partition })
}
