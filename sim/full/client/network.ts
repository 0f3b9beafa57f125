/**
 * The TCP connections between client processes and whole nodes. Bytes arrive in order and in random chunks. A node
 * handles requests as they arrive and responds in their order, as `server/net/connection.ts` does.
 */
import type { Prng } from '../../../src/base/prng.ts'
import { type Rope, ropeOf } from '../../../src/base/rope.ts'
import type { ConnectionContext } from '../../../src/broker/request/context.ts'
import { type Address, addressText, type Socket, type SocketListener } from '../../../src/clients/kafka/api/host.ts'
import type { Api } from '../../../src/wire/api-keys.ts'
import { decodeRequest, decodeResponse } from '../../../src/wire/exchange.ts'
import { type ArrivedFrame, FrameReader, frameLengthBytes } from '../../../src/wire/frame.ts'
import { peekRequest } from '../../../src/wire/headers.ts'
import { formatError } from '../../single/world.ts'
import type { NodesCluster } from '../cluster.ts'
import { isCutOff } from '../kafka-client.ts'
import type { NodeIncarnation } from '../machine.ts'

export type Direction = 'requests' | 'responses'
/** Selects the bytes that the network holds back. */
export type Silence = (connection: Connection, direction: Direction) => boolean

/** A request that a node has handled, whether or not its client gets the response. Both lack their length prefix. */
export interface Exchange {
  readonly connection: Connection
  readonly arrivedMs: number
  readonly request: Rope
  readonly response: Rope
}

/** Null if the exchange is of another API. */
export function decoded<A extends Api>(api: A, { request, response }: Exchange) {
  const { apiKey, apiVersion } = peekRequest(request)
  if (apiKey !== api.key) return null
  return {
    request: decodeRequest(api, apiVersion, request).body,
    response: decodeResponse(api, apiVersion, response).body,
  }
}

/** A request counts as late if it arrives this long after its client closed the connection. */
const lateMs = 1000

export class ClientNetwork {
  readonly cluster: NodesCluster
  readonly prng: Prng
  /** The connections that are open at either end. */
  readonly connections = new Set<Connection>()
  readonly exchangeListeners: ((exchange: Exchange) => void)[] = []
  /** They also get the requests that a node never responds to. */
  readonly arrivalListeners: ((connection: Connection, request: Rope) => void)[] = []
  readonly #silences = new Set<Silence>()

  constructor(cluster: NodesCluster) {
    this.cluster = cluster
    this.prng = cluster.prng.fork()
    cluster.endListeners.push(incarnation => {
      for (const connection of this.connections) if (connection.incarnation === incarnation) connection.closeAtNode()
    })
  }

  dial(owner: string, address: Address, listener: SocketListener): Connection {
    const { cluster } = this
    const nodeId =
      address.host === 'balancer' ? this.prng.pick(cluster.nodeIds) : Number(address.host.split('node-')[1])
    if (Number.isNaN(nodeId)) cluster.broken('wrong address', `${owner} dials ${addressText(address)}`)
    cluster.count('network: connections')
    const connection = new Connection(this, owner, nodeId, listener)
    this.connections.add(connection)
    return connection
  }

  /** Holds bytes back, also on new connections, until the returned function is called. */
  silence(silence: Silence): () => void {
    this.#silences.add(silence)
    return () => {
      this.#silences.delete(silence)
      for (const connection of this.connections) connection.resume()
    }
  }

  isSilent(connection: Connection, direction: Direction): boolean {
    return this.#silences.values().some(silence => silence(connection, direction))
  }
}

export class Connection implements Socket {
  /** The name of the client's process. */
  readonly owner: string
  readonly nodeId: number
  /** Null until the node accepts the connection. */
  incarnation: NodeIncarnation | null = null
  /** Null while the client's end is open. */
  closedAtMs: number | null = null
  /** The requests that the node has not responded to. */
  readonly pending: { readonly apiKey: number; send: (() => void) | null }[] = []
  readonly #network: ClientNetwork
  readonly #requests: Pipe
  readonly #responses: Pipe
  readonly #frames: FrameReader
  readonly #closing = new AbortController()
  #context: ConnectionContext | null = null
  #hasFailed = false

  constructor(network: ClientNetwork, owner: string, nodeId: number, listener: SocketListener) {
    this.#network = network
    this.owner = owner
    this.nodeId = nodeId
    this.#frames = new FrameReader({ bytesMin: 8, bytesMax: 100 << 20 }, network.cluster.memory)
    this.#requests = new Pipe(network, () => network.isSilent(this, 'requests'), {
      onData: chunk => this.#receive(chunk),
      onEnd: () => this.closeAtNode(),
    })
    this.#responses = new Pipe(network, () => network.isSilent(this, 'responses'), {
      onData: chunk => {
        if (this.closedAtMs === null) listener.onData(chunk)
        // Exposes a client that keeps the chunk.
        chunk.fill(0xdb)
      },
      onEnd: () => {
        if (this.closedAtMs !== null) return
        this.close()
        listener.onClose({
          problem: this.incarnation === null ? 'it refused the connection' : 'it closed the connection',
        })
      },
    })
  }

  write(chunks: readonly Buffer[]): void {
    this.#requests.write(chunks)
  }

  /** What the client has written is still delivered, as by a kernel that retransmits it. */
  close(): void {
    this.closedAtMs ??= this.#network.cluster.scheduler.nowMs
    this.#requests.end()
    if (this.#closing.signal.aborted) this.#network.connections.delete(this)
  }

  /** The client sees a close at once, and the responses that are under way are lost. */
  reset(): void {
    this.#responses.drop()
    this.#responses.end()
  }

  closeAtNode(): void {
    this.#closing.abort()
    this.#responses.end()
    if (this.closedAtMs !== null) this.#network.connections.delete(this)
  }

  resume(): void {
    this.#requests.resume()
    this.#responses.resume()
  }

  #receive(chunk: Buffer): void {
    const { cluster } = this.#network
    if (this.#closing.signal.aborted || this.#hasFailed) return
    if (this.incarnation === null) {
      const incarnation = cluster.machines.get(this.nodeId)?.incarnation
      if (incarnation?.isServing !== true) {
        cluster.count('network: connections refused')
        this.closeAtNode()
        return
      }
      this.incarnation = incarnation
      this.#context = { ...incarnation.connection, signal: this.#closing.signal, openedMs: cluster.scheduler.nowMs }
    }
    this.#frames.push(chunk)
    for (let frame = this.#frames.next(); frame !== null; frame = this.#frames.next()) this.#handle(frame)
  }

  #handle(frame: ArrivedFrame): void {
    const { cluster, exchangeListeners } = this.#network
    const incarnation = this.incarnation as NodeIncarnation
    const arrivedMs = cluster.scheduler.nowMs
    const { apiKey, correlationId } = peekRequest(frame)
    const subject = `${this.owner} at node ${this.nodeId}`
    cluster.scheduler.note('request', subject, apiKey, correlationId)
    const lateByMs = arrivedMs - (this.closedAtMs ?? arrivedMs)
    if (lateByMs > lateMs) cluster.count(`network: requests ${lateByMs > 60_000 ? 'minutes' : 'seconds'} late`)
    // The log takes the frame's bytes.
    const request = ropeOf(Buffer.concat(frame.chunks as Buffer[]))
    for (const listener of this.#network.arrivalListeners) listener(this, request)
    const pending: Connection['pending'][number] = { apiKey, send: null }
    this.pending.push(pending)
    const settle = (send: () => void) => {
      pending.send = send
      while (this.pending[0]?.send != null) this.pending.shift()?.send?.()
    }
    incarnation.broker?.handle(frame, this.#context as ConnectionContext).then(
      answer => {
        if (answer === null) return settle(() => {})
        const bytes = Buffer.concat(answer.chunks as Buffer[], answer.length)
        answer.release?.()
        if (incarnation.isOver) return
        cluster.scheduler.note('response', subject, correlationId, bytes.length)
        const response = ropeOf(bytes.subarray(frameLengthBytes))
        for (const listener of exchangeListeners) listener({ connection: this, arrivedMs, request, response })
        settle(() => this.#responses.write([bytes]))
      },
      error => {
        if (incarnation.isServing && !isCutOff(error))
          cluster.broken('request failed', `${subject}: ${formatError(error)}`)
        cluster.count('network: connections closed by a node')
        this.#hasFailed = true
        settle(() => this.closeAtNode())
      },
    )
  }
}

interface Receiver {
  onData(chunk: Buffer): void
  onEnd(): void
}

/** One direction of a connection. */
class Pipe {
  readonly #network: ClientNetwork
  readonly #isSilent: () => boolean
  readonly #receiver: Receiver
  /** They are copied only on delivery, which exposes a sender that changes them. */
  #chunks: Buffer[] = []
  #state: 'open' | 'ending' | 'ended' = 'open'
  #isScheduled = false

  constructor(network: ClientNetwork, isSilent: () => boolean, receiver: Receiver) {
    this.#network = network
    this.#isSilent = isSilent
    this.#receiver = receiver
  }

  write(chunks: readonly Buffer[]): void {
    if (this.#state !== 'open') return
    this.#chunks.push(...chunks)
    this.resume()
  }

  drop(): void {
    this.#chunks = []
  }

  end(): void {
    if (this.#state === 'open') this.#state = 'ending'
    this.resume()
  }

  resume(): void {
    if (this.#isScheduled || (this.#chunks.length === 0 && this.#state !== 'ending')) return
    const { cluster, prng } = this.#network
    this.#isScheduled = true
    cluster.scheduler.after(0.1 - Math.log(1 - prng.float()) * (prng.chance(0.02) ? 10 : 0.4), () => {
      this.#isScheduled = false
      if (this.#isSilent()) return
      this.#deliver()
      this.resume()
    })
  }

  #deliver(): void {
    const { cluster, prng } = this.#network
    const bytes = Buffer.concat(this.#chunks.splice(0))
    if (bytes.length > 0) {
      // A short cut splits a length prefix or a header.
      const cut = prng.chance(0.25) ? prng.between(1, prng.pick([8, bytes.length])) : bytes.length
      if (cut < bytes.length) {
        this.#chunks.push(bytes.subarray(cut))
        cluster.count('network: chunks cut')
      }
      this.#receiver.onData(bytes.subarray(0, cut))
    } else if (this.#state === 'ending') {
      this.#state = 'ended'
      this.#receiver.onEnd()
    }
  }
}
