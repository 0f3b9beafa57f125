/**
 * The checks that every HTTP request must pass before it may change something or read records. The server checks the
 * Host header earlier, and the route checks the user and ACLs later.
 *
 * The checks prevent cross-site request forgery: on behalf of any page, a browser sends the user's stored credentials
 * and can reach loopback. So a request must come from a same-origin page or from a non-browser client. It must also be
 * JSON, which a cross-origin page cannot send without a CORS preflight. No preflight is ever granted.
 */
import type { IncomingMessage } from 'node:http'
import { isLoopback, plainHost } from '../../platform/sockets/address.ts'
import { bodyBytesMax } from '../../wire/json-bytes.ts'
import type { ConsoleMode, HttpWrites } from '../settings/types.ts'
import { hasBody, isFromConsole } from './answer.ts'
import { type AllowedHosts, authorityOf, hostOf, isLocalName } from './hosts.ts'
import { isRegistryPath, type Problem, problem } from './problem.ts'

export interface GuardedRequest {
  readonly request: IncomingMessage
  /** The requested host, with its port. */
  readonly host: string | undefined
  /** Whether the node has users or requires client certificates. */
  readonly isAuthenticated: boolean
}

/**
 * `queue` is for producing and working on queues, `change` for the console's administrative changes, and `preview` for
 * requests that change nothing in the cluster.
 */
export type WriteKind = 'queue' | 'change' | 'preview'

/** The reasons why a client may not make changes or read records. A field is null if that is allowed. */
export interface Permissions {
  readonly changes: Problem | null
  readonly records: Problem | null
}

/**
 * The reasons why a client of the text protocol may not make changes or use queues. A field is null if that is allowed.
 */
export interface CommandRefusals {
  readonly changes: Problem | null
  readonly queues: Problem | null
}

/** Whether a web page sent the request. Browsers send an Origin header with every request that may change something. */
export const isFromPage = (request: IncomingMessage): boolean =>
  isFromConsole(request) || request.headers.origin !== undefined

const proxyHeaders = ['forwarded', 'via', 'x-forwarded-for', 'x-forwarded-host', 'x-forwarded-proto', 'x-real-ip']

export class HttpWriteGuard {
  readonly #policy: HttpWrites
  readonly #hosts: AllowedHosts
  readonly #isConsoleReadOnly: boolean

  constructor(policy: HttpWrites, hosts: AllowedHosts, mode: ConsoleMode = 'on') {
    this.#policy = policy
    this.#hosts = hosts
    this.#isConsoleReadOnly = mode === 'read-only'
  }

  /** Returns why the request is refused, or null if the server may go on to read the request body. */
  refusalOf(guarded: GuardedRequest, kind: WriteKind = 'queue'): Problem | null {
    const { request } = guarded
    if (!this.#isOwnPage(guarded)) return foreignPage
    if (kind === 'preview') return bodyRefusal(request)
    if (this.#isConsoleReadOnly && (kind === 'change' || isFromPage(request))) return readOnly
    return this.#clientRefusal(guarded) ?? bodyRefusal(request)
  }

  /**
   * Decides whether the client may make changes and read records. Without authentication, only clients that may write
   * may read records, because an operator may have exposed the port just for metrics. Cross-origin pages are denied
   * too: they cannot read a response, but could start searches and learn from the timing.
   */
  permissionsOf(guarded: GuardedRequest): Permissions {
    if (!this.#isOwnPage(guarded)) return { changes: foreignPage, records: foreignReader }
    const refusal = this.#clientRefusal(guarded)
    const mayRead = refusal === null || guarded.isAuthenticated
    return {
      changes: this.#isConsoleReadOnly ? readOnly : refusal,
      records: mayRead ? null : this.#policy === 'off' ? recordsOff : recordsNotLocal,
    }
  }

  /**
   * Decides which commands a WebSocket client is denied. Its origin has already passed `AllowedHosts.allowsPage`.
   * `--http-writes` restricts only the queue commands.
   */
  webSocketRefusalsOf(guarded: GuardedRequest): CommandRefusals {
    const changes = this.#isConsoleReadOnly && isFromPage(guarded.request) ? readOnly : null
    return { changes, queues: changes ?? this.#clientRefusal(guarded) }
  }

  /**
   * The origin check for every route. The console's own page also passes under a host name that appears only in the
   * node's certificate.
   */
  allowsPage({ request: { headers }, host }: GuardedRequest): boolean {
    return this.#hosts.allowsPage(headers.origin, host) || isSameOrigin(headers.origin, host)
  }

  #isOwnPage({ request, host }: GuardedRequest): boolean {
    const { origin, 'sec-fetch-site': site } = request.headers
    if (site !== undefined && site !== 'same-origin' && site !== 'none') return false
    if (origin === undefined || isSameOrigin(origin, host)) return true
    // Behind a proxy that replaces the Host header, only the browser knows that the origin is the same.
    return site === 'same-origin' && this.#hosts.allowsPage(origin, host)
  }

  #clientRefusal(guarded: GuardedRequest): Problem | null {
    if (this.#policy === 'off') return disabled
    return this.#policy === 'any' || guarded.isAuthenticated || isLocal(guarded) ? null : notLocal
  }
}

/**
 * Whether the request comes directly from this machine. A local reverse proxy also connects from loopback, on behalf of
 * remote clients. It is detected by a proxy header, by a public name in the Host header, or by HTTP/1.0, which is
 * nginx's default. A sidecar is detected because it connects to the pod's address.
 */
function isLocal({ request: { socket, headers, httpVersion }, host }: GuardedRequest): boolean {
  return (
    isLoopback(plainHost(socket.remoteAddress ?? '')) &&
    isLoopback(plainHost(socket.localAddress ?? '')) &&
    isLocalName(hostOf(host ?? '') ?? '') &&
    httpVersion !== '1.0' &&
    proxyHeaders.every(name => headers[name] === undefined)
  )
}

const isSameOrigin = (origin = '', host = '') => host !== '' && authorityOf(origin) === host.toLowerCase()

/** The schema registry's own media types need a preflight too. */
const jsonTypes = /^application\/(vnd\.schemaregistry(?:\.v1)?\+)?json\s*(?:;\s*charset="?utf-?8"?\s*)?$/i

function bodyRefusal(request: IncomingMessage): Problem | null {
  const { headers, method } = request
  // A cross-origin page cannot send a DELETE without a CORS preflight, whatever its content type.
  if (method === 'DELETE' && !hasBody(request)) return null
  const type = jsonTypes.exec(headers['content-type'] ?? '')
  if (type === null || (type[1] !== undefined && !isRegistryPath(request.url))) return notJson
  if ((headers['content-encoding'] ?? 'identity').toLowerCase() !== 'identity') return compressed
  return Number(headers['content-length'] ?? 0) > bodyBytesMax ? bodyTooLarge : null
}

export const bodyTooLarge = problem(
  'BODY_TOO_LARGE',
  `the body is longer than ${bodyBytesMax} bytes`,
  'send fewer records in one request',
)

const foreignPage = problem(
  'FOREIGN_ORIGIN',
  'a web page from another origin may not change anything here',
  'send the request from a server, not from a browser',
)
const disabled = problem('WRITES_DISABLED', 'this HTTP port is read-only', 'the node runs with --http-writes off')
const notLocal = problem(
  'WRITES_DISABLED',
  'without authentication, only direct connections to localhost may change something',
  'create a user, require client certificates, or start the node with --http-writes any (in a container, TIDELOG_HTTP_WRITES=any)',
)
const readOnly = problem('WRITES_DISABLED', 'the console is read-only', 'the node runs with --console read-only')
const foreignReader = { ...foreignPage, message: 'a web page from another origin may not read records here' }
const recordsNotLocal = problem(
  'RECORDS_DISABLED',
  'without authentication, only direct connections to localhost may read records',
  notLocal.hint,
)
const recordsOff = problem(
  'RECORDS_DISABLED',
  'with --http-writes off, only authenticated clients may read records',
  'create a user, or use --console read-only instead',
)
const notJson = problem('NOT_JSON', 'the body must be JSON in UTF-8', 'send Content-Type: application/json')
const compressed = problem('NOT_JSON', 'the body must not be compressed', 'send it without Content-Encoding')
