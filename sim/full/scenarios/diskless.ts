/**
 * Scenarios in which all topics, including the internal ones, have `tidelog.flush=store`. No record may be lost,
 * whatever happens to the disks.
 */

import { isUndecided } from '../../../src/base/faults.ts'
import type { Prng } from '../../../src/base/prng.ts'
import type { DisklessJournal } from '../../../src/cluster/diskless-journals.ts'
import { loadIdentity, type NodeIdentity } from '../../../src/cluster/identity.ts'
import type { Metadata } from '../../../src/cluster/metadata.ts'
import type { Topic } from '../../../src/cluster/state/topics.ts'
import { compactionSettings } from '../../../src/config/compaction-settings.ts'
import { tieringSettings } from '../../../src/config/tiering-settings.ts'
import { MemoryDisk } from '../../../src/io/testing/disk.ts'
import { FileSystem } from '../../../src/io/testing/file-system.ts'
import { fairWeather, type SimulatedBucket, type StoreRequest } from '../../../src/io/testing/object-store.ts'
import {
  disklessJournalFolder,
  firstRepairNumber,
  isSeal,
  parseJournalKey,
  parsePartitionKey,
  parsePartitionRef,
} from '../../../src/objects/keys.ts'
import { restoreDisk } from '../../../src/restore/from-store/restoring.ts'
import type { NodeTuning } from '../../single/tuning.ts'
import { inputTopic, outputTopic } from '../../transactions/workload.ts'
import { startLimitMs } from '../cluster.ts'
import { anyFault } from '../faults.ts'
import { type NodesRun, type NodesScenario, topicName } from '../run.ts'

const takeoverLimitMs = 60_000

/** Makes objects small and frequent, so that even a short run trims journals, rolls segments and evicts cached data. */
export function storedTuning(prng: Prng): Partial<NodeTuning> {
  const tiering = {
    ...tieringSettings,
    taskIntervalMs: 200,
    metadataMs: 300,
    blockCacheBytes: 1 << 20,
    scrubMs: Number.POSITIVE_INFINITY,
    objectBytes: prng.pick([1000, 1 << 20]),
    ackMs: prng.pick([10, 50, 100]),
    journalObjectBytes: prng.pick([200, 8 << 20]),
    sharedMs: prng.pick([0, 500, 3000]),
    cacheBytes: prng.pick([0, 1 << 30]),
  }
  return { tiering, isStoredByDefault: true }
}

const stored = { storeShare: 1, isUnhurried: true, transactionTimeoutMs: 4000, tuning: storedTuning }

const bucketOf = (run: NodesRun) => run.bucket as SimulatedBucket

const journalsOf = (run: NodesRun) => [...(run.metadata?.journals.records.values() ?? [])]

const isJournalPut = ({ kind, key }: StoreRequest) => kind === 'put' && parseJournalKey(key)?.number != null

/**
 * Waits until a writer issues its next journal put, which has then not yet reached the store. Returns that journal, or
 * null on timeout.
 */
async function nextPut(run: NodesRun): Promise<DisklessJournal | null> {
  let found: DisklessJournal | null = null
  bucketOf(run).intercept = request => {
    const id =
      isJournalPut(request) && !isSeal({ ...request, size: request.bytes }) && parseJournalKey(request.key)?.journal
    found ??= journalsOf(run).find(one => one.id === id && one.state === 'open') ?? null
    return null
  }
  await run.until(() => found !== null, 3000)
  bucketOf(run).intercept = null
  return found
}

/**
 * Partitions a writer from the other nodes, and makes some or all of its puts hang, before or after they reach the
 * store. The writer resumes during the takeover, or after its journal folder has been cleaned. Clients can reach it
 * throughout.
 */
async function freezeWriter(run: NodesRun): Promise<void> {
  const { prng } = run
  const bucket = bucketOf(run)
  const journal = await nextPut(run)
  if (journal === null) return
  const folder = disklessJournalFolder(run.clusterId, journal.id)
  const woken = Promise.withResolvers<void>()
  const share = prng.pick([0, 0.3, 1, 1])
  bucket.intercept = request => {
    const isOfWriter =
      isJournalPut(request) && request.key.startsWith(folder) && !isSeal({ ...request, size: request.bytes })
    return isOfWriter && prng.chance(share) ? { until: woken.promise, isAfter: prng.chance(0.3) } : null
  }
  run.count('frozen writers')
  run.part([journal.nodeId])
  const isTakenIn = () => (run.metadata?.journals.records.get(journal.id)?.state ?? 'taken in') === 'taken in'
  const isCleaned = () =>
    isTakenIn() &&
    ![...bucket.objects].some(([key, { bytes }]) => key.startsWith(folder) && !isSeal({ key, size: bytes.length }))
  if (prng.chance(0.3)) await run.pass(2500 * prng.float())
  else if (await run.poll(isCleaned, 100, 8000)) run.count('writers woken after their folder was cleaned')
  bucket.intercept = null
  woken.resolve()
  await run.pass(1500 * prng.float())
  run.heal()
}

/**
 * Kills a writer and disturbs the takeover of its journal. The node that takes over is killed after some of its
 * requests, or one request hangs until a second node has begun a takeover.
 */
async function disturbTakeover(run: NodesRun): Promise<void> {
  const { prng } = run
  const bucket = bucketOf(run)
  const journal = await nextPut(run)
  if (journal === null) return
  await run.pass(60 * prng.float())
  run.kill(journal.nodeId)
  const woken = Promise.withResolvers<void>()
  const hangs = prng.chance(0.5)
  let left = prng.between(1, 9)
  bucket.intercept = ({ key }) => {
    const isOfTakeover = key.includes(`/j/${journal.id}/`) || key.includes(`/b/${journal.id}/`)
    return isOfTakeover && --left === 0 && hangs ? { until: woken.promise, isAfter: prng.chance(0.5) } : null
  }
  const isReached = await run.until(() => left <= 0, 4000)
  const taker = (journal.nodeId % run.nodeIds.length) + 1
  if (isReached) run.count(hangs ? 'two takeovers at once' : 'takeovers killed')
  if (isReached && !hangs) run.kill(taker)
  await run.pass(hangs ? 5000 + 500 * prng.float() : 50)
  bucket.intercept = null
  woken.resolve()
  run.start(journal.nodeId)
  run.start(taker)
}

/**
 * Moves a partition, and then kills the former writer and wipes its disk. Its sealed segment exists only in its
 * journal, and the next writer may not have the producer state yet.
 */
async function killAfterMove(run: NodesRun): Promise<void> {
  const partition = () => run.metadata?.topicNamed(topicName)?.partitions[0]?.chain.at(-1)
  const before = partition()
  const engine = run.machine(before?.writer ?? 1).incarnation?.engine
  const topicId = run.metadata?.topicNamed(topicName)?.id
  if (before === undefined || engine == null || topicId === undefined) return
  engine.node.partitions.roll({ topicId, index: 0 }, 'rotation')
  if (await run.until(() => partition()?.writer !== before.writer, 2000)) run.count('writers killed after a move')
  await run.pass(run.prng.pick([0, 300]) * run.prng.float())
  await replaceDisk(run, before.writer)
}

/** Restarts a writer so quickly that the controller does not notice its absence. */
async function restartWriter(run: NodesRun): Promise<void> {
  const journal = await nextPut(run)
  if (journal === null) return
  await run.pass(100 * run.prng.float())
  if (run.prng.chance(0.3)) await run.stop(journal.nodeId)
  else run.losePower(journal.nodeId)
  run.count('writers restarted at once')
  run.start(journal.nodeId)
  await run.until(() => run.machine(journal.nodeId).incarnation?.isServing === true, startLimitMs)
}

/**
 * Holds the put of a shared object while its writer is wrongly suspected to be dead. The journal trim that follows the
 * put then comes during or just after the takeover.
 */
async function delayTrim(run: NodesRun): Promise<void> {
  const bucket = bucketOf(run)
  const journal = await nextPut(run)
  if (journal === null) return
  const woken = Promise.withResolvers<void>()
  let isHeld = false
  bucket.intercept = ({ kind, key }) => {
    if (isHeld || kind !== 'put' || !key.includes(`/b/${journal.id}/`)) return null
    isHeld = true
    return { until: woken.promise, isAfter: run.prng.chance(0.5) }
  }
  if (await run.until(() => isHeld, 4000)) {
    const stateIn = (metadata?: Metadata | null) => metadata?.journals.records.get(journal.id)?.state ?? 'taken in'
    run.part([journal.nodeId])
    await run.until(() => stateIn(run.metadata) !== 'open', 5000)
    run.heal()
    const wanted = run.prng.pick([['taken in'], ['taken in'], ['closed', 'taken in']])
    const isSeen = () => wanted.includes(stateIn(run.machine(journal.nodeId).incarnation?.engine?.node.metadata))
    if (await run.until(isSeen, 8000)) run.count('trims delayed until their journal was closed')
  }
  bucket.intercept = null
  woken.resolve()
}

async function replaceDisk(run: NodesRun, nodeId: number): Promise<void> {
  // Wipes the disk only if all three voters are up, because the metadata quorum needs the other two.
  const isWhole = () =>
    run.engines.length === run.nodeIds.length && run.engines.every(one => one.quorum().voters.length === 3)
  const isWiped = isWhole()
  run.kill(nodeId)
  if (isWiped) await run.format(nodeId, 'joins')
  if (isWiped) run.count('disks wiped')
  await run.until(() => run.metadata?.nodes.get(nodeId as DisklessJournal['nodeId'])?.isUp === false, 5000)
  run.start(nodeId)
  await run.until(() => run.machine(nodeId).incarnation?.isServing === true, startLimitMs)
  if (isWiped) await run.mustBeHealthy(nodeId)
}

const switchFlush = (run: NodesRun, name = topicName) =>
  configure(run, name, 'tidelog.flush', ({ replication }) => (replication.flush === 'store' ? 'sync' : 'store'))

const switchTiering = (run: NodesRun) =>
  configure(run, 'table', 'remote.storage.enable', ({ configs }) =>
    String(configs.get('remote.storage.enable') !== 'true'),
  )

async function configure(run: NodesRun, name: string, config: string, valueFor: (topic: Topic) => string) {
  const engine = run.engines[0]
  const topic = run.metadata?.topicNamed(name)
  if (engine === undefined || topic === undefined) return
  const configs = new Map(topic.configs).set(config, valueFor(topic))
  run.count(`changes of ${config}`)
  run.spawn(() =>
    engine.configureTopic(topic.id, topic.version, configs).catch(error => isUndecided(error) || Promise.reject(error)),
  )
  await run.pass(1000 * run.prng.float())
}

async function badWeather(run: NodesRun): Promise<void> {
  const weather = { busy: 0.1, answerLost: 0.01, late: 0.01, flipped: 0.05, cut: 0.05, oldList: 0.3, shortPage: 0.3 }
  bucketOf(run).weather = { ...fairWeather, ...weather }
  await run.pass(500)
  await anyFault(run)
  await run.pass(1500)
  bucketOf(run).heal()
}

/** Silently drops some connections to the object store, before or after their requests have reached it. */
async function dropRequests(run: NodesRun): Promise<void> {
  let left = run.prng.between(1, 6)
  bucketOf(run).intercept = ({ key }) => {
    if (!/\/[jblm]\//.test(key) || !run.prng.chance(0.3) || left-- <= 0) return null
    run.count('requests dropped')
    return { until: new Promise(() => {}), isAfter: run.prng.chance(0.5) }
  }
  await run.until(() => left <= 0, 2000)
  bucketOf(run).intercept = null
  await run.mustTake(15_000)
}

const anyTrouble = ({ prng }: NodesRun) => prng.pick(['STORE_BUSY', 'STORE_DENIED', 'silent'] as const)

/**
 * Cuts a writer or the controller off from the object store. Access returns at a random moment while its work moves to
 * another node, or afterwards.
 */
async function cutFromStore(run: NodesRun): Promise<void> {
  const { prng } = run
  const nodeId = prng.chance(0.5) ? run.engines[0]?.node.leader : (await nextPut(run))?.nodeId
  if (nodeId == null) return
  bucketOf(run).troubleOf.set(nodeId, anyTrouble(run))
  run.count('nodes cut off from the store')
  if (prng.chance(0.3)) await run.pass(15_000 * prng.float())
  else {
    await run.pass(1000)
    await run.mustTake(40_000)
  }
  bucketOf(run).heal()
  await run.mustBeHealthy(nodeId)
}

/** Makes the object store unavailable to all nodes at once. No node may give up its journal. */
async function storeOutage(run: NodesRun): Promise<void> {
  await run.mustTake(takeoverLimitMs)
  const open = () => journalsOf(run).flatMap(({ id, state }) => (state === 'open' ? id : []))
  const before = open()
  bucketOf(run).trouble = anyTrouble(run)
  run.count('outages of the store')
  await run.pass(15_000)
  const closed = before.filter(id => !open().includes(id))
  if (closed.length > 0) run.broken('moved in an outage', `journals ${closed} were closed while no node had the store`)
  bucketOf(run).heal()
}

/** Restarts the nodes as if on a copy of their bucket, in a store that ignores conditional puts and so cannot fence. */
async function moveToUnfitStore(run: NodesRun): Promise<void> {
  const bucket = bucketOf(run)
  const restartAll = async (overwrites: boolean) => {
    for (const nodeId of run.nodeIds) run.kill(nodeId)
    await run.pass(1000)
    bucket.overwrites = overwrites
    for (const nodeId of run.nodeIds) run.start(nodeId)
  }
  await restartAll(true)
  run.count('starts on a store that cannot fence')
  bucket.intercept = request => {
    if (isJournalPut(request)) run.broken('no fence', `${request.key} is put to a store that cannot fence`)
    return null
  }
  await run.pass(6000)
  bucket.intercept = null
  await restartAll(false)
  await run.mustTake(takeoverLimitMs)
}

/** Destroys all disks at a random moment, perhaps during another fault, and restores node 1 from the object store. */
export async function loseAllDisks(run: NodesRun): Promise<void> {
  const { prng } = run
  const bucket = bucketOf(run)
  if (prng.chance(0.4)) {
    run.kill(prng.pick(run.nodeIds))
    await run.pass(2500 * prng.float())
  }
  // Sometimes blocks puts of the metadata log, so that it lags behind the journals.
  const slow = prng.chance(0.6)
  bucket.intercept = ({ kind, key }) =>
    slow && kind === 'put' && /\/[lm]\//.test(key) ? { until: new Promise(() => {}), isAfter: false } : null
  await run.pass(slow ? 2500 * prng.float() : 0)
  await run.next('acknowledged', 500)
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  bucket.intercept = null
  run.count('losses of all disks')
  const files = new FileSystem()
  const disk = new MemoryDisk({ files, prng: prng.fork() })
  const warn = (message: string) => run.broken('loss in a restore', message)
  const io = { store: bucket.connect(), disk, random: prng.fork(), nowMs: run.scheduler.wallMs, warn }
  const restored = await run.complete(restoreDisk(io, run.clusterId, 1 as DisklessJournal['nodeId']), takeoverLimitMs)
  if (run.isBroken) return
  if (restored === null) return run.broken('no start', 'the restore does not end')
  for (const { name, missing } of restored.value.topics) if (missing > 0) warn(`${name} lacks ${missing} records`)
  run.forgetMetadata()
  run.machine(1).adopt(files, (await loadIdentity(disk)) as NodeIdentity)
  run.machine(1).hasJoined = false
  for (const nodeId of run.nodeIds) if (nodeId !== 1) await run.format(nodeId, 'joins')
  for (const nodeId of run.nodeIds) run.start(nodeId)
  await run.until(() => run.engines.length === run.nodeIds.length, startLimitMs)
}

/** Rolls segments early, so that there are consecutive small segments to merge. */
function rollingTuning(prng: Prng): Partial<NodeTuning> {
  const { tiering = tieringSettings, ...rest } = storedTuning(prng)
  return { ...rest, tiering: { ...tiering, rollMs: prng.pick([60, 200]) } }
}

/**
 * Waits for a store request on an object written by compaction or the merger, and then a moment longer. Resolves to the
 * node that wrote the object, or to null on timeout.
 */
async function nextRewrite(run: NodesRun): Promise<number | null> {
  let found: number | null = null
  let left = run.prng.between(1, 4)
  bucketOf(run).intercept = ({ key }) => {
    const name = parsePartitionRef(parsePartitionKey(key)?.object ?? '')
    if (name !== null && name.number >= firstRepairNumber && --left === 0) found = name.nodeId
    return null
  }
  if (await run.until(() => found !== null, 4000)) run.count('rewrites disturbed')
  bucketOf(run).intercept = null
  await run.pass(run.prng.pick([0, 10, 100]) * run.prng.float())
  return found
}

/** In the middle of a rewrite, kills or partitions the rewriting node, or makes the object store unavailable. */
async function disturbRewrite(run: NodesRun): Promise<void> {
  const nodeId = await nextRewrite(run)
  if (nodeId === null) return
  const fault = run.prng.pick(['kill', 'cut', 'outage'])
  if (fault === 'kill') run.kill(nodeId)
  else if (fault === 'cut') run.part([nodeId])
  else bucketOf(run).trouble = 'STORE_BUSY'
  await run.pass(run.prng.pick([500, 5000]) * run.prng.float())
  bucketOf(run).heal()
  run.heal()
  run.start(nodeId)
}

async function wipeInRewrite(run: NodesRun): Promise<void> {
  const nodeId = await nextRewrite(run)
  if (nodeId !== null) await replaceDisk(run, nodeId)
}

const rewritten = { ...stored, tuning: rollingTuning, hasTable: true, hasTransactions: true }

const mergedTopics = [topicName, inputTopic, outputTopic]

/** Tiers the topics, and disturbs the merges of their segments. Both kinds of merge must happen in every run. */
async function mergeTiered(run: NodesRun): Promise<void> {
  const set = async (config: string, value: string, names = mergedTopics) => {
    const isSet = (name: string) => run.metadata?.topicNamed(name)?.configs.get(config) === value
    for (const name of names) {
      for (let left = 30; left > 0 && !isSet(name) && !run.isBroken; left--) {
        // The last fault may have restarted every node.
        if (run.engines.length === 0) await run.until(() => run.engines.length > 0, startLimitMs)
        await configure(run, name, config, () => value)
      }
      if (!isSet(name) && !run.isBroken) run.broken('config not set', `${config} of ${name}`)
    }
  }
  let firstId = 0
  const mustMerge = async (kind: 'with' | 'without') => {
    const merged = () =>
      mergedTopics
        .flatMap(name => run.metadata?.topicNamed(name)?.partitions.flatMap(({ chain }) => chain) ?? [])
        .filter(({ id, sealReason }) => sealReason === 'merge' && id >= firstId)
    const isDone = () => merged().some(({ replicas }) => replicas.length > 0 === (kind === 'with'))
    if (!(await run.poll(isDone, 100, takeoverLimitMs)) && !run.isBroken) run.broken('no merge', `${kind} replicas`)
  }
  const disturb = troubles([disturbRewrite, disturbRewrite, wipeInRewrite, anyFault, badWeather], 4)
  // Full segments and those of rotating writers are not merged, and only the main topic is written until the end.
  await set('tidelog.segment.records', '1000000', [topicName])
  await set('tidelog.segment.writer', 'sticky', [topicName])
  await set('remote.storage.enable', 'true')
  await disturb(run)
  await mustMerge('with')
  await set('local.retention.ms', '0')
  firstId = run.metadata?.nextSegmentId ?? 0
  await disturb(run)
  await mustMerge('without')
}

function troubles(faults: readonly ((run: NodesRun) => Promise<void>)[], countMax = 6): NodesScenario['run'] {
  return async run => {
    // Waits until the topics' creation is in the object store. All nodes already know the topics, but a creation is
    // acknowledged only once it is stored.
    const applied = run.metadata?.applied ?? 0
    await run.until(() => run.engines.some(({ node }) => node.stored.has(applied)), startLimitMs)
    for (let count = run.prng.between(2, countMax); count > 0 && !run.isBroken; count--) {
      await run.pass(run.prng.pick([300, 1500]) * run.prng.float())
      await run.prng.pick(faults)(run)
      if (run.prng.chance(0.5)) await run.mustTake(takeoverLimitMs)
    }
  }
}

export const disklessScenarios: readonly NodesScenario[] = [
  {
    ...stored,
    name: 'nodes-stored',
    title:
      'diskless topics with all features, under all faults of nodes and of the object store; the main topic changes to replicated and back',
    hasEverything: true,
    run: troubles([anyFault, anyFault, freezeWriter, disturbTakeover, killAfterMove, switchFlush, badWeather]),
  },
  {
    ...stored,
    name: 'nodes-stored-frozen',
    title:
      'a node is frozen while it writes its journal to the object store, and resumes during or after another node’s takeover',
    run: troubles([freezeWriter], 4),
  },
  {
    ...stored,
    name: 'nodes-stored-takeovers',
    title:
      'takeovers of a diskless journal are killed after any step or run twice, and a leader loses its disk just after a move; with transactions',
    hasTransactions: true,
    run: troubles([disturbTakeover, killAfterMove], 4),
  },
  {
    ...stored,
    name: 'nodes-stored-late-trims',
    title: 'a node that was wrongly considered dead tries to trim its diskless journal during or after the takeover',
    run: troubles([delayTrim], 4),
  },
  {
    ...stored,
    name: 'nodes-stored-restarts',
    title:
      'leaders of diskless topics restart at once, and the main topic changes to replicated and back; with transactions and groups',
    hasTransactions: true,
    hasGroups: true,
    run: troubles([restartWriter, restartWriter, switchFlush], 5),
  },
  {
    ...stored,
    name: 'nodes-stored-reach',
    title:
      'the object store drops requests, becomes unreachable for one node or all, or is replaced by one that cannot fence writers',
    run: troubles([dropRequests, cutFromStore, cutFromStore, storeOutage, moveToUnfitStore], 4),
  },
  {
    ...stored,
    name: 'nodes-stored-wiped',
    title: 'all disks are lost, and a restore has every acknowledged record and transaction',
    hasTransactions: true,
    run: troubles([loseAllDisks], 3),
  },
  {
    ...rewritten,
    name: 'nodes-stored-rewrites',
    title:
      'compaction and merges of diskless segments are interrupted after any step; the compacted topic changes to replicated and back',
    run: troubles([disturbRewrite, disturbRewrite, wipeInRewrite, badWeather, run => switchFlush(run, 'table')], 4),
  },
  {
    ...rewritten,
    name: 'nodes-stored-rewrites-wiped',
    title: 'all disks are lost while compaction and segment merges replace objects',
    run: troubles([run => nextRewrite(run).then(() => loseAllDisks(run))], 3),
  },
  {
    ...rewritten,
    name: 'nodes-tiered-merges',
    title:
      'small tiered segments are merged with and without their local replicas, and the merges are interrupted after any step',
    trims: false,
    hasTable: false,
    rollsOften: true,
    tuning: prng => ({
      tiering: { ...(storedTuning(prng).tiering ?? tieringSettings), rollMs: 500 },
      compaction: { ...compactionSettings, isOn: true, silentMsMax: 1000, idleMs: 200 },
    }),
    configs: { 'log.roll.ms': '2500' },
    run: mergeTiered,
  },
  {
    name: 'nodes-tiered-table',
    title: 'tiered storage is turned on and off for a compacted topic, under faults of nodes and of the store',
    storeShare: 1,
    isUnhurried: true,
    hasTable: true,
    run: async run => {
      await run.pass(1000 * run.prng.float())
      await switchTiering(run)
      await troubles([disturbRewrite, anyFault, badWeather, switchTiering], 5)(run)
    },
  },
]
