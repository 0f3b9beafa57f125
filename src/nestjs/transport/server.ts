/**
 * The server of the transport. It consumes the topics that the application's handlers name. An event is committed when
 * its handlers have finished, and a request when its last reply is stored.
 */
import { inspect } from 'node:util'
import { Logger, type OnModuleDestroy } from '@nestjs/common'
import {
  type CustomTransportStrategy,
  KafkaHeaders,
  KafkaParser,
  KafkaRetriableException,
  type MessageHandler,
  Server,
  Transport,
  type WritePacket,
} from '@nestjs/microservices'
import { KafkaRequestDeserializer } from '@nestjs/microservices/deserializers/kafka-request.deserializer.js'
import { KafkaRequestSerializer } from '@nestjs/microservices/serializers/kafka-request.serializer.js'
import { lastValueFrom, type Observable, throwError } from 'rxjs'
import { asError } from '../../base/errors.ts'
import { consumeOptionNames, foreignConsumeNames } from '../../clients/kafka/consuming/options.ts'
import { checkOptions, usageError } from '../../clients/shared/arguments.ts'
import {
  type ConsumeOptions,
  type Consumer,
  type Delivery,
  InvalidRecordError,
  type Kafka,
  type TidelogError,
} from '../../kafka.ts'
import { DeliveryContext, requests } from './context.ts'
import { asBytes, headerOf, messageOf, recordOf, replySuffix, topicOf } from './messages.ts'
import { connectWith, insteadOfKafkajs, type TransportOptions, transportOptionNames } from './options.ts'

export interface KafkaServerOptions extends TransportOptions {
  /** As in Nest, `from` is `'latest'` by default. */
  readonly consumer: Omit<ConsumeOptions, 'group'> & { readonly groupId: string }
  /** Is appended to `groupId`. `-server` by default, as in Nest. */
  readonly postfixId?: string
}

interface Caller {
  readonly id: string
  readonly topic: string
  readonly partition: string | undefined
}

const consumerOptionNames = ['groupId', ...consumeOptionNames.filter(name => name !== 'group'), 'order']
/** As Nest tells a caller of an error that is not meant for it. */
const internalError = { status: 'error', message: 'Internal server error' }
/** After these a reply may still be stored, so its request runs again. */
const passingFailures = ['TIMED_OUT', 'UNREACHABLE', 'OVERLOADED', 'CANCELLED', 'CLOSED']

export class KafkaServer extends Server implements CustomTransportStrategy, OnModuleDestroy {
  override transportId: Transport | symbol = Transport.KAFKA
  /** Nest 12 would otherwise log a handler's error twice. */
  override readonly propagatesEventHandlerErrors: boolean = true
  protected override readonly logger = new Logger('KafkaServer')
  readonly #kafka: Kafka
  readonly #consumeOptions: ConsumeOptions
  readonly #parser: KafkaParser
  /** By their text, which is also their handlers' key. No topic has a name like that. */
  readonly #patterns = new Map<string, RegExp>()
  #consumer: Consumer | undefined
  #isListening = false

  constructor(options: KafkaServerOptions) {
    super()
    checkOptions(options, [...transportOptionNames, 'consumer', 'postfixId'], 'KafkaServer', insteadOfKafkajs)
    if (!options.consumer?.groupId)
      throw usageError("KafkaServer takes its group from consumer.groupId. Nest's default for that is 'nestjs-group'.")
    checkOptions(options.consumer, consumerOptionNames, "KafkaServer's consumer", foreignConsumeNames)
    const { groupId, from = 'latest', ...others } = options.consumer
    this.#consumeOptions = { ...others, from, group: groupId + (options.postfixId ?? '-server') }
    this.#kafka = connectWith(options, 'KafkaServer')
    this.#parser = new KafkaParser(options.parser)
    this.serializer = options.serializer ?? new KafkaRequestSerializer()
    this.deserializer = options.deserializer ?? new KafkaRequestDeserializer()
  }

  get isListening(): boolean {
    return this.#isListening
  }

  override addHandler(pattern: unknown, handler: MessageHandler, isEvent?: boolean, extras?: object): void {
    if (pattern instanceof RegExp) this.#patterns.set(String(pattern), pattern)
    super.addHandler(pattern instanceof RegExp ? String(pattern) : pattern, handler, isEvent, extras)
  }

  async listen(callback: (error?: unknown) => void): Promise<void> {
    try {
      await this.#kafka.ping()
      if (this.messageHandlers.size > 0) await this.#consume()
    } catch (error) {
      await this.close()
      return callback(error)
    }
    this.#isListening = true
    this._status$.next('connected')
    callback()
  }

  /** Lets the handlers end. `KafkaModule` calls it before the hooks of all other providers. */
  async onModuleDestroy(): Promise<void> {
    this.#isListening = false
    await this.#consumer?.stop()
  }

  async close(): Promise<void> {
    await this.onModuleDestroy()
    await this.#kafka.close()
    this._status$.next('disconnected')
  }

  /** Gives the `Kafka` client. */
  unwrap<T = Kafka>(): T {
    return this.#kafka as T
  }

  on(): never {
    throw usageError('KafkaServer has no events; use onAssigned, onRevoked and onError of the option consumer.')
  }

  async #consume(): Promise<void> {
    const topics = Array.from(this.messageHandlers, ([name, { isEventHandler }]) => {
      // A reply would tell of results that the transaction may still abort.
      if (this.#consumeOptions.transactional && !isEventHandler)
        throw usageError(`A transactional consumer sends no replies. Use @EventPattern for ${name}.`)
      const pattern = this.#patterns.get(name)
      return pattern ? this.#kafka.topic(pattern, asBytes) : topicOf(this.#kafka, name)
    })
    const consumer = this.#kafka.consume(topics, record => this.#handle(record), this.#consumeOptions)
    this.#consumer = consumer
    await Promise.race([consumer.ready, consumer.done])
    // A rejection is unhandled on purpose: the application must not stay up without its consumer.
    void consumer.done.finally(() => {
      this.#isListening = false
    })
  }

  async #handle(record: Delivery<Buffer, Buffer>): Promise<void> {
    const { topic, partition } = record
    const id = headerOf(record, KafkaHeaders.CORRELATION_ID)
    const replyTopic = headerOf(record, KafkaHeaders.REPLY_TOPIC)
    if (id && !replyTopic && !this.#takesReplies(topic)) return
    const message = this.#parse(record)
    const packet = await this.deserializer.deserialize(message, { channel: topic })
    const handler = this.#handlerOf(packet.pattern)
    if (handler === null)
      throw new InvalidRecordError(`There is no handler for the pattern ${inspect(packet.pattern)}.`)
    const texts = Object.entries(message.headers).filter(([, text]) => typeof text === 'string')
    const metadata = texts.length === 0 ? undefined : Object.fromEntries(texts)
    const heartbeat = async () => {}
    const values = [message, partition, topic, this.#consumer, heartbeat, this.#kafka, metadata]
    const context = new DeliveryContext(record, values)
    const run = async () => {
      try {
        if (handler.isEventHandler || !id || !replyTopic) return await this.#runEvent(handler, packet.data, context)
        const caller = { id, topic: replyTopic, partition: headerOf(record, KafkaHeaders.REPLY_PARTITION) }
        await this.#runRequest(handler, packet.data, context, caller)
      } finally {
        this.onProcessingEndHook?.(this.transportId as Transport, context)
      }
    }
    // The hook of a tracing library need not wait for the handler.
    await new Promise<void>((resolve, reject) => {
      const started = this.onProcessingStartHook(this.transportId as Transport, context, () =>
        run().then(resolve, reject),
      )
      Promise.resolve(started).catch(reject)
    })
  }

  #parse(record: Delivery<Buffer, Buffer>): { headers: object } {
    try {
      return this.#parser.parse(messageOf(record))
    } catch (cause) {
      throw new InvalidRecordError(asError(cause).message, { cause })
    }
  }

  #handlerOf(name: string): MessageHandler | null {
    const exact = this.getHandlerByPattern(name)
    if (exact) return exact
    for (const [key, pattern] of this.#patterns)
      if (String(name).search(pattern) >= 0) return this.getHandlerByPattern(key)
    return null
  }

  /** Whether a reply in this topic runs a handler. A `RegExp` that matches a topic often matches that of its replies too. */
  #takesReplies(topic: string): boolean {
    return Boolean(topic.endsWith(replySuffix) ? this.getHandlerByPattern(topic) : this.#handlerOf(topic))
  }

  async #runEvent(handler: MessageHandler, data: unknown, context: DeliveryContext): Promise<void> {
    try {
      await lastValueFrom(this.transformToObservable(handler(data, context)), { defaultValue: undefined })
    } catch (cause) {
      // Nest's filters give plain objects.
      if (Object(cause).stack !== undefined) throw cause
      throw new Error(typeof Object(cause).message === 'string' ? Object(cause).message : inspect(cause), { cause })
    }
  }

  async #runRequest(handler: MessageHandler, data: unknown, context: DeliveryContext, caller: Caller): Promise<void> {
    if (this.#takesReplies(caller.topic))
      return this.logger.error(`A request is dropped, because a reply to ${caller.topic} would run a handler here.`)
    requests.add(context)
    const result = Promise.resolve(handler(data, context)).catch(error => {
      if (error instanceof KafkaRetriableException) return throwError(() => error)
      this.logger.error(error)
      return throwError(() => internalError)
    })
    await this.#sendReplies(this.transformToObservable(result), context, caller)
  }

  /** Nest's `send` marks the last reply, but does not wait for it, and ignores a reply that fails. */
  async #sendReplies(replies: Observable<unknown>, context: DeliveryContext, caller: Caller): Promise<void> {
    const { signal } = context.getDelivery()
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    let isOver = false
    const subscription = this.send(replies, async packet => {
      if (isOver) return
      try {
        if (packet.err instanceof KafkaRetriableException) throw packet.err
        isOver = context.isPostponed || !(await this.#reply(packet, caller, signal)) || packet.isDisposed === true
        if (isOver) resolve()
      } catch (error) {
        isOver = true
        reject(error)
      }
    })
    const abort = () => reject(signal.reason)
    signal.addEventListener('abort', abort)
    if (signal.aborted) abort()
    await promise.finally(() => {
      isOver = true
      signal.removeEventListener('abort', abort)
      subscription.unsubscribe()
    })
  }

  /** False if this reply can never be stored. That must not hold back the requests of other callers. */
  async #reply(packet: WritePacket, caller: Caller, signal: AbortSignal): Promise<boolean> {
    const { response, err, isDisposed } = packet
    try {
      const message = await this.serializer.serialize(response)
      const mark = Buffer.alloc(1)
      const record = recordOf(message, {
        [KafkaHeaders.CORRELATION_ID]: caller.id,
        [KafkaHeaders.NEST_ERR]: err ? (typeof err === 'string' ? err : JSON.stringify(err)) : undefined,
        [KafkaHeaders.NEST_IS_DISPOSED]: isDisposed ? mark : undefined,
        // Nest 11 has no name for it, and ignores it.
        'kafka_nest-no-response': isDisposed && !err && !('response' in packet) ? mark : undefined,
      })
      const partition = caller.partition === undefined ? record.partition : Number(caller.partition)
      await topicOf(this.#kafka, caller.topic).produce({ ...record, partition }, { signal })
      return true
    } catch (error) {
      const { code, message } = asError(error) as TidelogError
      if (passingFailures.includes(code)) throw error
      // The topic may have come back with fewer partitions. Its callers then read the first.
      if (code === 'NOT_FOUND' && Number(caller.partition) > 0)
        return this.#reply(packet, { ...caller, partition: '0' }, signal)
      this.logger.error(`A reply to ${caller.topic} cannot be sent: ${message}`)
      const isTopicUsable = code !== 'NOT_FOUND' && err !== internalError
      if (isTopicUsable) await this.#reply({ err: internalError, isDisposed: true }, caller, signal)
      return false
    }
  }
}
