/**
 * Assembles one broker in phases: data directory, TLS and object store, cluster, engine, listeners. It is closed in
 * reverse order. HTTP opens early, so that it can report the progress of startup.
 */

import type { AssembledBroker } from '../assembly/broker.ts'
import { TidelogError } from '../base/errors.ts'
import { ResourceStack } from '../base/resource-stack.ts'
import { queueHealthNotes } from '../broker/queues/queue-health.ts'
import { isInternalTopic } from '../config/topic-names.ts'
import type { Engine } from '../engine/engine.ts'
import { waitToStop } from '../engine/stop-wait.ts'
import type { Disk } from '../io/disk.ts'
import { unlessAborted } from '../io/waits.ts'
import { nodeClock, whileAlive } from '../platform/clock.ts'
import { addressText, isLoopback } from '../platform/sockets/address.ts'
import type { Authenticator } from '../security/authentication.ts'
import { makeUsers, mustHaveTokenKeys, namesUsers, openUsers } from './auth/users.ts'
import type { BackendOptions, EngineAndBroker } from './backend.ts'
import { beganWithJaasFile, noteJaasFile } from './data-dir/jaas-mark.ts'
import { journalBytesOf } from './data-dir/journal-size.ts'
import { type Host, processHost } from './host.ts'
import { watchCluster } from './http/cluster-watch.ts'
import { NodeReadiness } from './http/health.ts'
import type { KafkaListeners } from './kafka/listeners.ts'
import { AuthenticationLog } from './logging/authentication-log.ts'
import type { Logger } from './logging/log.ts'
import { refuseBesideOldNodes } from './old-nodes.ts'
import { type OpenedBackend, openBackend, openCluster } from './open-engine.ts'
import { type ListenerEndpoints, type Listeners, openHttp, openListeners } from './open-listeners.ts'
import {
  checkNodeId,
  lockDataDir,
  openDisk,
  openObjectStore,
  restoreFromStore,
  warnOfOpenFolders,
} from './open-storage.ts'
import { openTls, peerTransport } from './open-tls.ts'
import { awaitOwnName } from './own-name.ts'
import { type ClusterSettings, registeredAddresses } from './settings/cluster-settings.ts'
import { openToAll } from './settings/settings.ts'
import type { Settings } from './settings/types.ts'
import type { Startup } from './startup.ts'
import { type Reopening, StatelessNodeLifecycle } from './stateless.ts'
import { expiryNotes } from './tls/expiry.ts'

const never = new AbortController().signal
const unregistered = 'the node has yet to register with the cluster'

export interface ServerOptions extends Pick<BackendOptions, 'intercept'> {
  readonly settings: Settings
  readonly log: Logger
  /**
   * Called when the process must exit: the disk failed, or an invariant is broken. Nothing is acknowledged after this.
   */
  readonly onFatal: (error: Error) => void
  /** Cancels startup, including any wait for other nodes. */
  readonly signal?: AbortSignal
  /** The environment that the server runs in. Defaults to a process of its own. */
  readonly host?: Host
  /** Required with `--stateless`. */
  readonly reopening?: Reopening | undefined
}

interface ServerDeps extends OpenedBackend {
  readonly health: NodeReadiness
  readonly authenticator: Authenticator
  readonly listeners: Listeners
  readonly stateless: StatelessNodeLifecycle | undefined
}

export class Server implements AsyncDisposable {
  readonly #deps: ServerDeps
  readonly #opened: ResourceStack
  #closing: Promise<void> | null = null

  private constructor(deps: ServerDeps, opened: ResourceStack) {
    this.#deps = deps
    this.#opened = opened
  }

  /** Resolves when clients are served, which is after crash recovery. */
  static async open(options: ServerOptions): Promise<Server> {
    const opened = new ResourceStack()
    try {
      return new Server(await Server.#openComponents(options, opened), opened.move())
    } catch (error) {
      // If a disk error caused the startup failure, closing fails too. Ignore that, and report the first error.
      await opened.disposeAsync().catch(() => {})
      throw error
    }
  }

  static async #openComponents(options: ServerOptions, opened: ResourceStack): Promise<ServerDeps> {
    const { settings, log, onFatal, intercept, signal = never } = options
    const host = options.host ?? processHost(settings, await journalBytesOf(settings))
    const health = new NodeReadiness()
    const authenticationLog = new AuthenticationLog(log.child({ component: 'security' }), nodeClock)
    const startedAtMs = nodeClock.nowMs()
    const startup: Startup = { settings, host, log, authenticationLog, health, startedAtMs, onFatal, signal, opened }

    await refuseBesideOldNodes(startup)
    const addOns = await lockDataDir(startup)
    await noteJaasFile(settings)
    const tls = await openTls(startup)
    await mustHaveTokenKeys(settings)
    const store = await openObjectStore(startup)
    await warnOfOpenFolders(startup)
    await checkNodeId(startup)
    const { http, metrics } = await openHttp(startup, tls)

    const disk = await openDisk(startup, addOns)
    const transport = await peerTransport(startup, tls)
    await restoreFromStore(startup, { store, disk, transport })
    const stateless = StatelessNodeLifecycle.of(startup, store, disk, options.reopening)
    const cluster = await openCluster(startup, disk, transport, stateless)

    let kafka: KafkaListeners | null = null
    let listeners: Listeners | null = null
    const httpAddress = http === null ? '' : addressText({ host: settings.host, port: http.port })
    const behind = await openBackend(startup, {
      disk,
      store,
      cluster,
      listenerFacts: () => [...(kafka?.facts ?? []), ['tidelog.http.address', httpAddress]],
      onUsersGone: () => {
        kafka?.endLogins()
        listeners?.text?.endLogins()
        http?.endLogins()
      },
      ...(intercept === undefined ? {} : { intercept }),
    })
    const { backend, storeCheck } = behind
    authenticationLog.trail = () => backend.broker.audit.trail
    backend.engine.health.addNotes(() => expiryNotes(backend.engine.nodeId, tls.expiries(), nodeClock.nowMs()))
    stateless?.watch(backend.engine, cluster?.neighbors ?? null)
    opened.defer(() => stateless?.unwatch())
    const authenticator = openUsers(
      () => backend.engine.security,
      startup,
      (code, problemOf) =>
        backend.engine.health.addNotes(() => {
          const problem = problemOf()
          return problem === null ? [] : [{ code, message: `node ${backend.engine.nodeId}: ${problem}` }]
        }),
    )
    // Check early that clients must authenticate, so that a start that fails this check leaves the object store
    // untouched.
    if (cluster === null && !namesUsers(settings)) mustKnowClients(settings, authenticator)
    // Keep the process alive: both steps wait for timers, and possibly no listener is open yet.
    await whileAlive(async () => {
      await storeCheck.settle(backend.engine, 'recovered')
      if (cluster === null) await settleUsers(startup, backend, authenticator)
    })

    listeners = await openListeners(startup, {
      http,
      metrics,
      tls,
      backend,
      authenticator,
      threadSend: () => addOns?.fetchThreads?.send ?? null,
      canFinishRequests: () => stateless?.isDiscarded !== true,
      onKafka: bound => {
        kafka = bound
      },
    })
    const deps = { ...behind, health, authenticator, listeners, stateless }
    if (settings.cluster !== null) await register(startup, settings.cluster, deps)

    watchCluster(health, backend.engine, nodeClock)
    health.watchStore(() => backend.engine.tiering)
    health.watchQueues(() => {
      const { engine: storage, broker } = backend
      return queueHealthNotes(new Map([[storage.nodeId, broker.queues.loaded.health()]]), () => false)
    })
    backend.broker.audit.start()
    health.ready()
    addOns?.begin()
    return deps
  }

  get endpoints(): ListenerEndpoints {
    return this.#deps.listeners.endpoints
  }

  get broker(): AssembledBroker {
    return this.#deps.backend.broker
  }

  /** The authenticator that all listeners share. */
  get authenticator(): Authenticator {
    return this.#deps.authenticator
  }

  get engine(): Engine {
    return this.#deps.backend.engine
  }

  /**
   * Replaces the broker's state while the listeners stay open. Closes the engine and the broker, calls `change` to get
   * the new disk, and reopens both on that disk. The caller must hold back requests meanwhile.
   */
  swap(change: () => Promise<Disk>): Promise<void> {
    return this.#deps.swap(change)
  }

  /**
   * For a standalone stateless node: empties its disk, and restarts from the object store while the listeners stay
   * open. See `swap`.
   */
  async wipe(disk: Disk): Promise<void> {
    const { stateless } = this.#deps
    stateless?.unwatch()
    await this.swap(async () => {
      await stateless?.enterAlone('outdated')
      return disk
    })
    stateless?.watch(this.engine, null)
  }

  /** Closes all connections of Kafka clients, as a network failure would. */
  dropConnections(): void {
    this.#deps.listeners.kafka.dropConnections()
  }

  /**
   * Simulates a crash: closes ports, connections and threads, and does nothing else. The caller must already have
   * disconnected the engine from its clock, disk and peers.
   */
  async abandon(): Promise<void> {
    const { listeners, compute } = this.#deps
    this.#closing ??= Promise.all([listeners.abandon(), compute.close()]).then(() => {})
    return this.#closing
  }

  /** Keeps serving while another node is down, for at most `waitMs`. */
  waitToStop(waitMs: number, log: Logger): Promise<void> {
    return waitToStop(this.engine, nodeClock, waitMs, message => log.warn({ component: 'cluster' }, message))
  }

  /** Shuts down gracefully. Requests in flight get at most ten seconds, and then everything is synced. */
  close(): Promise<void> {
    if (this.#closing === null) {
      // Fail the readiness check first, so that load balancers stop sending clients.
      this.#deps.health.stopping()
      this.#deps.stateless?.unwatch()
      this.#deps.listeners.http?.stop()
      this.#deps.listeners.metrics?.stop()
    }
    this.#closing ??= this.#opened.disposeAsync()
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

/** Registers this node with its cluster, then admits clients. While there is no controller, only recovery requests are served. */
async function register(startup: Startup, cluster: ClusterSettings, deps: ServerDeps): Promise<void> {
  const { settings, health, onFatal, signal, opened } = startup
  const { backend, storeCheck, authenticator, listeners } = deps
  const { recovery } = backend.engine
  health.waiting(unregistered)
  let admitted: Promise<void> | null = null
  recovery.watch.onWait = advice => {
    health.waiting(advice === null ? unregistered : `the cluster has no controller: ${advice}`)
    if (advice === null || !recovery.canAuthorize || !knowsClients(settings, authenticator)) return
    admitted ??= listeners.kafka.admit().catch(onFatal)
  }
  const { kafka, text, http } = listeners
  const addresses = registeredAddresses(cluster, settings.advertise, kafka, { text, http }, settings.machine)
  awaitOwnName(startup, backend.engine.node.conditions, addresses[0]?.host ?? '')
  await unlessAborted(backend.begin(addresses), signal)
  const { nodeId, identity } = backend.engine
  if (cluster.join !== undefined && identity.confirmed === 0)
    startup.log.info({ component: 'cluster' }, `joined as node ${nodeId}`)
  await storeCheck.settle(backend.engine, 'registered')
  await settleUsers(startup, backend, authenticator)
  // The first steps of a graceful shutdown, which run while clients are still served.
  opened.defer(async () => {
    await backend.handOver()
    await kafka.part(connection => backend.broker.mayDropRecords(connection))
  })
  recovery.watch.onWait = () => {}
  await admitted
  await listeners.admit()
}

/**
 * Creates the users that the settings name. Must run after `StoreCheck.settle`: with diskless topics, a change of users
 * waits until it is in the object store, and nothing is written to a new store before that check.
 */
async function settleUsers(
  { settings, log }: Startup,
  backend: EngineAndBroker,
  authenticator: Authenticator,
): Promise<void> {
  const { engine } = backend
  const isEmpty = engine.security.state.isEmpty && engine.topics().every(({ name }) => isInternalTopic(name))
  await makeUsers(engine.security, settings, log, isEmpty && beganWithJaasFile(settings))
  mustKnowClients(settings, authenticator)
}

/**
 * Throws if the node listens on a non-loopback address without requiring authentication, unless `--insecure-listen` is
 * set. This runs before Kafka and text clients are admitted.
 */
function mustKnowClients(settings: Settings, authenticator: Authenticator): void {
  if (!knowsClients(settings, authenticator))
    throw new TidelogError('CONFIG', openToAll(settings.host, settings.cluster !== null))
}

function knowsClients({ host, insecureListen, tls }: Settings, { mechanisms }: Authenticator): boolean {
  return isLoopback(host) || insecureListen || mechanisms !== null || tls?.clientAuth === 'required'
}
