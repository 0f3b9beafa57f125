/** The client of the transport: it emits events, and sends requests and waits for their replies. */
import { randomUUID } from 'node:crypto'
import { Logger, type OnApplicationShutdown } from '@nestjs/common'
import { ClientProxy, KafkaHeaders, KafkaParser, type ReadPacket, type WritePacket } from '@nestjs/microservices'
import { KafkaResponseDeserializer } from '@nestjs/microservices/deserializers/kafka-response.deserializer.js'
import { KafkaRequestSerializer } from '@nestjs/microservices/serializers/kafka-request.serializer.js'
import { lastValueFrom, type Observable } from 'rxjs'
import { asError } from '../../base/errors.ts'
import { checkOptions, usageError, wholeNumber } from '../../clients/shared/arguments.ts'
import { type Appended, type ConsumedRecord, type Kafka, TidelogError } from '../../kafka.ts'
import { startTimeout, timeoutMsMax } from '../../platform/real-time.ts'
import { messageOf, type OutgoingMessage, recordOf, replySuffix, topicOf } from './messages.ts'
import { connectWith, insteadOfKafkajs, type TransportOptions, transportOptionNames } from './options.ts'
import { Replies } from './replies.ts'

export interface KafkaClientOptions extends TransportOptions {
  /** How long `send` waits for each reply. 120 s by default. */
  readonly replyTimeoutMs?: number
}

/** The data of `emitBatch`, on its way through `emit`. */
class Batch {
  readonly messages: readonly unknown[]

  constructor(messages: readonly unknown[]) {
    this.messages = messages
  }
}

const noGroup = 'the other options without it, because a client has no group'
const instead = { ...insteadOfKafkajs, consumer: noGroup, postfixId: noGroup, producerOnlyMode: noGroup }
/** How long `close` waits for events that are not stored yet. */
const closeMsMax = 30_000
const logger = new Logger('KafkaClient')

export class KafkaClient extends ClientProxy implements OnApplicationShutdown {
  readonly #kafka: Kafka
  readonly #parser: KafkaParser
  readonly #replyTimeoutMs: number
  /** By topic. */
  readonly #replies = new Map<string, Replies>()
  readonly #emitting = new Set<Promise<unknown>>()
  #connecting: Promise<Kafka> | null = null

  // `ClientsModule` takes only a class whose constructor accepts any options.
  constructor(options: KafkaClientOptions)
  constructor(options: Record<string, unknown>)
  constructor(given: object) {
    super()
    checkOptions(given, [...transportOptionNames, 'replyTimeoutMs'], 'KafkaClient', instead)
    const options = given as KafkaClientOptions
    this.#replyTimeoutMs = wholeNumber('replyTimeoutMs', options.replyTimeoutMs ?? 120_000, 1, timeoutMsMax)
    this.#kafka = connectWith(options, 'KafkaClient')
    this.#parser = new KafkaParser(options.parser)
    this.serializer = options.serializer ?? new KafkaRequestSerializer()
    this.deserializer = options.deserializer ?? new KafkaResponseDeserializer()
  }

  /** Optional. Makes `connect` begin to read the pattern's replies, which the first `send` does otherwise. */
  subscribeToResponseOf(pattern: unknown): void {
    this.#repliesOf(this.#nameOf(pattern))
  }

  /** Resolves when a broker has responded. `emit` and `send` call it. */
  connect(): Promise<Kafka> {
    this.#connecting ??= this.#connect().catch(error => {
      this.#connecting = null
      throw error
    })
    return this.#connecting
  }

  /** Applications seldom wait for an event, so `close` does, and a failure is also logged. */
  override emit<Result = Appended[], Input = unknown>(pattern: unknown, data: Input): Observable<Result> {
    const stored = super.emit<Result, Input>(pattern, data)
    const ended: Promise<unknown> = lastValueFrom(stored)
      .catch(error => logger.error(`An event for ${this.#nameOf(pattern)} failed: ${asError(error).message}`))
      .finally(() => this.#emitting.delete(ended))
    this.#emitting.add(ended)
    return stored
  }

  emitBatch<Result = Appended[], Input = unknown>(pattern: unknown, data: { messages: Input[] }): Observable<Result> {
    return this.emit(pattern, new Batch(data.messages))
  }

  /** Stores the events that were emitted. Requests that still wait fail with `CLOSED`. */
  async close(): Promise<void> {
    const timer = startTimeout(closeMsMax, () => void this.#kafka.close({ timeoutMs: 1 }))
    await Promise.all(this.#emitting)
    timer.cancel()
    await this.#kafka.close()
    this._status$.next('disconnected')
  }

  onApplicationShutdown(): Promise<void> {
    return this.close()
  }

  /** Gives the `Kafka` client. */
  unwrap<T = Kafka>(): T {
    return this.#kafka as T
  }

  override on(): never {
    throw usageError('KafkaClient has no events; use onError or logger of the option client.')
  }

  protected async dispatchEvent<T>(packet: ReadPacket): Promise<T> {
    const name = this.#nameOf(packet.pattern)
    const events = packet.data instanceof Batch ? packet.data.messages : [packet.data]
    const messages = await Promise.all(events.map(data => this.#serialize({ ...packet, data }, name)))
    return (await topicOf(this.#kafka, name).produce(messages.map(message => recordOf(message)))) as T
  }

  protected publish(packet: ReadPacket, callback: (packet: WritePacket) => void): () => void {
    const name = this.#nameOf(packet.pattern)
    const replies = this.#repliesOf(name)
    const id = randomUUID()
    const ended = new AbortController()
    const onError = (err: unknown) => callback({ err })
    const onLate = () => {
      const message = `No reply to ${name} came within ${this.#replyTimeoutMs} ms. The request may still run.`
      onError(new TidelogError('TIMED_OUT', message))
    }
    let timer = startTimeout(this.#replyTimeoutMs, onLate)
    const onReply = (record: ConsumedRecord<Buffer, Buffer>) => {
      timer.cancel()
      timer = startTimeout(this.#replyTimeoutMs, onLate)
      return this.#deserialize(record).then(callback).catch(onError)
    }
    replies.waiting.set(id, { onReply, onError })
    Promise.all([this.#serialize(packet, name), replies.open()])
      .then(([message, partition]) => {
        const record = recordOf(message, {
          [KafkaHeaders.CORRELATION_ID]: id,
          [KafkaHeaders.REPLY_TOPIC]: name + replySuffix,
          [KafkaHeaders.REPLY_PARTITION]: partition,
        })
        return topicOf(this.#kafka, name).produce(record, { signal: ended.signal })
      })
      .catch(onError)
    // Runs after the last reply or an error, and when the caller unsubscribes.
    return () => {
      replies.waiting.delete(id)
      timer.cancel()
      ended.abort()
    }
  }

  async #connect(): Promise<Kafka> {
    await this.#kafka.ping()
    await Promise.all(Array.from(this.#replies.values(), replies => replies.open()))
    this._status$.next('connected')
    return this.#kafka
  }

  #nameOf(pattern: unknown): string {
    return this.normalizePattern(pattern as string)
  }

  #repliesOf(name: string): Replies {
    const topic = name + replySuffix
    if (!this.#replies.has(topic)) this.#replies.set(topic, new Replies(this.#kafka, topic))
    return this.#replies.get(topic)!
  }

  /** Nest 12 lets a tracing library add `metadata`, which travels in the headers. */
  async #serialize({ data, metadata }: ReadPacket, pattern: string): Promise<OutgoingMessage> {
    const message: OutgoingMessage = await this.serializer.serialize(data, { pattern })
    return { ...message, headers: { ...metadata, ...message.headers } }
  }

  async #deserialize(record: ConsumedRecord<Buffer, Buffer>): Promise<WritePacket> {
    return this.deserializer.deserialize(this.#parser.parse(messageOf(record)))
  }
}
