/**
 * The HTTP door: its sockets, who may come in, health, and the way to everything else.
 *
 *     open (health answers: not ready) → serve (routes, WebSockets) → stop (health: not ready, routes refuse) → close
 *
 * It opens before the node is recovered and closes last, so that whoever asks meanwhile hears why the node is not ready.
 * Nothing here waits for a client: connections, header and answer times, and requests in flight on one connection are
 * bounded, and what the routes tell is gathered apart from the requests that are served to Kafka clients.
 */
import type { IncomingMessage, RequestListener, Server, ServerOptions, ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { systemCode } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import { plainHost } from '../../platform/sockets/address.ts'
import { bind } from '../../platform/sockets/bind.ts'
import { visitorOn } from '../auth/caller.ts'
import type { LoginLog } from '../logging/authentication-log.ts'
import type { RateLimitedLog } from '../logging/log.ts'
import { Guests } from '../net/unauthenticated.ts'
import type { ConsoleMode, HttpWrites } from '../settings/types.ts'
import { isCertifiedAs } from '../tls/advertised-host.ts'
import type { TlsCredentials } from '../tls/credentials.ts'
import { handshakeFault, serverOptions } from '../tls/handshake.ts'
import { answer, hasBody, methods, refuse, refuseRaw } from './answer.ts'
import type { App } from './app.ts'
import { type Callers, certificateOn } from './callers.ts'
import type { Health } from './health.ts'
import { type AllowedHosts, hostOf } from './hosts.ts'
import { Pace } from './pace.ts'
import { passOver } from './passed-over.ts'
import { HttpProblem, type Problem, problem } from './problem.ts'
import type { FoundRoute } from './route.ts'
import { type Asked, takeTarget } from './target.ts'
import { type WebSocketRoute, WebSockets } from './web-sockets.ts'
import { type GuardedRequest, type Permissions, WriteGuard, type WriteKind } from './write-guard.ts'

export interface HttpOptions {
  readonly host: string
  /** 0 for a free one. */
  readonly port: number
  readonly hosts: AllowedHosts
  readonly health: Health
  /** Null: in clear text. */
  readonly tls?: TlsCredentials | null
  readonly clock: Clock
  readonly log: RateLimitedLog
  readonly loginLog: LoginLog
  /** `--http-writes`; `local` when left out. */
  readonly writePolicy?: HttpWrites | undefined
  /** `--console`; `on` when left out. */
  readonly consoleMode?: ConsoleMode | undefined
  /** The paths that `Writes` will serve. They are known before, so that a starting node asks their clients to retry. */
  readonly writePaths?: WritePaths
  readonly pages?: Pages
  /** The port of `--metrics-port`: it has no paths but `/metrics` and the health checks. */
  readonly isForMetrics?: boolean
}

export interface WritePaths {
  /** Null for a request that `App` answers. */
  at(method: string, path: string): WritePath | null | Promise<WritePath | null>
}

export interface WritePath {
  /** The methods that the path has. */
  readonly allow: string
  /** Null if the request's method is not one of them. */
  readonly found: (FoundRoute & { readonly kind: WriteKind }) | null
}

/** The console's files. They hold no data, so they need no login, and a node that is not ready serves them too. */
export interface Pages {
  wants(request: IncomingMessage, path: string): boolean
  serve(request: IncomingMessage, response: ServerResponse, path: string): void
  /** In words for a person, not as JSON. */
  explain(response: ServerResponse, refusal: Problem): void
}

/** The routes that change something. They get only requests that `WriteGuard` has let pass, and have limits of their own. */
export interface Writes {
  serve(request: IncomingMessage, response: ServerResponse, found: FoundRoute): void
  /** Ends the requests that wait. */
  stop(): void
  /** Ends the waiting requests of users that have been deleted. */
  endLogins(): void
}

const bounds = {
  connectionsMax: 256,
  /** Beside those: they stay for long, and must not take the places of whoever asks whether the broker is well. */
  webSocketsMax: 256,
  /** The same for a connection that is half-open, slow or asks for nothing. */
  headersMsMax: 10_000,
  requestMsMax: 15_000,
  stallMsMax: 30_000,
  keepAliveMs: 65_000,
  /** How often the times above are looked at. */
  checkMs: 2_000,
  headerBytesMax: 16 * 1024,
  /** On paths that read no body; of a short one the method is what is wrong. */
  bodyBytesMax: 64 * 1024,
  /** Nobody pipelines; the answers of a thousand would fill the memory. */
  inFlightMax: 4,
  /** Far more than people and monitors ask, and far less than would be felt by Kafka clients. */
  health: { perSecond: 200, burst: 200, waitMsMax: 5_000 },
  routes: { perSecond: 100, burst: 200, waitMsMax: 5_000 },
  /** How long answers under way may take when the node stops. */
  closeMsMax: 1_000,
}

/** Imported as a module, Node would load its whole fetch and WebSocket client for the names that this module exports too. */
const http = process.getBuiltinModule('node:http')

const reading: ReadonlySet<string> = new Set(['GET', 'HEAD'])

export class HttpServer {
  readonly #options: HttpOptions
  readonly #sockets = new Set<Socket>()
  /** Those that are neither WebSockets nor admitted; whoever was answered last is the last. */
  readonly #plain = new Set<Socket>()
  /** Of producers and workers, which count against the limits of the Kafka port instead. */
  readonly #admitted = new Set<Socket>()
  readonly #guard: WriteGuard
  #writes: Writes | null = null
  readonly #inFlight = new WeakMap<Socket, number>()
  /** What begins on a connection once it has nothing in flight. */
  readonly #next = new WeakMap<Socket, () => void>()
  readonly #webSockets: WebSockets
  readonly #healthPace: Pace
  /** Of everything but health. Whoever answers at length charges it for that. */
  readonly pace: Pace
  #servers: readonly Server[] = []
  /** Amid their TLS handshake, by their own address. */
  readonly #greeting = new Map<string, Socket>()
  readonly #guests = new Guests(bounds.connectionsMax)
  /** Null until it is known who the users are, or where there are none. */
  #callers: Callers | null = null
  #build: (() => Promise<App>) | null = null
  #app: Promise<App> | null = null

  private constructor(options: HttpOptions) {
    this.#options = options
    this.#webSockets = new WebSockets(options.log)
    this.#guard = new WriteGuard(options.writePolicy ?? 'local', options.hosts, options.consoleMode)
    this.#healthPace = new Pace(bounds.health, options.clock)
    this.pace = new Pace(bounds.routes, options.clock)
  }

  /** Throws `LISTEN` when the port cannot be had. */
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

  /** Open connections, WebSockets among them. */
  get connectionCount(): number {
    return this.#sockets.size
  }

  /** From now on there is more than health; `build` is called when it is first asked for. */
  serve(build: () => Promise<App>, callers: Callers | null = null, writes: Writes | null = null): void {
    this.#build = build
    this.#callers = callers
    this.#writes = writes
  }

  /** The connection no longer counts against `connectionsMax`, and is not closed to make room for another. */
  admit(socket: Socket): void {
    if (this.#plain.delete(socket)) this.#admitted.add(socket)
  }

  /** Lets clients open WebSockets at a path. Whoever mounts it closes its sockets when the node stops. */
  webSocket(path: string, route: WebSocketRoute): void {
    this.#webSockets.mount(path, route)
  }

  endLogins(): void {
    this.#writes?.endLogins()
  }

  /** Only health is answered any more: what the routes would tell of is being closed. */
  stop(): void {
    this.#build = null
    this.#writes?.stop()
    this.#writes = null
  }

  /** Lets answers under way go out, for a second at most. */
  async close(): Promise<void> {
    this.stop()
    const closed = this.#servers.map(server => new Promise<void>(resolve => server.close(() => resolve())))
    // Idle ones, those that dawdle, and WebSockets that their owner has left.
    for (const socket of this.#sockets) if ((this.#inFlight.get(socket) ?? 0) === 0) socket.destroy()
    const timer = this.#options.clock.setTimer(bounds.closeMsMax, () => {
      for (const socket of [...this.#sockets, ...this.#greeting.values()]) socket.destroy()
    })
    await Promise.all(closed)
    timer.cancel()
    this.#healthPace.close()
    this.pace.close()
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
      // Missing, it is refused in words.
      requireHostHeader: false,
    }
    const onRequest = (request: IncomingMessage, response: ServerResponse) => this.#onRequest(request, response)
    const server = tls === null ? http.createServer(options, onRequest) : this.#newTlsServer(options, onRequest, tls)
    server.setTimeout(bounds.stallMsMax)
    server.on(tls === null ? 'connection' : 'secureConnection', (socket: Socket) => this.#onConnection(socket))
    server.on('upgrade', (request, socket, head) => {
      if (request.headers.upgrade?.toLowerCase() === 'websocket') this.#onUpgrade(request, socket, head)
      else this.#whenAnswered(socket as Socket, () => passOver(server, request, socket, head))
    })
    // Nobody is asked for a body that is not wanted.
    server.on('checkContinue', (request, response) => this.#onRequest(request, response))
    server.on('checkExpectation', (request, response) => this.#onRequest(request, response))
    server.on('connect', (_request, socket) => {
      socket.on('error', () => socket.destroy())
      refuseRaw(socket, notServed('CONNECT'))
    })
    server.on('clientError', (error, socket) => this.#onClientError(error, socket as Socket))
    return server
  }

  /** Health is told to everybody, so that nobody is turned away for want of a certificate. */
  #newTlsServer(options: ServerOptions, onRequest: RequestListener, tls: TlsCredentials): Server {
    const clientAuth = tls.settings.clientAuth === 'none' ? 'none' : 'requested'
    const https = process.getBuiltinModule('node:https')
    const server = https.createServer({ ...options, ...serverOptions(tls, clientAuth) }, onRequest)
    tls.keepFresh(server)
    server.on('connection', (socket: Socket) => this.#greet(socket))
    server.prependListener('secureConnection', (socket: Socket) => {
      this.#greeting.delete(clientOf(socket))
      certificateOn(socket, tls.settings)
    })
    return server
  }

  /** Who says nothing makes room for others here, too. */
  #greet(socket: Socket): void {
    const client = clientOf(socket)
    const greeting = this.#greeting
    const guest = {
      get isGuest() {
        return greeting.get(client) === socket
      },
      destroy: () => socket.destroy(),
    }
    const address = socket.remoteAddress ?? ''
    greeting.set(client, socket)
    socket.on('close', () => {
      if (guest.isGuest) greeting.delete(client)
      this.#guests.leave(guest, address)
    })
    const crowded = this.#guests.enter(guest, address, this.#options.clock.monotonicMs())
    if (crowded !== null) this.#options.log.warn('guests', { client: plainHost(crowded) }, tooManyGreeting)
  }

  /**
   * At the bound whoever was answered longest ago makes room: those that never ask anything must not keep away whoever asks
   * whether the broker is well.
   */
  #onConnection(socket: Socket): void {
    // It comes a second time where an offer to upgrade was passed over.
    if (this.#sockets.has(socket)) return
    const [oldest] = this.#plain
    if (oldest !== undefined && this.#plain.size >= bounds.connectionsMax) {
      const { log, loginLog } = this.#options
      const what = `closed a connection: the limit of ${bounds.connectionsMax} connections is reached`
      if (this.#callers?.areKnown) loginLog.closed(plainHost(oldest.remoteAddress ?? ''), what)
      else log.warn('too many', {}, what)
      oldest.destroy()
      this.#forget(oldest)
    }
    this.#sockets.add(socket)
    this.#plain.add(socket)
    socket.on('close', () => this.#forget(socket))
  }

  #forget(socket: Socket): void {
    this.#sockets.delete(socket)
    this.#plain.delete(socket)
    this.#admitted.delete(socket)
  }

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    if (!this.#mayAnswer(request, response)) return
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
    const pace = isHealth ? this.#healthPace : this.pace
    const go = () => {
      // Its client may be gone by now.
      if (request.socket.destroyed) return
      if ('refusal' in asked) refuse(request, response, asked.refusal)
      else this.#answer(request, response, asked, isHealth)
    }
    pace.enter(go, () => refuse(request, response, tooMany), request.socket.remoteAddress)
  }

  /** Only what is refused here is paced. */
  #onWrite(request: IncomingMessage, response: ServerResponse, asked: Asked, write: WritePath): void {
    const refusal = this.#clientRefusal(request, asked) ?? this.#writeRefusal(request, asked, write)
    if (refusal === null) {
      this.#writes?.serve(request, response, write.found as FoundRoute)
      return
    }
    const go = () => {
      const isOptions = request.method === 'OPTIONS' && refusal.code === 'METHOD_NOT_ALLOWED' && !hasBody(request)
      if (isOptions) response.writeHead(204, { allow: write.allow }).end()
      else refuse(request, response, refusal, write.allow)
    }
    this.pace.enter(go, () => refuse(request, response, tooMany), request.socket.remoteAddress)
  }

  #writeRefusal(request: IncomingMessage, asked: Asked, { found, allow }: WritePath): Problem | null {
    if (found === null)
      return problem('METHOD_NOT_ALLOWED', `${request.method} is not served here`, `send one of ${allow}`)
    if (!this.#options.health.isReady || this.#writes === null) return this.#notReady(request)
    return this.#guard.refusalOf(this.#guarded(request, asked), found.kind)
  }

  #guarded(request: IncomingMessage, { host }: Asked): GuardedRequest {
    return { request, host, isAuthenticated: this.#callers?.areAuthenticated === true }
  }

  #answer(request: IncomingMessage, response: ServerResponse, asked: Asked, isHealth: boolean): void {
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

  /** Answered without anything that could fail or would have to be loaded. */
  #answerHealth(request: IncomingMessage, response: ServerResponse): void {
    if (pathOf(request) === '/livez') {
      answer(request, response, 200, { status: 'alive' })
      return
    }
    const { health } = this.#options
    const verdict = pathOf(request) === '/readyz' ? health.verdict() : health.replicasVerdict()
    const status = verdict.status === 'ready' ? 200 : 503
    this.#mayHearWhy(request).then(mayHear => answer(request, response, status, mayHear ? verdict : inCodes(verdict)))
  }

  /** Whether the client is told reasons in words without a login. Until the users are known, TLS means that it needs a certificate. */
  #isOpenTo(request: IncomingMessage): boolean {
    const { tls = null } = this.#options
    return (
      this.#callers?.isOpenTo(request) ??
      (tls === null || certificateOn(request.socket, tls.settings).identity !== null)
    )
  }

  /** Clients that have not authenticated are told codes only. Never rejects. */
  async #mayHearWhy(request: IncomingMessage): Promise<boolean> {
    if (this.#isOpenTo(request)) return true
    if (!this.#callers?.areKnown || request.headers.authorization === undefined) return false
    return this.#callers.of(request).then(
      () => true,
      () => false,
    )
  }

  /** Whoever asks on and on without reading the answers is disconnected. */
  #mayAnswer(request: IncomingMessage, response: ServerResponse): boolean {
    const { socket } = request
    const count = (this.#inFlight.get(socket) ?? 0) + 1
    this.#inFlight.set(socket, count)
    response.on('close', () => {
      this.#inFlight.set(socket, (this.#inFlight.get(socket) ?? 1) - 1)
      const next = this.#next.get(socket)
      if (next !== undefined) this.#whenAnswered(socket, next)
    })
    response.on('finish', () => {
      if (this.#plain.delete(socket)) this.#plain.add(socket)
    })
    if (count > bounds.inFlightMax) socket.destroy()
    return !socket.destroyed
  }

  #whenAnswered(socket: Socket, next: () => void): void {
    if ((this.#inFlight.get(socket) ?? 0) > 0) return void this.#next.set(socket, next)
    this.#next.delete(socket)
    next()
  }

  /** A name in the node's certificate is the operator's own, so DNS rebinding cannot use it. */
  #allowsHost({ socket }: IncomingMessage, host: string | undefined): boolean {
    return this.#options.hosts.allows(host) || isCertifiedAs(socket, hostOf(host ?? '') ?? '')
  }

  #clientRefusal(request: IncomingMessage, asked: Asked): Problem | null {
    if (!this.#allowsHost(request, asked.host)) return foreignHost(asked.host ?? '')
    // The console's scripts hold no data, and must load behind any proxy, so that the console can show what is refused.
    const isAllowed =
      this.#guard.allowsPage(this.#guarded(request, asked)) || this.#options.pages?.wants(request, pathOf(request))
    if (!isAllowed) return foreignOrigin(request.headers.origin ?? '')
    const uncertified = healthPaths.has(pathOf(request)) ? null : this.#callers?.certificateRefusal(request)
    // A node that is starting has not read its users yet, and one of them may be this client.
    if (uncertified) return this.#options.health.isReady ? uncertified : this.#notReady(request)
    return null
  }

  #refusalOf(request: IncomingMessage, asked: Asked): Problem | null {
    const refusal = this.#clientRefusal(request, asked)
    if (refusal !== null) return refusal
    const path = pathOf(request)
    if (this.#options.isForMetrics && path !== '/metrics' && !healthPaths.has(path)) return onlyMetrics
    const { method = '', headers } = request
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

  /** As after an update under a running program. */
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
    this.#plain.delete(socket as Socket)
    this.#admitted.delete(socket as Socket)
    const refusals = this.#guard.webSocketRefusalsOf(this.#guarded(request, asked))
    const visitor = this.#callers?.visitor(request) ?? Promise.resolve(visitorOn(request.socket, null))
    visitor.then(
      visitor => this.#webSockets.open(pathOf(request), request, socket, head, { visitor, refusals }),
      error => {
        if (error instanceof HttpProblem) refuseRaw(socket, error.problem)
        else socket.destroy()
      },
    )
  }

  #upgradeRefusal(request: IncomingMessage, { host }: Asked): Problem | null {
    const { hosts, health } = this.#options
    const { origin } = request.headers
    if (!this.#allowsHost(request, host)) return foreignHost(host ?? '')
    if (!hosts.allowsPage(origin, host)) return foreignOrigin(origin ?? '')
    if (request.method !== 'GET') return notServed(request.method ?? '')
    if (!health.isReady) return this.#notReady(request)
    const uncertified = this.#callers?.certificateRefusal(request)
    if (uncertified) return uncertified
    const isFull = this.#sockets.size - this.#plain.size - this.#admitted.size >= bounds.webSocketsMax
    return this.#webSockets.refusalOf(pathOf(request)) ?? (isFull ? tooManyWebSockets : null)
  }

  /** What is no HTTP, too long, or did not come in time. */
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

/** Nothing of what the node is called, where its disk is, or which others there are. */
function inCodes({ status, reasons = [], warnings = [] }: ReturnType<Health['verdict']>) {
  const codesOf = (all: typeof reasons) => all.map(({ code }) => ({ code }))
  return {
    status,
    ...(reasons.length > 0 && { reasons: codesOf(reasons) }),
    ...(warnings.length > 0 && { warnings: codesOf(warnings) }),
  }
}

const tooManyGreeting = 'closed a connection: too many TLS handshakes are in progress, most of them from this address'

const clientOf = ({ remoteAddress = '', remotePort = 0 }: Socket) => `${remoteAddress} ${remotePort}`

export const healthPaths: ReadonlySet<string> = new Set(['/livez', '/readyz', '/readyz/replicas'])

const tooMany = problem(
  'TOO_MANY',
  'too many requests are waiting',
  'send fewer requests; /metrics changes every two seconds',
)

const tooManyWebSockets = problem(
  'BUSY',
  `there are ${bounds.webSocketsMax} WebSockets`,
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

/** As much of a header as is told to its sender. */
function shown(header: string): string {
  return `'${header.slice(0, 100)}'`
}

function pathOf({ url = '' }: IncomingMessage): string {
  return url.split('?', 1)[0] as string
}

/** Of what the parser gave up at its first word: a line of HTTP, or something else altogether. */
function isRequest(error: Error): boolean {
  const { rawPacket } = error as { rawPacket?: Buffer }
  return /^[A-Z]+ \S+ HTTP\/1\.[01]\r?\n/.test(rawPacket?.toString('latin1', 0, 1024) ?? '')
}
