/**
 * The HTTP transport of an object store: sends one request and reads the response. Requests are signed by the store's
 * `RequestSigner`, use keep-alive connections, and have an inactivity timeout. `ask` never retries, because the caller
 * must know whether a failed request may have taken effect.
 *
 * A `Rope` body is sent as its existing chunks. The response body is limited to the requested size: the request fails
 * if the server sends more.
 */

import * as http from 'node:http'
import * as https from 'node:https'
import { BufferPool, holdMemory } from '../../base/buffer-pool.ts'
import { TidelogError } from '../../base/errors.ts'
import { emptyRope, type Rope, ropeFrom } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import { isLong, sendLong } from '../sockets/large-writes.ts'
import type { CredentialSource } from './credentials.ts'
import { DirectGetClient } from './direct-gets.ts'
import { failureOf } from './failures.ts'
import { agentFor, proxyFailure } from './proxy.ts'
import { bodyTextOf, isSuccessStatus, type StoreResponse } from './response.ts'
import { InactivityTimer, limitMsOf, type TimeLimits } from './time-limit.ts'

export interface StoreServer {
  readonly url: URL
  readonly proxy: URL | null
}

export interface RequestSigner {
  /** Returns the URL and the headers to send. The transport adds `content-length` and `host`. */
  sign(request: StoreRequest): Promise<SignedRequest>
  /** The secrets that a server may echo in a response, and that must be redacted from messages. */
  readonly secrets: readonly string[]
  /** Null for credentials that never expire. */
  readonly source: CredentialSource<unknown> | null
}

export interface SignedRequest {
  readonly url: URL
  readonly headers: Readonly<Record<string, string>>
}

export interface StoreRequest {
  readonly method: 'GET' | 'PUT' | 'POST' | 'DELETE'
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Rope
  /** The maximum body size of a successful response. */
  readonly answerBytesMax: number
  /** For a GET: the lengths of the pieces to read the response into. Each piece gets its own buffer. */
  readonly pieces?: readonly number[]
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
/**
 * A request on a closed keep-alive connection fails almost at once. A failure that takes longer than this has another
 * cause, and is not retried.
 */
const quickMsMax = 1_000

export class StoreConnection {
  readonly #signer: RequestSigner
  readonly #proxy: URL | null
  readonly #clock: Clock
  readonly #limits: TimeLimits
  readonly #agent: http.Agent
  readonly #send: typeof http.request
  readonly #direct: DirectGetClient

  constructor({ url, proxy }: StoreServer, signer: RequestSigner, clock: Clock, limits: TimeLimits) {
    this.#proxy = proxy
    this.#signer = signer
    this.#clock = clock
    this.#limits = limits
    const options = { keepAlive: true, maxSockets: socketsMax, maxFreeSockets: freeSocketsMax, timeout: idleMsMax }
    this.#agent = agentFor(url, proxy, options)
    this.#send = url.protocol === 'https:' ? https.request : http.request
    this.#direct = new DirectGetClient(new BufferPool(idleBytesMax), clock, idleMsMax)
  }

  get secrets(): readonly string[] {
    return this.#signer.secrets
  }

  get credentialsWarning(): string | null {
    return this.#signer.source?.warning?.() ?? null
  }

  async ask(request: StoreRequest): Promise<StoreResponse> {
    const { url, headers } = await this.#signer.sign(request)
    const { pieces, doing } = request
    // `DirectGetClient` opens its own connections, which would bypass the proxy.
    if (pieces === undefined || this.#proxy !== null) return this.#exchange(request, url, headers)
    const answer = await this.#direct.get({ url, headers, pieces, silenceMsMax: this.#limits.baseMs, doing })
    if (answer === null) return this.#exchange(request, url, headers)
    const { memory } = answer
    const body = ropeFrom(memory.map(({ bytes }, i) => bytes.subarray(0, pieces[i])))
    return { status: 206, headers: answer.headers, body, memory }
  }

  /**
   * Retries once after a quick failure, because a server may close a keep-alive connection just as it is reused. Only
   * reads and deletes use this. A put reports the failure to its caller instead.
   */
  async askTwice(request: StoreRequest): Promise<StoreResponse> {
    const beganMs = this.#clock.monotonicMs()
    try {
      return await this.ask(request)
    } catch (error) {
      const isQuick = this.#clock.monotonicMs() - beganMs < quickMsMax
      if (!isQuick || !(error instanceof TidelogError) || error.code !== 'STORE_UNKNOWN') throw error
      return this.ask(request)
    }
  }

  #exchange(request: StoreRequest, url: URL, headers: SignedRequest['headers']): Promise<StoreResponse> {
    const { method, body = emptyRope, answerBytesMax, doing, signal } = request
    if (signal?.aborted === true) return Promise.reject(cancelled(doing))
    const { promise, resolve, reject } = Promise.withResolvers<StoreResponse>()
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
          : failureOf(error, isConnected, doing, url.protocol === 'http:' && !isResponding && !sent.reusedSocket),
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
      const isSuccess = isSuccessStatus(response.statusCode ?? 0)
      // MinIO may close the connection of a refused upload without notice, which would fail the next request on it.
      // Other servers keep theirs, because the puts of a race in `store check` only arrive together on open connections.
      if (!isSuccess && body.length > 0 && isFromMinio(response)) sent.shouldKeepAlive = false
      collect(response, isSuccess ? answerBytesMax : errorBytesMax).then(bytes => {
        silence.cancel()
        const answer = { status: response.statusCode ?? 0, headers: response.headers, body: bytes }
        if (refusesCredentials(answer)) this.#signer.source?.refused?.()
        resolve(answer)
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

/** A role whose sessions were revoked gets an ordinary 403, and S3 reports a bad session token with 400. */
const refusesCredentials = (answer: StoreResponse): boolean =>
  answer.status === 401 ||
  answer.status === 403 ||
  (answer.status === 400 && /<Code>(?:ExpiredToken|InvalidToken|TokenRefreshRequired)</.test(bodyTextOf(answer)))

const isFromMinio = ({ headers: { server } }: http.IncomingMessage) => String(server).startsWith('MinIO')

const cancelled = (doing: string) => new TidelogError('CLOSED', `${doing} was cancelled`)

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
