/**
 * Sends rounds of records with the client's producer, and counts the acknowledged records. A partition stores nothing after its
 * first failed record. With acks=all the producer is idempotent, so a retry writes no duplicates.
 */
import { exitCodes, type TidelogError } from '../../base/errors.ts'
import { partitionOfKey } from '../../base/murmur2.ts'
import { onAbort } from '../../base/on-abort.ts'
import { type KafkaError, ProduceError } from '../../clients/kafka/api/errors.ts'
import type { Appended, Compression } from '../../clients/kafka/api/types.ts'
import type { Cluster } from '../../clients/kafka/inner/connecting.ts'
import { SerialProducer } from '../../clients/kafka/inner/producing.ts'
import type { ClusterConnection, Node, TopicFacts } from '../client/connection.ts'
import { clusterAt } from '../client/kafka-client.ts'
import { CliError, isConnectionFailure, isLasting } from '../terminal/failure.ts'
import { counted } from '../terminal/output.ts'

export interface SendSettings {
  readonly acks: 'all' | '1' | '0'
  readonly compression: Compression
  /** How long a batch is retried, in ms. */
  readonly deliveryTimeout: number
  readonly partition?: number
}

export interface OutgoingRecord {
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly (readonly [string, string | Buffer | null])[]
  readonly partition?: number
  /** Defaults to the time of sending. */
  readonly timestampMs?: number | undefined
}

interface Retries {
  /** Stops the retries of the current round. Attempts in flight are still awaited. */
  readonly signal: AbortSignal
  readonly onRetry: (error: Error) => void
}

/** A request that the broker holds for longer than this is retried. The broker recognizes the retry as a duplicate. */
const produceMsMax = 5_000
const placesMax = 8
const closedWithoutAcks =
  'the connection ended, which is how a broker refuses a batch with --acks 0; --acks 1 shows the reason'

export class BatchSender implements Disposable {
  readonly #client: Cluster
  readonly #producer: SerialProducer
  readonly #topic: string
  readonly #settings: SendSettings
  readonly #partitions: number
  /** The first and last acknowledged offset of each partition. */
  readonly #offsets = new Map<number, { first: number; last: number }>()
  /** Ends the retries of the current round. */
  #givenUp = new AbortController()
  /** The partition of the records without a key. Each round takes the next one. */
  #keyless: number
  #deadlineMs = 0
  /** Why the current round is being retried. */
  #failure: KafkaError | null = null
  #acknowledged = 0
  /** The number of records that were sent but whose outcome is unknown. */
  #unknown = 0

  static open(
    cluster: ClusterConnection,
    nodes: readonly Node[],
    topic: TopicFacts,
    settings: SendSettings,
    retries: Retries,
  ): BatchSender {
    // Every broker is a seed, so that a new leader is found while the brokers in `--brokers` are down.
    const seeds = [...cluster.addresses, ...nodes]
    // The size of a round is limited already.
    const bufferBytes = Number.MAX_SAFE_INTEGER
    const client = clusterAt(seeds, { acks: settings.acks === 'all' ? 'all' : 1, bufferBytes })
    return new BatchSender(client, topic, settings, retries)
  }

  private constructor(client: Cluster, topic: TopicFacts, settings: SendSettings, { signal, onRetry }: Retries) {
    const { acks, compression } = settings
    this.#client = client
    this.#producer = new SerialProducer(client, topic.name, {
      acks: acks === 'all' ? -1 : Number(acks),
      timeoutMs: produceMsMax,
      compression,
      onRetry: error => {
        onRetry(error)
        this.#noteFailure(error as KafkaError)
      },
    })
    this.#topic = topic.name
    this.#settings = settings
    this.#partitions = topic.partitions.length
    this.#keyless = Math.floor(Math.random() * this.#partitions)
    onAbort(signal, () => this.#givenUp.abort())
  }

  get acknowledged(): number {
    return this.#acknowledged
  }

  /**
   * Resolves when all records are acknowledged. After a rejection, `summary()` reports which records were acknowledged.
   */
  async send(records: readonly OutgoingRecord[]): Promise<void> {
    this.#deadlineMs = performance.now() + this.#settings.deliveryTimeout
    this.#failure = null
    this.#givenUp = new AbortController()
    this.#keyless = (this.#keyless + 1) % this.#partitions
    const byPartition = Map.groupBy(records, record => this.#partitionOf(record))
    const errors = await Promise.all(Array.from(byPartition, ([partition, some]) => this.#sendTo(partition, some)))
    const error = errors.find(one => one !== null)
    if (this.#settings.acks === '0' && this.#unknown > 0) throw new CliError(exitCodes.runtime, closedWithoutAcks)
    if (error !== undefined) throw (error.code === 'CANCELLED' && this.#failure) || error
  }

  #partitionOf({ key, partition = this.#settings.partition }: OutgoingRecord): number {
    return partition ?? (key === null ? this.#keyless : partitionOfKey(key, this.#partitions))
  }

  /** Returns the error of the first record that failed. */
  async #sendTo(partition: number, records: readonly OutgoingRecord[]): Promise<TidelogError | null> {
    const nowMs = Date.now()
    const encoded = records.map(({ key, value, headers, timestampMs = nowMs }) => {
      return { key, value, headers, timestampMs, partition }
    })
    try {
      this.#count(await this.#producer.produce(encoded, this.#givenUp.signal))
      return null
    } catch (error) {
      if (!(error instanceof ProduceError)) throw error
      const failed = error.outcomes.filter(one => one.status !== 'stored')
      this.#count(error.outcomes.filter(one => one.status === 'stored'))
      this.#unknown += failed.filter(one => one.status === 'unknown').length
      return failed[0]!.error
    }
  }

  /** Only a failure checks the deadline, so that even the shortest `--delivery-timeout` allows one attempt. */
  #noteFailure(error: KafkaError): void {
    // A broker's error explains more than the lost connection after it.
    if (!isConnectionFailure(error) || this.#failure?.brokerError === undefined) this.#failure = error
    if (performance.now() >= this.#deadlineMs || isLasting(error)) this.#givenUp.abort()
  }

  #count(places: readonly Appended[]): void {
    const first = places[0]
    const last = places.at(-1)
    if (first === undefined || last === undefined) return
    const { partition, offset } = first
    this.#offsets.set(partition, { first: this.#offsets.get(partition)?.first ?? offset, last: last.offset })
    this.#acknowledged += places.length
  }

  /**
   * Example: `3 records acknowledged: tides [0] offsets 0 to 2`. Adds the number of records whose outcome is unknown,
   * if any.
   */
  summary(): string {
    const name = this.#topic
    const lacksOffsets = this.#settings.acks === '0'
    const what = lacksOffsets ? 'sent without acknowledgement' : 'acknowledged'
    const parts = [...this.#offsets]
      .sort(([a], [b]) => a - b)
      .map(([partition, { first, last }]) => `${name} [${partition}]${lacksOffsets ? '' : rangeText(first, last)}`)
    const places = parts.length > placesMax ? `${name}, ${parts.length} partitions` : parts.join(', ')
    const unknown = this.#unknown === 0 ? '' : `; ${this.#unknown} more may have arrived`
    return `${counted(this.#acknowledged, 'record')} ${what}${places === '' ? '' : `: ${places}`}${unknown}`
  }

  [Symbol.dispose](): void {
    this.#producer.close()
    this.#client.pool.close()
  }
}

function rangeText(first: number, last: number): string {
  return first === last ? ` offset ${first}` : ` offsets ${first} to ${last}`
}
