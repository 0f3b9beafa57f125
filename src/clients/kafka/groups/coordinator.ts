/** Finds a group's coordinator and sends it requests, and keeps the group's committed offsets there. */
import type { Api } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import type { KafkaError } from '../api/errors.ts'
import type { TopicPartition } from '../api/types.ts'
import { brokerError } from '../connections/broker-errors.ts'
import { type Broker, brokerAt, type Cluster, ConnectionPool } from '../connections/cluster.ts'
import type { RequestBody } from '../connections/connection.ts'
import { byTopic, indexed, type Request, requests } from '../connections/requests.ts'
import type { EpochOffset } from '../reading/cursor.ts'

/** Who commits. A group without members also accepts the generation -1 and no member id. */
export interface Committer {
  readonly generationId: number
  readonly memberId: string
  readonly groupInstanceId: string | null
}

export interface Commit extends TopicPartition, EpochOffset {}

const moved: readonly number[] = [kafkaErrors.NOT_COORDINATOR, kafkaErrors.COORDINATOR_NOT_AVAILABLE]

/** Each method makes one attempt. */
export class Coordinator {
  readonly groupId: string
  readonly #cluster: Cluster
  readonly #pool: ConnectionPool
  readonly #timeoutMs: number
  #broker: Promise<Broker> | null = null

  /** `timeoutMs` must leave time to find another coordinator within a session. */
  constructor(cluster: Cluster, groupId: string, timeoutMs: number) {
    this.groupId = groupId
    this.#cluster = cluster
    this.#pool = new ConnectionPool(cluster)
    this.#timeoutMs = timeoutMs
  }

  async request<A extends Api>(
    request: Request<A>,
    body: RequestBody<A>,
    timeoutMs = this.#timeoutMs,
  ): Promise<Body<A['response']>> {
    this.#broker ??= this.#find()
    const broker = this.#broker
    try {
      return await this.#pool.to(await broker).request(request, body, timeoutMs)
    } catch (error) {
      if (this.#broker === broker) this.#broker = null
      throw error
    }
  }

  /** The error for a response's code. `action` completes "Cannot … the group". */
  errorOf(action: string, part: { readonly errorCode: number } | undefined, place?: TopicPartition): KafkaError {
    if (part === undefined || moved.includes(part.errorCode)) this.#broker = null
    const subject = place === undefined ? '' : ` for ${place.topic}`
    return brokerError(`${action} the group ${this.groupId}${subject}`, part, {
      topic: place?.topic,
      partition: place?.partition,
    })
  }

  /** Waits for the offsets of open transactions. An entry is null if the group has no offset for that partition. */
  async committed(partitions: readonly TopicPartition[]): Promise<(EpochOffset | null)[]> {
    const asked = byTopic(
      partitions,
      ({ partition }: TopicPartition) => partition,
      (name, partitionIndexes) => ({ name, partitionIndexes }),
    )
    const topics = await this.#fetchOffsets(asked)
    const partOf = indexed(
      topics,
      one => [one.name, one.partitions],
      one => one.partitionIndex,
    )
    return partitions.map(place => {
      const part = partOf(place)
      if (part?.errorCode !== 0) throw this.errorOf('fetch the offsets of', part, place)
      return part.committedOffset < 0 ? null : { offset: part.committedOffset, epoch: part.committedLeaderEpoch }
    })
  }

  async hasOffsets(): Promise<boolean> {
    const topics = await this.#fetchOffsets(null)
    return topics.some(({ partitions }) => partitions.some(one => one.errorCode !== 0 || one.committedOffset >= 0))
  }

  /** Returns an error or null for each commit. */
  async commit(
    { generationId, memberId, groupInstanceId }: Committer,
    commits: readonly Commit[],
  ): Promise<(KafkaError | null)[]> {
    const topics = byTopic(
      commits,
      ({ partition, offset, epoch }: Commit) => ({
        partitionIndex: partition,
        committedOffset: offset,
        committedLeaderEpoch: epoch,
        committedMetadata: '',
      }),
      (name, partitions) => ({ name, partitions }),
    )
    const body = { groupId: this.groupId, generationIdOrMemberEpoch: generationId, memberId, groupInstanceId, topics }
    const response = await this.request(requests.offsetCommit, body)
    const partOf = indexed(
      response.topics,
      one => [one.name, one.partitions],
      one => one.partitionIndex,
    )
    return commits.map(commit => {
      const part = partOf(commit)
      return part?.errorCode === 0 ? null : this.errorOf('commit in', part, commit)
    })
  }

  /** Abandons the requests in flight, behind which a later one would wait. */
  interrupt(): void {
    this.#pool.reset()
  }

  close(): void {
    this.#pool.close()
  }

  async #fetchOffsets(topics: readonly { name: string; partitionIndexes: number[] }[] | null) {
    const body = (version: number) => ({ groupId: this.groupId, topics, requireStable: version >= 7 })
    const response = await this.request(requests.offsetFetch, body)
    if (response.errorCode !== 0) throw this.errorOf('fetch the offsets of', response)
    return response.topics
  }

  async #find(): Promise<Broker> {
    this.#cluster.noteLookup()
    const found = await this.#cluster.request(requests.findCoordinator, { key: this.groupId })
    if (found.errorCode === 0) return brokerAt(found)
    throw brokerError(`find the coordinator of the group ${this.groupId}`, found)
  }
}
