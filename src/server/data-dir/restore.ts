/**
 * Handles `--restore` and `--take-over` at startup, before anything is opened. `--restore` fills an empty data
 * directory from the object store. `--take-over` continues from an existing directory although the cluster was restored
 * on other nodes. The steps are in `restore/from-store/restoring.ts`. This file has the safety checks against data loss.
 */
import { resolve } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { floorLevel, newestFeatureLevel } from '../../base/feature-levels.ts'
import { type NodeId, type TopicId, topicIdText } from '../../base/ids.ts'
import { StoredTransactionOutcomes } from '../../coordinator/transactions/stored-outcomes.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Disk } from '../../io/disk.ts'
import { firstEntry, isStoreError, type ObjectStore } from '../../io/object-store.ts'
import type { Random } from '../../io/random.ts'
import { kindOf, nameOf, severalClusters } from '../../objects/cluster-kinds.ts'
import { heartbeatKey } from '../../objects/keys.ts'
import { clustersIn, listMetadata } from '../../objects/metadata-folder.ts'
import { listLogAfter } from '../../objects/metadata-log.ts'
import { firstWaitMs, needsOperator, retryingStore } from '../../objects/retry.ts'
import { newestEra } from '../../objects/store-ownership.ts'
import { whileAlive } from '../../platform/clock.ts'
import { volumeOf } from '../../platform/store/open.ts'
import {
  type OwnDirectory,
  ownDirectory,
  type Restored,
  restoreDisk,
  takeOver,
} from '../../restore/from-store/restoring.ts'
import type { Logger } from '../logging/log.ts'
import { PeerNetwork } from '../peers/network.ts'
import { secretOf } from '../peers/secret.ts'
import type { PeerTransport } from '../peers/transport.ts'
import { type ClusterSettings, foundersOf } from '../settings/cluster-settings.ts'
import type { Settings } from '../settings/types.ts'

export interface RestoreDeps {
  readonly settings: Settings
  readonly store: ObjectStore
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly log: Logger
  /** The transport to the other nodes. Undefined for plaintext. */
  readonly transport: PeerTransport | undefined
  /** Reports to the operator what startup is waiting for. Called with null when the wait is over. */
  readonly onWait: (until: string | null) => void
  readonly signal: AbortSignal
}

/**
 * How many metadata upload intervals a restore waits for signs of a running cluster. While the metadata changes,
 * running nodes upload a snapshot at least once in that time.
 */
const intervalsWaited = 3
/**
 * A node that does not respond in this time is presumed down. It is long enough for a TLS handshake over a long
 * distance on a busy machine.
 */
const askMs = 10_000

/** Runs the restore or takeover that the flags request. No other process may be using the data directory. */
export async function settleStore(deps: RestoreDeps): Promise<void> {
  const { settings, disk } = deps
  // Without these flags, skip reading the metadata here. The node reads it once, later.
  if (!settings.restore && !settings.takeOver && !settings.acceptDataLoss) return
  const own = await ownDirectory(disk)
  if (settings.restore && (await isToBeRestored(settings, disk, own))) {
    await restore({ ...deps, store: awaitedStore(deps) })
  } else if (own !== null && (settings.takeOver || settings.acceptDataLoss)) await goOn(deps, own)
}

/**
 * Returns false for a directory that was already restored, which starts normally. `--restore` can therefore stay in a
 * container's command.
 */
async function isToBeRestored({ dataDir }: Settings, disk: Disk, own: OwnDirectory | null): Promise<boolean> {
  if ((own?.metadata?.restoredFrom ?? 0) > 0) return false
  const names = await disk.list('.')
  const hasData =
    own !== null || names.some(name => name === 'journal' || name === 'topics' || name.startsWith('checkpoint.'))
  if (!hasData) return true
  throw new TidelogError(
    'CONFIG',
    `data directory ${resolve(dataDir)}: has data, and --restore fills an empty one only; start without --restore, or choose another --data-dir`,
  )
}

async function restore(deps: RestoreDeps): Promise<void> {
  const { settings, store, log, onWait, random, disk, clock } = deps
  const clusterId = await chooseCluster(store, settings.restore)
  const { snapshots } = await listMetadata(store, clusterId)
  if (snapshots.length === 0) throw nothingThere(`of cluster ${topicIdText(clusterId as TopicId)}`)
  if (settings.cluster !== null) await refuseIfAlive(settings.cluster, clusterId, deps)
  if (!settings.takeOver) await refuseIfBusy(clusterId, deps)
  onWait("scanning the cluster's data in the object store")
  const warn = (message: string) => log.warn({ component: 'restore' }, message)
  const io = {
    store,
    volume: (await (await volumeOf(settings.journalStore, clock))?.open(null)) ?? null,
    disk,
    random,
    nowMs: clock.nowMs(),
    outcomes: new StoredTransactionOutcomes(),
    warn,
    acceptDataLoss: settings.acceptDataLoss,
  }
  const nodeId = settings.nodeId?.nodeId ?? null
  const restored = await restoreDisk(io, clusterId, nodeId)
  onWait(null)
  report(log, clusterId, restored)
}

/**
 * Selects the cluster to restore. `given` is the value of `--restore`, which may be a cluster id if the store has
 * several clusters.
 */
async function chooseCluster(store: ObjectStore, given: Settings['restore']): Promise<string> {
  const found = await clustersIn(store)
  const wanted = typeof given === 'string' ? found.filter(id => id === given || nameOf(id) === given) : found
  const [first, ...more] = wanted
  if (first === undefined) throw nothingThere(typeof given === 'string' ? `of cluster ${given}` : 'of any cluster')
  if (more.length === 0) return first
  throw await severalClusters(store, await Promise.all(wanted.map(id => kindOf(store, id))))
}

const nothingThere = (whose: string) =>
  new TidelogError('CONFIG', `the store has no metadata snapshot ${whose}: nothing can be restored; correct --store`)

/**
 * Refuses a restore if another node of the cluster is running. An empty disk in a running cluster is refilled by
 * replication instead.
 */
async function refuseIfAlive(settings: ClusterSettings, clusterId: string, deps: RestoreDeps): Promise<void> {
  const { nodeId, listen } = settings
  const secret = settings.secret && secretOf([settings.secret])
  const others = foundersOf(settings)
  const featureLevels = [floorLevel, newestFeatureLevel] as const
  // Announce the cluster id to the peers. Otherwise other nodes with empty directories, which are searching for a
  // cluster too, would found a second one.
  const self = { clusterId: clusterId as TopicId }
  const peers = await PeerNetwork.listen({ nodeId, listen, peers: others, secret }, { ...deps, featureLevels, self })
  try {
    const answers = await Promise.all(others.map(peer => peers.ask(peer, askMs)))
    const alive = answers.find(answer => answer?.clusterId != null)
    if (alive == null) return
    throw new TidelogError(
      'CONFIG',
      `node ${alive.nodeId} of --peers is running and belongs to a cluster: start without --restore, and this node replicates its data from the others`,
    )
  } finally {
    await peers.close()
  }
}

/**
 * Refuses a restore if the cluster still writes to the store. A new snapshot, metadata log part or heartbeat during the
 * wait means that a node is running.
 */
async function refuseIfBusy(clusterId: string, deps: RestoreDeps): Promise<void> {
  const { settings, store, clock, onWait, signal, log } = deps
  const waitMs = intervalsWaited * settings.broker.settings.tiering.metadataMs
  const what = `waiting ${Math.ceil(waitMs / 1000)} s to check whether the cluster is still running elsewhere; --take-over skips this check`
  log.info({ component: 'restore' }, what)
  onWait(what)
  const before = await newestWrites(store, clusterId)
  const untilMs = clock.monotonicMs() + waitMs
  await whileAlive(async () => {
    while (clock.monotonicMs() < untilMs) {
      signal.throwIfAborted()
      await sleep(clock, Math.min(250, Math.max(1, untilMs - clock.monotonicMs())))
    }
  })
  const after = await newestWrites(store, clusterId)
  if (after.marks.every(mark => before.marks.includes(mark))) return
  throw new TidelogError(
    'CONFIG',
    `node ${after.nodeId} of the cluster is running, and has just written to the store: stop it, or restore anyway with --take-over`,
  )
}

/**
 * Lists the cluster's latest writes to the store, and the node that made them. Each controller begins by uploading a
 * snapshot, so the newest snapshot names that node.
 */
async function newestWrites(store: ObjectStore, clusterId: string) {
  const found = await listMetadata(store, clusterId)
  const newest = found.snapshots.at(-1)
  const log = newest === undefined ? [] : await listLogAfter(store, clusterId, newest)
  const beat = await firstEntry(store, heartbeatKey(clusterId, newestEra(found)))
  const marks = [...found.snapshots, ...log].map(({ key }) => key)
  return { nodeId: newest?.nodeId, marks: beat === null ? marks : [...marks, `heartbeat at ${beat.changedMs}`] }
}

function report(log: Logger, clusterId: string, { nodeId, era, topics, volumes }: Restored): void {
  const about = { component: 'restore', cluster: topicIdText(clusterId as TopicId), node: nodeId as NodeId, era }
  for (const { name: topic, restored, missing, isDiskless, lacksUploads } of topics) {
    const isLowerBound = !isDiskless || missing > 0
    const fields = { component: 'restore', topic, restored, missing, ...(isLowerBound && { isLowerBound }) }
    const text = `topic ${topic} is restored with ${restored} records`
    const count = 'the count of missing records is a lower bound'
    if (missing > 0) log.warn(fields, `${text}; at least ${missing} that were not uploaded are lost, and ${count}`)
    else if (isDiskless) log.info(fields, text)
    else if (lacksUploads)
      log.warn(
        fields,
        `${text}; it was not tiered or its uploads are behind, so all other records are lost, and ${count}`,
      )
    else log.info(fields, `${text}; any that followed its last upload are lost, so ${count}`)
  }
  if (volumes.length > 0)
    log.warn(about, `some partitions wait for nodes that have these volumes as --journal-store: ${volumes.join(', ')}`)
  log.info({ ...about, topics: topics.length }, 'the cluster is restored from its store')
}

/**
 * Takes over the object store. An outage of the store must not keep the broker down, so after a failed request the
 * takeover is left to the next start.
 */
async function goOn(deps: RestoreDeps, own: OwnDirectory): Promise<void> {
  const { settings, log } = deps
  const may = { leaveRestored: settings.takeOver, leaveNewer: settings.acceptDataLoss }
  try {
    const taken = await whileAlive(() => takeOver(deps, own, may))
    if (taken === null) return
    const fields = { component: 'restore', era: taken.era }
    log.warn(fields, 'took over the object store; other instances of this cluster are fenced')
  } catch (error) {
    if (!isStoreError(error)) throw error
    log.warn({ component: 'restore' }, `nothing was taken over, as the request to the store failed: ${error.message}`)
  }
}

/** Wraps the store so that it retries and logs while the store is busy or unavailable, until the process shuts down. */
function awaitedStore({ store, clock, signal, log, onWait }: RestoreDeps): ObjectStore {
  return retryingStore(store, async (waitMs, error) => {
    if (needsOperator(error)) throw error
    if (waitMs === firstWaitMs) log.warn({ component: 'restore' }, `waiting for the store: ${error.message}`)
    onWait(`the object store responds (${error.message})`)
    await whileAlive(() => sleep(clock, waitMs))
    signal.throwIfAborted()
  })
}
