/**
 * Sends batches and counts the acknowledged records. The broker accepts a partition's batch as a whole or not at all,
 * so the count is exact. A batch that is too large for the broker is split in two. With acks=all the producer is
 * idempotent, so a retry writes no duplicates.
 */
import type { MessageToProduce } from '@platformatic/kafka'
import type { Address } from '../../platform/sockets/address.ts'
import { everyError, kafkaErrorName } from '../terminal/failure.ts'
import { counted } from '../terminal/output.ts'
import { type ClusterConnection, clientOptions, produceMsMax } from './connection.ts'
import { RetryingProducer, type RetryPolicy } from './retrying-producer.ts'

export const codecs = ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const

export interface SendSettings {
  readonly acks: 'all' | '1' | '0'
  readonly compression: (typeof codecs)[number]
  /** How long a batch is retried, in ms. */
  readonly deliveryTimeout: number
}

export interface OutgoingRecord {
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly (readonly [string, string | Buffer | null])[]
  readonly partition: number
  /** Defaults to the time of sending. */
  readonly timestampMs?: number | undefined
}

type Retries = Omit<RetryPolicy, 'leftMs'>

interface Account {
  count: number
  /** The first acknowledged offset, or -1 if there is none. */
  first: number
  last: number
}

export class BatchSender implements AsyncDisposable {
  readonly topic: string
  readonly #producer: RetryingProducer
  readonly #acks: SendSettings['acks']
  readonly #deliveryMsMax: number
  readonly #accounts = new Map<number, Account>()
  #deadlineMs = 0
  #acknowledged = 0
  /** The number of records that were sent but whose outcome is unknown. */
  #unknown = 0

  static async open(
    cluster: ClusterConnection,
    topic: string,
    settings: SendSettings,
    retries: Retries,
  ): Promise<BatchSender> {
    // Bootstrap from every broker of the cluster, so that a new leader is found while the brokers in `--brokers` are
    // down.
    return new BatchSender([...cluster.addresses, ...(await cluster.nodes())], topic, settings, retries)
  }

  private constructor(brokers: readonly Address[], topic: string, settings: SendSettings, retries: Retries) {
    const { acks, compression } = settings
    this.topic = topic
    this.#acks = acks
    this.#deliveryMsMax = settings.deliveryTimeout
    this.#producer = new RetryingProducer(
      {
        ...clientOptions(brokers),
        timeout: produceMsMax,
        acks: acks === 'all' ? -1 : Number(acks),
        idempotent: acks === 'all',
        compression,
      },
      { ...retries, leftMs: () => this.#deadlineMs - performance.now() },
    )
  }

  get acknowledged(): number {
    return this.#acknowledged
  }

  /**
   * Resolves when all records are acknowledged. After a rejection, `summary()` reports which records were acknowledged.
   */
  async send(records: readonly OutgoingRecord[]): Promise<void> {
    this.#deadlineMs = performance.now() + this.#deliveryMsMax
    const batches = [...Map.groupBy(records, ({ partition }) => partition)]
    const outcomes = await Promise.allSettled(batches.map(([partition, batch]) => this.#batch(partition, batch)))
    const failed = outcomes.find(outcome => outcome.status === 'rejected')
    if (failed !== undefined) throw failed.reason
  }

  async #batch(partition: number, records: readonly OutgoingRecord[]): Promise<void> {
    try {
      const { offsets } = await this.#producer.send({ messages: records.map(record => messageOf(this.topic, record)) })
      this.#settle(partition, records.length, Number(offsets?.[0]?.offset ?? -1))
    } catch (error) {
      const isTooLarge =
        kafkaErrorName(error) === 'MESSAGE_TOO_LARGE' || kafkaErrorName(error) === 'RECORD_LIST_TOO_LARGE'
      if (!isTooLarge || records.length === 1) {
        if (mayHaveArrived(error)) this.#unknown += records.length
        throw error
      }
      const half = Math.ceil(records.length / 2)
      await this.#batch(partition, records.slice(0, half))
      await this.#batch(partition, records.slice(half))
    }
  }

  #settle(partition: number, count: number, base: number): void {
    const account = this.#accounts.get(partition) ?? { count: 0, first: -1, last: -1 }
    if (account.first < 0) account.first = base
    if (base >= 0) account.last = base + count - 1
    account.count += count
    this.#accounts.set(partition, account)
    this.#acknowledged += count
  }

  /**
   * Example: `3 records acknowledged: tides [0] offsets 0 to 2`. Adds the number of records whose outcome is unknown,
   * if any.
   */
  summary(): string {
    const what = this.#acks === '0' ? 'sent without acknowledgement' : 'acknowledged'
    const parts = [...this.#accounts]
      .sort(([a], [b]) => a - b)
      .map(([partition, { first, last }]) => `${this.topic} [${partition}]${rangeText(first, last)}`)
    const places = parts.length > placesMax ? `${this.topic}, ${parts.length} partitions` : parts.join(', ')
    const unknown = this.#unknown === 0 ? '' : `; ${this.#unknown} more may have arrived`
    return `${counted(this.#acknowledged, 'record')} ${what}${places === '' ? '' : `: ${places}`}${unknown}`
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#producer.close().catch(() => undefined)
  }
}

const placesMax = 8

/** Whether the batch may have been written: an attempt got no response, or an error that leaves the outcome open. */
function mayHaveArrived(error: unknown): boolean {
  return everyError(error).some(each => {
    const { apiId, code } = each as { apiId?: unknown; code?: unknown }
    if (apiId === 'REQUEST_TIMED_OUT' || apiId === 'NOT_ENOUGH_REPLICAS_AFTER_APPEND') return true
    return code === 'PLT_KFK_TIMEOUT' || code === 'ECONNRESET' || code === 'EPIPE' || code === 'PLT_KFK_NETWORK'
  })
}

function rangeText(first: number, last: number): string {
  if (first < 0) return ''
  return first === last ? ` offset ${first}` : ` offsets ${first} to ${last}`
}

function messageOf(topic: string, { key, value, headers, partition, timestampMs }: OutgoingRecord): MessageToProduce {
  return {
    topic,
    partition,
    ...(key === null ? {} : { key }),
    ...(value === null ? {} : { value }),
    ...(timestampMs === undefined ? {} : { timestamp: BigInt(timestampMs) }),
    // Each Buffer is a distinct Map key, so a header name may occur twice. The library writes null as a null value.
    ...(headers.length === 0
      ? {}
      : {
          headers: new Map(
            headers.map(([name, each]) => [
              Buffer.from(name),
              (typeof each === 'string' ? Buffer.from(each) : each) as Buffer,
            ]),
          ),
        }),
  }
}
