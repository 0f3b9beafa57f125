/**
 * The network between a test's clients and its brokers. It records each request, and lets the test lose, delay or change
 * requests and responses. As in Kafka, a connection's requests are served one at a time.
 */
import assert from 'node:assert/strict'
import { type Rope, ropeOf } from '../../../base/rope.ts'
import type { ConnectionContext } from '../../../broker/request/context.ts'
import { testConnection } from '../../../broker/testing/test-broker.ts'
import { type Clock, sleep } from '../../../io/clock.ts'
import type { SentResponse } from '../../../server/net/service.ts'
import { type Api, apiByKey } from '../../../wire/api-keys.ts'
import { decodeRequest, decodeResponse, encodeRequest, encodeResponse } from '../../../wire/exchange.ts'
import { frameLengthBytes } from '../../../wire/frame.ts'
import { peekRequest } from '../../../wire/headers.ts'
import type { Body, Draft } from '../../../wire/messages/schema.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { type Address, addressText, type Socket, type SocketListener } from '../api/host.ts'

export const addressOfNode = (id: number): string => `node-${id}.example:${19090 + id}`

/** A request as the client has sent it. */
export interface Sent<A extends Api = Api> {
  readonly api: A
  readonly version: number
  readonly correlationId: number
  readonly clientId: string | null
  readonly body: Body<A['request']>
  readonly node: number
  /** Connections are numbered from 1. */
  readonly connection: number
  readonly atMs: number
}

export interface Exchange<A extends Api = Api> extends Sent<A> {
  /** Gives the request, or another body, to the broker, also if the client has gone. Returns the broker's response. */
  forward(body?: Draft<A['request']>): Promise<Body<A['response']>>
  /** A response's frame, with its length. */
  encode(response: Draft<A['response']>): Buffer
}

/**
 * What the client gets: a response, raw bytes, a closed connection (`cut`), or nothing more on this connection (`silence`).
 * Undefined leaves the request to the next hook, and finally to the broker. A hook that waits delays its connection.
 */
export type Reply<A extends Api> = Draft<A['response']> | Buffer | 'cut' | 'silence' | undefined
export type Hook<A extends Api> = (exchange: Exchange<A>) => Reply<A> | Promise<Reply<A>>

export interface Server {
  handle(frame: Rope, connection: ConnectionContext): Promise<SentResponse | null>
}

export interface OpenSocket {
  readonly node: number
  /** Closes it from the broker's side. */
  cut(): void
}

export class Network {
  /** Each way. */
  latencyMs = 1
  /** Responses arrive in chunks of this size. */
  chunkBytes = Number.POSITIVE_INFINITY
  /** The nodes that refuse connections. Those that are down in the scripted cluster belong here too. */
  readonly refusing = new Set<number>()
  readonly sockets = new Set<OpenSocket>()
  readonly requests: Sent[] = []
  /** The addresses of all connections so far. */
  readonly dialed: string[] = []
  /** A test may wrap or replace a node's server. */
  readonly servers: Map<number, Server>
  readonly #clock: Clock
  #hooks: Hook<Api>[] = []

  constructor(clock: Clock, servers: ReadonlyMap<number, Server>) {
    this.#clock = clock
    this.servers = new Map(servers)
  }

  sent<A extends Api>(api: A): Sent<A>[] {
    return this.requests.filter(request => request.api === api) as Sent<A>[]
  }

  /** Earlier hooks come first. Returns a function that removes the hook. */
  onAny(hook: Hook<Api>): () => void {
    this.#hooks = [...this.#hooks, hook]
    return () => {
      this.#hooks = this.#hooks.filter(other => other !== hook)
    }
  }

  on<A extends Api>(api: A, hook: Hook<A>): () => void {
    return this.onAny(exchange => (exchange.api === api ? (hook as unknown as Hook<Api>)(exchange) : undefined))
  }

  /** Uses one hook for each of the next requests. Resolves when the last of these has arrived. */
  once<A extends Api>(api: A, ...hooks: Hook<A>[]): Promise<void> {
    return new Promise(resolve => {
      const remove = this.on(api, exchange => {
        const hook = hooks.shift()
        if (hooks.length === 0) resolve(remove())
        return hook?.(exchange)
      })
    })
  }

  /** Closes the connections to one node, or all. */
  cut(node?: number): void {
    for (const socket of this.sockets) if (socket.node === (node ?? socket.node)) socket.cut()
  }

  dial(address: Address, { onData, onClose }: SocketListener): Socket {
    const connection = this.dialed.push(addressText(address))
    const node = this.servers.keys().find(id => addressOfNode(id) === addressText(address)) ?? -1
    const closed = new AbortController()
    const context = { ...testConnection, signal: closed.signal }
    const travel = () => sleep(this.#clock, this.latencyMs)
    let isServing = node !== -1 && !this.refusing.has(node)
    let serving = Promise.resolve()
    const close = () => {
      closed.abort()
      return this.sockets.delete(socket)
    }
    const cut = (problem = 'it closed the connection') => {
      isServing = false
      void travel().then(() => close() && onClose({ problem }))
    }
    const deliver = (bytes: Buffer) => {
      for (let at = 0; at < bytes.length && !closed.signal.aborted; at += this.chunkBytes) {
        const chunk = Buffer.from(bytes.subarray(at, at + this.chunkBytes))
        onData(chunk)
        // The client must have copied what it needs.
        chunk.fill(0xee)
      }
    }
    const serve = async (sent: Sent) => {
      if (!isServing) return
      const { reply, isLast } = await this.#reply(sent, closed.signal.aborted ? { ...testConnection } : context)
      if (reply === 'silence') isServing = false
      if (Buffer.isBuffer(reply) && isServing) void travel().then(() => deliver(reply))
      if (reply === 'cut' || isLast) cut()
    }
    const socket = { node, cut }
    this.sockets.add(socket)
    if (!isServing) cut('nothing listens there')
    const write = (chunks: readonly Buffer[]) => {
      const sent = { ...parsed(Buffer.concat(chunks)), node, connection, atMs: this.#clock.monotonicMs() }
      this.requests.push(sent)
      serving = Promise.all([serving, travel()]).then(() => serve(sent))
    }
    return { write, close }
  }

  async #reply(sent: Sent, context: ConnectionContext) {
    const { api, version, correlationId } = sent
    let isLast = false
    const ask = async (body: Draft<Api['request']>) => {
      const request = Buffer.concat(encodeRequest(api, version, sent, body).chunks).subarray(frameLengthBytes)
      const response = await this.servers.get(sent.node)?.handle(ropeOf(request), context)
      const bytes = Buffer.concat(response?.chunks ?? [])
      response?.release?.()
      isLast = response?.isLast === true
      return bytes
    }
    const exchange: Exchange = {
      ...sent,
      forward: async (body = sent.body) =>
        decodeResponse(api, version, ropeOf((await ask(body)).subarray(frameLengthBytes))).body,
      encode: response => Buffer.concat(encodeResponse(api, version, correlationId, response).chunks),
    }
    try {
      let reply: Reply<Api>
      for (const hook of this.#hooks) reply ??= await hook(exchange)
      reply ??= await ask(sent.body)
      return { reply: typeof reply === 'string' || Buffer.isBuffer(reply) ? reply : exchange.encode(reply), isLast }
    } catch (error) {
      if (error instanceof ProtocolError) return { reply: 'cut', isLast }
      throw error
    }
  }
}

function parsed(bytes: Buffer) {
  assert.equal(bytes.readInt32BE(), bytes.length - frameLengthBytes, 'the client writes one whole request at a time')
  const frame = ropeOf(bytes.subarray(frameLengthBytes))
  const { apiKey, apiVersion: version, correlationId } = peekRequest(frame)
  const api = apiByKey(apiKey) as Api
  const { header, body } = decodeRequest(api, version, frame)
  return { api, version, correlationId, clientId: header.clientId, body }
}
