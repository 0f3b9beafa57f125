/**
 * The startup phases that enter the cluster, recover the engine from its disk, and check the object store against the
 * metadata.
 */
import { resolve } from 'node:path'
import { noRetention } from '../config/embedded-logs.ts'
import { offsetsTopicName } from '../config/topic-names.ts'
import type { Engine } from '../engine/engine.ts'
import { machineClock } from '../io/clock.ts'
import type { Disk } from '../io/disk.ts'
import type { ObjectStore } from '../io/object-store.ts'
import { nodeClock } from '../platform/clock.ts'
import { CpuWorkerThreads } from '../platform/compute/compute.ts'
import { nodeRandom } from '../platform/random.ts'
import { readerUrlOf, storeText } from '../platform/store/location.ts'
import { volumeOf } from '../platform/store/open.ts'
import { StoreStartCheck } from '../platform/store/start-check.ts'
import type { Admitted } from '../wire/peer-join.ts'
import { type BackendOptions, EngineAndBroker } from './backend.ts'
import type { ClusterAttachment } from './cluster.ts'
import { earlierFileBytes, earlierLogs, hasEmbeddedJournal, storeRetention } from './data-dir/embedded-logs.ts'
import { forgottenStatelessWarning } from './data-dir/forgotten-stateless.ts'
import { refuseWithoutStore } from './data-dir/store-needed.ts'
import { mustShareStore } from './data-dir/store-to-join.ts'
import type { PeerTransport } from './peers/transport.ts'
import { settleStandaloneRollback } from './rolled-back.ts'
import { followSecret } from './secret-rotation.ts'
import { isSaslProtocol } from './settings/kafka-listeners.ts'
import type { Startup } from './startup.ts'
import type { StatelessNodeLifecycle } from './stateless.ts'

/** Returns null for a standalone node. */
export async function openCluster(
  startup: Startup,
  disk: Disk,
  transport: PeerTransport | undefined,
  stateless: StatelessNodeLifecycle | undefined,
): Promise<ClusterAttachment | null> {
  const { settings, host, log, health, signal, opened } = startup
  const onWait = (until: string | null) => health.waiting(until)
  const checkAdmission = (admitted: Admitted) => mustShareStore(settings.store, admitted, nodeClock)
  const deps = {
    transport,
    rotatingSecret: await followSecret(startup),
    disk,
    clock: nodeClock,
    random: nodeRandom,
    log,
    onWait,
    signal,
    stateless,
    checkAdmission,
    dnsWaitMs: settings.broker.settings.dnsWaitMs,
    acceptDataLoss: settings.acceptDataLoss,
    rolledBack: settings.rolledBack,
  }
  if (settings.cluster === null && settings.rolledBack !== undefined)
    await settleStandaloneRollback(disk, settings.rolledBack, log)
  if (settings.cluster === null) await stateless?.enterAlone()
  const cluster = settings.cluster === null ? null : await host.enterCluster({ settings: settings.cluster, ...deps })
  if (cluster !== null) opened.defer(() => cluster.peers.close())
  signal.throwIfAborted()
  return cluster
}

export interface EngineDeps extends Pick<BackendOptions, 'intercept'> {
  readonly disk: Disk
  readonly store: ObjectStore | null
  readonly cluster: ClusterAttachment | null
  /** The configs that describe the listeners, which open later. */
  readonly listenerFacts: () => Iterable<readonly [string, string]>
  readonly onUsersGone: () => void
}

export interface OpenedBackend {
  readonly backend: EngineAndBroker
  readonly compute: CpuWorkerThreads
  readonly storeCheck: ObjectStoreStartupValidator
  /**
   * Closes the engine and the broker, runs `change`, and reopens them on the disk that it returns. See `Server.swap`.
   */
  readonly swap: (change: () => Promise<Disk>) => Promise<void>
}

/** Opens the engine and the broker behind the listeners. */
export async function openBackend(startup: Startup, deps: EngineDeps): Promise<OpenedBackend> {
  const { settings, host, log, health, onFatal, opened } = startup
  const { store, cluster, listenerFacts, onUsersGone, intercept } = deps
  const compute = new CpuWorkerThreads(nodeClock)
  opened.defer(() => compute.close())
  const storeCheck = new ObjectStoreStartupValidator(startup, deps)
  const { storeUrl, passed: storeTried } = storeCheck
  let { disk } = deps
  const ioNow = async () => {
    const volume = await volumeOf(settings.journalStore, machineClock(host.clock))
    const readerUrl = settings.store === null ? '' : readerUrlOf(settings.store)
    return { disk, clock: host.clock, random: nodeRandom, compute, store, storeUrl, readerUrl, volume, storeTried }
  }
  const { bytesMax } = host.sizes.journal
  const isFitted = bytesMax !== settings.broker.settings.journalBytesMax
  const facts = () =>
    new Map([
      ...listenerFacts(),
      ['log.dirs', host.disk === null ? resolve(settings.dataDir) : 'memory'],
      ['tidelog.store.url', storeUrl],
      ...(isFitted ? [['tidelog.journal.bytes', String(bytesMax)] as const] : []),
    ])
  // A sign of an earlier `openLog` counts only if this broker would not leave it too, as an embedded one does.
  const hasLogJournal = host.sizes.journal.fileBytes > earlierFileBytes && (await hasEmbeddedJournal(disk))
  const backend = await EngineAndBroker.open({
    io: await ioNow(),
    place: host.disk === null ? `data directory ${settings.dataDir}` : 'memory',
    configs: {
      ...settings.broker,
      facts,
      isStateless: settings.isStateless === true,
      takesCertificates: [settings.tls, ...(settings.listeners ?? [])].some(
        one => one !== null && one.clientAuth !== 'none',
      ),
      servesAnonymous: (settings.listeners ?? []).some(
        one => !isSaslProtocol(one.protocol) && one.clientAuth !== 'required',
      ),
    },
    sizes: host.sizes,
    hostsWorkers: host.hostsWorkers,
    log,
    onFatal,
    onDiskFull: why => health.diskFull(why),
    onUsersGone,
    ...(intercept === undefined ? {} : { intercept }),
    ...(cluster === null ? {} : { cluster, role: settings.role }),
  })
  backend.engine.health.addNotes(() => {
    if (compute.shortage === null) return []
    const message = `node ${backend.engine.nodeId} cannot read a batch, at which erasure, compaction and queues wait (${compute.shortage})`
    return [{ code: 'BATCH_EXCEEDS_MEMORY', message }]
  })
  if (cluster === null) backend.recordActivity()
  opened.defer(() => backend.close())
  const hasCursors =
    settings.broker.settings.offsetsTopicPartitions > 1 &&
    backend.engine.topicByName(offsetsTopicName)?.partitions.length === 1
  if (cluster === null && (hasLogJournal || hasCursors)) await keepEarlierLogs(backend.engine, log)
  const swap = async (change: () => Promise<Disk>) => {
    await backend.close()
    try {
      disk = await change()
    } finally {
      await backend.reopen(await ioNow())
      backend.recordActivity()
      backend.broker.audit.start()
    }
  }
  return { backend, compute, storeCheck, swap }
}

async function keepEarlierLogs(engine: Engine, log: Startup['log']): Promise<void> {
  const logs = earlierLogs(engine)
  if (logs.length === 0) return
  await storeRetention(engine, logs, noRetention)
  log.warn(
    { component: 'storage', topics: logs.slice(0, 20).map(({ name }) => name), count: logs.length },
    "these topics seem to be embedded logs, so they now have retention.ms=-1; 'tidelog topic config' changes that",
  )
}

/** Checks during startup that the object store works, and that it is the store recorded in the cluster metadata. */
export class ObjectStoreStartupValidator {
  /** Empty without an object store. */
  readonly storeUrl: string
  readonly #startup: Startup
  readonly #deps: EngineDeps
  /** Tiered storage starts when this resolves. */
  readonly #storeChecked = Promise.withResolvers<void>()
  /**
   * Whether the object store is checked before this node registers with the controller. A new node may register only
   * with a usable store. An existing cluster node is checked afterwards, because it must first learn which store its
   * cluster uses.
   */
  readonly #checksStoreEarly: boolean
  #storeCheck: StoreStartCheck | null = null

  constructor(startup: Startup, deps: EngineDeps) {
    const { store } = startup.settings
    this.storeUrl = store === null ? '' : storeText(store)
    this.#startup = startup
    this.#deps = deps
    this.#checksStoreEarly = deps.cluster === null || deps.cluster.identity.attempted === 0
    // The check runs while the disk is recovered.
    if (this.#checksStoreEarly) this.#beginStoreCheck()
  }

  get passed(): Promise<void> {
    return this.#storeChecked.promise
  }

  /**
   * Waits for the result of the object store check. Throws if the store cannot be used, or if none is configured
   * although the cluster metadata needs one.
   */
  async settle(engine: Engine, when: 'recovered' | 'registered'): Promise<void> {
    const { settings, log, signal } = this.#startup
    if (when === 'registered' && !this.#checksStoreEarly) this.#beginStoreCheck()
    const check = this.#storeCheck
    this.#storeCheck = null
    if (check !== null) {
      const isJoining = this.#checksStoreEarly && this.#deps.cluster?.identity.isGuest === true
      const known = { url: this.storeUrl, knownUrl: engine.node.metadata.storeUrl, isJoining }
      await check.settle(known, signal, what => log.warn({ component: 'store' }, what))
      if (known.knownUrl === '') await this.#warnOfStatelessCluster(engine)
      this.#storeChecked.resolve()
    }
    if (settings.store === null) refuseWithoutStore(engine.node.metadata)
  }

  /**
   * Warns if the object store holds a stateless cluster and the operator seems to have forgotten `--stateless`. Only a
   * node that creates a new ordinary cluster can make that mistake. Any other node learns its mode from its data
   * directory or its peers.
   */
  async #warnOfStatelessCluster(engine: Engine): Promise<void> {
    const { settings, log } = this.#startup
    const { store } = this.#deps
    const isFounding = settings.cluster?.join === undefined && engine.node.metadata.topics.size === 0
    if (store === null || settings.isStateless === true || !isFounding) return
    const warning = await forgottenStatelessWarning(store)
    if (warning !== null) log.warn({ component: 'store' }, warning)
  }

  #beginStoreCheck(): void {
    const { store } = this.#deps
    if (store !== null) this.#storeCheck = new StoreStartCheck(store, nodeClock)
  }
}
