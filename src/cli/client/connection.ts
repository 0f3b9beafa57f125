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
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { coordinatorMoved, leaderMoved, kafkaErrorName as nameOfCode } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { askAny, askLeaders } from '../../wire/routing.ts'
import { CliError, everyError, isConnectionFailure, kafkaErrorName } from '../terminal/failure.ts'
import { parseBrokers } from './brokers.ts'
import { kafkaSecurity, tokenOf } from './client-config.ts'
import { clusterAt } from './kafka-client.ts'
import { unreachable } from './unreachable.ts'

/** For the requests that tell the broker how long it may take. */
export const requestMsMax = 30_000
/** Enough retries to outlast a broker restart. */
const retries = 12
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

export interface OffsetQuery {
  readonly topic: string
  readonly partition: number
  readonly leader: number
  /** A timestamp, or one of the values of `offsetAt`. */
  readonly at: number
}

export interface OffsetResult {
  readonly topic: string
  readonly partition: number
  /** -1 if no record has that timestamp or a later one. */
  readonly offset: number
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
  /** Requests for any broker go to the first of these that responds. */
  #preferred: readonly Address[]
  #nodes: readonly Node[] = []

  private constructor(addresses: readonly Address[]) {
    this.addresses = addresses
    this.#pool = clusterAt(addresses, { requestTimeoutMs: requestMsMax }).pool
    this.#preferred = addresses
  }

  /** Rejects with exit code 3 if no broker responds. */
  static async connect(addresses: readonly Address[]): Promise<ClusterConnection> {
    await tokenOf(kafkaSecurity().sasl)
    const cluster = new ClusterConnection(addresses)
    await cluster.#anyConnection().catch(error => Promise.reject(unreachable(addresses, error)))
    return cluster
  }

  /** The addresses that the user gave, for messages. */
  get name(): string {
    return this.addresses.map(addressText).join(',')
  }

  /** Describes the named topics, or all topics if `names` is null. A topic that does not exist is left out. */
  async topics(names: readonly string[] | null): Promise<TopicFacts[]> {
    return (await this.#metadata(names)).topics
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
    return (await this.#metadata([])).brokers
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
   * Looks up offsets by timestamp, or the start and end offsets, at all leaders in parallel. With `isCommitted` the end
   * is the last stable offset, which is before the first open transaction. Follows leaders that have moved.
   */
  async offsets(questions: readonly OffsetQuery[], isCommitted = false): Promise<OffsetResult[]> {
    for (let left = retries, asked = questions; ; left--) {
      try {
        return await this.#offsetsOnce(asked, isCommitted)
      } catch (error) {
        if (left === 0 || !moved.has(kafkaErrorName(error))) throw error
      }
      await sleep(retryMs)
      const topics = await this.topics([...new Set(asked.map(({ topic }) => topic))])
      const byName = new Map(topics.map(({ name, partitions }) => [name, partitions]))
      asked = asked.map(one => {
        const leader = byName.get(one.topic)?.find(({ partition }) => partition === one.partition)?.leader ?? -1
        return leader < 0 ? one : { ...one, leader }
      })
    }
  }

  async #offsetsOnce(questions: readonly OffsetQuery[], isCommitted: boolean): Promise<OffsetResult[]> {
    const common = { replicaId: -1, isolationLevel: Number(isCommitted), timeoutMs: requestMsMax }
    const parts = await askLeaders(questions, {
      fieldsOf: ({ at }) => ({ timestamp: at }),
      send: async (topics, first) => this.call(apis.listOffsets, { ...common, topics }, await this.leaderOf(first)),
    })
    return Array.from(parts, ([{ topic, partition }, { offset }]) => ({ topic, partition, offset }))
  }

  /** The start and end offsets of each partition, by partition number. */
  async ranges(
    topic: TopicFacts,
    isCommitted = false,
  ): Promise<ReadonlyMap<number, { readonly start: number; readonly end: number }>> {
    const ask = (at: number) => {
      const questions = topic.partitions.map(({ partition, leader }) => ({ topic: topic.name, partition, leader, at }))
      return this.offsets(questions, isCommitted)
    }
    const [starts, ends] = await Promise.all([ask(offsetAt.beginning), ask(offsetAt.end)])
    const end = new Map(ends.map(answer => [answer.partition, answer.offset]))
    return new Map(
      starts.map(({ partition, offset }) => [partition, { start: offset, end: end.get(partition) ?? offset }]),
    )
  }

  /** The node that `topics` has named as a partition's leader. */
  async leaderOf({ topic, partition, leader }: Omit<OffsetQuery, 'at'>): Promise<Node> {
    if (leader < 0)
      throw new CliError(exitCodes.runtime, `partition ${partition} of ${topic} has no leader now; try again later`)
    const isLeader = ({ nodeId }: Node) => nodeId === leader
    const node = this.#nodes.find(isLeader) ?? (await this.nodes()).find(isLeader)
    if (node !== undefined) return node
    throw new CliError(exitCodes.unreachable, `broker ${leader} of ${this.name} cannot be reached; try again`)
  }

  /** Makes one attempt at `node`, or at any broker. Rejects with the last error among the parts of the response. */
  async call<A extends Api>(api: A, body: RequestBody<A>, node?: Node): Promise<Body<A['response']>> {
    const response = await this.send(api, body, node)
    const error = errorIn(response)
    if (error !== undefined) throw error
    return response
  }

  /** Like `call`, but repeats the request through a broker restart or an election. */
  callWithRetries<A extends Api>(api: A, body: RequestBody<A>): Promise<Body<A['response']>> {
    return this.withRetries(() => this.call(api, body))
  }

  async withRetries<T>(attempt: (isRetry: boolean) => Promise<T>): Promise<T> {
    for (let left = retries; ; left--) {
      try {
        return await attempt(left < retries)
      } catch (error) {
        const name = kafkaErrorName(error)
        if (left === 0 || !(name === null ? everyError(error).some(isConnectionFailure) : passing.has(name)))
          throw error
        if (name === 'NOT_CONTROLLER') await this.#preferController()
      }
      await sleep(retryMs)
    }
  }

  /** Like `call`, but leaves the errors in the response to the caller. */
  async send<A extends Api>(api: A, body: RequestBody<A>, node?: Node): Promise<Body<A['response']>> {
    const connection = await (node === undefined ? this.#anyConnection() : this.#connectionTo(node))
    const [min, max] = api.versions
    return connection.request({ api, min, max: versionsMax.get(api) ?? max }, body).catch(error => {
      if (kafkaErrorName(error) !== 'UNSUPPORTED_VERSION') throw error
      const fact = `the broker at ${this.name} has no version of ${api.name} that this command supports`
      throw new CliError(exitCodes.runtime, fact)
    })
  }

  async #metadata(names: readonly string[] | null) {
    const topics = names?.map(name => ({ name })) ?? null
    const metadata = await this.send(apis.metadata, { topics, allowAutoTopicCreation: false })
    this.#nodes = metadata.brokers
    return metadata
  }

  /** In a cluster with ZooKeeper, only the controller changes topics. */
  async #preferController(): Promise<void> {
    const { brokers, controllerId } = await this.#metadata([])
    const controller = brokers.find(({ nodeId }) => nodeId === controllerId)
    if (controller !== undefined) this.#prefer(controller)
  }

  #prefer(broker: Address): void {
    this.#preferred = [broker, ...this.#preferred.filter(other => addressText(other) !== addressText(broker))]
  }

  #anyConnection(): Promise<Connection> {
    const connect = async (broker: Address) => {
      const connection = await this.#connectionTo(broker)
      this.#prefer(broker)
      return connection
    }
    return askAny(this.#preferred, connect, errors => new AggregateError(errors))
  }

  async #connectionTo({ host, port }: Address): Promise<Connection> {
    const open = async () => {
      const connection = this.#pool.to({ key: addressText({ host, port }), host, port })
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
