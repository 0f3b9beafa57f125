/**
 * Serves the HTTP API's GET and HEAD routes. This module is loaded by the first such request, so that it does not delay
 * startup.
 *
 *     guard (server.ts) → find the route → authenticate → check the ACL → wait for quotas → run the route → compress → respond
 */
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http'
import { withinBudget } from '../../base/memory-budget.ts'
import { type AccessRule, clusterResource, type OpenRule } from '../../broker/access/api-permissions.ts'
import { sleep } from '../../io/clock.ts'
import type { Caller } from '../auth/caller.ts'
import type { LongPolls } from '../net/long-polls.ts'
import { headersOf, isFromConsole } from './answer.ts'
import type { HttpAuthenticator } from './authenticator.ts'
import { acceptsGzip, gzipText } from './gzip.ts'
import { MetricsPage, partOfTenant } from './metrics-page.ts'
import { HttpProblem, isCatalogPath, isRegistryPath, problem, problemStatus, responseTo } from './problem.ts'
import { isLookup, lookupBytes, type RequestRateLimiter } from './rate-limiter.ts'
import { EncodedResponse, type ReadCall, StreamedResponse } from './route.ts'
import type { FoundRead, Router } from './router.ts'
import { ResponseStreams } from './streams.ts'
import type { CallerView } from './subject.ts'
import { callerViewOf, type NodeAccess } from './subject.ts'
import type { Permissions } from './write-guard.ts'

export type App = (request: IncomingMessage, response: ServerResponse, permissions: () => Permissions) => void

export interface AppOptions {
  readonly subject: NodeAccess
  readonly router: Router
  readonly loadRegistry: () => Promise<Router>
  readonly loadCatalog: () => Promise<Router>
  /** Tracks long-polling requests, and aborts them when the node stops. */
  readonly waits: LongPolls
  readonly callers: HttpAuthenticator
  /** The request rate limits, which are charged extra for large responses. */
  readonly pace: RequestRateLimiter
  readonly lookupPace: RequestRateLimiter
  /** Called when a route throws an unexpected error. */
  readonly onFault: (error: unknown, path: string) => void
}

const quotaWaitMsMax = 5_000
/**
 * The rate limiter counts a response as one extra request per `madeBytes` that must be generated, or per `sentBytes`
 * that only have to be sent. Either amount costs about as much as a request.
 */
const madeBytes = 64 * 1024
const sentBytes = 4 * 1024 * 1024
/** The same for the metrics page, which is searched for a tenant's series. */
const searchedBytes = 1024 * 1024
/** The limit on the total size of responses that clients have not read yet. */
const unsentBytesMax = 64 << 20
/** Each compression holds a third of a MiB. Beyond this many at once, responses go uncompressed. */
const packingMax = 32

export function buildApp(options: AppOptions): App {
  const reads = new HttpReadService(options)
  return (request, response, permissions) => void reads.serve(request, response, permissions)
}

class HttpReadService {
  readonly #options: AppOptions
  readonly #metrics: MetricsPage
  readonly #streams = new ResponseStreams()
  readonly #unsent = new UnsentResponses()
  #packing = 0

  constructor(options: AppOptions) {
    this.#options = options
    this.#metrics = new MetricsPage(options.subject)
  }

  /** Serves one GET or HEAD request. Never rejects: an error becomes an error response. */
  async serve(request: IncomingMessage, response: ServerResponse, permissions: () => Permissions): Promise<void> {
    const { router, loadRegistry, loadCatalog, onFault } = this.#options
    const { url = '' } = request
    try {
      const routes = isRegistryPath(url) ? await loadRegistry() : isCatalogPath(url) ? await loadCatalog() : router
      const found = routes.findRead(url)
      if (found === 'malformed') return refuseMalformed(response, url)
      if (found === null) throw new HttpProblem('UNKNOWN_PATH', `there is nothing at ${pathOf(url)}`, seeDocs)
      const result = await this.#run(request, response, found, permissions)
      // Iceberg's API asks with HEAD whether a table or a namespace exists, and expects 204.
      if (request.method === 'HEAD' && isCatalogPath(url))
        response.writeHead(204, { 'cache-control': 'no-store' }).end()
      else if (!(result instanceof StreamedResponse)) await this.#send(response, 200, result)
    } catch (error) {
      const refusal = error instanceof HttpProblem ? error.problem : failed
      if (refusal.code === 'FAILED') onFault(error, pathOf(url))
      const { status, body } = responseTo(url, refusal)
      await this.#send(response, status, body, headersOf(refusal, request)).catch(() => response.destroy())
    }
  }

  /**
   * Authenticates and authorizes the request, and resolves with the route's result. A `StreamedResponse` has already
   * been sent by then.
   */
  async #run(
    request: IncomingMessage,
    response: ServerResponse,
    { route, path, params, query }: FoundRead,
    permissions: () => Permissions,
  ): Promise<unknown> {
    if ('fixed' in route) return route.fixed
    const { subject, waits, callers, onFault } = this.#options
    const refusal = route.showsRecords ? permissions().records : null
    if (refusal !== null) throw new HttpProblem(refusal.code, refusal.message, refusal.hint)
    const caller = await (route.isPublic ? callers.identify(request) : callers.of(request))
    const tenant = callers.tenantOf(caller)
    if (tenant === null || !route.servesTenants)
      refuseStrangers(subject, caller, isFromConsole(request) && path.startsWith('/api/') ? 'this' : path, route.rule)
    const seen = callerViewOf(subject, caller)
    const wait = new RequestAbortSignal(waits, request)
    try {
      const call: ReadCall = {
        params,
        query,
        headers: request.headers,
        signal: () => wait.signal,
        client: () => ({
          ...permissions(),
          caller,
          tenant,
          methods: callers.methodsFor(caller),
          beginAtProvider: () => callers.beginAtProvider(),
        }),
        metrics: () => (tenant === null ? this.#metricsFor(request) : this.#metricsOfTenant(tenant, seen)),
      }
      if (route.isPublic) return await route.run(seen, call)
      const result = await withinQuota(subject, caller, () => route.run(seen, call))
      // Skip the second credential check for the metrics page. It is the same for all clients, and scraping must not
      // keep a session alive.
      if (result instanceof EncodedResponse) return result
      // Check the credentials again. The request may have waited for its quota, in a queue or for other nodes.
      callers.confirm(caller)
      if (!(result instanceof StreamedResponse)) return result
      this.#streams.requireRoom()
      const beforeChunk = async () => {
        await seen.gateway().quiet(['request_percentage', 'consumer_byte_rate'])
        callers.confirm(caller)
      }
      await this.#streams.send(request, response, result, { signal: wait.signal, beforeChunk }).catch(error => {
        if (!(error instanceof HttpProblem)) onFault(error, path)
      })
      return result
    } finally {
      wait.end()
    }
  }

  async #metricsFor(request: IncomingMessage): Promise<EncodedResponse> {
    const isGzipped = this.#mayGzip(request)
    return new EncodedResponse(
      this.#metrics.contentType,
      await this.#metrics.as(isGzipped ? 'gzip' : 'text'),
      isGzipped,
    )
  }

  /** Whether to gzip the response. Not while a disk hangs, which may block the thread pool that compression uses. */
  #mayGzip({ headers }: IncomingMessage): boolean {
    return acceptsGzip(headers['accept-encoding']) && this.#options.subject.engine().health.hungDisks.length === 0
  }

  async #metricsOfTenant(tenant: string, seen: CallerView): Promise<EncodedResponse> {
    const page = await this.#metrics.as('text')
    this.#options.pace.charge(Math.floor(page.length / searchedBytes))
    return new EncodedResponse(
      this.#metrics.contentType,
      await partOfTenant(page, tenant, seen.gateway(), seen.clock),
      false,
    )
  }

  async #send(
    response: ServerResponse,
    status: number,
    result: unknown,
    more: OutgoingHttpHeaders = {},
  ): Promise<void> {
    const given = result instanceof EncodedResponse ? result : JSON.stringify(result)
    const { pace, lookupPace } = this.#options
    const size = typeof given === 'string' ? given.length : given.bytes.length
    if (isLookup(response.req.url)) lookupPace.charge(Math.floor(size / lookupBytes))
    else pace.charge(costOf(given))
    const { contentType, bytes, isGzipped } =
      typeof given === 'string' ? await this.#packed(given, response.req) : given
    const headers = {
      ...more,
      'cache-control': 'no-store',
      'x-content-type-options': 'nosniff',
      vary: 'accept-encoding',
    }
    if (this.#unsent.take(bytes.length, response)) {
      const encoding = isGzipped && { 'content-encoding': 'gzip' }
      write(response, status, { 'content-type': contentType, ...headers, ...encoding }, bytes)
    } else {
      write(
        response,
        problemStatus[busy.code],
        { 'content-type': jsonType, ...headers },
        `${JSON.stringify(responseTo(response.req.url, busy).body)}\n`,
      )
    }
  }

  /**
   * Encodes a JSON response body, with gzip if it is long and the client accepts that. It ends with a newline, for
   * people at a terminal.
   */
  async #packed(json: string, request: IncomingMessage) {
    const text = `${json}\n`
    const isGzipped = text.length >= packedBytesMin && this.#packing < packingMax && this.#mayGzip(request)
    if (!isGzipped) return { contentType: jsonType, bytes: text, isGzipped }
    this.#packing++
    return { contentType: jsonType, bytes: await gzipText(text).finally(() => this.#packing--), isGzipped }
  }
}

/** The abort signal of one request. It is created on demand, because most routes never use it. */
class RequestAbortSignal {
  readonly #waits: LongPolls
  readonly #request: IncomingMessage
  #wait: AbortController | null = null
  readonly #abort = () => this.#wait?.abort()

  constructor(waits: LongPolls, request: IncomingMessage) {
    this.#waits = waits
    this.#request = request
  }

  get signal(): AbortSignal {
    if (this.#wait === null) {
      this.#wait = this.#waits.begin()
      if (!this.#request.socket.writable) this.#abort()
      this.#request.socket.on('close', this.#abort)
    }
    return this.#wait.signal
  }

  /** Releases the signal, and aborts any work that the route has left running. */
  end(): void {
    if (this.#wait === null) return
    this.#abort()
    this.#waits.end(this.#wait)
    this.#request.socket.off('close', this.#abort)
  }
}

function refuseStrangers(
  { broker, engine }: NodeAccess,
  { principal, alias, groups, clientHost }: Caller,
  path: string,
  rule: AccessRule | OpenRule,
): void {
  if (
    'open' in rule ||
    broker().gateway(principal, clientHost, { alias, groups }).refusal(rule, clusterResource) === null
  )
    return
  const isOfTenant = engine().security.state.tenants.ofClient({ principal, alias }) !== undefined
  throw new HttpProblem(
    'NOT_ALLOWED',
    `${principal} is not authorised for ${path}`,
    isOfTenant
      ? 'the users of a tenant have no access to the cluster itself'
      : `it needs an ACL that allows ${rule.operation.toUpperCase()} on the cluster`,
  )
}

/**
 * Enforces the `request_percentage` quota, which HTTP shares with the Kafka protocol. A client over its quota is
 * delayed. If the delay would be long, the request is rejected with a time to retry.
 */
async function withinQuota<T>(
  { broker, clock }: NodeAccess,
  { principal, alias, groups, clientHost }: Caller,
  work: () => T | Promise<T>,
): Promise<T> {
  const gateway = broker().gateway(principal, clientHost, { alias, groups })
  const owedMs = gateway.owedMs(['request_percentage'])
  if (owedMs > quotaWaitMsMax) {
    const hint = `try again in ${Math.ceil(owedMs / 1000)} seconds`
    throw new HttpProblem('TOO_MANY', `${principal} has exceeded a quota`, hint)
  }
  if (owedMs > 0) await sleep(clock, owedMs)
  return gateway.timed(work)
}

const seeDocs = 'see docs/http.md'
const failed = problem('FAILED', 'the request failed on the broker', "see the broker's log")
const busy = problem('BUSY', 'too many clients are not reading their responses', 'try again in a moment')

/**
 * A response's extra cost for the rate limiter, in requests. An `EncodedResponse` is the metrics page, which is
 * generated once for all scrapers, so only sending it is charged.
 */
function costOf(given: string | EncodedResponse): number {
  return Math.floor(typeof given === 'string' ? given.length / madeBytes : given.bytes.length / sentBytes)
}

const jsonType = 'application/json; charset=utf-8'

/** Shorter responses are not compressed, since they fit into a packet or two. */
const packedBytesMin = 2_048

class UnsentResponses {
  #bytes = 0

  /**
   * Reserves memory for a response until it is sent or its client disconnects. Returns false if the limit would be
   * exceeded.
   */
  take(bytes: number, response: ServerResponse): boolean {
    const { socket } = response.req
    if (this.#bytes + bytes > withinBudget('ceiling', unsentBytesMax)) return false
    if (socket.destroyed) return true
    this.#bytes += bytes
    const release = () => {
      response.off('close', release)
      socket.off('close', release)
      this.#bytes -= bytes
    }
    // Also listen on the socket: a response queued behind others gets no `close` event when the connection ends.
    response.on('close', release)
    socket.on('close', release)
    return true
  }
}

function refuseMalformed(response: ServerResponse, url: string): void {
  const refusal = problem('BAD_REQUEST', `'${url}' is not a valid url component`, seeDocs)
  write(
    response,
    problemStatus[refusal.code],
    { 'content-type': jsonType },
    JSON.stringify(responseTo(url, refusal).body),
  )
}

/** Writes a response. For HEAD it omits the body, but sends the body's `content-length`. */
function write(response: ServerResponse, status: number, headers: OutgoingHttpHeaders, body: string | Buffer): void {
  response.writeHead(status, { ...headers, 'content-length': Buffer.byteLength(body) })
  response.end(response.req.method === 'HEAD' ? undefined : body)
}

/** The URL's path, truncated for error messages and logs. */
function pathOf(url: string): string {
  return (url.split('?', 1)[0] ?? '').slice(0, 200)
}
