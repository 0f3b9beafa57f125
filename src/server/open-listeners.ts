/**
 * The startup phases that open the client ports. HTTP opens first, so that it can report progress. Kafka and the text
 * protocol open last.
 */

import { asError } from '../base/errors.ts'
import { isFatal } from '../base/faults.ts'
import { nodeClock } from '../platform/clock.ts'
import { type Address, addressText } from '../platform/sockets/address.ts'
import { isAddressInUse } from '../platform/sockets/bind.ts'
import type { ThreadSend } from '../platform/sockets/thread-writes.ts'
import { version } from '../platform/version.ts'
import type { Authenticator } from '../security/authentication.ts'
import type { EngineAndBroker } from './backend.ts'
import { HttpAuthenticator } from './http/authenticator.ts'
import { consolePages } from './http/console/pages.ts'
import { AllowedHosts } from './http/hosts.ts'
import { EventLoopDelay } from './http/loop-delay.ts'
import { loadCatalog, loadRegistry, RouteFinder } from './http/routes/finder.ts'
import { HttpServer } from './http/server.ts'
import { HttpAuditLog } from './http/writes/audit-log.ts'
import { HttpWriteService } from './http/writes/service.ts'
import { recoveryOnly } from './kafka/dispatch.ts'
import { KafkaListeners } from './kafka/listeners.ts'
import { type Logger, RateLimitedLog } from './logging/log.ts'
import { defaultLimits } from './net/connection-limits.ts'
import { LongPolls } from './net/long-polls.ts'
import type { NodeTls } from './open-tls.ts'
import { ownAddress } from './settings/cluster-settings.ts'
import type { ListenerPort, Settings } from './settings/types.ts'
import type { Startup } from './startup.ts'
import { TextServer } from './text/server.ts'

/** How long requests in flight may take when the node stops. */
const graceMsMax = 10_000

/** The listeners' addresses, with the configured host. Null for a disabled listener. */
export interface ListenerEndpoints {
  readonly kafka: Address
  readonly text: Address | null
  readonly http: Address | null
  /** Undefined without `--metrics-port`. */
  readonly metrics?: Address
  /** Kafka's listeners besides the first, by name. */
  readonly more: ReadonlyMap<string, Address>
}

export interface Listeners extends HttpPorts {
  readonly endpoints: ListenerEndpoints
  readonly kafka: KafkaListeners
  readonly text: TextServer | null
  /** Starts serving clients. A cluster node calls it once it has registered. */
  readonly admit: () => Promise<unknown>
  /** Closes ports and connections without waiting for requests. */
  readonly abandon: () => Promise<unknown>
}

export interface ListenerDeps extends HttpPorts {
  readonly tls: NodeTls
  /** The listeners look up the backend's engine and broker for each request, because `Server.swap` replaces them. */
  readonly backend: EngineAndBroker
  readonly authenticator: Authenticator
  readonly threadSend: () => ThreadSend | null
  /**
   * Called when the listeners close. Returns false if waiting for requests in flight would only delay their clients'
   * retries.
   */
  readonly canFinishRequests: () => boolean
  /** Called as soon as the Kafka listeners are bound. */
  readonly onKafka: (kafka: KafkaListeners) => void
}

/** Null for a port that is disabled. */
export interface HttpPorts {
  readonly http: HttpServer | null
  readonly metrics: HttpServer | null
}

/** Opens the HTTP and metrics ports. They serve only health checks until `openListeners`. */
export async function openHttp(startup: Startup, tls: NodeTls): Promise<HttpPorts> {
  const { settings, log, authenticationLog, health, opened } = startup
  const { host, advertise, cluster, httpNames } = settings
  const consoleHost = settings.broker.settings.singleSignOn?.consoleUrl.hostname
  const own = [host, consoleHost, advertise?.host, cluster === null ? undefined : ownAddress(cluster).host]
  const httpLog = new RateLimitedLog(log.child({ component: 'http' }), nodeClock)
  const hosts = new AllowedHosts([...own.filter(name => name !== undefined), ...httpNames])
  const shared = { host, hosts, health, tls: tls.main, clock: nodeClock, log: httpLog, authenticationLog }
  // Open the metrics port first, so that it wins if it is set to the default HTTP port.
  const metrics = await openOptional(settings.metricsPort ?? null, log, port =>
    HttpServer.open({ ...shared, port, isForMetrics: true }),
  )
  if (metrics !== null) opened.defer(() => metrics.close())
  const http = await openOptional(settings.httpPort, log, port =>
    HttpServer.open({
      ...shared,
      port,
      writePolicy: settings.httpWrites,
      consoleMode: settings.console,
      writePaths: routesFor(settings),
      pages: consolePages(httpLog),
    }),
  )
  if (http !== null) opened.defer(() => http.close())
  return { http, metrics }
}

export async function openListeners(startup: Startup, deps: ListenerDeps): Promise<Listeners> {
  const { settings, host, log, authenticationLog, onFatal, opened } = startup
  const { http, metrics, tls, backend, authenticator, threadSend } = deps
  const broker = () => backend.broker
  const graceMs = () => (deps.canFinishRequests() ? graceMsMax : 0)
  // A node of a cluster first has to learn the current metadata, or it would tell clients that their topics are gone.
  const opensLater = settings.cluster !== null
  const service = host.service(broker)
  let isServing = !opensLater
  const kafka = await KafkaListeners.open({
    service: opensLater ? recoveryOnly(service, () => isServing) : service,
    opensLater,
    threadSend,
    settings,
    authenticator,
    credentialsOf: tls.credentialsOf,
    holdMs: address => broker().holdMs(address),
    admit: connection => broker().tenantTraffic.admit(connection, connection),
    currentQuotas: () => broker().connectionQuotas,
    log: log.child({ component: 'kafka' }),
    authenticationLog,
    onFatal,
  })
  deps.onKafka(kafka)
  // Close the listeners and the broker concurrently. Requests of group members that wait for a rebalance stay in flight
  // until the closing broker responds to them.
  opened.defer(() => Promise.all([kafka.close(graceMs()), broker().close()]))

  const text = await openOptional(settings.textPort, log, port => openText(startup, deps, port, opensLater))
  if (text !== null) {
    opened.defer(() => text.close(graceMs()))
    http?.webSocket('/text', text.webSocketRoute)
  }

  const addressOf = (listener: CountedListener | null) =>
    listener === null ? null : { host: settings.host, port: listener.port }
  const listeners = {
    kafka: kafka.address,
    text: addressOf(text),
    http: addressOf(http),
    ...(metrics !== null && { metrics: { host: settings.host, port: metrics.port } }),
    more: kafka.more,
  }
  let loopDelay: EventLoopDelay | null = null
  if (http !== null || metrics !== null) {
    loopDelay = serveRoutes(startup, deps, { endpoints: listeners, kafka, text })
    opened.defer(() => loopDelay?.close())
  }
  const admit = () => {
    isServing = true
    return Promise.all([kafka.admit(), text?.admit()])
  }
  const abandon = () =>
    Promise.all([kafka.close(0), text?.abandon(), http?.close(), metrics?.close(), loopDelay?.close()])
  return { endpoints: listeners, kafka, text, http, metrics, admit, abandon }
}

function openText(startup: Startup, deps: ListenerDeps, port: number, opensLater: boolean): Promise<TextServer> {
  const { settings, host, log, authenticationLog, onFatal } = startup
  const { textFrameBytesMax, connectionIdleMsMax, requestBudgetBytesMax } = settings.broker.settings
  const { connectionsMax, connectionsPerAddressMax, arrivalsPerSecondMax } = settings.broker.settings
  return TextServer.open({
    host: settings.host,
    port,
    behind: () => deps.backend,
    pass: host.pass,
    opensLater,
    authenticator: deps.authenticator,
    tls: deps.tls.main,
    authenticationLog,
    limits: {
      ...defaultLimits,
      frameBytesMin: 0,
      frameBytesMax: textFrameBytesMax,
      idleMsMax: connectionIdleMsMax,
      // Longer than for Kafka, because users may type their credentials by hand.
      loginMsMax: 60_000,
    },
    requestBudgetBytesMax,
    connectionsMax,
    connectionsPerAddressMax,
    arrivalsPerSecondMax,
    clock: nodeClock,
    log: log.child({ component: 'text' }),
    onFault: error => onFatal(asError(error)),
  })
}

/**
 * Opens a listener unless it is disabled. If it uses its default port and that port is taken, the node runs without
 * this listener.
 */
async function openOptional<T>(
  listener: ListenerPort | null,
  log: Logger,
  open: (port: number) => Promise<T>,
): Promise<T | null> {
  if (listener === null) return null
  try {
    return await open(listener.port)
  } catch (error) {
    if (listener.isGiven || !isAddressInUse(error)) throw error
    log.warn({ component: 'server' }, `${(error as Error).message}; that listener stays disabled`)
    return null
  }
}

interface OpenedListeners {
  readonly endpoints: ListenerEndpoints
  readonly kafka: KafkaListeners
  readonly text: CountedListener | null
}

const allRoutes = new RouteFinder(true)
const basicRoutes = new RouteFinder(false)

/** A node whose console is off never loads the console's routes. */
const routesFor = (settings: Settings) => (settings.console === 'off' ? basicRoutes : allRoutes)

/** Starts serving HTTP routes in addition to the health checks. The routes are loaded by the first request for one. */
function serveRoutes(
  startup: Startup,
  deps: ListenerDeps,
  { endpoints: listeners, kafka, text }: OpenedListeners,
): EventLoopDelay {
  const { settings, host, log, onFatal, opened, startedAtMs } = startup
  const { http, metrics, backend, authenticator } = deps
  const loopDelay = new EventLoopDelay(nodeClock)
  const subject = {
    broker: () => backend.broker,
    engine: () => backend.engine,
    clock: nodeClock,
    version: version(),
    startedAtMs,
    doors: () => listenerAddresses(listeners),
    connections: () => connectionsOf({ kafka, text, http, metrics }),
    requestBytes: () => kafka.requestBytes,
    clientSettings: () => kafka.clientSettings(settings, authenticator),
    certificates: deps.tls.expiries,
    loopDelayMs: loopDelay.ms,
  }
  const callers = new HttpAuthenticator({
    authenticator,
    tls: settings.tls,
    users: () => backend.engine.security.state.users,
    tenantOf: client => backend.engine.security.state.tenants.ofClient(client)?.name ?? null,
    sessions: () => backend.broker.sessions,
    catchUp: () => backend.engine.catchUp(),
    isCutOff: () => backend.engine.isCutOff,
  })
  const waits = new LongPolls()
  const writes = new HttpWriteService({
    changes: new HttpAuditLog(log.child({ component: 'changes' }), nodeClock),
    subject,
    waits,
    pass: host.pass,
    intercept: host.interceptQueueCall,
    callers,
    limits: kafka.sharedLimits,
    onAdmitted: socket => http?.admit(socket),
    clock: nodeClock,
    onFault: (error, path) => (isFatal(error) ? onFatal(asError(error)) : reportFault(backend, error, path)),
  })
  opened.defer(() => writes.close(graceMsMax))
  const build = async ({ pace, lookupPace }: HttpServer, routes: RouteFinder) => {
    const [{ buildApp }, router] = await Promise.all([import('./http/app.ts'), routes.load()])
    const onFault = (error: unknown, path: string) => reportFault(backend, error, path)
    return buildApp({ subject, router, loadRegistry, loadCatalog, waits, callers, pace, lookupPace, onFault })
  }
  http?.serve(() => build(http, routesFor(settings)), callers, writes)
  metrics?.serve(() => build(metrics, basicRoutes), callers)
  return loopDelay
}

function reportFault(backend: EngineAndBroker, error: unknown, path: string): void {
  backend.reportFault(error, { api: path, version: 0, clientId: null })
}

function listenerAddresses({ kafka, text, http }: ListenerEndpoints) {
  const textOf = (address: Address | null) => (address === null ? null : addressText(address))
  return { kafka: addressText(kafka), text: textOf(text), http: textOf(http) }
}

interface CountedListener {
  readonly port: number
  readonly connectionCount: number
}

/** Connection counts by listener. Disabled listeners are omitted. */
function connectionsOf(listeners: Readonly<Record<string, CountedListener | null>>): Record<string, number> {
  const open = Object.entries(listeners).filter(([, listener]) => listener !== null)
  return Object.fromEntries(open.map(([name, listener]) => [name, listener?.connectionCount ?? 0]))
}
