/**
 * A command's connection to the cluster.
 *
 *     parse --brokers → connect (once, without retries, so a missing broker is reported at once) → requests → close
 *
 * Commands use the client library's admin API where it suffices. For the rest (internal topics, responses in which only
 * some parts are errors, reading without a group) they send the library's low-level requests, at the newest version
 * that both sides support.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import * as kafka from '@platformatic/kafka'
import { exitCodes } from '../../base/errors.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { leaderMoved } from '../../wire/kafka-errors.ts'
import { CliError, everyError, kafkaErrorName } from '../terminal/failure.ts'
import { parseBrokers } from './brokers.ts'
import { kafkaSecurity } from './client-config.ts'
import { tokenOf } from './oauth/login.ts'
import { unreachable } from './unreachable.ts'

const moved: ReadonlySet<string | null> = leaderMoved

const clientId = 'tidelog-cli'
const connectMsMax = 5_000
const requestMsMax = 30_000
/** Enough retries to outlast a broker restart. */
const retries = 12
const retryMs = 400
const createdMsMax = 10_000

/**
 * A produce request that the broker holds for longer than this is retried. The broker recognizes the retry as a
 * duplicate.
 */
export const produceMsMax = 5_000

/** The options shared by all Kafka clients that a command creates. */
export function clientOptions(brokers: readonly Address[]): kafka.BaseOptions {
  return {
    clientId,
    bootstrapBrokers: brokers.map(({ host, port }) => ({ host, port })),
    connectTimeout: connectMsMax,
    requestTimeout: requestMsMax,
    timeout: requestMsMax,
    retries,
    retryDelay: retryMs,
    autocreateTopics: false,
    ...kafkaSecurity(),
  }
}

type ApiRange = Awaited<ReturnType<kafka.Admin['listApis']>>[number]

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
  /** Null if the broker is too old to have topic ids. */
  readonly id: string | null
  readonly isInternal: boolean
  readonly partitions: readonly PartitionFacts[]
}

/** The broker refuses too, but only after a command has shown its effect, and the Kafka client cannot address such a topic. */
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
  readonly admin: kafka.Admin
  readonly #versions: ReadonlyMap<string, readonly [number, number]>

  private constructor(addresses: readonly Address[], admin: kafka.Admin, apis: readonly ApiRange[]) {
    this.addresses = addresses
    this.admin = admin
    this.#versions = new Map(apis.map(api => [api.name, [api.minVersion, api.maxVersion]]))
  }

  /** Rejects with exit code 3 if no broker responds. */
  static async connect(addresses: readonly Address[]): Promise<ClusterConnection> {
    await tokenOf(kafkaSecurity().sasl)
    const probe = new kafka.Admin({ ...clientOptions(addresses), retries: 0, requestTimeout: connectMsMax })
    let apis: readonly ApiRange[]
    try {
      apis = await probe.listApis()
    } catch (error) {
      throw unreachable(addresses, error)
    } finally {
      await probe.close().catch(() => undefined)
    }
    return new ClusterConnection(addresses, new kafka.Admin(clientOptions(addresses)), apis)
  }

  /** The addresses that the user gave, for messages. */
  get name(): string {
    return this.addresses.map(addressText).join(',')
  }

  get clientOptions(): kafka.BaseOptions {
    return clientOptions(this.addresses)
  }

  /** Describes the named topics, or all topics if `names` is null. A topic that does not exist is left out. */
  async topics(names: readonly string[] | null): Promise<TopicFacts[]> {
    const version = this.versionOf('Metadata')
    const answer = await this.#partial<kafka.metadataV12.MetadataResponse>(
      this.#call('Metadata', null, version, names, false, false),
    )
    return answer.topics
      .filter(topic => topic.errorCode === 0 && topic.name !== null)
      .map(({ name, topicId, isInternal, partitions }) => ({
        name: name as string,
        id: version >= 10 ? topicId : null,
        isInternal,
        partitions: partitions.map(partitionFacts).sort((a, b) => a.partition - b.partition),
      }))
      .sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** The nodes that are up. */
  async nodes(): Promise<(Address & { readonly nodeId: number })[]> {
    const answer = await this.call<kafka.metadataV12.MetadataResponse>('Metadata', null, [], false, false)
    return answer.brokers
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
    const byLeader = Map.groupBy(questions, ({ leader }) => leader)
    const answers = await Promise.all(
      [...byLeader].map(async ([leader, ofLeader]) => {
        const topics = [...Map.groupBy(ofLeader, ({ topic }) => topic)].map(([name, ofTopic]) => ({
          name,
          partitions: ofTopic.map(({ partition, at }) => ({
            partitionIndex: partition,
            currentLeaderEpoch: -1,
            timestamp: BigInt(at),
          })),
        }))
        const node = requireLeader(leader, ofLeader[0]!)
        const version = this.versionOf('ListOffsets')
        const isolation = isCommitted ? 1 : 0
        return await this.#call<kafka.listOffsetsV9.ListOffsetsResponse>(
          'ListOffsets',
          node,
          version,
          -1,
          isolation,
          topics,
        )
      }),
    )
    return answers.flatMap(({ topics }) =>
      topics.flatMap(({ name, partitions }) =>
        partitions.map(({ partitionIndex, offset }) => ({
          topic: name,
          partition: partitionIndex,
          offset: Number(offset),
        })),
      ),
    )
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

  /** Sends one of the client library's low-level requests to `node`, or to any bootstrap broker if `node` is null. */
  async call<Answer>(api: string, node: number | null, ...words: readonly unknown[]): Promise<Answer> {
    return await this.#call(api, node, this.versionOf(api), ...words)
  }

  /** The newest version of an API that both sides know. */
  versionOf(api: string): number {
    const [min, max] = this.#versions.get(api) ?? [0, -1]
    for (let version = max; version >= min; version--) {
      if (requestOf(api, version) !== null) return version
    }
    throw new CliError(
      exitCodes.runtime,
      `the broker at ${this.name} has no version of ${api} that this command supports`,
    )
  }

  async #call<Answer>(
    api: string,
    node: number | null,
    version: number,
    ...words: readonly unknown[]
  ): Promise<Answer> {
    const connection = node === null ? await this.#anyConnection() : await this.#connectionTo(node)
    const request = requestOf(api, version)
    if (connection === undefined || request === null) {
      throw new CliError(exitCodes.unreachable, `broker ${node} of ${this.name} cannot be reached; try again`)
    }
    return (await request.async(connection, ...words)) as Answer
  }

  #anyConnection(): Promise<kafka.Connection> {
    return new Promise((resolve, reject) => {
      this.admin[kafka.kGetBootstrapConnection]((error, connection) => {
        if (connection === undefined) reject(error ?? new Error('no connection'))
        else resolve(connection)
      })
    })
  }

  async #connectionTo(node: number): Promise<kafka.Connection | undefined> {
    return (await this.admin.connectToBrokers([node])).get(node)
  }

  /**
   * Returns the response even if some of its parts are errors. The client library throws in that case and attaches the
   * response to the error.
   */
  async #partial<Answer>(asked: Promise<Answer>): Promise<Answer> {
    try {
      return await asked
    } catch (error) {
      const response = everyError(error).map(each => (each as { response?: Answer }).response)
      const found = response.find(each => each !== undefined)
      if (found === undefined) throw error
      return found
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.admin.close().catch(() => undefined)
  }
}

type Request = kafka.API<unknown[], unknown>

/** The client library exports each version of an API under its own name. */
function requestOf(api: string, version: number): Request | null {
  const name = `${api[0]!.toLowerCase()}${api.slice(1)}V${version}`
  const found = (kafka as unknown as Readonly<Record<string, { readonly api?: Request } | undefined>>)[name]
  return found?.api ?? null
}

function partitionFacts(partition: kafka.metadataV12.MetadataResponsePartition): PartitionFacts {
  return {
    partition: partition.partitionIndex,
    leader: partition.leaderId,
    leaderEpoch: partition.leaderEpoch,
    replicas: partition.replicaNodes,
    inSyncReplicas: partition.isrNodes,
  }
}

function requireLeader(leader: number, { topic, partition }: OffsetQuery): number {
  if (leader >= 0) return leader
  throw new CliError(exitCodes.runtime, `partition ${partition} of ${topic} has no leader now; try again later`)
}
