/**
 * One node: the engine on a disk, the broker on the engine, and the connections of both to the other nodes. The server, the embedded
 * log, the simulator and the tests all start a node this way. The caller supplies I/O, settings and callbacks, and does the logging.
 *
 * A start has three steps, so that the caller can log and check between them: `openEngine`, `new BrokerNode`, and in a cluster `register`.
 */

import { asError } from '../base/errors.ts'
import type { DiskId } from '../base/ids.ts'
import { RefusedDiskError } from '../cluster/refused-disk.ts'
import type { NodeAddress } from '../cluster/state/nodes.ts'
import { type BrokerConfigs, topicSettings } from '../config/configs.ts'
import { sharedConfigs } from '../config/shared-configs.ts'
import { Engine } from '../engine/engine.ts'
import type { ClusterConfig, EngineHooks, EngineIo, EngineSettings } from '../engine/settings.ts'
import type { Calls } from '../io/network.ts'
import type { LogManagerSettings } from '../log/log-manager.ts'
import type { NodeCallHandler } from '../node/in-process-network.ts'
import type { PeerAddressTracker } from '../node/joining/known-nodes.ts'
import type { Node } from '../node/node.ts'
import type { AssembledBroker } from './broker.ts'
import { assembleBroker, type BrokerOptions } from './broker.ts'

export interface NodeOptions {
  readonly io: EngineIo
  readonly configs: BrokerConfigs
  readonly settings: EngineSettings
  readonly hooks: Omit<EngineHooks, 'fail'>
  /** The node must stop: the disk failed, or an invariant is broken. Nothing is acknowledged after this. */
  readonly onFatal: (error: Error) => void
  readonly broker?: Pick<
    BrokerOptions,
    'access' | 'bounds' | 'intercept' | 'onAudit' | 'onFault' | 'onReport' | 'queueBytesMax' | 'requestBytesMax'
  >
  /** Omitted for a standalone node. */
  readonly cluster?: ClusterOptions | undefined
}

export interface ClusterOptions extends Omit<ClusterConfig, 'network'> {
  readonly peers: PeerConnections
  /**
   * Returns the other nodes' addresses, which are then updated from the metadata. Omitted if nodes have no addresses.
   */
  readonly attach?: ((engine: Engine, onFailure: (error: unknown) => void) => PeerAddressTracker) | undefined
}

/**
 * The connections to the other nodes: sockets in a server, an `InProcessEndpoint` otherwise. The caller closes them.
 */
export interface PeerConnections extends Calls, Pick<ClusterConfig['network'], 'send'> {
  /** Opens the connections with this node's identity. Called again when the node gets a new incarnation number. */
  open(
    self: ClusterConfig['identity'] & { readonly incarnation: number },
    node: Node,
    answerCall: NodeCallHandler,
  ): void
  /** Rejects when another node refuses this one permanently. */
  readonly whenRefused: Promise<never>
  refuseDisks?(diskIds: ReadonlySet<DiskId>): void
  noteRegistered?(): void
}

/** Extracts the engine's settings from the broker configs. */
export function engineSettings(configs: BrokerConfigs, log: LogManagerSettings): EngineSettings {
  const { settings } = configs
  return {
    log,
    schemasBytesMax: settings.schemasBytesMax,
    sharedConfigs: sharedConfigs(settings),
    takesCertificates: configs.takesCertificates === true,
    superUsers: settings.access.superUsers,
    retentionCheckMs: settings.retentionCheckIntervalMs,
    scrub: settings.scrub,
    erasure: settings.erasure,
    producerIdExpirationMs: settings.producerIdExpirationMs,
    requestBytesMax: settings.requestBudgetBytesMax,
    leadersGoBack: settings.leadersGoBack,
    absenceMs: settings.absenceMs,
    clusterTimeoutMs: settings.clusterTimeoutMs,
    compaction: settings.compaction,
    tiering: settings.tiering,
    topicSettings: overrides => topicSettings(configs, overrides),
  }
}

/** Runs crash recovery on the disk and opens the engine, either standalone or as a member of a cluster. */
export function openEngine({ io, settings, hooks: given, onFatal, cluster }: NodeOptions): Promise<Engine> {
  const hooks = { ...given, fail: onFatal }
  if (cluster === undefined) return Engine.open(io, settings, hooks)
  return Engine.join(io, settings, hooks, { ...cluster, network: cluster.peers })
}

export class BrokerNode implements AsyncDisposable {
  readonly engine: Engine
  readonly broker: AssembledBroker
  readonly #peers: PeerConnections | null
  readonly #known: PeerAddressTracker | null
  readonly #onFatal: (error: unknown) => void

  /** `engine` is what `openEngine` returned for the same options. */
  constructor(engine: Engine, options: NodeOptions) {
    const { io, configs, hooks, cluster } = options
    const { onEvent = () => {} } = hooks
    const onFatal = (error: unknown) => options.onFatal(asError(error))
    const calls = cluster?.peers ?? null
    this.engine = engine
    const mayJobHaveCrashed = options.settings.hostsWorkers === true && !engine.identity.wasStopped
    this.broker = assembleBroker({
      ...io,
      mayJobHaveCrashed,
      ...options.broker,
      storage: engine,
      configs,
      calls,
      onEvent,
      onFatal,
    })
    this.#peers = calls
    this.#onFatal = onFatal
    this.#known = cluster?.attach?.(engine, onFatal) ?? null
    engine.onRenamed = () => this.#meet()
  }

  /**
   * Registers this node with the cluster, advertising `addresses` to clients. Resolves when the cluster has registered
   * this incarnation, and rejects if the cluster refuses the node.
   *
   * A new disk is registered before it has any metadata, and would tell clients that there are no topics and no ACLs.
   * So this also waits until the node's own metadata lists its disk.
   */
  async register(addresses: readonly NodeAddress[]): Promise<void> {
    const { engine } = this
    const peers = this.#peers
    if (peers === null) return
    const refuseLostDisks = () => peers.refuseDisks?.(engine.node.refusedDisks)
    refuseLostDisks()
    const listed = Promise.withResolvers<void>()
    engine.onApplied = () => {
      refuseLostDisks()
      this.#known?.follow(engine.node)
      if (engine.node.metadata.nodes.get(engine.nodeId)?.diskId === engine.identity.diskId) listed.resolve()
    }
    this.#meet()
    engine.begin(addresses)
    const whenRefused = peers.whenRefused.catch(async error => {
      throw error instanceof RefusedDiskError ? await engine.noteRefusal(error) : error
    })
    await Promise.race([engine.whenRegistered, whenRefused])
    peers.noteRegistered?.()
    await Promise.race([listed.promise, whenRefused])
    whenRefused.catch(this.#onFatal)
  }

  /**
   * Moves partition leadership, coordinators and Raft leadership to other nodes, while this node still serves clients.
   */
  async handOver(): Promise<void> {
    await this.broker.handOver()
    await this.engine.handOver()
  }

  /** Responds to waiting requests, then makes in-flight writes durable. */
  async close(): Promise<void> {
    await this.broker.close()
    await this.engine.close()
    await this.#known?.settled()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #meet(): void {
    const { node, identity } = this.engine
    this.#peers?.open({ ...identity, incarnation: node.peer.incarnation }, node, (_from, frame) =>
      this.broker.handlePeer(frame),
    )
  }
}
