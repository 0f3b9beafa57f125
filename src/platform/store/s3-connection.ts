/**
 * Sends one request to an S3 server and reads the response. Requests are signed by `aws4fetch`, use keep-alive
 * connections, and have an inactivity timeout. There are no retries here, because the caller must know whether a failed
 * request may have taken effect.
 *
 * A `Rope` body is sent as its existing chunks. The response body is limited to the requested size: the request fails
 * if the server sends more.
 */

import * as http from 'node:http'
import * as https from 'node:https'
import { AwsV4Signer } from 'aws4fetch'
import { BufferPool, holdMemory } from '../../base/buffer-pool.ts'
import { TidelogError } from '../../base/errors.ts'
import { emptyRope, type Rope, ropeFrom } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import { isLong, sendLong } from '../sockets/large-writes.ts'
import type { CredentialSource, Credentials } from './credentials.ts'
import { DirectGetClient } from './direct-gets.ts'
import { signForGoogle } from './google.ts'
import { agentFor, proxyFailure } from './proxy.ts'
import { failureOf } from './s3-errors.ts'
import type { S3Response } from './s3-response.ts'
import { InactivityTimer, limitMsOf, type TimeLimits } from './time-limit.ts'

export interface S3Server {
  readonly url: URL
  readonly region: string
  readonly proxy: URL | null
}

export interface S3Request {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE'
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Rope
  /** The maximum body size of a successful response. */
  readonly answerBytesMax: number
  /** For a GET: the lengths of the pieces to read the response into. Each piece gets its own buffer. */
  readonly pieces?: readonly number[]
  /** True for a conditional put to Google Cloud Storage, which uses `x-goog-` headers and needs Google's signature. */
  readonly isForGoogle?: boolean
  readonly signal?: AbortSignal | undefined
  /** Describes the operation in error messages, for example `writing a/b`. */
  readonly doing: string
}

/** The maximum body size of an error response. */
const errorBytesMax = 64 * 1024
/**
 * The connection limit. Background work has 8 requests in flight, and reads add more. A request beyond this limit waits
 * for a connection, and the wait counts towards its timeout.
 */
const socketsMax = 64
const freeSocketsMax = 16
/**
 * How long an idle connection is kept; shorter than the idle timeout of S3 servers. A request on a connection that the
 * server is closing would have an unknown outcome.
 */
const idleMsMax = 4_000
/** The most memory that the pool keeps in free response buffers: enough for a few large GETs that start together. */
const idleBytesMax = 32 << 20
/** An upload reports progress each time the socket accepts a piece of this size. */
const unseenBytesMax = 1 << 20

export class S3Connection {
  readonly #credentials: CredentialSource
  #last: Credentials | null = null
  readonly #region: string
  readonly #proxy: URL | null
  readonly #clock: Clock
  readonly #limits: TimeLimits
  readonly #agent: http.Agent
  readonly #send: typeof http.request
  readonly #direct: DirectGetClient
  /** The signer's cache of signing keys. A key is valid for one day. */
  readonly #signingKeys = new Map<string, ArrayBuffer>()

  constructor({ url, region, proxy }: S3Server, credentials: CredentialSource, clock: Clock, limits: TimeLimits) {
    this.#region = region
    this.#proxy = proxy
    this.#credentials = credentials
    this.#clock = clock
    this.#limits = limits
    const options = { keepAlive: true, maxSockets: socketsMax, maxFreeSockets: freeSocketsMax, timeout: idleMsMax }
    this.#agent = agentFor(url, proxy, options)
    this.#send = url.protocol === 'https:' ? https.request : http.request
    this.#direct = new DirectGetClient(new BufferPool(idleBytesMax), clock, idleMsMax)
  }

  /** The secrets that a server may echo in a response, and that must be redacted from messages. */
  get secrets(): readonly string[] {
    const { accessKeyId = '', secretAccessKey = '', sessionToken = null } = this.#last ?? {}
    return [secretAccessKey, sessionToken ?? '', accessKeyId]
  }

  async ask(request: S3Request): Promise<S3Response> {
    const { url, headers } = await this.#sign(request)
    const { pieces, doing } = request
    // `DirectGetClient` opens its own connections, which would bypass the proxy.
    if (pieces === undefined || this.#proxy !== null) return this.#exchange(request, url, headers)
    const answer = await this.#direct.get({ url, headers, pieces, silenceMsMax: this.#limits.baseMs, doing })
    if (answer === null) return this.#exchange(request, url, headers)
    const { memory } = answer
    const body = ropeFrom(memory.map(({ bytes }, i) => bytes.subarray(0, pieces[i])))
    return { status: 206, headers: answer.headers, body, memory }
  }

  async #sign(request: S3Request): Promise<{ url: URL; headers: Record<string, string> }> {
    const { method, url, headers = {} } = request
    this.#last = await this.#credentials.current()
    const datetime = new Date(this.#clock.nowMs()).toISOString().replace(/[:-]|\.\d{3}/g, '')
    if (request.isForGoogle === true)
      return { url: new URL(url), headers: signForGoogle({ method, url: new URL(url), headers }, this.#last, datetime) }
    const { accessKeyId, secretAccessKey, sessionToken } = this.#last
    if (this.#signingKeys.size > 2) this.#signingKeys.clear()
    const signer = new AwsV4Signer({
      method,
      url,
      headers: { ...headers },
      accessKeyId,
      secretAccessKey,
      ...(sessionToken === null ? {} : { sessionToken }),
      service: 's3',
      region: this.#region,
      cache: this.#signingKeys,
      datetime,
    })
    const signed = await signer.sign()
    return { url: signed.url, headers: Object.fromEntries(signed.headers) }
  }

  #exchange(request: S3Request, url: URL, headers: Record<string, string>): Promise<S3Response> {
    const { method, body = emptyRope, answerBytesMax, doing, signal } = request
    if (signal?.aborted === true) return Promise.reject(cancelled(doing))
    const { promise, resolve, reject } = Promise.withResolvers<S3Response>()
    const uploadMs = limitMsOf(this.#limits, Math.min(body.length, unseenBytesMax))
    const sent = this.#send(url, {
      method,
      agent: this.#agent,
      headers: { ...headers, ...(method === 'GET' ? {} : { 'content-length': String(body.length) }) },
    })
    // A request that fails before the connection is established cannot have taken effect.
    let isConnected = false
    let isResponding = false
    const progress = () => silence.progress(isResponding ? this.#limits.baseMs : uploadMs)
    const connected = () => {
      isConnected = true
      progress()
    }
    sent.on('socket', socket => {
      if (!socket.connecting) connected()
      else socket.once('encrypted' in socket ? 'secureConnect' : 'connect', connected)
    })
    const fail = (error: unknown) => {
      silence.cancel()
      reject(
        error instanceof TidelogError
          ? error
          : failureOf(error, isConnected, doing, url.protocol === 'http:' && !isResponding),
      )
      sent.destroy()
    }
    const silence = new InactivityTimer(this.#clock, this.#limits.baseMs, fail)
    signal?.addEventListener('abort', () => fail(cancelled(doing)), { once: true })
    sent.on('error', error => fail(this.#proxy === null ? error : proxyFailure(error, this.#proxy)))
    sent.on('response', response => {
      isResponding = true
      progress()
      response.on('data', progress)
      collect(response, isSuccessStatus(response.statusCode ?? 0) ? answerBytesMax : errorBytesMax).then(bytes => {
        silence.cancel()
        resolve({ status: response.statusCode ?? 0, headers: response.headers, body: bytes })
      }, fail)
    })
    sendBody(sent, body, progress)
    return promise
  }

  close(): void {
    this.#direct.close()
    this.#agent.destroy()
  }
}

const cancelled = (doing: string) => new TidelogError('CLOSED', `${doing} was cancelled`)

export const isSuccessStatus = (status: number) => status >= 200 && status < 300

/** Writes the request body. Failures are reported by the request's `error` event. */
function sendBody(sent: http.ClientRequest, body: Rope, onProgress: () => void): void {
  // A server may respond before it has the whole body.
  sent.once('finish', holdMemory(body.chunks))
  if (isLong(body)) {
    void sendLong(sent, body, onProgress).then(isSent => isSent && sent.end())
    return
  }
  sent.cork()
  for (const chunk of body.chunks) sent.write(chunk)
  sent.end()
  sent.uncork()
}

function collect(response: http.IncomingMessage, bytesMax: number): Promise<Rope> {
  const { promise, resolve, reject } = Promise.withResolvers<Rope>()
  const chunks: Buffer[] = []
  let length = 0
  response.on('data', (chunk: Buffer) => {
    length += chunk.length
    if (length <= bytesMax) chunks.push(chunk)
    else reject(new TidelogError('STORE_UNFIT', 'the store sends more than was asked for'))
  })
  response.on('end', () =>
    response.complete ? resolve(ropeFrom(chunks)) : reject(new Error('the response was truncated')),
  )
  response.on('error', reject)
  response.on('close', () => reject(new Error('the response was truncated')))
  return promise
}
