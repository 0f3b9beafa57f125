/** One request to each kind of listener, by a client with the given credentials. Each says whether the client was served. */
import { request as plainRequest } from 'node:http'
import { request as tlsRequest } from 'node:https'
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { WebSocket } from 'ws'
import { BufferPool } from '../../src/base/buffer-pool.ts'
import type { NodeId } from '../../src/base/ids.ts'
import { flattenRope } from '../../src/base/rope.ts'
import { nodeClock } from '../../src/platform/clock.ts'
import { runHandshake } from '../../src/server/peers/handshake.ts'
import { secretOf } from '../../src/server/peers/secret.ts'
import { type Api, apis } from '../../src/wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../src/wire/exchange.ts'
import { FrameReader } from '../../src/wire/frame.ts'
import type { Body, Draft } from '../../src/wire/messages/schema.ts'
import { DialerHandshake, nonceBytes } from '../../src/wire/peer-handshake.ts'

export interface Credentials {
  /** Plain text when left out. The broker's certificate is not checked. */
  readonly tls?: { readonly cert?: string; readonly key?: string }
  readonly login?: { readonly user: string; readonly password: string }
  readonly token?: string
  /** Of the cluster. */
  readonly secret?: string
}

export type Probe = (port: number, client: Credentials) => Promise<boolean>

const host = '127.0.0.1'

/** Resolves with null when the broker refuses the authentication or closes the connection. */
export async function askKafka<A extends Api>(
  port: number,
  client: Credentials,
  [api, version, body]: readonly [A, number, Draft<A['request']>],
): Promise<Body<A['response']> | null> {
  const socket = socketTo(port, client)
  const chunks: AsyncIterator<Buffer> = socket[Symbol.asyncIterator]()
  const frames = new FrameReader({ bytesMin: 4, bytesMax: 1 << 20 })
  const ask = async <B extends Api>(api: B, version: number, body: Draft<B['request']>) => {
    socket.write(flattenRope(encodeRequest(api, version, { correlationId: 1, clientId: 'probe' }, body)))
    for (let frame = frames.next(); ; frame = frames.next()) {
      if (frame !== null) return decodeResponse(api, version, frame).body
      const chunk = await chunks.next().catch(() => null)
      if (chunk === null || chunk.done) return null
      frames.push(chunk.value)
    }
  }
  try {
    const { login, token } = client
    if (login !== undefined || token !== undefined) {
      // A failure is not heeded: the broker has to refuse the request that follows.
      const message = login ? `\0${login.user}\0${login.password}` : `n,,\x01auth=Bearer ${token}\x01\x01`
      await ask(apis.saslHandshake, 1, { mechanism: login ? 'PLAIN' : 'OAUTHBEARER' })
      await ask(apis.saslAuthenticate, 2, { authBytes: Buffer.from(message) })
    }
    return await ask(api, version, body)
  } finally {
    socket.destroy()
  }
}

export const probeKafka: Probe = async (port, client) =>
  (await askKafka(port, client, [apis.metadata, 1, { topics: [] }])) !== null

const command = 'REGISTER probed'

export const probeText: Probe = (port, client) =>
  new Promise(resolve => {
    const lines = [...(client.login ? [`AUTH ${client.login.user} ${client.login.password}`] : []), command]
    const socket = socketTo(port, client)
    let replies = ''
    socket.on('data', data => {
      replies += data
      if (replies.split('\n').length > lines.length) socket.destroy()
    })
    socket.on('close', () => resolve(replies.split('\n')[lines.length - 1] === 'OK'))
    socket.write(`${lines.join('\n')}\n`)
  })

/** The status is 0 when the connection ends without a response. */
export function askHttp(port: number, client: Credentials, path: string): Promise<{ status: number; text: string }> {
  return new Promise(resolve => {
    const options = { host, port, path, agent: false, ...httpOptions(client) }
    const asked = (client.tls ? tlsRequest : plainRequest)(options, async response => {
      resolve({ status: response.statusCode ?? 0, text: (await response.toArray()).join('') })
    })
    asked.on('error', () => resolve({ status: 0, text: '' })).end()
  })
}

export const probeHttp =
  (path: string): Probe =>
  async (port, client) =>
    (await askHttp(port, client, path)).status === 200

export const probeWebSocket: Probe = (port, client) =>
  new Promise(resolve => {
    const socket = new WebSocket(`${client.tls ? 'wss' : 'ws'}://${host}:${port}/text`, httpOptions(client))
    socket.on('open', () => socket.send(command))
    socket.on('message', reply => {
      resolve(String(reply) === 'OK')
      socket.terminate()
    })
    socket.on('error', () => undefined).on('close', () => resolve(false))
  })

const memory = new BufferPool(1 << 20)

/** As node 2, which asks node 1 who it is. */
export const probePeer: Probe = (port, client) =>
  new Promise(resolve => {
    const one = 1 as NodeId
    const two = 2 as NodeId
    const self = { clusterId: null, diskId: null, nodeId: two, incarnation: 0, lostDisks: [], address: null }
    const introduction = {
      self: { ...self, featureLevels: [1, 100] as const, members: [one, two] },
      secret: client.secret === undefined ? null : secretOf([Buffer.from(client.secret)]),
      nonce: Buffer.alloc(nonceBytes),
      judge: () => null,
      isCurrent: () => true,
    }
    const handshake = new DialerHandshake(introduction, 'ask', one)
    const makeSocket = () => socketTo(port, client)
    runHandshake({ makeSocket, handshake, clock: nodeClock, timeoutMs: 60_000, memory }, greeting => {
      if (greeting.is === 'agreed') greeting.stream.destroy()
      resolve(greeting.is === 'agreed')
    })
  })

function socketTo(port: number, { tls }: Credentials): Socket {
  const socket = tls ? connectTls({ host, port, ...tls, rejectUnauthorized: false }) : connect(port, host)
  return socket.on('error', () => undefined)
}

function httpOptions({ tls, login, token }: Credentials) {
  const basic = login && `Basic ${Buffer.from(`${login.user}:${login.password}`).toString('base64')}`
  const authorization = basic ?? (token && `Bearer ${token}`)
  return { ...tls, rejectUnauthorized: false, headers: authorization ? { authorization } : {} }
}
