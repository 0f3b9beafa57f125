/**
 * Sends JSON requests to one of a cluster's nodes. Handles credentials, keep-alive connections, timeouts and failover
 * to another node.
 */
import type { Agent, ClientRequest, IncomingMessage, RequestOptions } from 'node:http'
import type { ConnectionOptions } from 'node:tls'
import { asError, TidelogError } from '../base/errors.ts'
import { nodeClock } from '../platform/clock.ts'
import { checkOptions } from './arguments.ts'

export interface ConnectOptions {
  readonly user?: string
  readonly password?: string
  /** An OAuth token, or a function that returns the current one for each request. */
  readonly token?: string | (() => string | Promise<string>)
  /** As for `tls.connect`: `ca` for a private CA, `cert` and `key` for a client certificate. */
  readonly tls?: ConnectionOptions
}

export interface JsonRequest {
  readonly path: string
  /** The body of a POST. Without a body the request is a GET. */
  readonly body?: string
  readonly timeoutMs: number
  /** Aborting asks the broker to end its long poll. A response that is already in flight is still returned. */
  readonly signal?: AbortSignal
}

export interface JsonResponse {
  readonly status: number
  readonly body: unknown
}

interface Node {
  readonly url: URL
  readonly agent: Agent
  readonly request: (options: RequestOptions) => ClientRequest
}

/** How long an idle keep-alive connection stays open. Shorter than the broker's timeout for idle connections. */
const idleMsMax = 55_000
/** How long to wait for a last response after the client has half-closed the socket to end a long poll. */
const lastResponseMsMax = 1_000
/** Error codes that are not retried, because a wrong certificate or URL scheme will not fix itself. */
const permanentFault = /CERT|_SSL_|_TLS_|^EPROTO$|^HPE_|UNABLE_TO_|^ERR_INVALID_/
const unknownAuthority = /SELF_SIGNED|UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)|CERT_SIGNATURE_FAILURE/
const caAdvice = "Set tls.ca to the certificate of the broker's CA: the contents of the PEM file, not its path."

export class HttpClient {
  readonly #nodes: readonly Node[]
  readonly #authorization: () => string | undefined | Promise<string>
  #current: number
  #isClosed = false

  constructor(urls: readonly (string | URL)[], options: ConnectOptions) {
    checkOptions(options, ['user', 'password', 'token', 'tls'], 'connect()')
    if (urls.length === 0) throw wrongOption('connect() needs the URL of at least one node.')
    this.#nodes = urls.map(url => nodeAt(urlOf(url, options), options))
    this.#authorization = authorizationOf(options)
    // Start at a random node, to spread clients over the cluster.
    this.#current = Math.floor(Math.random() * urls.length)
  }

  /**
   * Rejects with `OVERLOADED` or `TIMED_OUT` if the node gives no response. The next request then goes to another node.
   */
  async send(request: JsonRequest): Promise<JsonResponse> {
    const authorization = await this.#authorization()
    if (this.#isClosed) throw new TidelogError('CLOSED', 'The connection is closed.')
    const index = this.#current
    const leave = () => {
      if (this.#current === index && request.signal?.aborted !== true) this.#current = (index + 1) % this.#nodes.length
    }
    try {
      const response = await exchange(this.#nodes[index] as Node, request, authorization)
      if (response.status >= 500) leave()
      return response
    } catch (error) {
      leave()
      throw error
    }
  }

  close(): void {
    this.#isClosed = true
    for (const { agent } of this.#nodes) agent.destroy()
  }
}

function exchange(
  { url, agent, request: open }: Node,
  { path, body, timeoutMs, signal }: JsonRequest,
  authorization: string | undefined,
): Promise<JsonResponse> {
  return new Promise((resolve, reject) => {
    const headers = {
      ...(body !== undefined && { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) }),
      ...(authorization !== undefined && { authorization }),
    }
    const method = body === undefined ? 'GET' : 'POST'
    const host = url.hostname.replace(/^\[|\]$/g, '')
    const request = open({ agent, host, port: url.port, method, path: url.pathname + path, headers })
    const giveUp = () => request.destroy(new TidelogError('TIMED_OUT', `${url.origin} did not respond in time.`))
    let timer = nodeClock.setTimer(timeoutMs, giveUp)
    // Ends a long poll by half-closing the socket. The broker then has either responded already, or sees that the
    // client is gone and locks no jobs for it.
    const endWait = () => {
      if (request.socket?.connecting !== false) return void giveUp()
      request.socket.end()
      timer.cancel()
      timer = nodeClock.setTimer(lastResponseMsMax, giveUp)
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
        try {
          resolve({ status: response.statusCode ?? 0, body: JSON.parse(Buffer.concat(chunks).toString()) })
        } catch {
          reject(notTidelog(response, url))
        }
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
  const advice = unknownAuthority.test(code) ? ` ${caAdvice}` : ''
  const message = `The request to ${origin} failed: ${error.message.trim() || code}.${advice}`
  return new TidelogError(permanentFault.test(code) ? 'CONFIG' : 'OVERLOADED', message, error)
}

/**
 * The error for a response that is not JSON. A 5xx or 429 status is retriable, because a proxy responds that way while
 * its node is down.
 */
function notTidelog({ statusCode = 0 }: IncomingMessage, { origin }: URL): TidelogError {
  const message = `${origin} responded with status ${statusCode} and no JSON. Is it the HTTP port of tidelog?`
  return new TidelogError(statusCode >= 500 || statusCode === 429 ? 'OVERLOADED' : 'REFUSED', message)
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

function nodeAt(url: URL, { tls }: ConnectOptions): Node {
  // Use `getBuiltinModule`, because an `import` of node:http would also load Node's whole fetch and WebSocket client.
  const module =
    url.protocol === 'https:' ? process.getBuiltinModule('node:https') : process.getBuiltinModule('node:http')
  const agent = new module.Agent({ ...tls, keepAlive: true, timeout: idleMsMax })
  return { url, agent, request: module.request }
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
