/**
 * A command's connection to the cluster.
 *
 *     parse --brokers → connect (once, without retries, so a missing broker is reported at once) → requests → close
 *
 * A request has the newest version that both sides support, and rejects if any part of its response is an error.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodes } from '../../base/errors.ts'
import { noTopicId } from '../../base/ids.ts'
import { KafkaError } from '../../clients/kafka/api/errors.ts'
import type { Connection, ConnectionPool, RequestBody } from '../../clients/kafka/inner/connecting.ts'
import { type Retries, retrying } from '../../io/waits.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { coordinatorMoved, leaderMoved, kafkaErrorName as nameOfCode } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { type Failed, type LedPartition, type Route, Router } from '../../wire/routing.ts'
import { CliError, everyError, isConnectionFailure, kafkaErrorName } from '../terminal/failure.ts'
import { parseBrokers } from './brokers.ts'
import { kafkaSecurity, tokenOf } from './client-config.ts'
import { clock, clusterAt } from './kafka-client.ts'
import { unreachable } from './unreachable.ts'

/** For the requests that tell the broker how long it may take. */
export const requestMsMax = 30_000
/** Enough retries to outlast a broker restart. */
const retriesMax = 12
const retryMs = 400
const createdMsMax = 10_000

const moved: ReadonlySet<string | null> = leaderMoved
const passing = new Set<string | null>([
  ...leaderMoved,
  ...coordinatorMoved,
  // A broker may learn of a new topic a moment after the others.
  'UNKNOWN_TOPIC_OR_PARTITION',
  'NOT_CONTROLLER',
  'REQUEST_TIMED_OUT',
  'KAFKA_STORAGE_ERROR',
  'THROTTLING_QUOTA_EXCEEDED',
])

const throughMoves: Retries = {
  gapMs: retryMs,
  mayRetry: (error, count) => count < retriesMax && moved.has(kafkaErrorName(error)),
}
const throughRestarts: Retries = {
  gapMs: retryMs,
  mayRetry(error, count) {
    const name = kafkaErrorName(error)
    return count < retriesMax && (name === null ? everyError(error).some(isConnectionFailure) : passing.has(name))
  },
}

/** Later versions address topics or groups in another way. */
const versionsMax = new Map<Api, number>([
  [apis.deleteTopics, 5],
  [apis.findCoordinator, 3],
  [apis.offsetCommit, 9],
  [apis.offsetFetch, 7],
])

type NewTopic = Body<typeof apis.createTopics.request>['topics'][number]
export type Node = Address & { readonly nodeId: number }

export interface PartitionFacts {
  readonly partition: number
  /** -1 if the partition has no leader. */
  readonly leader: number
  readonly leaderEpoch: number
  readonly replicas: readonly number[]
  readonly inSyncReplicas: readonly number[]
}

export interface TopicFacts {
  readonly name: string
  /** A UUID with its dashes. Null if the broker is too old to have topic ids. */
  readonly id: string | null
  readonly isInternal: boolean
  readonly partitions: readonly PartitionFacts[]
}

/** The broker refuses too, but only after a command has shown its effect. */
export function refuseInternal(topic: TopicFacts): TopicFacts {
  if (!topic.isInternal) return topic
  throw new CliError(exitCodes.denied, `${topic.name} is an internal topic; only brokers write and delete its records`)
}

export const offsetAt = { beginning: -2, end: -1 } as const

/** Runs `work` with a connection to the cluster, and always closes the connection afterwards. */
export async function withCluster<T>(brokers: string, work: (cluster: ClusterConnection) => Promise<T>): Promise<T> {
  await using cluster = await ClusterConnection.connect(parseBrokers(brokers))
  return await work(cluster)
}

export class ClusterConnection implements AsyncDisposable {
  readonly addresses: readonly Address[]
  readonly #pool: ConnectionPool
  readonly #router: Router

  private constructor(addresses: readonly Address[]) {
    this.addresses = addresses
    this.#pool = clusterAt(addresses, { requestTimeoutMs: requestMsMax }).pool
    this.#router = new Router(addresses, {
      name: this.name,
      clock,
      send: async (broker, api, body) => this.#request(await this.#connectionTo(broker), api, body),
      refusal: (action, part) =>
        errorIn(part) ?? new CliError(exitCodes.runtime, `cannot ${action}: the response leaves it out`),
      noRoute: (fact, missing) =>
        new CliError(missing === 'leader' ? exitCodes.runtime : exitCodes.unreachable, `${fact}; try again later`),
      allFailed: errors => new AggregateError(errors),
      acceptsNoBrokers: true,
    })
  }

  /** Rejects with exit code 3 if no broker responds. */
  static async connect(addresses: readonly Address[]): Promise<ClusterConnection> {
    await tokenOf(kafkaSecurity().sasl)
    const cluster = new ClusterConnection(addresses)
    await cluster.#connectionFor('any').catch(error => Promise.reject(unreachable(addresses, error)))
    return cluster
  }

  /** The addresses that the user gave, for messages. */
  get name(): string {
    return this.addresses.map(addressText).join(',')
  }

  /** Describes the named topics, or all topics if `names` is null. A topic that does not exist is left out. */
  async topics(names: readonly string[] | null): Promise<TopicFacts[]> {
    return (await this.#router.metadata(names)).topics
      .filter(topic => topic.errorCode === 0 && topic.name !== null)
      .map(({ name, topicId, isInternal, partitions }) => ({
        name: name as string,
        id: topicId === noTopicId ? null : topicId.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'),
        isInternal,
        partitions: partitions.map(partitionFacts).sort((a, b) => a.partition - b.partition),
      }))
      .sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** The nodes that are up. */
  async nodes(): Promise<readonly Node[]> {
    return (await this.#router.metadata([])).brokers
  }

  async nodeIds(): Promise<number[]> {
    return (await this.nodes()).map(({ nodeId }) => nodeId).sort((a, b) => a - b)
  }

  /** Describes one topic. If it does not exist, throws an error that suggests the most similar topic name. */
  async topic(name: string): Promise<TopicFacts> {
    const [topic] = await this.topics([name])
    if (topic !== undefined) return topic
    const { nearestName } = await import('../../config/nearest-name.ts')
    const all = (await this.topics(null)).map(each => each.name)
    const near = nearestName(name, all)
    const hint = near === null ? "'tidelog topic ls' lists the topics" : `did you mean '${near}'?`
    throw new CliError(exitCodes.notFound, `there is no topic '${name}' at ${this.name}; ${hint}`)
  }

  /** The broker chooses what `settings` leaves out. */
  async createTopic(name: string, settings: Partial<NewTopic> = {}): Promise<void> {
    const topics = [{ name, numPartitions: -1, replicationFactor: -1, assignments: [], configs: [], ...settings }]
    await this.callWithRetries(apis.createTopics, { topics, timeoutMs: requestMsMax })
  }

  /**
   * Describes a topic that was just created. Polls until all its partitions have leaders, because other brokers learn
   * of the topic a moment later.
   */
  async createdTopic(name: string): Promise<TopicFacts> {
    const endMs = performance.now() + createdMsMax
    for (;;) {
      const [topic] = await this.topics([name])
      if (topic?.partitions.every(({ leader }) => leader >= 0)) return topic
      if (performance.now() > endMs) return await this.topic(name)
      await sleep(retryMs)
    }
  }

  /**
   * Looks up each partition's offset of a timestamp, or of a value of `offsetAt`. It is -1 if no record is that late.
   * With `isCommitted` the end is the last stable offset, which is before the first open transaction.
   */
  async offsets(partitions: readonly LedPartition[], at: number, isCommitted = false) {
    const options = { isolationLevel: Number(isCommitted), retries: throughMoves }
    const offsets = allOf(await this.#router.offsets(partitions, at, options))
    return partitions.map(({ topic, partition }, index) => ({ topic, partition, offset: offsets[index] as number }))
  }

  /** The start and end offsets of each partition, by partition number. */
  async ranges(
    topic: TopicFacts,
    isCommitted = false,
  ): Promise<ReadonlyMap<number, { readonly start: number; readonly end: number }>> {
    const ask = (at: number) => this.offsets(partitionsOf(topic), at, isCommitted)
    const [starts, ends] = await Promise.all([ask(offsetAt.beginning), ask(offsetAt.end)])
    const end = new Map(ends.map(answer => [answer.partition, answer.offset]))
    return new Map(
      starts.map(({ partition, offset }) => [partition, { start: offset, end: end.get(partition) ?? offset }]),
    )
  }

  /** Deletes the records of each partition before its `offset`. */
  async deleteRecords(partitions: readonly (LedPartition & { readonly offset: number })[]): Promise<void> {
    const results = await this.#router.askLeaders(partitions, {
      action: 'trim',
      fieldsOf: ({ offset }) => ({ offset }),
      send: async (leader, topics) =>
        this.#request(await this.#connectionTo(leader), apis.deleteRecords, { topics, timeoutMs: requestMsMax }),
      retries: throughRestarts,
    })
    allOf(results)
  }

  /** Makes one attempt. */
  coordinatorOf(group: string): Promise<Node> {
    return this.#router.locate({ kind: 'group', id: group })
  }

  /** Makes one attempt. Rejects with the last error among the parts of the response. */
  async call<A extends Api>(api: A, body: RequestBody<A>, to?: Route | Node): Promise<Body<A['response']>> {
    const response = await this.send(api, body, to)
    const error = errorIn(response)
    if (error?.brokerError === 'NOT_CONTROLLER') await this.#preferController()
    if (error !== undefined) throw error
    return response
  }

  /** Like `call`, but repeats the request through a broker restart or an election. */
  callWithRetries<A extends Api>(api: A, body: RequestBody<A>, route?: Route): Promise<Body<A['response']>> {
    return this.withRetries(() => this.call(api, body, route))
  }

  withRetries<T>(attempt: (isRetry: boolean) => Promise<T>): Promise<T> {
    return retrying(clock, throughRestarts, attempt)
  }

  /** Like `call`, but leaves the errors in the response to the caller. */
  async send<A extends Api>(api: A, body: RequestBody<A>, to: Route | Node = 'any'): Promise<Body<A['response']>> {
    return this.#request(await this.#connectionFor(to), api, body)
  }

  #request<A extends Api>(connection: Connection, api: A, body: RequestBody<A>): Promise<Body<A['response']>> {
    const [min, max] = api.versions
    return connection.request({ api, min, max: versionsMax.get(api) ?? max }, body).catch(error => {
      if (kafkaErrorName(error) !== 'UNSUPPORTED_VERSION') throw error
      const fact = `the broker at ${this.name} has no version of ${api.name} that this command supports`
      throw new CliError(exitCodes.runtime, fact)
    })
  }

  /** In a cluster with ZooKeeper, only the controller changes topics. */
  async #preferController(): Promise<void> {
    const router = this.#router
    const { controllerId } = await router.metadata([])
    router.current = router.brokers.get(controllerId) ?? router.current
  }

  /** Only a failure to connect leads on to the next broker, because a request without a response may have its effect. */
  #connectionFor(to: Route | Node): Promise<Connection> {
    if (typeof to === 'object' && 'host' in to) return this.#connectionTo(to)
    return this.#router.ask(to, broker => this.#connectionTo(broker))
  }

  async #connectionTo({ host, port }: Address): Promise<Connection> {
    const open = async () => {
      const connection = this.#pool.to({ nodeId: -1, key: addressText({ host, port }), host, port })
      await connection.whenReady()
      return connection
    }
    // A renewed token may name another principal, as at Amazon MSK, which a broker accepts only on a new connection.
    const mayPass = (error: KafkaError) => error.code === 'UNREACHABLE' && error.brokerError !== undefined
    return open().catch(error => (mayPass(error) ? open() : Promise.reject(error)))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#pool.close()
  }
}

export const partitionsOf = ({ name, partitions }: TopicFacts): LedPartition[] =>
  partitions.map(({ partition, leader }) => ({ topic: name, partition, leader }))

/** Throws the first failure. */
function allOf<T extends number | object>(results: readonly (T | Failed)[]): T[] {
  for (const result of results) if (typeof result === 'object' && 'error' in result) throw result.error
  return results as T[]
}

/** The last error among a response and its parts, at any depth. */
export function errorIn(part: unknown): KafkaError | undefined {
  if (typeof part !== 'object' || part === null || part instanceof Uint8Array) return undefined
  const { errorCode = 0, errorMessage } = part as { errorCode?: number; errorMessage?: string | null }
  const inner = Object.values(part).map(errorIn).findLast(Boolean)
  if (inner !== undefined || errorCode === 0) return inner
  const brokerError = nameOfCode(errorCode)
  return new KafkaError('REFUSED', brokerError, { brokerError, reason: errorMessage ?? undefined })
}

type PartitionMetadata = Body<typeof apis.metadata.response>['topics'][number]['partitions'][number]

function partitionFacts(partition: PartitionMetadata): PartitionFacts {
  return {
    partition: partition.partitionIndex,
    leader: partition.leaderId,
    leaderEpoch: partition.leaderEpoch,
    replicas: partition.replicaNodes,
    inSyncReplicas: partition.isrNodes,
  }
}
