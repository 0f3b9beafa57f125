/** The client as a program sees it. It joins the parts, and knows the world only through its `Host`. */
import { codecs } from '../../io/compute.ts'
import { checkOptions, durationMs, oneOf, usageError } from '../shared/arguments.ts'
import { isTracing, runInSpan, withTraceHeaders } from '../shared/tracing.ts'
import type { Host } from './api/host.ts'
import type {
  AnyTopic,
  Appended,
  ConnectOptions,
  ConsumeOptions,
  Consumer,
  CreateTopicOptions,
  Kafka,
  OpenTopic,
  ProduceOptions,
  ProducerRecord,
  ReadOptions,
  TopicOptions,
  TopicPartition,
} from './api/types.ts'
import { Cluster } from './connections/cluster.ts'
import type { AnyHandler } from './consuming/attempt.ts'
import { GroupConsumer } from './consuming/consumer.ts'
import { consumeSettingsOf } from './consuming/options.ts'
import { checkFunctions, checkSignal, topicName } from './core/arguments.ts'
import { closedError, Reporter } from './core/failures.ts'
import { settingsOf } from './core/settings.ts'
import { TopicFormat } from './core/topic-format.ts'
import { mapInOrder, unlessAborted, within } from './core/waits.ts'
import { createTopic } from './create-topic.ts'
import type { Destination } from './producing/call.ts'
import { Producer } from './producing/producer.ts'
import { type ReaderDeps, readTopic } from './reading/reader.ts'

type Records = ProducerRecord<unknown, unknown> | readonly ProducerRecord<unknown, unknown>[]

const closeMsDefault = 30_000
const produceOptions = ['timeoutMs', 'signal']
const all = (places: Appended[]) => places
const only = (places: Appended[]) => places[0] as Appended

export class KafkaClient implements Kafka {
  readonly #deps: ReaderDeps
  readonly #producer: Producer
  readonly #formats = new WeakMap<AnyTopic, TopicFormat>()
  readonly #consumers = new Set<GroupConsumer>()
  readonly #closed = new AbortController()
  #closing: Promise<void> | null = null

  /** Throws `CONFIG`. */
  constructor(host: Host, brokers: string | readonly string[], options: ConnectOptions = {}) {
    const cluster = new Cluster(host, settingsOf(brokers, options))
    const reporter = new Reporter(host, cluster.settings.onError)
    this.#deps = { cluster, reporter, closed: this.#closed.signal }
    this.#producer = new Producer(cluster, reporter)
  }

  readonly topic = ((name: string, options: TopicOptions<unknown, unknown> = {}) => {
    checkOptions(options, ['schema', 'codec', 'keyCodec', 'partitioner', 'compression'], 'topic()')
    checkFunctions(options, ['partitioner'])
    const format = new TopicFormat(topicName(name), options)
    const compression = oneOf('compression', options.compression ?? this.#deps.cluster.settings.compression, codecs)
    const destination = { name, compression, partitioner: options.partitioner, mayCreate: true }
    const topic = {
      name,
      owns: (record: TopicPartition) => record.topic === name,
      produce: (records: Records, how?: ProduceOptions) => this.#produce(destination, format, records, how),
      read: (how: ReadOptions = {}) => readTopic(this.#deps, format, how),
      consume: (handler: AnyHandler, how: ConsumeOptions): Consumer => this.#consume([topic], handler, how, false),
      consumeBatches: (handler: AnyHandler, how: ConsumeOptions): Consumer =>
        this.#consume([topic], handler, how, true),
    }
    this.#formats.set(topic, format)
    return topic
  }) as OpenTopic

  readonly consume: Kafka['consume'] = (topics, handler, options) =>
    this.#consume(topics, handler as AnyHandler, options, false)

  readonly consumeBatches: Kafka['consumeBatches'] = (topics, handler, options) =>
    this.#consume(topics, handler as AnyHandler, options, true)

  readonly createTopic = (name: string, options: CreateTopicOptions = {}): Promise<void> =>
    createTopic(this.#deps, name, options)

  readonly close = (options: { readonly timeoutMs?: number } = {}): Promise<void> => {
    checkOptions(options, ['timeoutMs'], 'close()')
    this.#closing ??= this.#close(durationMs('timeoutMs', options.timeoutMs ?? closeMsDefault))
    return this.#closing
  };

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #produce(
    destination: Destination,
    format: TopicFormat,
    given: Records,
    options: ProduceOptions = {},
  ): Promise<Appended | Appended[]> {
    let checked = options
    try {
      checkOptions(options, produceOptions, 'produce()')
      checkSignal(options.signal)
      if (options.timeoutMs !== undefined)
        checked = { ...options, timeoutMs: durationMs('timeoutMs', options.timeoutMs) }
    } catch (error) {
      return Promise.reject(error)
    }
    const isList = Array.isArray(given)
    const records: readonly ProducerRecord<unknown, unknown>[] = isList ? [...given] : [given]
    const send = (traced: [string, string][]) => {
      const nowMs = Math.floor(this.#deps.cluster.host.clock.nowMs())
      const encode = () => mapInOrder(records, record => format.encode(record, nowMs, traced))
      return this.#producer.produce<Appended | Appended[]>(
        destination,
        records.length,
        encode,
        checked,
        isList ? all : only,
      )
    }
    if (!isTracing()) return send([])
    const attributes = {
      'messaging.system': 'kafka',
      'messaging.operation.name': 'send',
      'messaging.operation.type': 'send',
      'messaging.destination.name': destination.name,
      ...(isList && { 'messaging.batch.message_count': records.length }),
    }
    const sendTraced = () => send(Object.entries(withTraceHeaders(undefined) ?? {}) as [string, string][])
    return runInSpan(`send ${destination.name}`, { kind: 3, attributes }, sendTraced)
  }

  #consume(topics: readonly AnyTopic[], handler: AnyHandler, options: ConsumeOptions, inBatches: boolean): Consumer {
    const { cluster } = this.#deps
    const known = (Array.isArray(topics) ? topics : []).map(topic => this.#formats.get(topic))
    if (known.length === 0 || known.includes(undefined)) {
      throw usageError("The first argument must be a list of this connection's topics, as in [kafka.topic('orders')].")
    }
    const formats = new Map((known as TopicFormat[]).map(format => [format.name, format]))
    if (formats.size < known.length) throw usageError('The list has a topic twice.')
    if (typeof handler !== 'function') throw usageError('The handler must be a function, and comes before the options.')
    const settings = consumeSettingsOf([...formats.keys()], options, inBatches)
    if (this.#closing !== null) throw closedError()
    const reporter = new Reporter(cluster.host, settings.onError ?? cluster.settings.onError)
    const consumer = new GroupConsumer({
      ...{ cluster, reporter, settings, formats, handler },
      produce: (name, record, signal) => {
        const destination = { name, compression: cluster.settings.compression, mayCreate: false }
        return this.#producer.produce(destination, 1, () => [record], { signal }, only)
      },
    })
    this.#consumers.add(consumer)
    void consumer.ended.then(() => this.#consumers.delete(consumer))
    return consumer
  }

  /** The producer stays open until the consumers have stopped, because their handlers and dead letters need it. */
  async #close(timeoutMs: number): Promise<void> {
    const { cluster } = this.#deps
    const release = cluster.host.keepAlive()
    const stopped = Promise.all(Array.from(this.#consumers, consumer => consumer.stop({ timeoutMs })))
    const flushed = stopped.then(() => this.#producer.flushed())
    await within(cluster.host.clock, timeoutMs, [], signal => unlessAborted(flushed, signal)).catch(() => {})
    this.#closed.abort(closedError())
    this.#producer.close()
    await stopped
    cluster.pool.close()
    release()
  }
}
