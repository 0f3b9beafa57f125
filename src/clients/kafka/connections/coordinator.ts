/** Finds the coordinator of a group or a transactional id, and sends it requests. Each call makes one attempt. */
import type { Api } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import type { KafkaError } from '../api/errors.ts'
import type { TopicPartition } from '../api/types.ts'
import { brokerError } from './broker-errors.ts'
import { type Broker, type Cluster, ConnectionPool } from './cluster.ts'
import type { RequestBody } from './connection.ts'
import type { Request } from './requests.ts'

const moved: readonly number[] = [kafkaErrors.NOT_COORDINATOR, kafkaErrors.COORDINATOR_NOT_AVAILABLE]

export class Coordinator {
  /** The group's name, or the transactional id. */
  readonly key: string
  /** Why the latest request had no response. Null if it had one. */
  lastFailure: unknown = null
  readonly #kind: 'group' | 'transaction'
  readonly #cluster: Cluster
  readonly #pool: ConnectionPool
  readonly #timeoutMs: number
  #broker: Promise<Broker> | null = null

  /** `timeoutMs` must leave time to find another coordinator within a session or a transaction. */
  constructor(cluster: Cluster, kind: 'group' | 'transaction', key: string, timeoutMs: number) {
    this.key = key
    this.#kind = kind
    this.#cluster = cluster
    this.#pool = new ConnectionPool(cluster)
    this.#timeoutMs = timeoutMs
  }

  async request<A extends Api>(
    request: Request<A>,
    body: RequestBody<A>,
    timeoutMs = this.#timeoutMs,
  ): Promise<Body<A['response']>> {
    this.#broker ??= this.#cluster.router.locate({ kind: this.#kind, id: this.key })
    const broker = this.#broker
    try {
      const response = await this.#pool.to(await broker).request(request, body, timeoutMs)
      this.lastFailure = null
      return response
    } catch (error) {
      this.lastFailure = error
      if (this.#broker === broker) this.#broker = null
      throw error
    }
  }

  /** The error for a response's code. `action` completes "Cannot … the group". */
  errorOf(action: string, part: { readonly errorCode: number } | undefined, place?: TopicPartition): KafkaError {
    if (part === undefined || moved.includes(part.errorCode)) this.#broker = null
    const subject = place === undefined ? '' : ` for ${place.topic}`
    return brokerError(`${action} the ${this.#kind} ${this.key}${subject}`, part, {
      topic: place?.topic,
      partition: place?.partition,
    })
  }

  /** Abandons the requests in flight, behind which a later one would wait. */
  interrupt(): void {
    this.#pool.reset()
  }

  close(): void {
    this.#pool.close()
  }
}
