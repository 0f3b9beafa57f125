/**
 * The engine's background services: tiered storage, compaction, repair, backups, retention, erasure, health and
 * `min.insync.replicas`. They are created before the `Node`, and started when it may serve clients.
 */

import type { NodeId, SegmentId } from '../base/ids.ts'
import type { Command } from '../cluster/commands.ts'
import type { NodeIdentity } from '../cluster/identity.ts'
import type { Outcome } from '../cluster/outcome.ts'
import { backupsApartMs, erasureWaitMs } from '../config/erasure-settings.ts'
import { tieringSettings } from '../config/tiering-settings.ts'
import { asOneService, closingTogether } from '../io/lifetime.ts'
import { backgroundIoOf } from '../log/disk/background-throttle.ts'
import type { LogManager } from '../log/log-manager.ts'
import type { LocalReplicas } from '../node/local-replicas.ts'
import type { Node } from '../node/node.ts'
import { ByteRateLimiter } from '../objects/byte-rate-limiter.ts'
import { BackupService } from '../restore/backup/backups.ts'
import type { SnapshotDisk } from '../restore/backup/snapshot-disk.ts'
import { RetentionPause, type RetentionPauseDeps } from '../restore/retention-pause.ts'
import type { BrokerEvent } from './api/events.ts'
import type { Holds } from './api/holds.ts'
import type { RemoteReplicas, Topic } from './api/storage.ts'
import { Compactor } from './compaction/compactor.ts'
import { DisklessService } from './diskless/diskless.ts'
import { StoreFencingCheck } from './diskless/store-check.ts'
import { Eraser } from './eraser.ts'
import { BacklogMonitor } from './health/backlogs.ts'
import { ClusterHealth, type ClusterHealthDeps } from './health/cluster-health.ts'
import { nodeHealthApi } from './health/node-health.ts'
import { ReplicaIntegrity } from './integrity/integrity.ts'
import { MinInsyncUpdater, type MinInsyncUpdaterDeps } from './min-insync-updater.ts'
import type { OpenTopicRegistry } from './open-topics.ts'
import { RetentionScheduler } from './retention-scheduler.ts'
import { lostObjects, reuploadErased } from './rewriting/lost-objects.ts'
import { SegmentMerger } from './rewriting/merger.ts'
import type { SegmentRewriteDeps } from './rewriting/rewrite.ts'
import type { EngineHooks, EngineIo, EngineSettings } from './settings.ts'
import { Tiering } from './tiering/tiering.ts'

export interface BackgroundServicesDeps {
  readonly io: EngineIo & { readonly disk: SnapshotDisk }
  readonly settings: EngineSettings
  readonly hooks: EngineHooks
  readonly identity: NodeIdentity
  readonly logManager: LogManager
  readonly replicas: LocalReplicas
  readonly storage: ClusterHealthDeps['storage'] & MinInsyncUpdaterDeps['storage']
  readonly topics: OpenTopicRegistry
  readonly holds: Holds
  readonly pause: Pick<RetentionPauseDeps, 'metadata' | 'isRestoring' | 'warn'>
  readonly node: () => Node
  readonly others: () => RemoteReplicas | null
  /** Proposes a command, after raising the cluster's feature level if the command needs that. */
  readonly propose: (command: Command) => Promise<Outcome>
  readonly saveMetadata: () => Promise<void>
  /** Records in the identity that the data directory is older than the object store. */
  readonly noteOlder: () => void
  readonly hasFailed: () => boolean
  readonly fail: (error: unknown) => void
}

export class BackgroundServices {
  /** Null without an object store. */
  readonly tiering: Tiering | null
  /** Null without an object store. */
  readonly diskless: DisklessService | null
  readonly compactor: Compactor
  readonly integrity: ReplicaIntegrity
  readonly backups: BackupService
  readonly retention: RetentionScheduler
  readonly pause: RetentionPause
  readonly erasure: Eraser | null
  readonly health: ClusterHealth
  /** All services as one, for the shutdown. The engine saves its metadata between their handover and their close. */
  readonly all: ReturnType<typeof asOneService>
  readonly #backlogs: BacklogMonitor
  readonly #replication: MinInsyncUpdater
  readonly #deps: BackgroundServicesDeps

  constructor(deps: BackgroundServicesDeps) {
    const { io, settings, hooks, logManager, replicas, storage, topics, node, others, propose, fail } = deps
    const { clock, compute } = io
    const onEvent = (event: BrokerEvent) => hooks.onEvent?.(event)
    const shared = { logManager, replicas, node, others, compute, propose, onEvent, fail }
    this.#deps = deps
    this.tiering = openTiering(deps)
    const corruptSegments = () => this.integrity.corruptReplicas().map(({ segment }) => segment)
    this.diskless = this.tiering && openDiskless(this.tiering, deps, corruptSegments)
    replicas.cacheWatcher = this.diskless
    const rewriting = this.tiering === null ? undefined : rewritingIn(this.tiering, topics)
    if (rewriting !== undefined) this.tiering?.addTask(new SegmentMerger(rewriting))
    const isAmidBackups = () => this.backups.idleMs < backupsApartMs(settings.erasure?.withinMs ?? 0)
    this.compactor = new Compactor({
      ...shared,
      rewriting,
      isAmidBackups,
      holds: deps.holds.compaction,
      isRetentionPaused: () => this.pause.isActive,
      settings: settings.compaction,
      erasureWaitMs: waitMsOf(settings),
      topics: () => topics.sorted(),
    })
    this.integrity = new ReplicaIntegrity({
      ...shared,
      scrub: settings.scrub,
      tieredReads: id => this.tiering?.readsOf(id) ?? null,
    })
    this.backups = new BackupService({
      ...io,
      turns: backgroundIoOf(logManager),
      files: () => [...logManager.filesNow(), ...replicas.staged.filesNow()],
    })
    this.retention = new RetentionScheduler({
      clock,
      settings,
      node,
      topics: () => topics.all(),
      holds: deps.holds.retention,
      onEvent,
      fail,
    })
    this.pause = new RetentionPause({
      ...deps.pause,
      clock,
      isNearlyFull: () => logManager.room.isFull || logManager.spaceMonitor.isNearlyFull,
      node,
      fail,
    })
    const waitsForStore = () => this.diskless?.isStalled === true
    this.health = new ClusterHealth({
      clock,
      node,
      storage,
      others,
      disks: logManager,
      waitsForStore,
      schemasBytesMax: settings.schemasBytesMax ?? Infinity,
      sharedConfigs: settings.sharedConfigs ?? [],
      takesCertificates: settings.takesCertificates === true,
      superUsers: settings.superUsers ?? new Set(),
      onEvent,
    })
    this.erasure =
      settings.erasure === undefined
        ? null
        : new Eraser({
            clock,
            logManager,
            replicas,
            node,
            compute,
            rewriting,
            isAmidBackups,
            fail,
            settings: settings.erasure,
            compactor: this.compactor,
            topics: () => topics.all(),
            hasStore: this.tiering !== null,
            mixedObjects: () => this.diskless?.mixedObjects() ?? [],
            isBackingUp: () => this.backups.isRunning,
          })
    for (const source of [compute, this.tiering?.deps.lifetime, this.compactor, this.erasure])
      if (source) this.health.failureSources.add(source)
    this.health.addNotes(() => this.erasure?.notes() ?? [])
    const compactionBytes = () => this.compactor.backlog.bytes
    this.#backlogs = new BacklogMonitor({
      clock,
      replicas,
      node,
      topics: () => storage.topics(),
      compactionBytes,
      fail,
    })
    this.health.addNotes(() => this.#backlogs.notes())
    this.health.addNotes(() => this.pause.notes())
    this.health.addNotes(() => this.tiering?.storeNotes.notes() ?? [])
    this.#replication = new MinInsyncUpdater({ clock, node, storage, whyNotStored: () => this.whyNotStored(), fail })
    // The first two may be waiting for proposals. The node stops concurrently, which ends those waits.
    const onDisk = closingTogether([this.compactor, this.integrity, this.erasure ?? {}])
    const inStore = { handOver: () => this.#leaveStore(!deps.hasFailed()) }
    this.all = asOneService([
      this.retention,
      this.pause,
      onDisk,
      this.health,
      this.#backlogs,
      this.#replication,
      inStore,
    ])
  }

  /**
   * Starts all services except retention, which runs from the node's start. Tiered storage waits until the partitions
   * are ready (`whenServing`), so that clients come first.
   */
  start(whenServing: () => Promise<void>): void {
    this.tiering?.start(whenServing(), this.#deps.io.storeTried).catch(this.#deps.fail)
    this.diskless?.start()
    this.compactor.start()
    this.integrity.start()
    this.erasure?.start()
    this.health.start()
    this.#backlogs.start()
    this.#replication.start()
  }

  /** Returns why diskless topics (`tidelog.flush=store`) are not possible in this cluster, or null if they are. */
  async whyNotStored(): Promise<string | null> {
    if (this.diskless === null) return 'this broker has no object store; start it with --store'
    return this.diskless.whyUnfit()
  }

  /** Closes diskless topics, tiered storage and backups. If `isClean`, it first uploads the newest metadata. */
  async #leaveStore(isClean: boolean): Promise<void> {
    if (isClean && this.diskless?.isWaiting === true) await this.diskless.drain()
    if (isClean && this.diskless?.hasVolume === true) await this.diskless.leave()
    await Promise.all([this.tiering?.close(isClean).then(() => this.diskless?.close()), this.backups.close()])
  }
}

const waitMsOf = ({ erasure }: EngineSettings) => erasureWaitMs(erasure?.withinMs ?? Number.POSITIVE_INFINITY)

function openDiskless(
  tiering: Tiering,
  { io, settings, fail }: BackgroundServicesDeps,
  corruptSegments: () => SegmentId[],
): DisklessService {
  const { deps, snapshots, reader } = tiering
  const storeCheck = new StoreFencingCheck(deps, () => snapshots.isOpen)
  const probeAt = async (nodeId: NodeId, volume: string, timeoutMs: number) =>
    (await deps.others()?.ask?.(nodeId, nodeHealthApi, { probesStore: true, volume }, timeoutMs))?.reachesStore === true
  const opened = new DisklessService(
    {
      ...deps,
      volume: io.volume ?? null,
      erasureWaitMs: waitMsOf(settings),
      corruptSegments,
      storeCheck,
      probeAt,
      fail,
    },
    { isOpen: () => snapshots.isOpen, onStored: (key, part) => reader.noteObject(key, [part]) },
  )
  tiering.otherWarnings.push(() => opened.warning)
  return opened
}

function rewritingIn({ deps, snapshots }: Tiering, topics: OpenTopicRegistry): SegmentRewriteDeps {
  const { clock, lifetime, settings } = deps
  const pace = new ByteRateLimiter(
    clock,
    waitMs => lifetime.sleep(waitMs),
    () => settings.copyBytesPerSecond,
  )
  const configuredSettingsOf = (topic: Topic) => ({
    ...topic.settings,
    segmentMs: topics.settingsOf(topic.configs).segmentMs,
  })
  return { ...deps, pace, configuredSettingsOf, isOpen: () => snapshots.isOpen }
}

function openTiering(deps: BackgroundServicesDeps): Tiering | null {
  const { io, settings, hooks, identity, topics, node, others, propose, replicas, saveMetadata, fail } = deps
  const { store, storeUrl = 'unnamed', readerUrl = '', clock, random, compute } = io
  if (store === undefined || store === null) return null
  return new Tiering({
    store,
    storeUrl,
    readerUrl,
    lostObjects,
    reuploadErased,
    older: { isKnown: identity.isOlder, note: deps.noteOlder, isAccepted: settings.log.acceptDataLoss },
    saveMetadata,
    clock,
    random,
    compute,
    settings: settings.tiering ?? tieringSettings,
    clusterId: identity.clusterId,
    nodeId: identity.nodeId as NodeId,
    node,
    propose,
    replicas,
    logs: deps.logManager,
    topics: () => topics.sorted(),
    others,
    report: event => hooks.onTiering?.(event),
    fail,
  })
}
