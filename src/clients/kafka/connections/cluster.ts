/** The brokers of one cluster: connections to them, and the requests that any of them can answer. */
import { BoundedMap } from '../../../base/bounded-map.ts'
import type { TidelogError } from '../../../base/errors.ts'
import { noTopicId } from '../../../base/ids.ts'
import type { Api } from '../../../wire/api-keys.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import { type Broker, Router } from '../../../wire/routing.ts'
import { KafkaError } from '../api/errors.ts'
import { addressText, type Host } from '../api/host.ts'
import { closedError, log } from '../core/failures.ts'
import type { Settings } from '../core/settings.ts'
import { brokerError, throttled } from './broker-errors.ts'
import { Connection, type ConnectionDeps, type RequestBody } from './connection.ts'
import { type Login, SaslLogin } from './login.ts'
import { type Request, routedRequest } from './requests.ts'

export type { Broker }

export interface Leader {
  readonly broker: Broker
  /** -1 if the broker does not say. */
  readonly epoch: number
}

export interface TopicMetadata {
  /** Null if the broker does not say. */
  readonly clusterId: string | null
  readonly topicId: string | null
  /** One for each partition. */
  readonly leaders: readonly (Leader | null)[]
}

/** Whether the topic was created anew, perhaps in another cluster at the same address. An upgrade may add the ids. */
export const isNewTopic = (former: TopicMetadata, current: TopicMetadata): boolean =>
  (['clusterId', 'topicId'] as const).some(
    id => former[id] !== null && current[id] !== null && former[id] !== current[id],
  )

/** The most that metadata is old while it is in use. An added partition is noticed after this time. */
export const metadataAgeMsMax = 30_000
/** A broker whose connection failed is not asked for metadata during this time, unless all have failed. */
const avoidMs = 30_000
/** Lookups that are repeated this often do not help. Their broker may be cut off from the others. */
const repeats = { countMax: 6, withinMs: 2000 }
/** Bridges the time from the end of one throttle to the response that begins the next. */
const throttleMemoryMs = 1000

/** A broker serves a connection's requests in order. So each activity that makes it wait has a pool of its own. */
export class ConnectionPool {
  readonly #cluster: Cluster
  readonly #open = new Map<string, Connection>()
  #isClosed = false

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  /** Throws `CLOSED`. */
  to(broker: Broker): Connection {
    if (this.#isClosed) throw closedError()
    const known = this.#open.get(broker.key)
    if (known !== undefined && !known.isStale) return known
    for (const connection of this.#open.values()) if (connection.isStale) connection.close()
    const debug = (message: string) => log(this.#cluster.host, this.#cluster.settings.logger, 'debug', message)
    debug(`Connecting to ${addressText(broker)}.`)
    const connection = new Connection(this.#cluster, broker, error => {
      debug(error.code === 'CLOSED' ? `Closed a connection to ${addressText(broker)}.` : error.message)
      this.#open.delete(broker.key)
      if (error.code !== 'CLOSED') this.#cluster.noteFailure(broker)
    })
    this.#open.set(broker.key, connection)
    return connection
  }

  /** Abandons the requests in flight. Later ones get new connections. */
  reset(): void {
    for (const connection of this.#open.values()) connection.close()
  }

  close(): void {
    this.#isClosed = true
    this.reset()
  }
}

export class Cluster implements ConnectionDeps {
  readonly host: Host
  readonly settings: Settings
  readonly login: Login | null
  /** For requests that a broker answers at once. */
  readonly pool = new ConnectionPool(this)
  readonly router: Router
  hasReached = false
  readonly #misconfigured = new Set<Broker>()
  readonly #failedMs = new BoundedMap<string, number>(1000)
  #lookupMs = Number.NEGATIVE_INFINITY
  #repeats = 0
  #throttledUntilMs = Number.NEGATIVE_INFINITY

  constructor(host: Host, settings: Settings, login?: Login | null) {
    this.host = host
    this.settings = settings
    this.login = login ?? (settings.credentials && new SaslLogin(host, settings.credentials, settings.hasTls))
    const { clock, random } = host
    this.router = new Router(settings.seeds, {
      name: 'the cluster',
      clock,
      send: (broker, api, body) => this.#send(this.pool, broker, routedRequest(api), body),
      refusal: brokerError,
      noRoute: fact => new KafkaError('UNREACHABLE', `${fact.replace(/^./, first => first.toUpperCase())}.`),
      isAvoided: broker =>
        clock.monotonicMs() - (this.#failedMs.get(addressText(broker)) ?? Number.NEGATIVE_INFINITY) < avoidMs,
      onLookup: () => this.#noteLookup(),
    })
    const { seeds } = this.router
    this.router.current = seeds[random.bytes(2).readUInt16BE() % seeds.length] as Broker
  }

  /** From the latest metadata. */
  get brokers(): ReadonlyMap<number, Broker> {
    return this.router.brokers
  }

  /** What a timeout quotes, if a quota has lately held back the client. */
  get throttling(): KafkaError | null {
    return this.host.clock.monotonicMs() < this.#throttledUntilMs + throttleMemoryMs ? throttled() : null
  }

  noteThrottle(untilMs: number): void {
    this.#throttledUntilMs = Math.max(this.#throttledUntilMs, untilMs)
  }

  noteFailure(broker: Broker): void {
    this.#failedMs.set(addressText(broker), this.host.clock.monotonicMs())
    if (addressText(broker) === addressText(this.router.current)) this.moveOn()
  }

  /** Lets another broker answer from now on. */
  moveOn(): void {
    this.router.moveOn()
    this.#repeats = 0
  }

  /** Makes one attempt at any broker. */
  request<A extends Api>(request: Request<A>, body: RequestBody<A>, pool = this.pool): Promise<Body<A['response']>> {
    return this.router.ask('any', broker => this.#send(pool, broker, request, body))
  }

  /** Makes one attempt. The result has an entry for each name, whatever the response lacks. */
  async describe(names: readonly string[], mayCreate = false): Promise<Map<string, TopicMetadata | TidelogError>> {
    const { topics, clusterId } = await this.router.metadata(names, mayCreate)
    const byName = new Map(topics.map(topic => [topic.name, topic]))
    const metadataOf = (name: string): TopicMetadata | TidelogError => {
      const topic = byName.get(name)
      if (topic === undefined || topic.errorCode !== 0 || topic.partitions.length === 0) {
        return brokerError(`find the topic ${name}`, topic?.errorCode === 0 ? undefined : topic, { topic: name })
      }
      const byIndex = new Map(topic.partitions.map(partition => [partition.partitionIndex, partition]))
      // A list with a gap has the wrong length, which would send keys to other partitions.
      if (topic.partitions.some((_, index) => !byIndex.has(index))) {
        return brokerError(`find a partition of ${name}`, undefined, { topic: name })
      }
      const leaders = topic.partitions.map((_, index) => {
        const { leaderId, leaderEpoch } = byIndex.get(index)!
        const broker = this.brokers.get(leaderId)
        return broker === undefined ? null : { broker, epoch: leaderEpoch }
      })
      return { clusterId, topicId: topic.topicId === noTopicId ? null : topic.topicId, leaders }
    }
    return new Map(names.map(name => [name, metadataOf(name)]))
  }

  /** Makes one attempt. Leaves out the internal topics, and those that the user may not describe. */
  async topicNames(): Promise<string[]> {
    const { topics } = await this.router.metadata(null)
    return topics.flatMap(({ name, isInternal }) => (isInternal || name === null ? [] : [name]))
  }

  /** After several lookups in a row, another broker is asked. */
  #noteLookup(): void {
    const nowMs = this.host.clock.monotonicMs()
    this.#repeats = nowMs - this.#lookupMs < repeats.withinMs ? this.#repeats + 1 : 0
    this.#lookupMs = nowMs
    if (this.#repeats >= repeats.countMax) this.moveOn()
  }

  async #send<A extends Api>(pool: ConnectionPool, broker: Broker, request: Request<A>, body: RequestBody<A>) {
    try {
      const response = await pool.to(broker).request(request, body)
      this.hasReached = true
      return response
    } catch (error) {
      if (!(error instanceof KafkaError) || error.code !== 'CONFIG' || this.hasReached) throw error
      // One wrong address among several does not stop the client.
      if (this.#misconfigured.add(broker).size >= this.router.seeds.length) throw error
      if (broker === this.router.current) this.moveOn()
      throw new KafkaError('UNREACHABLE', error.message, error)
    }
  }
}
