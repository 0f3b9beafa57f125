/**
 * A simulated client that keeps its connections to coordinators, and abandons one when a request gets no response. A
 * request for an unreachable node stays in the network, as in a kernel that retransmits, until `deliverLate`.
 */
import type { ConnectionContext } from '../../src/broker/request/context.ts'
import { sharedBrokerId } from '../../src/cluster/shared-address.ts'
import { type Api, apis } from '../../src/wire/api-keys.ts'
import type { Body, Draft } from '../../src/wire/messages/schema.ts'
import type { NodesCluster } from './cluster.ts'
import { answerMs, KafkaClient, noAnswer, orNull } from './kafka-client.ts'
import type { NodeIncarnation } from './machine.ts'

interface Connection {
  readonly nodeId: number
  readonly incarnation: NodeIncarnation
  readonly context: ConnectionContext
  readonly closing: AbortController
}

export class ConnectedClient extends KafkaClient {
  /** The node that the client's packets do not reach. */
  unreachable: number | null = null
  /** The node that received the latest request to a coordinator. */
  lastNodeId = -1
  readonly #software: string | null
  readonly #open = new Map<string, Connection>()
  /** By owner, the end of its latest request. Clients send a coordinator one such request at a time. */
  readonly #turns = new Map<string, Promise<unknown>>()
  readonly #held: { readonly connection: Connection; readonly send: () => Promise<unknown> }[] = []

  /** Without `software` the client sends no ApiVersions, as kafkajs when it reconnects. */
  constructor(cluster: NodesCluster, software: string | null) {
    super(cluster)
    this.#software = software
  }

  override anyNode(): number {
    const nodeId = super.anyNode()
    return nodeId === this.unreachable ? this.anyNode() : nodeId
  }

  /** Delivers the requests of abandoned connections. The close follows them, unless it is later still. */
  async deliverLate(isCloseSeen: boolean): Promise<void> {
    for (const { connection, send } of this.#held.splice(0)) {
      this.cluster.count('requests delivered late')
      if (isCloseSeen) void this.cluster.sleep(2).then(() => connection.closing.abort())
      await orNull(send())
    }
  }

  loseLate(): void {
    this.#held.length = 0
  }

  protected override callCoordinator<A extends Api>(
    owner: string,
    node: number,
    api: A,
    version: number,
    body: Draft<A['request']>,
  ): Promise<Body<A['response']>> {
    const call = () => this.#call(`${owner} ${node}`, node, api, version, body)
    const calling = this.#turns.get(owner)?.then(call, call) ?? call()
    this.#turns.set(owner, calling)
    return calling
  }

  async #call<A extends Api>(key: string, node: number, api: A, version: number, body: Draft<A['request']>) {
    const connection = this.#open.get(key) ?? (await this.#connect(node === sharedBrokerId ? this.anyNode() : node))
    this.#open.delete(key)
    this.lastNodeId = connection.nodeId
    const send = () =>
      this.visit(connection.nodeId, api.name, (broker, incarnation) =>
        incarnation === connection.incarnation
          ? this.exchange(broker, connection.context, api, version, body)
          : Promise.reject(noAnswer),
      )
    if (connection.nodeId === this.unreachable) {
      this.#held.push({ connection, send })
      await this.cluster.sleep(answerMs)
      throw noAnswer
    }
    const response = await send().catch(error => {
      connection.closing.abort()
      throw error
    })
    this.#open.set(key, connection)
    return response
  }

  #connect(nodeId: number): Promise<Connection> {
    if (nodeId === this.unreachable) return Promise.reject(noAnswer)
    return this.visit(nodeId, 'connect', async (broker, incarnation) => {
      const closing = new AbortController()
      const context = { ...incarnation.connection, signal: closing.signal }
      if (this.#software !== null) {
        const names = { clientSoftwareName: this.#software, clientSoftwareVersion: '1' }
        await this.exchange(broker, context, apis.apiVersions, 3, names)
      }
      return { nodeId, incarnation, context, closing }
    })
  }
}
