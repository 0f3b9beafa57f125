/**
 * Sends the requests of simulated clients to whole nodes. It discovers leaders and coordinators, and rediscovers them
 * after an error.
 */

import type { AssembledBroker } from '../../src/assembly/broker.ts'
import type { Prng } from '../../src/base/prng.ts'
import { type Rope, ropeOf, sliceRope } from '../../src/base/rope.ts'
import type { ConnectionContext } from '../../src/broker/request/context.ts'
import { connectionFor } from '../../src/broker/testing/shared-connection.ts'
import { sharedBrokerId } from '../../src/cluster/shared-address.ts'
import { copyIn } from '../../src/node/in-process-network.ts'
import { type Api, apis } from '../../src/wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../src/wire/exchange.ts'
import { frameLengthBytes } from '../../src/wire/frame.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { Body, Draft } from '../../src/wire/messages/schema.ts'
import { ProtocolError } from '../../src/wire/protocol-error.ts'
import { formatError } from '../single/world.ts'
import type { NodesCluster } from './cluster.ts'
import type { NodeIncarnation } from './machine.ts'

/** How long a client waits for a response. */
export const answerMs = 4_000
export const groupKeys = 0
export const transactionKeys = 1

/** Thrown when a request gets no response. */
export const noAnswer = new Error('no answer')

/**
 * Whether the node closed the connection because it is partitioned from the cluster, as it does on a shared listener.
 */
export const isCutOff = (error: unknown): boolean => error instanceof ProtocolError && error.message.includes('cut off')

/** Resolves to null if the request got no response. The request may still have been executed. */
export function orNull<T>(request: Promise<T>): Promise<T | null> {
  return request.catch(error => {
    if (error !== noAnswer) throw error
    return null
  })
}

export class KafkaClient {
  readonly cluster: NodesCluster
  readonly #latency: Prng
  /** Cached coordinators (by key type and key) and leaders (by partition). */
  readonly #known = new Map<string, number>()
  /** Replaces the connection that all clients share, once its node has closed it. */
  readonly #reconnected = new WeakMap<NodeIncarnation, ConnectionContext>()
  #correlation = 0

  constructor(cluster: NodesCluster) {
    this.cluster = cluster
    this.#latency = cluster.prng.fork()
  }

  noting(topic: string, partition: number, errorCode = -1): KafkaErrorName {
    const error = kafkaErrorName(errorCode)
    if (error !== 'NONE') this.#known.delete(`${topic}-${partition}`)
    return error
  }

  async coordinator<A extends Api>(
    keyType: number,
    key: string,
    api: A,
    version: number,
    body: Draft<A['request']>,
  ): Promise<Body<A['response']>> {
    const name = `${keyType} ${key}`
    const known = this.#known.get(name) ?? (await this.#findCoordinator(keyType, key))
    this.#known.set(name, known)
    // Occasionally makes the next request rediscover the coordinator, as it would after an error.
    if (this.#latency.chance(0.2)) this.#known.delete(name)
    try {
      return await this.callCoordinator(name, known, api, version, body)
    } catch (error) {
      this.#known.delete(name)
      throw error
    }
  }

  /** `_owner` names the group or transactional id. */
  protected callCoordinator<A extends Api>(
    _owner: string,
    node: number,
    api: A,
    version: number,
    body: Draft<A['request']>,
  ) {
    return this.call(node, api, version, body)
  }

  async #findCoordinator(keyType: number, key: string): Promise<number> {
    const answer = await this.call(this.anyNode(), apis.findCoordinator, 4, { keyType, coordinatorKeys: [key] })
    const found = answer.coordinators?.[0]
    if (found === undefined || found.errorCode !== 0) {
      this.cluster.count(`find coordinator: ${kafkaErrorName(found?.errorCode ?? -1)}`)
      throw noAnswer
    }
    return found.nodeId
  }

  async leader<A extends Api>(topic: string, partition: number, api: A, version: number, body: Draft<A['request']>) {
    const name = `${topic}-${partition}`
    const known = this.#known.get(name) ?? (await this.findLeader(topic, partition))
    this.#known.set(name, known)
    try {
      return await this.call(known, api, version, body)
    } catch (error) {
      this.#known.delete(name)
      throw error
    }
  }

  async findLeader(topic: string, partition: number): Promise<number> {
    const request = { topics: [{ name: topic }], allowAutoTopicCreation: false }
    const answer = await this.call(this.anyNode(), apis.metadata, 9, request)
    const found = answer.topics[0]?.partitions.find(one => one.partitionIndex === partition)
    if (found === undefined || found.leaderId < 0) throw noAnswer
    return found.leaderId
  }

  anyNode(): number {
    return this.#latency.pick([...this.cluster.machines.keys()])
  }

  call<A extends Api>(node: number, api: A, version: number, body: Draft<A['request']>): Promise<Body<A['response']>> {
    return this.visit(node, api.name, (broker, incarnation) => {
      const connection = connectionFor(this.#reconnected.get(incarnation) ?? incarnation.connection, api)
      return this.exchange(broker, connection, api, version, body).catch(error => {
        if (isCutOff(error)) this.#reconnected.set(incarnation, { ...incarnation.connection })
        throw error
      })
    })
  }

  protected async exchange<A extends Api>(
    broker: AssembledBroker,
    connection: ConnectionContext,
    api: A,
    version: number,
    body: Draft<A['request']>,
  ): Promise<Body<A['response']>> {
    const whole = encodeRequest(api, version, { correlationId: ++this.#correlation, clientId: 'simulated' }, body)
    const frame = copyIn(this.cluster.memory, sliceRope(whole, frameLengthBytes, whole.length))
    const answer = await broker.handle(frame, connection)
    if (answer === null) return new Promise<never>(() => {})
    const decoded = decodeResponse(api, version, copyOf(answer)).body
    answer.release?.()
    return decoded
  }

  /**
   * Sends a request to a node over a simulated network, which occasionally loses the response. A node that is down does
   * not respond.
   */
  visit<T>(
    node: number,
    what: string,
    request: (broker: AssembledBroker, incarnation: NodeIncarnation) => Promise<T>,
  ): Promise<T> {
    const { scheduler, machines } = this.cluster
    return new Promise((resolve, reject) => {
      scheduler.after(answerMs, () => reject(noAnswer))
      scheduler.after(this.#latencyMs(), () => {
        const incarnation = machines.get(node === sharedBrokerId ? this.anyNode() : node)?.incarnation ?? null
        // The connection is refused.
        if (incarnation?.isServing !== true || incarnation.broker === null) return reject(noAnswer)
        request(incarnation.broker, incarnation).then(
          response => {
            if (incarnation.isOver || this.#latency.chance(0.002)) return
            scheduler.after(this.#latencyMs(), () => resolve(response))
          },
          error => {
            // A node that is shutting down gracefully closes the connection, so only errors of a serving node are
            // anomalies.
            if (error === noAnswer || isCutOff(error)) reject(noAnswer)
            else if (incarnation.isServing)
              this.cluster.broken('request failed', `${what} at node ${node}: ${formatError(error)}`)
          },
        )
      })
    })
  }

  #latencyMs(): number {
    return 0.1 - Math.log(1 - this.#latency.float()) * 0.4
  }
}

function copyOf(answer: Rope): Rope {
  return ropeOf(Buffer.concat(answer.chunks as Buffer[], answer.length).subarray(frameLengthBytes))
}
