/**
 * A client in a zone, with its cached metadata and its connections. On each connection, responses arrive in request
 * order.
 */
import type { BufferPool } from '../../../src/base/buffer-pool.ts'
import type { Prng } from '../../../src/base/prng.ts'
import { ropeOf, sliceRope } from '../../../src/base/rope.ts'
import type { Broker } from '../../../src/broker/broker.ts'
import type { ConnectionContext } from '../../../src/broker/request/context.ts'
import { sharedBrokerId } from '../../../src/cluster/shared-address.ts'
import type { Storage } from '../../../src/engine/api/storage.ts'
import { copyIn } from '../../../src/node/in-process-network.ts'
import { type Api, apis } from '../../../src/wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../../src/wire/exchange.ts'
import { frameLengthBytes } from '../../../src/wire/frame.ts'
import type { Body, Draft } from '../../../src/wire/messages/schema.ts'
import { ProtocolError } from '../../../src/wire/protocol-error.ts'
import { formatError } from '../../single/world.ts'

interface ServingIncarnation {
  readonly isOver: boolean
  readonly isServing: boolean
  readonly broker: Broker | null
  readonly engine: Pick<Storage, 'nodes' | 'topicByName'> | null
}

/** The parts of a run that the clients need. */
export interface ZoneContext {
  readonly prng: Prng
  readonly memory: BufferPool
  readonly machines: ReadonlyMap<number, { readonly rack: string; readonly incarnation: ServingIncarnation | null }>
  readonly scheduler: { readonly wallMs: number }
  readonly isBroken: boolean
  readonly hasOneAddress: boolean
  spawn(client: (prng: Prng) => Promise<unknown>): void
  sleep(ms: number): Promise<void>
  count(what: string, by?: number): void
  broken(kind: string, text: string): void
}

export type DescribedPartition = Body<typeof apis.metadata.response>['topics'][number]['partitions'][number]

interface Connection {
  readonly incarnation: ServingIncarnation
  readonly context: ConnectionContext
  readonly closed: AbortController
  responded: Promise<unknown>
}

const checkMs = 500
const silenceMsMax = 15_000

export class ZoneClient {
  readonly zone: string
  readonly #ground: ZoneContext
  readonly #clientId: string
  readonly #prng: Prng
  readonly #connections = new Map<number, Connection>()
  readonly #partitions = new Map<string, DescribedPartition>()

  constructor(ground: ZoneContext, zone: string, clientId: string) {
    this.#ground = ground
    this.zone = zone
    this.#clientId = clientId
    this.#prng = ground.prng.fork()
  }

  partition(topic: string, index: number): DescribedPartition | undefined {
    return this.#partitions.get(`${topic}-${index}`)
  }

  anyNode(): number {
    return this.#prng.pick([...this.#ground.machines.keys()])
  }

  /** Refreshes the metadata. Like a real client, it accepts a new leader unless its leader epoch is lower. */
  async refresh(topics: readonly string[]): Promise<void> {
    const nodeId = this.#ground.hasOneAddress ? sharedBrokerId : this.anyNode()
    const request = { topics: topics.map(name => ({ name })), allowAutoTopicCreation: false }
    for (const { name, partitions } of (await this.send(nodeId, apis.metadata, 12, request, false))?.topics ?? []) {
      for (const one of partitions) {
        const key = `${name}-${one.partitionIndex}`
        if (one.leaderEpoch >= (this.#partitions.get(key)?.leaderEpoch ?? 0)) this.#partitions.set(key, one)
      }
    }
  }

  /**
   * Resolves to the response, or to null if the connection closes first. The request reaches the node synchronously,
   * during this call.
   */
  send<A extends Api>(nodeId: number, api: A, version: number, body: Draft<A['request']>, isInOrder = true) {
    const ground = this.#ground
    const connection = this.connectionTo(nodeId)
    if (connection === null) return Promise.resolve(null)
    const whole = encodeRequest(api, version, { correlationId: 1, clientId: this.#clientId }, body)
    const frame = copyIn(ground.memory, sliceRope(whole, frameLengthBytes, whole.length))
    const handled = (connection.incarnation.broker as Broker).handle(frame, connection.context).then(
      answer => {
        const copy = answer && Buffer.concat(answer.chunks as Buffer[], answer.length).subarray(frameLengthBytes)
        answer?.release?.()
        const isAcross = ground.machines.get(nodeId)?.rack !== this.zone
        if (isAcross) ground.count('zones: bytes across', whole.length + (copy?.length ?? 0))
        return copy && decodeResponse(api, version, ropeOf(copy)).body
      },
      error => {
        if (!(error instanceof ProtocolError) && !connection.incarnation.isOver)
          ground.broken('request failed', formatError(error))
        connection.closed.abort()
        return null
      },
    )
    const response = Promise.all([this.#unlessSilent(connection, handled), isInOrder ? connection.responded : null])
    if (isInOrder) connection.responded = response
    return response.then(([body]) => (connection.closed.signal.aborted ? null : body))
  }

  async #unlessSilent<T>({ incarnation, closed }: Connection, handled: Promise<T | null>): Promise<T | null> {
    const result = handled.then(value => ({ value }))
    for (let waitedMs = 0; waitedMs < silenceMsMax && !incarnation.isOver; waitedMs += checkMs) {
      const done = await Promise.race([result, this.#ground.sleep(checkMs)])
      if (done !== undefined && !incarnation.isOver) return done.value
    }
    closed.abort()
    return null
  }

  /** Returns the same connection object until it is closed, or null if the node is not serving. */
  connectionTo(nodeId: number): Connection | null {
    const known = this.#connections.get(nodeId)
    if (known !== undefined && !known.closed.signal.aborted)
      return known.incarnation.isServing ? known : this.#close(known)
    const incarnation = this.#ground.machines.get(nodeId === sharedBrokerId ? this.anyNode() : nodeId)?.incarnation
    if (incarnation?.isServing !== true) return null
    const closed = new AbortController()
    const from = { principal: 'User:simulated', clientHost: '/127.0.0.1', listener: 'OTHER' }
    const context = { ...from, advertised: { host: 'simulated', port: 9092 }, signal: closed.signal }
    const connection = { incarnation, context, closed, responded: Promise.resolve() }
    this.#connections.set(nodeId, connection)
    return connection
  }

  #close({ closed }: Connection): null {
    closed.abort()
    return null
  }
}
