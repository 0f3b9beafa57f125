/**
 * A broker embedded in a program. It is the standalone broker without a process of its own, plus features for tests:
 * snapshots and resets, fault injection, and a record of client requests.
 */

import type { AssembledBroker } from '../assembly/broker.ts'
import { TidelogError } from '../base/errors.ts'
import { OpenQueues } from '../clients/queue/open-queues.ts'
import { queueOpener } from '../clients/queue/queue.ts'
import type { OpenQueue } from '../clients/queue/queue-types.ts'
import type { AccessSettings } from '../config/access-settings.ts'
import { userPrefixOf } from '../config/token-settings.ts'
import type { Engine } from '../engine/engine.ts'
import { sleep } from '../io/clock.ts'
import { nodeClock } from '../platform/clock.ts'
import { addressText } from '../platform/sockets/address.ts'
import { tokenNameProblem } from '../security/token-prefix.ts'
import type { QueueCall } from '../server/net/queue-call.ts'
import type { Server } from '../server/server.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import { type Appended, append } from './append.ts'
import type { Call, RequestRecorder } from './calls.ts'
import { type TestClock, testClock } from './clock.ts'
import { orThrow, shown, throwWithOptionNames, wrongUse } from './failure.ts'
import { withWorkingSockets } from './fake-ticks.ts'
import type { FatalErrorState } from './fatal-error.ts'
import type { Faults } from './faults.ts'
import type { PausableRequestGate } from './gate.ts'
import { ProcessKeepAlive } from './keep-alive.ts'
import { lagOf } from './lag.ts'
import { untilMarked } from './markers.ts'
import { type BrokerStartOptions, type CheckedOptions, checkNames, checkOptions, wholeOption } from './options.ts'
import { type BrokerParts, type Member, openParts, principal } from './parts.ts'
import { embeddedTransport, faultError, lastJobs } from './queue-transport.ts'
import { type ReadOptions, type ReadSource, readingEnded, readTopic } from './reading.ts'
import { type ConsumedRecord, newRecord, type ProducerRecord } from './records.ts'
import { Resets } from './resets.ts'
import type { Snapshot } from './snapshot.ts'
import type { EmbeddedStorage } from './storage.ts'
import { withStore } from './store.ts'
import type { EmbeddedTable } from './tables/table.ts'
import { type ClientTls, clientTls, type EmbeddedTls } from './tls.ts'
import { changeAcl, createMissingUsers, putUser, type Rule, removeUser } from './users.ts'

/** Options of `createTopic`. */
export interface TopicOptions {
  /** Defaults to the broker config `num.partitions` (1). */
  readonly partitions?: number
  /** Topic configs under Kafka's own names, as in `{ 'retention.ms': 60000 }`. */
  readonly configs?: Readonly<Record<string, string | number | boolean>>
}

export interface ProduceOptions {
  /**
   * The partition for all records. By default, a record with a key goes to its key's partition. The keyless records of
   * one call go to one partition, which rotates from call to call.
   */
  readonly partition?: number
}

export interface LagOptions {
  /** Counts only these topics. Defaults to the group's assigned partitions and the topics for which it has offsets. */
  readonly topics?: readonly string[]
  /** How long to wait before throwing `TIMED_OUT`. Defaults to 10 s. */
  readonly timeoutMs?: number
}

const abandonMs = 1000
const lagTimeoutMsDefault = 10_000
const lagPollMs = 10
const topicOptionNames: ReadonlySet<string> = new Set(['partitions', 'configs'] satisfies (keyof TopicOptions)[])
const produceOptionNames: ReadonlySet<string> = new Set(['partition'] satisfies (keyof ProduceOptions)[])
const lagOptionNames: ReadonlySet<string> = new Set(['topics', 'timeoutMs'] satisfies (keyof LagOptions)[])

/**
 * Starts a broker in this process and resolves when it serves Kafka clients. One process can run many brokers. The
 * broker prints nothing, handles no signals, and leaves nothing open after `close()`.
 *
 * Throws a `TidelogError`: `CONFIG` for invalid options, `DATA_DIR_IN_USE` if another broker has locked the directory,
 * `LISTEN` if a requested port is taken, `CORRUPT` or `FORMAT` if the directory cannot be read, and `DISK_FAILED` if it
 * cannot be written.
 *
 *     await using broker = await startBroker()
 *     await broker.createTopic('orders', { partitions: 3 })
 *     const client = new Kafka({ brokers: [broker.bootstrap] })
 */
export async function startBroker(options: BrokerStartOptions = {}): Promise<EmbeddedBroker> {
  const checked = checkOptions(options)
  return withWorkingSockets(() =>
    new ProcessKeepAlive().during(async () => {
      const { options: given, removeStore } = await withStore(checked)
      try {
        return await EmbeddedBroker.start(given, options.onFatal, undefined, removeStore)
      } catch (error) {
        await removeStore()
        throwWithOptionNames(error)
      }
    }),
  )
}

/** A running broker; see `startBroker`. */
export class EmbeddedBroker implements AsyncDisposable {
  readonly #queues = new OpenQueues()
  /**
   * Opens a queue on a topic, and creates the topic if necessary (docs/queues.md). The queue's workers keep running
   * after `reset`, and stop with the broker.
   *
   *     const mail = await broker.queue<Mail>('mail', { attempts: 8, backoffMs: 1000 })
   *     await using worker = mail.work(job => send(job.value))
   */
  readonly queue: OpenQueue = queueOpener({
    transport: () => embeddedTransport((work, call) => this.queueCall(work, call)),
    open: this.#queues,
  })
  /** The broker's calendar time, which a test can move. In a cluster, this is the cluster's clock. */
  readonly clock: TestClock
  /** @internal */
  readonly parts: BrokerParts
  readonly #server: Server
  readonly #userPrefix: string
  readonly #access: AccessSettings
  readonly #place: EmbeddedStorage
  readonly #gate: PausableRequestGate
  readonly #recorder: RequestRecorder
  readonly #faults: Faults
  readonly #fate: FatalErrorState
  readonly #resets: Resets
  readonly #member: Member | undefined
  readonly #removeStore: () => Promise<void>
  readonly #tls: EmbeddedTls | null
  /**
   * The cached in-process API (produce, fetch, admin) of the current broker instance. A reset replaces that instance.
   */
  #gateway: { readonly of: AssembledBroker; readonly gateway: Gateway } | null = null
  #closing: Promise<void> | null = null

  private constructor(
    parts: BrokerParts,
    options: CheckedOptions,
    member: Member | undefined,
    removeStore: () => Promise<void>,
  ) {
    const serving = () => {
      this.#assertOpen()
      return [parts]
    }
    this.clock = member?.testClock ?? testClock(parts.time, serving)
    this.parts = parts
    this.#removeStore = removeStore
    this.#server = parts.server
    this.#access = options.settings.broker.settings.access
    this.#userPrefix = userPrefixOf(options.settings.broker.settings)
    this.#place = parts.place
    this.#gate = parts.gate
    this.#recorder = parts.recorder
    this.#faults = parts.faults
    this.#fate = parts.fate
    this.#member = member
    this.#tls = options.tls
    this.#resets = new Resets({
      ...parts,
      users: options.users,
      isMember: member !== undefined,
      isStateless: options.settings.isStateless === true,
      storePath: options.settings.store?.kind === 'folder' ? options.settings.store.path : null,
      gateway: () => this.#currentGateway(),
      assertOpen: () => this.#assertOpen(),
    })
    parts.observers.add({ meet: call => this.#resets.topics.meet(call) })
  }

  /** @internal */
  static async start(
    options: CheckedOptions,
    onFatal?: (error: Error) => void,
    member?: Member,
    removeStore = async () => {},
  ): Promise<EmbeddedBroker> {
    let broker: EmbeddedBroker | undefined
    const stop = (error: Error) => {
      onFatal?.(error)
      // Close the broker, so that no client gets a normal response after the failure.
      broker?.close().catch(() => {})
    }
    const parts = await openParts(options, stop, member)
    const { server, fate } = parts
    broker = new EmbeddedBroker(parts, options, member, removeStore)
    try {
      // Create the initial SASL users, unless this broker is part of an embedded cluster. The cluster creates them once
      // all its brokers run.
      await fate.unlessMet(async () =>
        member === undefined ? createMissingUsers(server.engine.security, options.users) : null,
      )
    } catch (error) {
      await broker.close()
      throw error
    }
    return broker
  }

  /** `host:port` for Kafka clients: `127.0.0.1:51234`. */
  get bootstrap(): string {
    return addressText(this.#server.endpoints.kafka)
  }

  /** `host:port` of the text protocol; null if it is not enabled. */
  get text(): string | null {
    const { text } = this.#server.endpoints
    return text === null ? null : addressText(text)
  }

  /** `host:port` of health, metrics and the JSON API; null if HTTP is not enabled. */
  get http(): string | null {
    const { http } = this.#server.endpoints
    return http === null ? null : addressText(http)
  }

  /** The URL of the schema registry: `http://127.0.0.1:51235`. Throws `REFUSED` if HTTP is not enabled. */
  get schemaRegistry(): string {
    return this.#urlFor('the schema registry')
  }

  /** The URL of the Iceberg REST catalog: `http://127.0.0.1:51235/iceberg`. Throws `REFUSED` if HTTP is not enabled. */
  get catalog(): string {
    return `${this.#urlFor('the catalog')}/iceberg`
  }

  /**
   * The TLS options for a client, as in `ssl: broker.tlsFor()` with kafkajs. With `user`, they include a client
   * certificate for that user, for use with `tls.clientAuth`. Throws `REFUSED` if TLS is not enabled.
   */
  tlsFor(user?: string): ClientTls {
    return clientTls(this.#tls, user)
  }

  /** Fault injection: errors, delays and dropped connections. */
  get faults(): Faults {
    return this.#faults
  }

  /** The latest requests of Kafka clients, oldest first. Calls to this object's own methods are not recorded. */
  get calls(): readonly Call[] {
    return this.#recorder.calls
  }

  /**
   * Creates a topic, which accepts records when this resolves. Throws `ALREADY_EXISTS`, or `REFUSED` for an invalid
   * name, partition count or config.
   */
  async createTopic(name: string, options: TopicOptions = {}): Promise<void> {
    checkNames(options, topicOptionNames, 'createTopic')
    const { partitions, configs = {} } = options
    if (partitions !== undefined) wholeOption('partitions', partitions, 1, 10_000)
    const texts = Object.fromEntries(Object.entries(configs).map(([name, value]) => [name, String(value)]))
    if (/^true$/i.test(texts['tidelog.table'] ?? '') && this.engine.tiering === null)
      throw new TidelogError('REFUSED', 'tidelog.table cannot be true: startBroker needs the option tables: true.')
    const spec = { ...(partitions === undefined ? {} : { partitions }), configs: texts }
    await this.#pass(() => this.#resets.topics.create(textOf(name, 'A topic'), spec))
  }

  /** Deletes a topic with all its records and its committed offsets. Throws `NOT_FOUND`. */
  async deleteTopic(name: string): Promise<void> {
    orThrow(await this.#pass(() => this.#currentGateway().deleteTopic(textOf(name, 'A topic'))))
  }

  /**
   * Creates a user or changes a user's password. Once a user exists, every client must authenticate. The first user is
   * a super user, unless `super.users` names others; the rest may do what ACLs allow. Calls to this object's own methods
   * are always authorized.
   */
  async addUser(name: string, password: string): Promise<void> {
    const reserved = this.engine.security.state.users.has(name)
      ? null
      : tokenNameProblem(String(name), this.#userPrefix)
    if (reserved !== null) throw new TidelogError('USAGE', `${reserved}.`)
    await this.#pass(() => putUser(this.engine.security, name, password, this.#access))
  }

  /**
   * Deletes a user, whose connections close within a second or two. Throws `NOT_FOUND`, or `REFUSED` for the last super
   * user.
   */
  async removeUser(name: string): Promise<void> {
    await this.#pass(() => removeUser(this.engine.security, name))
  }

  /**
   * Adds an ACL that allows or denies: `addRule({ user: 'alice', operations: 'write', topic: 'orders' })`. It applies
   * from the next request.
   */
  async addRule(rule: Rule): Promise<void> {
    await this.#pass(() => changeAcl(this.engine.security, rule, 'add'))
  }

  /** Removes an ACL, given exactly as it was added. Removing one that does not exist is not an error. */
  async removeRule(rule: Rule): Promise<void> {
    await this.#pass(() => changeAcl(this.engine.security, rule, 'remove'))
  }

  /**
   * Appends records. Resolves once they are durable, with each record's partition and offset in input order. Records of
   * one partition keep their order. If this throws, some partitions may still have received their records.
   * After `TIMED_OUT` or `CLOSED`, any of the records may be stored.
   *
   * Throws `NOT_FOUND` if the topic or partition does not exist, `TOO_LARGE`, `REFUSED` for records that the topic
   * rejects, `OVERLOADED` or `TIMED_OUT` for retriable failures, and `USAGE` for a value that is not a record.
   */
  async produce(
    topic: string,
    records: ProducerRecord | readonly ProducerRecord[],
    options: ProduceOptions = {},
  ): Promise<Appended[]> {
    checkNames(options, produceOptionNames, 'produce')
    const { partition } = options
    if (partition !== undefined && !Number.isSafeInteger(partition)) {
      throw wrongUse(`A partition must be a whole number, not ${shown(partition)}.`)
    }
    const all = (Array.isArray(records) ? records : [records]).map(newRecord)
    // As a queue's own add does, this sets up an open queue that a reset has removed.
    const call = { action: 'records', group: null, body: { topic }, resultOf: () => null }
    const write = { topic: textOf(topic, 'A topic'), records: all, partition, majority: this.#member?.majority }
    return this.#pass(() => append(this.#currentGateway(), write), call)
  }

  /**
   * Reads a topic's records. By default it reads all current records. Each partition's records come in order, but
   * partitions may be interleaved:
   *
   *     for await (const { value } of broker.read('orders')) console.log(String(value))
   *
   * The iteration throws `NOT_FOUND` if the topic or partition does not exist, `OUT_OF_RANGE` for an offset outside the
   * log, `CORRUPT` for unreadable records, and `CLOSED` if the broker is closed or reset meanwhile.
   */
  read(topic: string, options: ReadOptions = {}): AsyncGenerator<ConsumedRecord, void> {
    return readTopic(this.#source(), textOf(topic, 'A topic'), options)
  }

  /**
   * Waits until a consumer group's lag is at most `lag` records (0 means that it has committed everything). Keeps
   * waiting while the group has no committed offsets. Throws `TIMED_OUT`.
   */
  async waitForLag(group: string, lag = 0, options: LagOptions = {}): Promise<void> {
    checkNames(options, lagOptionNames, 'waitForLag')
    const { topics = null, timeoutMs = lagTimeoutMsDefault } = options
    wholeOption('lag', lag, 0)
    const untilMs = nodeClock.monotonicMs() + wholeOption('timeoutMs', timeoutMs, 0)
    for (;;) {
      const behind = await this.#pass(() =>
        lagOf(this.#currentGateway(), this.parts.starts, textOf(group, 'A group'), topics),
      ).catch(notYet)
      if (typeof behind === 'number' && behind <= lag) return
      if (nodeClock.monotonicMs() >= untilMs) {
        const state = typeof behind === 'string' ? behind : `is ${behind} records behind`
        throw new TidelogError(
          'TIMED_OUT',
          `After ${timeoutMs} ms the group ${group} ${state}; the test waits for a lag of ${lag}.`,
        )
      }
      await sleep(nodeClock, lagPollMs)
    }
  }

  /**
   * Makes a topic's table commit now, and waits until it has every record that was committed before the call. An open
   * transaction holds back the records behind it. Throws `NOT_FOUND`, `REFUSED` for a topic without `tidelog.table`, or
   * the error of the table's writer.
   */
  async waitForTable(topic: string): Promise<EmbeddedTable> {
    this.#assertOpen()
    return new ProcessKeepAlive().during(async () => {
      const { waitForTable } = await import('./tables/table.ts')
      await this.#pass(() => untilMarked(() => [this.#server]))
      return this.#pass(() =>
        waitForTable(this.#server, orThrow(this.#currentGateway().topic(textOf(topic, 'A topic'))).topic),
      )
    })
  }

  /**
   * Saves the current state: topics, records and committed offsets. With in-memory storage this is cheap, because file
   * contents are shared rather than copied. With a data directory, requests wait while the directory is copied.
   */
  snapshot(): Promise<Snapshot> {
    return this.#resets.snapshot()
  }

  /**
   * Restores a snapshot, or empties the broker if none is given, for example between two tests. Also clears injected
   * faults and recorded calls. The users given to `startBroker` exist again.
   *
   * The port and connections stay open. Requests in progress finish first, and new ones wait. Running group
   * consumers and queue workers get each later record once. Their topics stay, and the offsets of a consumer's topics
   * go on where they were. A consumer without a group keeps its position; if that is beyond the log end, it gets an
   * error and applies its `auto.offset.reset`.
   */
  reset(snapshot?: Snapshot): Promise<void> {
    return this.#resets.reset(snapshot)
  }

  /**
   * For a broker with `stateless: true`: empties its disk and restarts it from the object store. Nothing that was
   * acknowledged is lost. The port and connections stay open, as with `reset`.
   */
  wipe(): Promise<void> {
    return this.#resets.wipe()
  }

  /**
   * Stops the workers of its queues, finishes the requests in progress, closes every connection and file, and releases
   * the ports. Data in a directory is durable and remains; data in memory is discarded.
   */
  close(): Promise<void> {
    const close = () => {
      this.#closing ??= new ProcessKeepAlive().during(() => this.#close().finally(this.#removeStore))
      return this.#closing
    }
    return withWorkingSockets(() => this.#queues.afterWorkers(close, lastJobs))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /**
   * Simulates the death of the broker's process. The caller must already have stopped its clock, its disk and its
   * connections to other nodes.
   * @internal
   */
  kill(): Promise<void> {
    this.#fate.end(new TidelogError('CLOSED', 'The broker was killed.'))
    this.#faults.clear()
    this.#closing ??= this.#server.abandon()
    return this.#closing
  }

  /** @internal */
  async withGateway<T>(work: (gateway: Gateway) => Promise<T>): Promise<T> {
    return this.#pass(() => work(this.#currentGateway()))
  }

  /** @internal */
  async queueCall<T>(work: (gateway: Gateway) => Promise<T>, call: QueueCall<T>): Promise<T> {
    const fault = this.#faults.meetQueueCall(call.action, () => call.body.topic, call.signal)
    const verdict = fault && (await fault)
    const run = () => this.#pass(() => work(this.#currentGateway()), call)
    if (verdict === null) return run()
    if (verdict.do === 'lose') await run()
    throw faultError(verdict)
  }

  /** @internal */
  get engine(): Engine {
    return this.#server.engine
  }

  #urlFor(what: string): string {
    if (this.http === null) throw new TidelogError('REFUSED', `${what} needs the option http: true`)
    return `${this.#tls === null ? 'http' : 'https'}://${this.http}`
  }

  async #close(): Promise<void> {
    if (this.#fate.error !== null) return this.#abandon()
    await this.#resets.finished()
    this.#faults.clear()
    try {
      await this.#server.close()
    } finally {
      await this.#place.close()
    }
  }

  /** Closes a broker after a fatal error. A graceful shutdown might never finish, so the wait is bounded. */
  async #abandon(): Promise<void> {
    this.#faults.clear()
    this.#server.dropConnections()
    await Promise.race([this.#server.close().catch(() => {}), sleep(nodeClock, abandonMs)])
    await this.#place.close()
  }

  /** Runs a call of the embedding program. Like a client request, it waits for a reset in progress. */
  #pass<T>(work: () => Promise<T>, call?: QueueCall<T>): Promise<T> {
    this.#assertOpen()
    return this.#fate.unlessMet(() =>
      call === undefined ? this.#gate.pass(work) : this.parts.passQueueCall(work, call),
    )
  }

  #currentGateway(): Gateway {
    const { broker } = this.#server
    if (this.#gateway?.of !== broker) this.#gateway = { of: broker, gateway: broker.ownGateway(principal) }
    return this.#gateway.gateway
  }

  #source(): ReadSource {
    const { broker } = this.#server
    const assertSame = () => {
      if (this.#closing !== null) throw readingEnded('closed')
      if (this.#server.broker !== broker) throw readingEnded('reset')
    }
    return {
      gateway: () => {
        assertSame()
        return this.#currentGateway()
      },
      pass: async work => {
        assertSame()
        return this.#fate.unlessMet(() => this.#gate.pass(() => work(this.#gate.passing)))
      },
      untilMarked: () =>
        untilMarked(() => {
          assertSame()
          return this.#member?.serving() ?? [this.#server]
        }),
    }
  }

  #assertOpen(): void {
    if (this.#fate.error !== null) throw this.#fate.error
    if (this.#closing !== null) throw new TidelogError('CLOSED', 'The broker is closed.')
  }
}

/** Ignores the error of a coordinator that is still loading, so that the caller polls again. */
function notYet(error: unknown): string {
  if (error instanceof TidelogError && error.code === 'OVERLOADED') return 'has no coordinator'
  throw error
}

function textOf(name: unknown, what: string): string {
  if (typeof name === 'string') return name
  throw wrongUse(`${what} must be named by a string, not ${shown(name)}.`)
}
