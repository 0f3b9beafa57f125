/**
 * Sends JSON requests to one of a cluster's nodes, as frames where it can and otherwise over HTTP. Handles credentials,
 * keep-alive connections, timeouts and failover to another node.
 */
import type { Agent } from 'node:http'
import type { Duplex } from 'node:stream'
import type { ConnectionOptions } from 'node:tls'
import { asError, TidelogError } from '../../base/errors.ts'
import { nodeClock } from '../../platform/clock.ts'
import { keepAlive } from '../../platform/real-time.ts'
import { checkOptions } from '../shared/arguments.ts'
import { idleMsMax, type JsonRequest, type JsonResponse, lastResponseMsMax } from './json-request.ts'
import { setWaitTimer } from './stopwatch.ts'
import { type Post, Upgrader } from './upgrader.ts'
import { UrlFaults } from './url-faults.ts'

export interface ConnectOptions {
  readonly user?: string
  readonly password?: string
  /** An OAuth token, or a function that returns the current one for each request. */
  readonly token?: string | (() => string | Promise<string>)
  /** As for `tls.connect`: `ca` for a private CA, `cert` and `key` for a client certificate. */
  readonly tls?: ConnectionOptions
  /** False sends every call as an HTTP request of its own, instead of upgrading to one lasting connection. */
  readonly upgrade?: boolean
}

/** The body of each error response of tidelog. */
export interface Problem {
  readonly code: string
  readonly message: string
  readonly hint: string
}

/** A proxy refused the size of a request. */
export class RequestTooLarge extends TidelogError {}

interface Node {
  readonly url: URL
  readonly agent: Agent
  /** Connections that are closed when their request ends. */
  readonly retired: WeakSet<Duplex>
  readonly post: Post
  readonly upgrader: Upgrader | null
}

/** Error codes that are not retried, because a wrong certificate or URL scheme will not fix itself. */
const permanentFault = /CERT|_SSL_|_TLS_|^EPROTO$|^HPE_|UNABLE_TO_|^ERR_INVALID_/
/** The refusals of tidelog that concern the URL, and not the request. */
const urlRefusals = ['UNKNOWN_PATH', 'METHOD_NOT_ALLOWED', 'FOREIGN_HOST', 'WRITES_DISABLED']
const unknownAuthority = /SELF_SIGNED|UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)|CERT_SIGNATURE_FAILURE/
const caAdvice = "Set tls.ca to the certificate of the broker's CA: the contents of the PEM file, not its path."
const resetAdvice = 'If it always does, check that this is the HTTP port, and whether it needs https://.'
const plaintextAdvice = 'That port does not use TLS: check the port, or use http://.'

export const connectOptionNames = ['user', 'password', 'token', 'tls', 'upgrade']

export class HttpClient {
  readonly #nodes: readonly Node[]
  readonly #authorization: () => string | undefined | Promise<string>
  readonly #faults: UrlFaults
  #current: number
  #isClosed = false

  constructor(urls: readonly (string | URL)[], options: ConnectOptions) {
    checkOptions(options, connectOptionNames, 'connect()')
    if (typeof (options.upgrade ?? true) !== 'boolean') throw wrongOption('upgrade must be true or false.')
    if (urls.length === 0) throw wrongOption('connect() needs the URL of at least one node.')
    this.#nodes = urls.map(url => nodeAt(urlOf(url, options), options))
    this.#faults = new UrlFaults(this.#nodes.map(({ url }) => url))
    this.#authorization = authorizationOf(options)
    // Start at a random node, to spread clients over the cluster.
    this.#current = Math.floor(Math.random() * urls.length)
  }

  get canFailOver(): boolean {
    return this.#nodes.length > 1
  }

  /** Whether requests travel in order on one connection, which has room for some that take their time. */
  get hasSpareFrames(): boolean {
    return this.#nodes[this.#current]?.upgrader?.frames?.isUnderHalfCapacity === true
  }

  /**
   * Resolves only with a response of tidelog. Rejects with `OVERLOADED` or `TIMED_OUT` if the node gives none. The next
   * request then goes to another node, over a new connection. `report` hears of a URL that is wrong or silent.
   */
  async send(request: JsonRequest, report: (error: unknown) => void): Promise<JsonResponse> {
    const given = this.#authorization()
    const authorization = typeof given === 'object' ? await tokenInTime(given, request) : given
    const index = this.#current
    const node = this.#nodes[index] as Node
    const upgrading = node.upgrader?.prepare(request, authorization)
    if (upgrading) await upgrading
    if (this.#isClosed) throw new TidelogError('CLOSED', 'The connection is closed.')
    const frames = node.upgrader?.socketFor(request, authorization)
    const leave = () => {
      if (request.signal?.aborted === true) return
      retireConnections(node)
      if (this.#current === index) this.#current = (index + 1) % this.#nodes.length
    }
    let response: JsonResponse
    try {
      response = await (frames?.send(request) ?? exchange(node, request, authorization))
    } catch (error) {
      if (error instanceof RequestTooLarge || request.signal?.aborted === true) throw error
      leave()
      throw error instanceof TidelogError ? this.#faults.failed(index, request.path, error) : error
    }
    if (response.status === 200) {
      if (!frames) node.upgrader?.served(authorization)
      this.#faults.served(index, request.path, report)
    } else if (response.status === 401) {
      node.upgrader?.retire()
      // The connection's credentials may be those that a proxy added to the upgrade, and has renewed since.
      if (frames) return this.send(request, report)
    } else if (response.status >= 500 || this.#refusesUrl(response)) {
      leave()
      if (response.status < 500) {
        const { code, message } = response.body as Problem
        const error = this.#faults.failed(index, request.path, new TidelogError('REFUSED', `${message} (${code})`))
        // The node has changed nothing, so even a call that is never retried may go to the next URL.
        if (error.code === 'OVERLOADED') return this.send(request, report)
      }
    }
    return response
  }

  #refusesUrl({ body }: JsonResponse): boolean {
    return this.canFailOver && urlRefusals.includes((body as Problem).code)
  }

  close(): void {
    this.#isClosed = true
    for (const { agent, upgrader } of this.#nodes) {
      agent.destroy()
      upgrader?.close()
    }
  }
}

/** The program's token function may hang, so the request's timeout and signal apply to it. */
function tokenInTime(token: Promise<string>, { timeoutMs, signal }: JsonRequest): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>()
  const giveUp = () => reject(new TidelogError('TIMED_OUT', 'The token function did not return in time.'))
  const timer = setWaitTimer(nodeClock, timeoutMs, giveUp)
  const release = keepAlive()
  if (signal?.aborted === true) giveUp()
  signal?.addEventListener('abort', giveUp)
  token.then(resolve, reject)
  return promise.finally(() => {
    timer.cancel()
    release()
    signal?.removeEventListener('abort', giveUp)
  })
}

/** A balancer or a Kubernetes Service ties each connection to one node, so only a new connection can reach another. */
function retireConnections({ agent, retired, upgrader }: Node): void {
  upgrader?.failed()
  for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy()
  for (const socket of Object.values(agent.sockets).flat()) if (socket !== undefined) retired.add(socket)
}

function exchange(
  { url, post }: Node,
  { path, body, timeoutMs, signal }: JsonRequest,
  authorization: string | undefined,
): Promise<JsonResponse> {
  return new Promise((resolve, reject) => {
    const request = post(path, authorization, { 'content-length': Buffer.byteLength(body) })
    const giveUp = () => request.destroy(new TidelogError('TIMED_OUT', `${url.origin} did not respond in time.`))
    let timer = setWaitTimer(nodeClock, timeoutMs, giveUp)
    // Ends a long poll by half-closing the socket. The broker then has either responded already, or sees that the
    // client is gone and locks no jobs for it.
    const endWait = () => {
      if (request.socket?.connecting !== false) return void giveUp()
      request.socket.end()
      timer.cancel()
      timer = setWaitTimer(nodeClock, lastResponseMsMax, giveUp)
    }
    const finish = () => {
      timer.cancel()
      signal?.removeEventListener('abort', endWait)
    }
    const fail = (error: Error) => {
      finish()
      reject(faultOf(error, url))
    }
    request.on('error', fail)
    request.on('response', response => {
      const chunks: Buffer[] = []
      response.on('error', fail)
      response.on('data', chunk => chunks.push(chunk))
      response.on('end', () => {
        finish()
        const status = response.statusCode ?? 0
        const body = jsonIn(chunks)
        if (status === 200 ? body !== null : isProblem(body)) resolve({ status, body })
        else reject(notTidelog(status, url))
      })
    })
    request.end(body)
    if (signal?.aborted === true) giveUp()
    else signal?.addEventListener('abort', endWait)
  })
}

function faultOf(error: Error, { origin }: URL): TidelogError {
  if (error instanceof TidelogError) return error
  const { code = '' } = error as NodeJS.ErrnoException
  // A Kafka port closes the connection, but so does a node that fails. The request is therefore retried.
  const portAdvice = code === 'ECONNRESET' ? ` ${resetAdvice}` : ''
  const tlsAdvice = error.message.includes('wrong version number') ? ` ${plaintextAdvice}` : ''
  const advice = unknownAuthority.test(code) ? ` ${caAdvice}` : portAdvice + tlsAdvice
  const message = `The request to ${origin} failed: ${error.message.trim() || code}.${advice}`
  return new TidelogError(permanentFault.test(code) ? 'CONFIG' : 'OVERLOADED', message, error)
}

function jsonIn(chunks: readonly Buffer[]): unknown {
  try {
    return JSON.parse(Buffer.concat(chunks).toString())
  } catch {
    return null
  }
}

/** Some proxies send their errors as JSON too, but not with these three fields. */
function isProblem(body: unknown): body is Problem {
  const { code, message, hint } = (body ?? {}) as Partial<Problem>
  return [code, message, hint].every(field => typeof field === 'string')
}

/**
 * The error for a response that is not tidelog's. A proxy responds with 404, 408, 429 or 5xx while it has no node or no
 * route to one, so those are an outage.
 */
function notTidelog(status: number, { origin }: URL): TidelogError {
  if (status === 413) {
    return new RequestTooLarge('TOO_LARGE', `A proxy at ${origin} refused the size of the request. Raise its limit.`)
  }
  const message = `${origin} responded with status ${status}, but not as tidelog does. Does it lead to the HTTP port?`
  return new TidelogError(status >= 500 || [404, 408, 429].includes(status) ? 'OVERLOADED' : 'REFUSED', message)
}

/** Parses and validates a node's URL. Error messages never quote the given URL, because it may contain a password. */
function urlOf(given: string | URL, { tls, password }: ConnectOptions): URL {
  const text = String(given).trim()
  const url = URL.parse(text.includes('://') ? text : `${tls === undefined ? 'http' : 'https'}://${text}`)
  if (given == null || url === null || !/^https?:$/.test(url.protocol)) {
    throw wrongOption("connect() needs the URL of a node's HTTP port, as in 'http://localhost:8080'.")
  }
  if (url.username !== '' || url.password !== '') {
    throw wrongOption('Give the user and the password as options of connect(), not in the URL.')
  }
  if (url.protocol === 'http:' && tls !== undefined) throw wrongOption(`The option tls needs https://${url.host}.`)
  if (url.protocol === 'http:' && password !== undefined && !/^(localhost|127\.[\d.]+|\[::1\])$/.test(url.hostname)) {
    throw wrongOption(`A password is sent to another machine only with TLS: use https://${url.host}.`)
  }
  if (!url.pathname.endsWith('/')) url.pathname += '/'
  return url
}

function nodeAt(url: URL, { tls, upgrade = true }: ConnectOptions): Node {
  // Use `getBuiltinModule`, because an `import` of node:http would also load Node's whole fetch and WebSocket client.
  const module =
    url.protocol === 'https:' ? process.getBuiltinModule('node:https') : process.getBuiltinModule('node:http')
  const agent = new module.Agent({ ...tls, keepAlive: true, timeout: idleMsMax })
  const retired = new WeakSet<Duplex>()
  const keep = agent.keepSocketAlive.bind(agent)
  agent.keepSocketAlive = socket => !retired.has(socket) && keep(socket)
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const post: Post = (path, authorization, more) => {
    const headers = {
      'content-type': 'application/json',
      ...more,
      ...(authorization !== undefined && { authorization }),
    }
    return module.request({ agent, host, port: url.port, method: 'POST', path: url.pathname + path, headers })
  }
  return { url, agent, retired, post, upgrader: upgrade ? new Upgrader(post, url.origin, nodeClock) : null }
}

function authorizationOf({ user, password, token }: ConnectOptions): () => string | undefined | Promise<string> {
  if ((user === undefined) !== (password === undefined)) throw wrongOption('user and password are needed together.')
  if (user !== undefined && token !== undefined) throw wrongOption('Give either a user and a password, or a token.')
  if (token === undefined) {
    const basic = user === undefined ? undefined : `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
    return () => basic
  }
  return async () => {
    try {
      return `Bearer ${(typeof token === 'function' ? await token() : token).trim()}`
    } catch (error) {
      throw new TidelogError('OVERLOADED', `No token could be obtained: ${asError(error).message}`, error)
    }
  }
}

const wrongOption = (message: string) => new TidelogError('CONFIG', message)
