/**
 * The storage engine of one node. It combines the `Node` (`node/node.ts`), which does replication and consensus, the
 * replicas on the local disk, and the topics in the metadata. All changes are metadata commands, and the topics follow
 * them on every node alike.
 *
 *     identity → journal and checkpoints → replicas → node → topics
 *
 * This file handles startup and shutdown. Topic administration is in `topics.ts`, the open topics are in
 * `open-topics.ts`, and the background services are in `services.ts`.
 */

import { isClosed, isTransient, TidelogError } from '../base/errors.ts'
import { type NodeId, type TopicId, topicIdText } from '../base/ids.ts'
import { InvariantViolation } from '../base/invariant.ts'
import { forgetProducers, hasDirtyReplica } from '../chain/queries.ts'
import {
  goesOn,
  journalDiskOf,
  loadIdentity,
  type NodeIdentity,
  newIdentity,
  notStateless,
  saveIdentity,
} from '../cluster/identity.ts'
import { loadRaft, RaftStorage } from '../cluster/raft-storage.ts'
import { RefusedDiskError } from '../cluster/refused-disk.ts'
import type { NodeAddress } from '../cluster/state/nodes.ts'
import { within } from '../io/waits.ts'
import { LogManager } from '../log/log-manager.ts'
import { ClusterClock } from '../node/cluster-clock.ts'
import { mustBeStandalone } from '../node/joining/not-standalone.ts'
import { LocalReplicas } from '../node/local-replicas.ts'
import { Node } from '../node/node.ts'
import { NodeDisk } from '../node/node-disk.ts'
import { loadReplicas } from '../node/replicas-on-disk.ts'
import { SnapshotDisk } from '../restore/backup/snapshot-disk.ts'
import { damagedLogText, noteDamage, termLimitOf, withDamage } from '../restore/damaged-log.ts'
import { watchDiscardedMetadata } from '../restore/from-backups/discarded-metadata.ts'
import { SettlerDriver } from '../restore/from-backups/settler-driver.ts'
import { knownAtStart, needsSnapshotAtStop } from '../restore/metadata-at-start.ts'
import { afterLostJournal, afterLostSeal, beginGenerationIfNeeded, noteSegmentId } from '../restore/new-generation.ts'
import { DisasterRecovery } from '../restore/recover/recovery.ts'
import { noteRefusal } from '../restore/rejoin/rejoin.ts'
import { takeBack } from '../restore/rejoin/take-back.ts'
import { BrokerConfigApi } from './api/broker-config-api.ts'
import { Features } from './api/features.ts'
import { GroupConfigApi } from './api/group-config-api.ts'
import { MetadataApi } from './api/metadata-api.ts'
import { SecurityApi } from './api/security-api.ts'
import type { LogDir, Storage } from './api/storage.ts'
import { withDynamicConfigs } from './dynamic-settings.ts'
import { ClusterEventReporter } from './health/cluster-health.ts'
import { JoinBalanceReporter } from './health/join-balance.ts'
import { logLosses } from './health/log-losses.ts'
import { NodeStorage } from './node-storage.ts'
import { OpenTopicRegistry, reportUnknown, whenTakenOver } from './open-topics.ts'
import { DecompressionLimit } from './partition/decompression-limit.ts'
import { rebuildProducers } from './partition/rebuild-producers.ts'
import { whenAllVote } from './quorum.ts'
import { BackgroundServices } from './services.ts'
import type { ClusterConfig, EngineHooks, EngineIo, EngineSettings } from './settings.ts'
import { bootOf, clusterClockOf, nodeSettingsOf, standaloneConfig } from './startup.ts'
import { type EngineFigures, figuresOf } from './stats.ts'
import { historyOf } from './tiering/restore-history.ts'
import { TopicAdmin } from './topics.ts'

const spaceMsMax = 1000

export class Engine extends NodeStorage implements Storage, AsyncDisposable {
  readonly nodeId: NodeId
  readonly clusterId: string
  identity: NodeIdentity
  readonly history = historyOf(this)
  readonly security = new SecurityApi(
    () => this.recovery.newestMetadata.security,
    command => this.metadata.propose(command),
  )
  readonly metadata: MetadataApi = new MetadataApi(this, () => this.#node?.metadata ?? null)
  readonly features = new Features(this.metadata)
  readonly brokerConfigs = new BrokerConfigApi(this.metadata)
  readonly groupConfigs = new GroupConfigApi(this.metadata)
  readonly recovery: DisasterRecovery
  readonly restore: SettlerDriver
  /** Null for a standalone node. */
  readonly clusterClock: ClusterClock | null
  readonly #news = new ClusterEventReporter(event => {
    this.#hooks.onEvent?.(event)
    if (event.event === 'node') this.health.nodesChanged()
  })
  protected readonly services: BackgroundServices
  /** Called when the node continues under a different incarnation than the one that it announced to its peers. */
  onRenamed: () => void = () => {}
  /**
   * Called when the metadata has changed, and once more when it is known to belong to the current cluster generation.
   */
  onApplied: () => void = () => {}
  protected readonly io: EngineIo
  readonly #settings: EngineSettings
  readonly #hooks: EngineHooks
  readonly #logManager: LogManager
  readonly #replicas: LocalReplicas
  readonly #gate: DecompressionLimit
  protected readonly openTopics = new OpenTopicRegistry({
    node: () => this.node,
    metadata: () => this.#node?.metadata ?? null,
    settingsOf: configs => this.#settings.topicSettings(configs),
    dynamic: () => this.brokerConfigs.of(this.nodeId),
    partitionDeps: () => ({
      clock: this.io.clock,
      compute: this.io.compute,
      gate: this.#gate,
      node: this.node,
      replicas: this.#replicas,
      census: this.health.census,
      others: () => this.others,
      tiering: this.tiering,
      diskless: this.diskless,
      isRetentionPaused: () => this.isRetentionPaused,
      fail: error => this.#fail(error),
    }),
  })
  protected readonly admin: TopicAdmin
  readonly #addresses: NodeAddress[] = []
  readonly #registered = Promise.withResolvers<void>()
  #node: Node | null = null
  #logDiscarded: (() => void) | null = null
  #raft: RaftStorage | null = null
  #disk: NodeDisk | null = null
  #closing: Promise<void> | null = null
  /** Rejects when the engine fails, so that a start in progress does not wait forever. */
  readonly #failure = Promise.withResolvers<never>()
  #failed = false
  #isServing = false
  /** Whether the node started with a Raft log that may lack acknowledged entries. */
  #wasDamaged = false

  private constructor(
    io: EngineIo & { readonly disk: SnapshotDisk },
    settings: EngineSettings,
    hooks: EngineHooks,
    logManager: LogManager,
    { identity }: ClusterConfig,
  ) {
    super()
    this.io = io
    this.clusterClock = io.clock instanceof ClusterClock ? io.clock : null
    this.#settings = withDynamicConfigs(settings, () => this.brokerConfigs.of(this.nodeId))
    this.#hooks = hooks
    this.#logManager = logManager
    this.#gate = new DecompressionLimit(io.clock)
    this.identity = identity
    this.nodeId = identity.nodeId as NodeId
    this.clusterId = topicIdText(identity.clusterId)
    this.#replicas = new LocalReplicas({
      logManager,
      settingsOf: id => this.openTopics.logSettings(id),
      node: () => this.node,
      fail: error => this.#fail(error),
      warn: this.#lossDeps.warn,
      requestBytesMax: settings.requestBytesMax,
      rebuildProducers: ({ topicId, index }, segment) => {
        const deps = { clock: io.clock, node: this.node, tiering: this.tiering }
        return rebuildProducers(deps, this.topicById(topicId)?.partitions[index], segment)
      },
      ...(io.store == null
        ? {}
        : { producersInStore: async (id, segment) => (await this.tiering?.producersAtEnd(id, segment)) ?? [] }),
    })
    const { clock, random } = io
    const { confirmed, statelessEra } = identity
    const isStateless = statelessEra !== notStateless
    this.recovery = new DisasterRecovery({ ...this.#lossDeps, clock, random, confirmed, isStateless })
    this.services = new BackgroundServices({
      holds: this.holds,
      pause: {
        metadata: () => this.metadata.current,
        isRestoring: () => this.identity.newLife !== goesOn && !this.#isServing,
        warn: this.#lossDeps.warn,
      },
      hasFailed: () => this.#failed,
      io,
      settings: this.#settings,
      hooks,
      identity,
      logManager,
      replicas: this.#replicas,
      storage: this,
      topics: this.openTopics,
      node: () => this.node,
      others: () => this.others,
      propose: command => this.metadata.propose(command),
      saveMetadata: () => this.saveMetadata(),
      noteOlder: () => this.#disk?.noteOlder(),
      fail: error => this.#fail(error),
    })
    this.restore = new SettlerDriver({
      ...this.#lossDeps,
      clock,
      logManager,
      replicas: this.#replicas,
      saveMetadata: () => this.saveMetadata(),
      settingsOf: id => this.openTopics.settingsOf(this.node.metadata.topics.get(id)?.configs),
      fail: error => this.#fail(error),
    })
    this.#replicas.staged.isUnsettled = this.restore.isUnsettled
    this.health.addProblems(() => this.restore.problems())
    this.admin = new TopicAdmin({
      clock: io.clock,
      random: io.random,
      node: () => this.node,
      topics: this.openTopics,
      propose: command => this.metadata.propose(command),
      onChange: listener => this.onChange(listener),
      whyNotStored: () => this.whyNotStored(),
      isClosing: () => this.#closing !== null,
    })
    this.#registered.promise.catch(() => {})
    this.#failure.promise.catch(() => {})
  }

  /**
   * Opens the engine of a cluster node and runs crash recovery. Topics reflect the locally stored metadata until
   * `begin` lets the node take part in the cluster.
   */
  static async join(
    io: EngineIo,
    settings: EngineSettings,
    hooks: EngineHooks,
    cluster: ClusterConfig,
  ): Promise<Engine> {
    const journal = { ...settings.log.journal, recordsReplicas: true }
    let engine: Engine | null = null
    const clock = clusterClockOf(io, hooks, cluster, () => engine?.node.others)
    engine = await Engine.#recover({ ...io, clock }, { ...settings, log: { ...settings.log, journal } }, hooks, cluster)
    return engine
  }

  static async #recover(
    io: EngineIo,
    settings: EngineSettings,
    hooks: EngineHooks,
    cluster: ClusterConfig,
  ): Promise<Engine> {
    let engine: Engine | null = null
    let { identity } = cluster
    const kept = { ...io, disk: new SnapshotDisk(io.disk) }
    const { clusterId } = cluster.identity
    const diskId = journalDiskOf(cluster.identity)
    const ids = { clusterId: Buffer.from(clusterId, 'hex'), diskId: Buffer.from(diskId, 'hex') }
    const logManager = await LogManager.open(kept, ids, settings.log, {
      report: event => {
        if (event.event === 'disk full') engine?.backups.lose('the disk is full')
        hooks.report(event)
      },
      fail: error => (engine === null ? hooks.fail(error) : engine.#fail(error)),
      onReplayed: async (findings, whenRoom) => {
        if (settings.log.journal.recordsReplicas)
          identity = await whenRoom(() => noteDamage(kept.disk, identity, findings))
      },
      saveMetadata: async () => engine?.saveMetadata(),
      boot: () => (engine?.node.isRegistered === true ? engine.incarnation : 0),
    })
    try {
      engine = new Engine(kept, settings, hooks, logManager, { ...cluster, identity })
      await engine.#start(cluster)
      return engine
    } catch (error) {
      await logManager.close().catch(() => {})
      throw error
    }
  }

  /** Opens the engine of a standalone broker, which founds its own cluster and needs no other node. */
  static async open(io: EngineIo, settings: EngineSettings, hooks: EngineHooks): Promise<Engine> {
    const identity = (await loadIdentity(io.disk)) ?? (await saveIdentity(io.disk, newIdentity(io.random, 1 as NodeId)))
    const engine = await Engine.#recover(io, settings, hooks, standaloneConfig(identity))
    try {
      await mustBeStandalone(io.disk, identity, engine.raft.membership)
      engine.begin([])
      await Promise.race([engine.whenRegistered.then(() => engine.#whenServing()), engine.#failure.promise])
      await whenTakenOver(io.clock, engine.openTopics)
      return engine
    } catch (error) {
      await engine.close().catch(() => {})
      throw error
    }
  }

  get node(): Node {
    if (this.#node === null) throw new InvariantViolation('the node is used only after it is created')
    return this.#node
  }

  /**
   * Waits, with a timeout, until the quorum has all its voters. At first only the founding node of a new cluster votes,
   * so the cluster would not survive the loss of that node. Nodes that are down are not waited for.
   */
  async whenAllVote(): Promise<void> {
    await whenAllVote(this.io.clock, this)
  }

  /**
   * Waits until the partitions that this node should write are ready: all on a standalone broker, and in a cluster
   * those that it leads. A topic with `tidelog.flush=relaxed` may have to be recovered first.
   */
  async #whenServing(): Promise<void> {
    await this.#disk?.settled()
    const partitions = this.openTopics.all().flatMap(topic => topic.partitions)
    for (const one of partitions) {
      if (!one.isReady && !one.isStored && (this.node.isAlone || one.leader === this.nodeId)) await one.whenReady()
    }
  }

  /** Falls back on the last known sizes, because metrics and health reports must not wait for a hung disk. */
  async logDirs(): Promise<readonly LogDir[]> {
    const { clock, disk } = this.io
    const current = this.#logManager.hungDisks.length > 0 ? null : await within(clock, spaceMsMax, disk.space())
    const space = current ?? this.#logManager.spaceMonitor.space
    return space === null ? [] : [{ path: space.path, totalBytes: space.totalBytes, usableBytes: space.freeBytes }]
  }

  /** Resolves once this incarnation is registered. Rejects if the cluster refuses it permanently. */
  get whenRegistered(): Promise<void> {
    return this.#registered.promise
  }

  async #start(cluster: ClusterConfig): Promise<void> {
    const { network, nodeIds, rack, role } = cluster
    const { segmentWriter } = this.openTopics.settingsOf()
    const settings = nodeSettingsOf(cluster, this.#settings, segmentWriter)
    const { clock, random, disk } = this.io
    const self = { nodeId: this.nodeId, diskId: this.identity.diskId }
    const initialMembership = this.identity.isGuest ? [] : [{ ...self, role: 'voter' as const }]
    const { findings } = this.#logManager
    const { restored, kept } = await loadRaft(disk, findings.raft.splice(0), initialMembership, findings.damage > 0)
    const raft = new RaftStorage(this.#logManager.io.disk, this.#logManager.journal, kept, {
      untilSaved: task => this.#logManager.whenRoom(task),
      onFailure: error => this.#fail(error),
    })
    const memberCount = this.clusterClock === null ? 0 : (restored.snapshot?.membership.length ?? 0)
    await this.restore.open(restored, this.identity, bootOf(this.identity, cluster, memberCount).isRestored)
    this.identity = await noteSegmentId(this.identity, restored, this.#logManager)
    if (nodeIds().length === 0) this.identity = await afterLostJournal(this.identity, restored, this.#logManager)
    const { identity } = this
    const boot = bootOf(identity, cluster, memberCount)
    this.#disk = new NodeDisk({
      logManager: this.#logManager,
      replicas: this.#replicas,
      raft,
      identity,
      wasClean: boot.wasClean,
      termLimit: this.#logManager.recordsReplicas ? termLimitOf(identity, restored.hardState.term) : -1,
      node: () => this.node,
      fail: error => this.#fail(error),
    })
    this.#raft = raft
    // A restore has already given up the newest entries, and skips all earlier terms.
    const found = boot.isRestored ? restored : withDamage(restored, identity)
    const isJoining = identity.isGuest && identity.confirmed === 0
    const share = isJoining ? new JoinBalanceReporter(event => this.#hooks.onEvent?.(event)) : null
    this.#node = new Node(
      {
        clock,
        clusterClock: this.clusterClock,
        random,
        network,
        storage: this.#disk,
        trafficOf: ({ topicId, index }) => this.openTopics.byId(topicId)?.partitions[index]?.traffic,
        hooks: {
          onRegistered: () => this.#onRegistered(),
          onTakeBack: () => this.#takeBack(),
          onChainRestored: this.restore.onChainRestored,
          isUnsettled: this.restore.isUnsettled,
          onTopics: changed => this.#follow(changed),
          onUnknown: partitions => reportUnknown(partitions, this.#replicas, this.#hooks.onEvent),
          onUsersGone: () => this.#hooks.onUsersGone?.(),
          onReadable: ({ topicId, index }, end) => this.openTopics.byId(topicId)?.partitions[index]?.advanced(end),
          onApplied: () => {
            // A new default or tenant changes topics without touching a partition.
            if (this.openTopics.hasNewDefaults) this.#follow(null)
            this.onApplied()
            this.diskless?.changed()
            this.services.pause.follow()
            if (this.nodeList.haveStatesChanged(this.node.metadata.nodes)) this.tellListeners()
            this.#news.update(this.node)
          },
          onLongLog: () => void this.#saveMetadataIfPossible(),
          onLosses: losses => logLosses(this.node, losses, this.#lossDeps.warn),
          onLeader: () => {
            this.recovery.watch.leaderChanged()
            this.#news.update(this.node)
            this.tellListeners()
          },
          onBalance: status => share?.update(this.node, status),
          onSymptoms: () => this.health.logSlowness(),
          onMembership: () => this.tellListeners(),
          onRenamed: () => this.onRenamed(),
          onHalt: (sentence, cause) => this.#halt(sentence, cause),
        },
      },
      { ...boot, settings, raft: found, initialMembership, nodeIds, addresses: this.#addresses, rack, role },
    )
    this.#wasDamaged = this.node.raft.damaged.length > 0
    if (this.#wasDamaged) this.#hooks.report({ event: 'damage', what: damagedLogText })
    const known = knownAtStart(restored, this.node.raft.membership)
    if (boot.isRestored) this.#logDiscarded = watchDiscardedMetadata(this.#lossDeps, known.newest())
    await loadReplicas(this.#replicas, { logManager: this.#logManager, self, ...known })
    this.#follow(null)
  }

  /**
   * Starts taking part in the cluster, advertising these client addresses. `whenRegistered` resolves once this
   * incarnation is registered.
   */
  begin(addresses: readonly NodeAddress[]): void {
    this.#addresses.push(...addresses)
    this.node.start()
    this.services.retention.start()
    this.recovery.watch.leaderChanged()
  }

  /**
   * Hands partition leadership, coordinators and Raft leadership over to other nodes, while clients are still being
   * served.
   */
  async handOver(): Promise<void> {
    await this.diskless?.leave()
    await this.#node?.stop()
  }

  figures(): EngineFigures {
    const erased = this.erasure?.erasedThrough ?? {}
    return figuresOf(this.#logManager, this.#settings.log, this.compactor, this.integrity.figures, erased)
  }

  /** Seals a partition's open segment now, as a roll by size would. An empty segment stays open. */
  async seal(id: TopicId, index: number): Promise<void> {
    await this.openTopics.byId(id)?.partitions[index]?.seal()
  }

  /**
   * Forgets the state of all idempotent producers. Needed after the disk was reset to an older snapshot, when the
   * producers' sequence numbers are ahead of the stored ones.
   */
  forgetProducers(): void {
    const { chain } = this.node
    if (chain !== null) forgetProducers(chain, null, Number.POSITIVE_INFINITY)
  }

  /** Lets an embedded broker give a new topic the id that its name had before a reset. */
  reuseTopicIds(formerId: TopicAdmin['formerId']): void {
    this.admin.formerId = formerId
  }

  /** Shuts down gracefully: hands work over to other nodes, makes writes in flight durable and closes the files. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #close(): Promise<void> {
    this.recovery.watch.close()
    this.restore.close()
    this.services.all.stop()
    await this.services.all.handOver()
    const isSaving = this.node.isRegistered && needsSnapshotAtStop(this.node, this.io.disk.hasJournalApart === true)
    if (!this.#failed && isSaving) await this.#saveMetadataIfPossible()
    await Promise.all([this.services.all.close(), this.node.stop()])
    this.#gate.close()
    for (const topic of this.openTopics.all()) for (const partition of topic.partitions) partition.close()
    await this.#logManager.close()
    if (!this.#failed) await this.#replicas.close()
    await this.#disk?.settled()
    await this.services.retention.ended()
    // After a clean stop, records that `tidelog.flush=relaxed` acknowledged before their sync are on disk too.
    // `noteStop` marks the stop as clean for the next start.
    const isRelaxed = this.topics().some(({ settings }) => settings.flush === 'relaxed')
    // A process that stops before it has registered, or before its dirty replicas are sealed, must not hide that the
    // previous process crashed.
    const isDirty = this.node.chain !== null && hasDirtyReplica(this.node.chain)
    const isClean = !this.#failed && !isDirty && (this.node.isRegistered || this.identity.wasStopped)
    if ((isRelaxed || this.#settings.hostsWorkers === true) && isClean) await this.#disk?.noteStop()
  }

  /** On a full disk, the journal keeps the entries. */
  async #saveMetadataIfPossible(): Promise<void> {
    await this.saveMetadata().catch(error => {
      if (!isTransient(error)) this.#fail(error)
    })
  }

  /** Saves the metadata, so that the journal no longer needs the entries of its Raft log. */
  async saveMetadata(): Promise<void> {
    if (this.#node === null || this.#raft === null) return
    await this.#node.saveSnapshot()
    await this.#raft.whenSaved()
  }

  // ── reacting to metadata changes

  #follow(changed: ReadonlySet<TopicId> | null): void {
    const followed = this.openTopics.follow(changed)
    this.compactor.settingsChanged()
    this.tellListeners(followed)
  }

  #takeBack(): void {
    const { clock, disk } = this.io
    const { node } = this
    const { warn } = this.#lossDeps
    takeBack({ clock, disk, node, warn, replicas: this.#replicas, wholeThrough: this.identity.takesBack }).then(
      () => node.tookBack(),
      error => this.#registered.reject(error),
    )
  }

  #onRegistered(): void {
    this.#disk?.noteAccepted()
    this.#follow(null)
    const identity = !this.node.isAlone
      ? this.identity
      : afterLostSeal(this.identity, {
          metadata: this.node.metadata,
          replicasOf: ({ topicId, index }) => this.openTopics.byId(topicId)?.partitions[index]?.log.replicas ?? [],
          acceptDataLoss: this.#settings.log.acceptDataLoss,
        })
    if (identity instanceof TidelogError) {
      this.#registered.reject(identity)
      return
    }
    this.#logDiscarded?.()
    this.#logDiscarded = null
    const begun = beginGenerationIfNeeded({
      identity,
      mayHaveLost: this.#logManager.findings.raftMayBeDamaged || this.#wasDamaged,
      report: event => this.#hooks.report(event),
      clock: this.io.clock,
      node: () => this.node,
      propose: (command, requestId) => this.metadata.propose(command, requestId),
      saveMetadata: () => this.saveMetadata(),
      pauseRetention: () => this.services.pause.begin(),
      noteBegun: () => this.#disk?.noteBegun(),
    })
    if (begun === null) this.#serve()
    else begun.then(() => this.#serve()).catch(error => this.#fail(error))
  }

  get #lossDeps() {
    return {
      node: () => this.node,
      others: () => this.others,
      replicas: () => this.#replicas.restored(true),
      warn: (message: string) => this.#hooks.onRecovery?.(message),
    }
  }

  #serve(): void {
    this.#isServing = true
    this.node.generationBegun()
    this.restore.start()
    this.onApplied()
    this.services.start(() => this.#whenServing())
    this.#registered.resolve()
  }

  // ── refusals and failures

  noteRefusal(refusal: RefusedDiskError): Promise<Error> {
    return noteRefusal(this.#disk, this.identity, refusal)
  }

  #halt(sentence: string, cause: unknown): void {
    if (cause instanceof RefusedDiskError)
      return void this.noteRefusal(cause).then(error => this.#halt(sentence, error))
    const wasThere = this.node.isRegistered
    const code = wasThere || this.node.others.length === 0 ? 'REFUSED' : 'CONFIG'
    const error = cause instanceof Error ? cause : new TidelogError(code, sentence)
    // Before registration, the code that starts the node is waiting for `whenRegistered` and reports the error.
    if (wasThere) this.#fail(error)
    else this.#registered.reject(error)
  }

  #fail(error: unknown): void {
    // Work in progress fails with CLOSED during a shutdown, also between the handover and the close. That is not a
    // failure.
    const isStopping = this.#closing !== null || this.#node?.isOver === true
    if (isClosed(error) && isStopping) return
    if (this.#failed) return
    this.#failed = true
    const isKnown = error instanceof TidelogError || error instanceof InvariantViolation
    const failure = isKnown ? error : new TidelogError('DISK_FAILED', 'the storage engine failed', error)
    this.#failure.reject(failure)
    this.#hooks.fail(failure)
  }
}
