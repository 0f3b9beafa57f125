/**
 * The HTTP listener. It decides which clients may connect, serves the health checks and dispatches all other requests.
 * `net/http-connections.ts` tracks its sockets.
 *
 *     open (health: not ready) → serve (routes, WebSockets) → stop (health: not ready, routes refuse) → close
 *
 * It opens before crash recovery and closes last, so that health checks can report why the node is not ready. A slow
 * client never blocks it: the number of connections, the time for headers and responses, and the requests in flight per
 * connection are all bounded. The routes gather their data independently of the requests of Kafka clients.
 */

import type { IncomingMessage, RequestListener, Server, ServerOptions, ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { systemCode } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import { bind } from '../../platform/sockets/bind.ts'
import { clientContextOn } from '../auth/caller.ts'
import type { AuthenticationLog } from '../logging/authentication-log.ts'
import type { RateLimitedLog } from '../logging/log.ts'
import { connectionBounds, HttpConnections } from '../net/http-connections.ts'
import type { ConsoleMode, HttpWrites } from '../settings/types.ts'
import { isCertifiedAs } from '../tls/advertised-host.ts'
import type { TlsCredentials } from '../tls/credentials.ts'
import { handshakeFault, serverOptions } from '../tls/handshake.ts'
import { hasBody, methods, refuse, refuseRaw, sendJson } from './answer.ts'
import type { App } from './app.ts'
import { certificateOn, type HttpAuthenticator } from './authenticator.ts'
import type { NodeReadiness } from './health.ts'
import { type AllowedHosts, hostOf } from './hosts.ts'
import { catalogIsReadOnly, HttpProblem, isCatalogPath, type Problem, problem } from './problem.ts'
import { isLookup, lookupCost, lookupRate, RequestRateLimiter } from './rate-limiter.ts'
import type { FoundRoute } from './route.ts'
import { type RequestTarget, takeTarget } from './target.ts'
import { asksForFrames, declineUpgrade, type FrameGate } from './upgrades.ts'
import { type WebSocketRoute, WebSocketUpgrader } from './web-sockets.ts'
import { type GuardedRequest, HttpWriteGuard, type Permissions, type WriteKind } from './write-guard.ts'

export interface HttpOptions {
  readonly host: string
  /** 0 selects any free port. */
  readonly port: number
  readonly hosts: AllowedHosts
  readonly health: NodeReadiness
  /** Null for plaintext. */
  readonly tls?: TlsCredentials | null
  readonly clock: Clock
  readonly log: RateLimitedLog
  readonly authenticationLog: AuthenticationLog
  /** `--http-writes`. Defaults to `local`. */
  readonly writePolicy?: HttpWrites | undefined
  /** `--console`. Defaults to `on`. */
  readonly consoleMode?: ConsoleMode | undefined
  /**
   * Finds the routes that change something. Their paths are known before those routes are served, so that a starting
   * node can respond with a retriable error.
   */
  readonly writePaths?: WritePaths
  readonly pages?: Pages
  /** True for the listener of `--metrics-port`, which serves only `/metrics` and the health checks. */
  readonly isForMetrics?: boolean
}

export interface WritePaths {
  /** Finds the write route at a path. Returns null if the request is left to the read routes (`App`). */
  at(method: string, path: string): WritePath | null | Promise<WritePath | null>
  /** Finds the route at a frame's path, which has no leading slash. Frames serve only producers and workers. */
  queueRouteAt(path: string): FoundRoute | null
}

export interface WritePath {
  /** The methods that the path supports, as in the Allow header. */
  readonly allow: string
  /** Null if the path does not support the request's method. */
  readonly found: (FoundRoute & { readonly kind: WriteKind }) | null
}

/**
 * The console's files. They hold no data, so they need no authentication, and a node that is not ready serves them too.
 */
export interface Pages {
  wants(request: IncomingMessage, path: string): boolean
  serve(request: IncomingMessage, response: ServerResponse, path: string): void
  /** Sends an error as plain text for a browser, instead of JSON. */
  explain(response: ServerResponse, refusal: Problem): void
}

/** The routes that change something. They receive only requests that passed `HttpWriteGuard`, and have their own limits. */
export interface Writes {
  serve(request: IncomingMessage, response: ServerResponse, found: FoundRoute): void
  upgrade(request: IncomingMessage, head: Buffer, gate: FrameGate): void
  /** Ends the waiting requests. */
  stop(): void
  /** Ends the waiting requests of users that have been deleted. */
  endLogins(): void
}

const bounds = {
  /** Timeouts for connections that are half-open, slow or idle. */
  headersMsMax: 10_000,
  requestMsMax: 15_000,
  stallMsMax: 30_000,
  keepAliveMs: 65_000,
  /** How often the timeouts above are checked. */
  checkMs: 2_000,
  headerBytesMax: 16 * 1024,
  /**
   * The body size limit for read-only paths. A larger body is rejected for its size at once. For a smaller one, a wrong
   * method is reported first.
   */
  bodyBytesMax: 64 * 1024,
  /** Request rate limits, far above what users and monitoring need, and far below what would affect Kafka clients. */
  health: { perSecond: 200, burst: 200, waitMsMax: 5_000 },
  routes: { perSecond: 100, burst: 200, waitMsMax: 5_000 },
  /** How long responses in flight may take when the node stops. */
  closeMsMax: 1_000,
}

/** Loads `node:http` without an ES import, which would also load Node's whole fetch and WebSocket client. */
const http = process.getBuiltinModule('node:http')

const reading: ReadonlySet<string> = new Set(['GET', 'HEAD'])

export class HttpServer {
  readonly #options: HttpOptions
  readonly #connections: HttpConnections
  readonly #guard: HttpWriteGuard
  #writes: Writes | null = null
  readonly #webSockets: WebSocketUpgrader
  readonly #healthPace: RequestRateLimiter
  /** The rate limiter for everything except health checks and lookups. Routes charge both extra for large responses. */
  readonly pace: RequestRateLimiter
  readonly lookupPace: RequestRateLimiter
  #servers: readonly Server[] = []
  /** Null until the users are loaded, or if the listener has no authentication. */
  #callers: HttpAuthenticator | null = null
  #build: (() => Promise<App>) | null = null
  #app: Promise<App> | null = null

  private constructor(options: HttpOptions) {
    this.#options = options
    this.#connections = new HttpConnections(options, options.tls != null)
    this.#webSockets = new WebSocketUpgrader(options.log)
    this.#guard = new HttpWriteGuard(options.writePolicy ?? 'local', options.hosts, options.consoleMode)
    this.#healthPace = new RequestRateLimiter(bounds.health, options.clock)
    this.pace = new RequestRateLimiter(bounds.routes, options.clock)
    this.lookupPace = new RequestRateLimiter(lookupRate, options.clock)
  }

  /** Throws `LISTEN` if the port cannot be bound. */
  static async open(options: HttpOptions): Promise<HttpServer> {
    const server = new HttpServer(options)
    const { host, port } = options
    const portOption = options.isForMetrics ? 'metrics-port' : 'http-port'
    server.#servers = await bind({ host, port, portOption, server: () => server.#newServer() })
    return server
  }

  get port(): number {
    const [first] = this.#servers
    return (first?.address() as AddressInfo | undefined)?.port ?? 0
  }

  /** The number of open connections, including WebSockets. */
  get connectionCount(): number {
    return this.#connections.count
  }

  /** Starts serving routes in addition to the health checks. `build` is called on the first request for a route. */
  serve(build: () => Promise<App>, callers: HttpAuthenticator | null = null, writes: Writes | null = null): void {
    this.#build = build
    this.#callers = callers
    this.#writes = writes
  }

  /** Exempts a connection from this listener's limits, so that it is not evicted for a new one. */
  admit(socket: Socket): void {
    this.#connections.admit(socket)
  }

  /** Lets clients open WebSockets at a path. The caller must close those sockets when the node stops. */
  webSocket(path: string, route: WebSocketRoute): void {
    this.#webSockets.mount(path, route)
  }

  endLogins(): void {
    this.#writes?.endLogins()
  }

  /** From now on only health checks are served, because the broker behind the routes is closing. */
  stop(): void {
    this.#build = null
    this.#writes?.stop()
    this.#writes = null
  }

  /** Closes the listener. Responses in flight get at most a second to finish. */
  async close(): Promise<void> {
    this.stop()
    const closed = this.#servers.map(server => new Promise<void>(resolve => server.close(() => resolve())))
    this.#connections.closeIdle()
    const timer = this.#options.clock.setTimer(bounds.closeMsMax, () => this.#connections.destroyAll())
    await Promise.all(closed)
    timer.cancel()
    this.#healthPace.close()
    this.pace.close()
    this.lookupPace.close()
  }

  #newServer(): Server {
    const { tls = null } = this.#options
    const options = {
      noDelay: true,
      keepAlive: true,
      headersTimeout: bounds.headersMsMax,
      requestTimeout: bounds.requestMsMax,
      keepAliveTimeout: bounds.keepAliveMs,
      connectionsCheckingInterval: bounds.checkMs,
      maxHeaderSize: bounds.headerBytesMax,
      // Turn off Node's own check. `takeTarget` rejects a missing Host header with an explanation.
      requireHostHeader: false,
    }
    const onRequest = (request: IncomingMessage, response: ServerResponse) => this.#onRequest(request, response)
    const server = tls === null ? http.createServer(options, onRequest) : this.#newTlsServer(options, onRequest, tls)
    server.setTimeout(bounds.stallMsMax)
    server.on(tls === null ? 'connection' : 'secureConnection', (socket: Socket) =>
      this.#connections.add(socket, this.#callers?.areKnown),
    )
    server.on('upgrade', (request, socket, head) => {
      if (request.headers.upgrade?.toLowerCase() === 'websocket') this.#onUpgrade(request, socket, head)
      else if (asksForFrames(request) && this.#options.writePaths !== undefined) {
        socket.on('error', () => socket.destroy())
        this.#connections.whenAnswered(request.socket, () => this.#upgradeToFrames(request, head))
      } else this.#connections.whenAnswered(socket as Socket, () => declineUpgrade(server, request, socket, head))
    })
    // Handle `Expect` here, so that Node sends no `100 Continue` for a body that will be rejected.
    server.on('checkContinue', (request, response) => this.#onRequest(request, response))
    server.on('checkExpectation', (request, response) => this.#onRequest(request, response))
    server.on('connect', (_request, socket) => {
      socket.on('error', () => socket.destroy())
      refuseRaw(socket, notServed('CONNECT'))
    })
    server.on('clientError', (error, socket) => this.#onClientError(error, socket as Socket))
    return server
  }

  /**
   * A client certificate is requested but never required in the handshake, because health checks must work without one.
   */
  #newTlsServer(options: ServerOptions, onRequest: RequestListener, tls: TlsCredentials): Server {
    const clientAuth = tls.settings.clientAuth === 'none' ? 'none' : 'requested'
    const https = process.getBuiltinModule('node:https')
    const server = https.createServer({ ...options, ...serverOptions(tls, clientAuth) }, onRequest)
    tls.keepFresh(server)
    server.on('connection', (socket: Socket) => this.#connections.greet(socket))
    server.prependListener('secureConnection', (socket: Socket) => {
      this.#connections.greeted(socket)
      const verdict = certificateOn(socket, tls.settings)
      // A missing certificate is not audited, because at this port credentials can take its place.
      if ((socket as TLSSocket).getPeerX509Certificate() !== undefined)
        this.#options.authenticationLog.auditCertificate(socket, verdict)
    })
    return server
  }

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    if (!this.#connections.mayAnswer(request, response)) return
    const asked = takeTarget(request)
    const path = pathOf(request)
    const found = 'refusal' in asked ? null : (this.#options.writePaths?.at(request.method ?? '', path) ?? null)
    const dispatch = (write: WritePath | null) => {
      if (write === null || 'refusal' in asked) this.#onRead(request, response, asked)
      else this.#onWrite(request, response, asked, write)
    }
    if (found instanceof Promise) found.then(dispatch, error => this.#notLoaded(request, response, error))
    else dispatch(found)
  }

  #onRead(request: IncomingMessage, response: ServerResponse, asked: ReturnType<typeof takeTarget>): void {
    const isHealth = healthPaths.has(pathOf(request))
    const asksLookup = isLookup(request.url)
    this.#connections.countAsReader(request, asksLookup, this.#callers?.areKnown)
    const pace = isHealth ? this.#healthPace : asksLookup ? this.lookupPace : this.pace
    const go = () => {
      if (request.socket.destroyed) return
      if (asksLookup) pace.charge(lookupCost(pathOf(request)) - 1)
      if ('refusal' in asked) refuse(request, response, asked.refusal)
      else this.#respond(request, response, asked, isHealth)
    }
    const { socket } = request
    const refusal = asksLookup ? tooManyLookups : tooMany
    pace.enter(
      go,
      () => refuse(request, response, refusal),
      socket.remoteAddress,
      () => socket.destroyed,
    )
  }

  /**
   * Dispatches a write request. Accepted writes have their own limits, so only the error response to a rejected one
   * passes through the rate limiter.
   */
  #onWrite(request: IncomingMessage, response: ServerResponse, asked: RequestTarget, write: WritePath): void {
    const refusal = this.#clientRefusal(request, asked) ?? this.#writeRefusal(request, asked, write)
    if (refusal === null) {
      this.#writes?.serve(request, response, write.found as FoundRoute)
      return
    }
    this.#connections.countAsReader(request, false, this.#callers?.areKnown)
    const go = () => {
      const isOptions = request.method === 'OPTIONS' && refusal.code === 'METHOD_NOT_ALLOWED' && !hasBody(request)
      if (isOptions) response.writeHead(204, { allow: write.allow }).end()
      else refuse(request, response, refusal, write.allow)
    }
    this.pace.enter(go, () => refuse(request, response, tooMany), request.socket.remoteAddress)
  }

  #writeRefusal(request: IncomingMessage, asked: RequestTarget, { found, allow }: WritePath): Problem | null {
    if (found === null)
      return problem('METHOD_NOT_ALLOWED', `${request.method} is not served here`, `send one of ${allow}`)
    return this.#kindRefusal(request, asked, found.kind)
  }

  #kindRefusal(request: IncomingMessage, asked: RequestTarget, kind: WriteKind): Problem | null {
    if (!this.#options.health.isReady || this.#writes === null) return this.#notReady(request)
    return this.#guard.refusalOf(this.#guarded(request, asked), kind)
  }

  #upgradeToFrames(request: IncomingMessage, head: Buffer): void {
    const { socket } = request
    const { log, health, writePaths } = this.#options
    const asked = takeTarget(request)
    if ('refusal' in asked) return void refuseRaw(socket, asked.refusal)
    const check = () => this.#clientRefusal(request, asked) ?? this.#kindRefusal(request, asked, 'queue')
    const refusal = check()
    const hadUsers = this.#callers?.areKnown
    const gate: FrameGate = {
      bounds,
      log,
      // The headers and the certificate stay the same, so the verdict changes only with the node's state or its users.
      refusal: () => (health.isReady && this.#writes !== null && this.#callers?.areKnown === hadUsers ? null : check()),
      routeAt: path => writePaths?.queueRouteAt(path) ?? null,
      refuse: (why, send) =>
        this.pace.enter(
          () => send(why),
          () => send(tooMany),
          socket.remoteAddress,
        ),
      onOpen: close => this.#connections.closeWith(socket, close),
    }
    if (refusal === null) this.#writes?.upgrade(request, head, gate)
    else gate.refuse(refusal, why => refuseRaw(socket, why))
  }

  #guarded(request: IncomingMessage, { host }: RequestTarget): GuardedRequest {
    return { request, host, isAuthenticated: this.#callers?.areAuthenticated === true }
  }

  #respond(request: IncomingMessage, response: ServerResponse, asked: RequestTarget, isHealth: boolean): void {
    const pages = this.#options.consoleMode === 'off' ? undefined : this.#options.pages
    const refusal = this.#refusalOf(request, asked)
    const isOfClient = refusal?.code === 'FOREIGN_HOST' || refusal?.code === 'LOGIN_REQUIRED'
    const isPageRefused = isOfClient && pathOf(request) === '/' && pages?.wants(request, '/')
    if (isPageRefused) pages?.explain(response, refusal)
    else if (refusal !== null) refuse(request, response, refusal)
    else if (request.method === 'OPTIONS') response.writeHead(204, { allow: methods }).end()
    else if (isHealth) this.#answerHealth(request, response)
    else if (pages?.wants(request, pathOf(request))) pages.serve(request, response, pathOf(request))
    else this.#route(request, response, () => this.#guard.permissionsOf(this.#guarded(request, asked)))
  }

  /** Responds to a health check, without depending on anything that could fail or would have to be loaded. */
  #answerHealth(request: IncomingMessage, response: ServerResponse): void {
    if (pathOf(request) === '/livez') {
      sendJson(request, response, 200, { status: 'alive' })
      return
    }
    const { health } = this.#options
    const verdict = pathOf(request) === '/readyz' ? health.verdict() : health.replicasVerdict()
    const status = verdict.status === 'ready' ? 200 : 503
    this.#mayHearWhy(request).then(mayHear => sendJson(request, response, status, mayHear ? verdict : inCodes(verdict)))
  }

  /**
   * Whether the client may see the messages of health problems without credentials. Until the users are loaded, a TLS
   * client needs a certificate for that.
   */
  #isOpenTo(request: IncomingMessage): boolean {
    const { tls = null } = this.#options
    return (
      this.#callers?.isOpenTo(request) ??
      (tls === null || certificateOn(request.socket, tls.settings).identity !== null)
    )
  }

  /**
   * Whether the client may see the messages of health problems. Other clients get only their codes, and so do tenants,
   * because a message may name any topic. Never rejects.
   */
  async #mayHearWhy(request: IncomingMessage): Promise<boolean> {
    if (this.#isOpenTo(request)) return true
    if (!this.#callers?.areKnown || request.headers.authorization === undefined) return false
    return this.#callers.of(request).then(
      caller => this.#callers?.tenantOf(caller) === null,
      () => false,
    )
  }

  /**
   * Whether the Host header is allowed. That includes names in the node's TLS certificate: the operator owns them, so
   * DNS rebinding cannot use them.
   */
  #allowsHost({ socket }: IncomingMessage, host: string | undefined): boolean {
    return this.#options.hosts.allows(host) || isCertifiedAs(socket, hostOf(host ?? '') ?? '')
  }

  #clientRefusal(request: IncomingMessage, asked: RequestTarget): Problem | null {
    if (!this.#allowsHost(request, asked.host)) return foreignHost(asked.host ?? '')
    // Serve the console's files to any origin. They hold no data, and must load behind any proxy so that the console
    // can display the origin error.
    const isAllowed =
      this.#guard.allowsPage(this.#guarded(request, asked)) || this.#options.pages?.wants(request, pathOf(request))
    if (!isAllowed) return foreignOrigin(request.headers.origin ?? '')
    const uncertified = healthPaths.has(pathOf(request)) ? null : this.#callers?.certificateRefusal(request)
    // A starting node has not loaded its users yet, and this client may be one of them. So report "not ready" instead
    // of the certificate error.
    if (uncertified) return this.#options.health.isReady ? uncertified : this.#notReady(request)
    return null
  }

  #refusalOf(request: IncomingMessage, asked: RequestTarget): Problem | null {
    const refusal = this.#clientRefusal(request, asked)
    if (refusal !== null) return refusal
    const path = pathOf(request)
    if (this.#options.isForMetrics && path !== '/metrics' && !healthPaths.has(path)) return onlyMetrics
    const { method = '', headers } = request
    if (isCatalogPath(path) && !reading.has(method) && method !== 'OPTIONS') return catalogIsReadOnly(path)
    if (Number(headers['content-length'] ?? 0) > bounds.bodyBytesMax) {
      return problem(
        'BODY_TOO_LARGE',
        `the body is longer than ${bounds.bodyBytesMax} bytes`,
        'this path accepts no body',
      )
    }
    if (!reading.has(method) && method !== 'OPTIONS') {
      return notServed(method)
    }
    if (hasBody(request)) {
      return problem('BODY_TOO_LARGE', 'this path accepts no body', 'send the request without one')
    }
    return this.#webSockets.has(path) && method !== 'OPTIONS' ? onlyWebSockets : null
  }

  #notReady(request: IncomingMessage): Problem {
    const isOpen = this.#isOpenTo(request)
    const why = this.#options.health.reasons.map(({ code, message }) => (isOpen ? message : code)).join('; ')
    return problem('NOT_READY', why === '' ? 'the node is starting' : why, 'poll /readyz until the node is ready')
  }

  #route(request: IncomingMessage, response: ServerResponse, permissions: () => Permissions): void {
    if (!this.#options.health.isReady || this.#build === null) {
      refuse(request, response, this.#notReady(request))
      return
    }
    this.#app ??= this.#build()
    this.#app.then(
      app => app(request, response, permissions),
      error => {
        this.#app = null
        this.#notLoaded(request, response, error)
      },
    )
  }

  /** Reports that the routes' code failed to load, as happens when the program is upgraded while it runs. */
  #notLoaded(request: IncomingMessage, response: ServerResponse, error: unknown): void {
    const what = 'the routes of HTTP could not be loaded; if the program was replaced since it started, restart it'
    this.#options.log.error('http', { cause: String(error) }, what)
    refuse(request, response, problem('FAILED', 'the request failed on the broker', "see the broker's log"))
  }

  #onUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    socket.on('error', () => socket.destroy())
    const asked = takeTarget(request)
    if ('refusal' in asked) {
      refuseRaw(socket, asked.refusal)
      return
    }
    const refusal = this.#upgradeRefusal(request, asked)
    if (refusal !== null) {
      refuseRaw(socket, refusal)
      return
    }
    this.#connections.countAsWebSocket(socket as Socket)
    const refusals = this.#guard.webSocketRefusalsOf(this.#guarded(request, asked))
    const visitor = this.#callers?.visitor(request) ?? Promise.resolve(clientContextOn(request.socket, null))
    visitor.then(
      visitor => this.#webSockets.open(pathOf(request), request, socket, head, { visitor, refusals }),
      error => {
        if (error instanceof HttpProblem) refuseRaw(socket, error.problem)
        else socket.destroy()
      },
    )
  }

  #upgradeRefusal(request: IncomingMessage, { host }: RequestTarget): Problem | null {
    const { hosts, health } = this.#options
    const { origin } = request.headers
    if (!this.#allowsHost(request, host)) return foreignHost(host ?? '')
    if (!hosts.allowsPage(origin, host)) return foreignOrigin(origin ?? '')
    if (request.method !== 'GET') return notServed(request.method ?? '')
    if (!health.isReady) return this.#notReady(request)
    const uncertified = this.#callers?.certificateRefusal(request)
    if (uncertified) return uncertified
    return (
      this.#webSockets.refusalOf(pathOf(request)) ?? (this.#connections.isAtWebSocketLimit ? tooManyWebSockets : null)
    )
  }

  /** Handles input that is not HTTP, is too long or arrives too slowly. */
  #onClientError(error: Error, socket: Socket): void {
    const code = systemCode(error) ?? (error as NodeJS.ErrnoException).code
    if (code?.startsWith('ERR_SSL') || code?.startsWith('ERR_TLS')) {
      const { kind, why } = handshakeFault(error)
      if (why !== null) this.#options.log.warn(kind, {}, `rejected a connection: ${why}`)
      return void socket.destroy()
    }
    if (!socket.writable || code === 'ECONNRESET') return void socket.destroy()
    if (code === 'HPE_HEADER_OVERFLOW') {
      refuseRaw(socket, problem('HEADERS_TOO_LARGE', 'the headers are too long', 'send at most 16 KiB of them'))
    } else if (code === 'ERR_HTTP_REQUEST_TIMEOUT') {
      refuseRaw(socket, problem('TOO_SLOW', 'the request did not arrive in time', 'send it within ten seconds'))
    } else if (code === 'HPE_INVALID_METHOD' && isRequest(error)) {
      refuseRaw(socket, problem('UNKNOWN_METHOD', 'HTTP has no such method', 'see docs/http.md'))
    } else {
      refuseRaw(socket, problem('BAD_REQUEST', 'this is not an HTTP/1.1 request', 'Kafka clients connect to --port'))
    }
  }
}

/** Reduces a health report to its codes, which reveal no node names, disk paths or other nodes. */
function inCodes({ status, reasons = [], warnings = [] }: ReturnType<NodeReadiness['verdict']>) {
  const codesOf = (all: typeof reasons) => all.map(({ code }) => ({ code }))
  return {
    status,
    ...(reasons.length > 0 && { reasons: codesOf(reasons) }),
    ...(warnings.length > 0 && { warnings: codesOf(warnings) }),
  }
}

export const healthPaths: ReadonlySet<string> = new Set(['/livez', '/readyz', '/readyz/replicas'])

const tooMany = problem(
  'TOO_MANY',
  'too many requests are waiting',
  'send fewer requests; /metrics changes every two seconds',
)

const tooManyLookups = problem('TOO_MANY', 'too many requests are waiting', 'try again in a moment')

const tooManyWebSockets = problem(
  'BUSY',
  `there are ${connectionBounds.webSocketsMax} WebSockets`,
  'close one, or try again in a moment',
)

const onlyMetrics = problem(
  'UNKNOWN_PATH',
  'this port serves only metrics and health checks',
  `ask for /metrics, ${[...healthPaths].join(', ')}`,
)

const onlyWebSockets = problem('UPGRADE_REQUIRED', 'this path is a WebSocket', 'connect with ws:// instead of http://')

const namesHint = 'use localhost or an IP address, or start the node with --http-names'

function foreignHost(host: string): Problem {
  return problem('FOREIGN_HOST', `this node does not accept the host name ${shown(host)}`, namesHint)
}

function foreignOrigin(origin: string): Problem {
  const hint = 'serve the page from localhost, or name its host in --http-names'
  return problem('FOREIGN_ORIGIN', `a web page from ${shown(origin)} may not use this node`, hint)
}

function notServed(method: string): Problem {
  return problem('METHOD_NOT_ALLOWED', `${method} is not served here`, `this path is read-only: ${methods}`)
}

/** Quotes a header value for an error message, truncated. */
function shown(header: string): string {
  return `'${header.slice(0, 100)}'`
}

function pathOf({ url = '' }: IncomingMessage): string {
  return url.split('?', 1)[0] as string
}

/**
 * For input whose first word the HTTP parser rejected: true if it is a request line with an unknown method, and false
 * if it is not HTTP at all.
 */
function isRequest(error: Error): boolean {
  const { rawPacket } = error as { rawPacket?: Buffer }
  return /^[A-Z]+ \S+ HTTP\/1\.[01]\r?\n/.test(rawPacket?.toString('latin1', 0, 1024) ?? '')
}
