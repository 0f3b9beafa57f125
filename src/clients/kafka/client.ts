/** The client as a program sees it. It joins the parts, and knows the world only through its `Host`. */
import { codecs } from '../../io/compute.ts'
import { checkOptions, durationMs, oneOf, usageError } from '../shared/arguments.ts'
import { mapInOrder } from '../shared/maybe-async.ts'
import { isTracing, runInSpan, withTraceHeaders } from '../shared/tracing.ts'
import { ping } from './admin/call.ts'
import { groupLag, partitionsOf } from './admin/offsets.ts'
import { createTopic, deleteTopic, listTopics } from './admin/topics.ts'
import type { CallOptions } from './api/admin-types.ts'
import type { Host } from './api/host.ts'
import type {
  AnyTopic,
  AnyTopicOrPattern,
  Appended,
  ConsumeOptions,
  Consumer,
  Kafka,
  OpenTopic,
  ProduceOptions,
  ProducerRecord,
  ReadOptions,
  TopicOptions,
  TopicPartition,
  Transaction,
} from './api/types.ts'
import { Cluster } from './connections/cluster.ts'
import type { AnyHandler } from './consuming/attempt.ts'
import { GroupConsumer } from './consuming/consumer.ts'
import { consumeSettingsOf } from './consuming/options.ts'
import { checkFunctions, checkSignal, isRegExp, topicName } from './core/arguments.ts'
import { closedError, Reporter } from './core/failures.ts'
import { attributesOf } from './core/metrics.ts'
import type { Settings } from './core/settings.ts'
import { type AnyRecord, TopicFormat } from './core/topic-format.ts'
import { unlessAborted, withDeadline } from './core/waits.ts'
import { isMatch, Subscription } from './groups/subscription.ts'
import type { Destination } from './producing/call.ts'
import { Producer } from './producing/producer.ts'
import { type ReaderDeps, readTopic } from './reading/reader.ts'
import { OpenTransaction } from './transactions/transaction.ts'
import { Transactor } from './transactions/transactor.ts'

type Records = ProducerRecord<unknown, unknown> | readonly ProducerRecord<unknown, unknown>[]

interface OwnTopic {
  readonly format: TopicFormat
  readonly destination: Destination
}

/** A topic or a pattern, as a consumer needs it. */
interface Source {
  readonly wanted: string | RegExp
  formatOf(topic: string): TopicFormat
}

const closeMsDefault = 30_000
const produceOptions = ['timeoutMs', 'signal']
const all = (places: Appended[]) => places
const only = (places: Appended[]) => places[0] as Appended

export class KafkaClient implements Kafka {
  readonly #deps: ReaderDeps
  readonly #producer: Producer
  readonly #transactor: Transactor | null
  readonly #topics = new WeakMap<AnyTopic, OwnTopic>()
  readonly #sources = new WeakMap<AnyTopicOrPattern, Source>()
  readonly #consumers = new Set<GroupConsumer>()
  readonly #closed = new AbortController()
  #closing: Promise<void> | null = null

  constructor(host: Host, settings: Settings) {
    const cluster = new Cluster(host, settings)
    const reporter = new Reporter(host, settings.onError, settings.logger)
    const callersTransaction = () => {
      const caller = host.context.getStore()
      return caller instanceof OpenTransaction ? caller : null
    }
    this.#deps = { cluster, reporter, closed: this.#closed.signal, callersTransaction }
    this.#producer = new Producer(cluster, reporter)
    const { transactionalId } = cluster.settings
    this.#transactor = transactionalId === null ? null : new Transactor(cluster, reporter, transactionalId)
  }

  readonly topic = ((name: string | RegExp, options: TopicOptions<unknown, unknown> = {}) => {
    checkOptions(options, ['schema', 'codec', 'keyCodec', 'partitioner', 'compression'], 'topic()')
    checkFunctions(options, ['partitioner'])
    const format = new TopicFormat(isRegExp(name) ? String(name) : topicName(name), options)
    if (isRegExp(name)) return this.#consumable({ wanted: name, formatOf: topic => new TopicFormat(topic, options) })
    const compression = oneOf('compression', options.compression ?? this.#deps.cluster.settings.compression, codecs)
    const destination = { name, compression, partitioner: options.partitioner, mayCreate: true }
    const topic = Object.assign(this.#consumable({ wanted: name, formatOf: () => format }), {
      name,
      produce: (records: Records, how?: ProduceOptions) =>
        this.#produce(this.#producer, { destination, format }, records, how),
      read: (how: ReadOptions = {}) => readTopic(this.#deps, format, how),
      partitions: (how: CallOptions = {}) => partitionsOf(this.#deps, name, how),
    })
    this.#topics.set(topic, { format, destination })
    return topic
  }) as OpenTopic

  readonly consume = ((topics: readonly AnyTopicOrPattern[], handler: AnyHandler, options: ConsumeOptions) =>
    this.#consume(topics, handler, options, false)) as Kafka['consume']

  readonly consumeBatches = ((topics: readonly AnyTopicOrPattern[], handler: AnyHandler, options: ConsumeOptions) =>
    this.#consume(topics, handler, options, true)) as Kafka['consumeBatches']

  readonly transaction: Kafka['transaction'] = async (callback, options = {}) => {
    checkOptions(options, ['signal'], 'transaction()')
    if (typeof callback !== 'function') throw usageError('transaction() needs a function, which gets the transaction.')
    const transactor = this.#needTransactor()
    // It would wait for the other's timeout, and then commit without it.
    if (transactor.isInCallback)
      throw usageError(
        'A transaction cannot begin inside another, nor in a transactional handler. Use the tx of that one.',
      )
    return transactor.run(open => callback(this.#expose(open)), { signal: checkSignal(options.signal) })
  }

  readonly ping: Kafka['ping'] = (options = {}) => ping(this.#deps, options)
  readonly createTopic: Kafka['createTopic'] = (name, options = {}) => createTopic(this.#deps, name, options)
  readonly deleteTopic: Kafka['deleteTopic'] = (name, options = {}) => deleteTopic(this.#deps, name, options)
  readonly listTopics: Kafka['listTopics'] = (options = {}) => listTopics(this.#deps, options)
  readonly lag: Kafka['lag'] = (group, options = {}) => groupLag(this.#deps, group, options)

  readonly close = (options: { readonly timeoutMs?: number } = {}): Promise<void> => {
    checkOptions(options, ['timeoutMs'], 'close()')
    this.#closing ??= this.#close(durationMs('timeoutMs', options.timeoutMs ?? closeMsDefault))
    return this.#closing
  };

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #consumable(source: Source): AnyTopicOrPattern {
    const topic = {
      owns: (record: TopicPartition): record is AnyRecord => isMatch(source.wanted, record.topic),
      consume: (handler: AnyHandler, how: ConsumeOptions): Consumer => this.#consume([topic], handler, how, false),
      consumeBatches: (handler: AnyHandler, how: ConsumeOptions): Consumer =>
        this.#consume([topic], handler, how, true),
    }
    this.#sources.set(topic, source)
    return topic
  }

  #needTransactor(): Transactor {
    if (this.#transactor !== null) return this.#transactor
    throw usageError(
      'Transactions need the option transactionalId of connect(). Give each process its own, and keep it.',
    )
  }

  #expose(open: OpenTransaction): Transaction {
    const produce = (topic: AnyTopic, records: Records) =>
      open.track(producer => {
        const own = this.#topics.get(topic)
        if (own !== undefined) return this.#produce(producer, own, records)
        return Promise.reject(usageError("tx.produce() needs one of this connection's topics, and then the records."))
      })
    return { produce, signal: open.signal } as Transaction
  }

  #produce(
    producer: Producer,
    { destination, format }: OwnTopic,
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
      return producer.produce<Appended | Appended[]>(destination, records.length, encode, checked, isList ? all : only)
    }
    if (!isTracing()) return send([])
    const attributes = {
      ...attributesOf('send', { topic: destination.name }),
      ...(isList && { 'messaging.batch.message_count': records.length }),
    }
    const sendTraced = () => send(Object.entries(withTraceHeaders(undefined) ?? {}) as [string, string][])
    return runInSpan(`send ${destination.name}`, { kind: 3, attributes }, sendTraced)
  }

  #consume(
    topics: readonly AnyTopicOrPattern[],
    handler: AnyHandler,
    options: ConsumeOptions,
    inBatches: boolean,
  ): Consumer {
    const { cluster } = this.#deps
    const sources = (Array.isArray(topics) ? topics : []).flatMap(topic => this.#sources.get(topic) ?? [])
    if (sources.length === 0 || sources.length < topics.length) {
      const example = "[kafka.topic('orders'), kafka.topic(/^events-/)]"
      throw usageError(`The first argument must be a list of this connection's topics, as in ${example}.`)
    }
    const wanted = sources.map(source => source.wanted)
    if (new Set(wanted).size < wanted.length) throw usageError('The list has a topic twice.')
    const sourceOf = (topic: string) =>
      sources.find(source => source.wanted === topic) ?? sources.find(source => isMatch(source.wanted, topic))
    if (typeof handler !== 'function') throw usageError('The handler must be a function, and comes before the options.')
    const settings = consumeSettingsOf(wanted, options, inBatches)
    if (this.#closing !== null) throw closedError()
    const reporter = new Reporter(cluster.host, settings.onError ?? cluster.settings.onError, cluster.settings.logger)
    const consumer = new GroupConsumer({
      cluster,
      reporter,
      settings,
      handler,
      subscription: new Subscription(cluster, wanted, settings.deadLetters),
      formatOf: topic => (sourceOf(topic) as Source).formatOf(topic),
      transactor: settings.transactional ? this.#needTransactor() : null,
      expose: open => this.#expose(open),
      produce: (name, record, via) => {
        const destination = { name, compression: cluster.settings.compression, mayCreate: false }
        const send = (producer: Producer, how: ProduceOptions = {}) =>
          producer.produce(destination, 1, () => [record], how, only)
        return via instanceof OpenTransaction ? via.track(send) : send(this.#producer, { signal: via })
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
    const flushed = stopped.then(() => this.#transactor?.flushed()).then(() => this.#producer.flushed())
    await withDeadline(cluster.host.clock, timeoutMs, [], signal => unlessAborted(flushed, signal)).catch(() => {})
    this.#closed.abort(closedError())
    this.#producer.close()
    this.#transactor?.close()
    await stopped
    cluster.pool.close()
    release()
  }
}
