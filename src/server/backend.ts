/**
 * The part of a node behind its listeners: the storage engine on a disk, and the broker on top of the engine. They are
 * opened in that order and closed in reverse. The listeners belong to `server.ts`, or to the program that embeds the
 * broker.
 */

import type { AssembledBroker, BrokerOptions } from '../assembly/broker.ts'
import { BrokerNode, engineSettings, type NodeOptions, openEngine } from '../assembly/node.ts'
import { fullDiskRemedy, isDiskFull, TidelogError } from '../base/errors.ts'
import { isFatal } from '../base/faults.ts'
import type { RequestFacts } from '../broker/broker.ts'
import type { NodeAddress } from '../cluster/state/nodes.ts'
import type { NodeRole } from '../cluster/state/record-schemas.ts'
import type { BrokerConfigs } from '../config/configs.ts'
import type { Engine } from '../engine/engine.ts'
import type { EngineIo } from '../engine/settings.ts'
import type { LogEvent } from '../log/log-hooks.ts'
import type { LogManagerSettings } from '../log/log-manager.ts'
import { nodeSettings } from '../node/settings.ts'
import { whileAlive } from '../platform/clock.ts'
import { version } from '../platform/version.ts'
import { metadataAtStart } from '../restore/metadata-at-start.ts'
import { changedOptions } from './changed-options.ts'
import type { ClusterAttachment } from './cluster.ts'
import { logAuditEntry } from './logging/audit-log.ts'
import { EventLog } from './logging/event-log.ts'
import { type Logger, RateLimitedLog } from './logging/log.ts'

export interface BackendOptions extends Pick<BrokerOptions, 'intercept'> {
  readonly io: EngineIo
  /** Names the storage in error messages, for example `data directory ./data`. */
  readonly place: string
  readonly configs: BrokerConfigs
  readonly sizes: LogManagerSettings
  readonly hostsWorkers?: boolean | undefined
  readonly log: Logger
  /** Called when the node must stop: the disk failed, or an invariant is broken. Nothing is acknowledged after this. */
  readonly onFatal: (error: Error) => void
  /** Called with the reason when the disk is full, and with null when it has free space again. */
  readonly onDiskFull?: (why: string | null) => void
  /** Called when users may have been removed. */
  readonly onUsersGone?: () => void
  /** The node's cluster identity and peer connections. Undefined for a standalone broker. */
  readonly cluster?: ClusterAttachment
  readonly role?: NodeRole | undefined
}

interface OpenedNode {
  readonly node: BrokerNode
  readonly faults: RateLimitedLog
}

export class EngineAndBroker implements AsyncDisposable {
  readonly #options: BackendOptions
  readonly #log: Logger
  #opened: OpenedNode

  private constructor(opened: OpenedNode, options: BackendOptions) {
    this.#opened = opened
    this.#options = options
    this.#log = options.log.child({ component: 'cluster' })
  }

  /** Opens the engine and the broker, after crash recovery of the disk. */
  static async open(options: BackendOptions): Promise<EngineAndBroker> {
    return new EngineAndBroker(await openNode(options), options)
  }

  /** `reopen` replaces the engine and the broker, so callers must not cache these getters' results. */
  get engine(): Engine {
    return this.#opened.node.engine
  }

  get broker(): AssembledBroker {
    return this.#opened.node.broker
  }

  /** Starts a standalone node again after `close`, possibly on another disk. */
  async reopen(io: EngineIo): Promise<void> {
    const { cluster: _cluster, role: _role, ...standalone } = this.#options
    this.#opened = await openNode({ ...standalone, io })
  }

  /**
   * Registers this node with the cluster, advertising `addresses` to clients. Resolves when the cluster has registered
   * this incarnation and the node's own metadata lists its disk. Rejects if the cluster refuses the node.
   */
  async begin(addresses: readonly NodeAddress[]): Promise<void> {
    if (this.#options.cluster === undefined) return
    await this.#opened.node.register(addresses)
    // The node's metadata may still lack later changes, so the number of topics is logged only if it is current.
    const isCurrent = await this.engine.catchUp()
    this.#log.info(isCurrent ? { topics: this.engine.topics().length } : {}, 'registered with the cluster')
    warnOfRelaxedTopics(this.#log, this.engine)
    logDynamicConfigs(this.#log, this.engine)
    this.recordActivity()
    await this.engine.whenAllVote()
  }

  /**
   * Starts recording rates and events for the web console. A cluster node does so only once its metadata is current, so
   * that replayed changes do not appear as new events.
   */
  recordActivity(): void {
    this.broker.activity.start(this.engine, { version, memoryBytes: () => process.memoryUsage.rss() })
  }

  /**
   * Moves partition leadership, coordinators and Raft leadership to other nodes, while this node still serves clients.
   */
  async handOver(): Promise<void> {
    if (this.#options.cluster !== undefined) await this.#opened.node.handOver()
  }

  /** Logs a request failure that is not the client's fault. */
  reportFault(error: unknown, request: RequestFacts): void {
    reportFault(this.#opened.faults, error, request)
  }

  /** Responds to waiting requests, then makes in-flight writes durable. */
  close(): Promise<void> {
    return whileAlive(() => this.#opened.node.close())
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

/** Marks tiered storage as available to topics. */
function withStore(configs: BrokerConfigs): BrokerConfigs {
  const facts = () => new Map([...configs.facts(), ['remote.log.storage.system.enable', 'true']])
  return { ...configs, hasStore: true, facts }
}

async function openNode(options: BackendOptions): Promise<OpenedNode> {
  const { io, log: parent, onFatal, onDiskFull, intercept, cluster } = options
  const configs = (io.store ?? null) === null ? options.configs : withStore(options.configs)
  const events = new EventLog(parent, io.clock)
  const log = parent.child({ component: 'storage' })
  const faults = new RateLimitedLog(parent.child({ component: 'broker' }), io.clock)
  const forNode: NodeOptions = {
    io,
    configs,
    settings: { ...engineSettings(options.configs, options.sizes), hostsWorkers: options.hostsWorkers },
    hooks: {
      report: event => {
        report(log, event)
        if (event.event === 'disk full') onDiskFull?.(event.why)
        else if (event.event === 'disk has room') onDiskFull?.(null)
      },
      onEvent: event => events.write(event),
      onTiering: ({ event, what }) => (event === 'archive' ? log.info(what) : log.error(what)),
      onRecovery: message => parent.warn({ component: 'cluster' }, message),
      onUsersGone: () => options.onUsersGone?.(),
    },
    onFatal,
    broker: {
      onFault: (error, request) => reportFault(faults, error, request),
      ...(parent.isLevelEnabled('info') && { onAudit: entry => logAuditEntry(parent, entry) }),
      onReport: what => faults.error('groups', {}, what),
      ...(intercept === undefined ? {} : { intercept }),
    },
    cluster: cluster && {
      identity: cluster.identity,
      peers: cluster.peers,
      attach: cluster.attach,
      nodeIds: () => cluster.peers.addresses.map(({ nodeId }) => nodeId),
      rack: configs.settings.rack ?? '',
      role: options.role,
      settings: cluster.settings ?? nodeSettings,
    },
  }
  const node = new BrokerNode(await recover(forNode, options, log), forNode)
  node.engine.health.addNotes(() => cluster?.peers.complaints?.notes ?? [])
  node.engine.health.addProblems(() => cluster?.peers.complaints?.problems ?? [])
  return { node, faults }
}

/** Opens the engine with crash recovery, and logs the result. Errors name the data directory. */
async function recover(forNode: NodeOptions, options: BackendOptions, log: Logger): Promise<Engine> {
  const { io, place, log: parent, cluster } = options
  const startedMs = io.clock.monotonicMs()
  try {
    const engine = await whileAlive(() => openEngine(forNode))
    const tookMs = Math.round(io.clock.monotonicMs() - startedMs)
    // A cluster node knows its topics only after it has caught up with the other nodes (`begin`).
    log.info({ place, ...(cluster === undefined && { topics: engine.topics().length }), tookMs }, 'storage is open')
    if (cluster === undefined) warnOfRelaxedTopics(log, engine)
    if (cluster === undefined) logDynamicConfigs(log, engine)
    else warnOfChangedOptions(parent, engine, options)
    return engine
  } catch (error) {
    // Only a first start fails on a full disk. Later starts wait for free space.
    if (isDiskFull(error))
      throw new TidelogError(
        'DISK_FULL',
        `${place}: the disk is full; ${fullDiskRemedy(error)}, then start again`,
        error,
      )
    if (error instanceof TidelogError || isFatal(error)) throw error
    throw new TidelogError('DISK_FAILED', `${place}: ${(error as Error).message}`, error)
  }
}

/**
 * Warns if the node's roles or rack differ from its previous start. Until the node registers, its local metadata still
 * has the previous values.
 */
function warnOfChangedOptions(
  log: Logger,
  { node, nodeId, recovery }: Engine,
  { role, configs }: BackendOptions,
): void {
  const { nodes } = node.raft.membership.length > 1 ? recovery.newestMetadata : metadataAtStart(node.log, [])
  for (const warning of changedOptions(nodes.get(nodeId), { role, rack: configs.settings.rack ?? '' }))
    log.warn({ component: 'cluster' }, warning)
}

/** Warns of topics with `tidelog.flush=relaxed` at every start, because they may lose acknowledged records. */
function warnOfRelaxedTopics(log: Logger, engine: Engine): void {
  const topics = engine.topics().filter(({ settings }) => settings.flush === 'relaxed')
  if (topics.length === 0) return
  const names = topics.slice(0, 20).map(({ name }) => name)
  log.warn(
    { topics: names, count: topics.length },
    'tidelog.flush=relaxed: a power loss may lose acknowledged records of these topics',
  )
}

/** Logs the dynamic broker configs at every start, because they override any value given with `--set`. */
function logDynamicConfigs(log: Logger, engine: Engine): void {
  const { node, cluster } = engine.brokerConfigs.of(engine.nodeId)
  const configs = Object.fromEntries([...cluster, ...node])
  if (node.size + cluster.size > 0) log.info({ configs }, 'dynamic broker configs override those given at the start')
}

function report(log: Logger, event: LogEvent): void {
  switch (event.event) {
    case 'recovered':
      log.info({ groups: event.groups, batches: event.batches, torn: event.torn }, 'recovered from the journal')
      break
    case 'damage':
      log.error(event.what)
      break
    case 'blocked':
      log.warn(event.why)
      break
    case 'unblocked':
      log.info('writing goes on')
      break
    case 'disk full':
      log.error(
        `the disk is full (${event.why}): ${event.isStart ? 'startup waits for free space; delete other files there, or enlarge the disk' : 'producers wait for free space, reads continue'}`,
      )
      break
    case 'little room': {
      const [free, total] = [event.freeBytes, event.totalBytes].map(bytes => (bytes / 2 ** 30).toFixed(1))
      log.warn(
        { freeBytes: event.freeBytes, totalBytes: event.totalBytes },
        `the disk is filling up: ${free} of ${total} GiB are free${event.of === 'journal' ? ' for --journal-dir' : ''}; when it is full, producers wait`,
      )
      break
    }
    case 'disk hangs':
      log.error(`the ${event.of} disk hangs: an operation has waited for 10 s; check the volume of --${event.of}-dir`)
      break
    case 'disk responds':
      log.info(`the ${event.of} disk responds again`)
      break
    case 'disk has room':
      log.info('the disk has free space again: writes resume')
      break
  }
}

function reportFault(log: RateLimitedLog, error: unknown, request: RequestFacts): void {
  const stack = error instanceof Error ? error.stack : String(error)
  log.error(request.api, { ...request, stack }, 'a request failed')
}
