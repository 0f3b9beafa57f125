/**
 * A year of churn on whole nodes, with the production periods. The hours between two rounds of the clients are skipped,
 * as if all machines were suspended. A node restarts on each day of the first and the last quarter. In between none does,
 * because a restart hides a leak in memory.
 */
import { encodeMetadata } from '../../src/cluster/snapshot.ts'
import { compactionSettings } from '../../src/config/compaction-settings.ts'
import { tieringSettings } from '../../src/config/tiering-settings.ts'
import { startLimitMs } from '../full/cluster.ts'
import type { NodesRun, NodesScenario } from '../full/run.ts'
import { countEntries } from './census.ts'
import { Churn } from './churn.ts'
import { principal } from './client.ts'
import { floodConfigs, floodCoordinators, floodTenant } from './floods.ts'
import { Levels } from './levels.ts'
import { backUp, backupAgesDays, coldDays, type OldBackup, restoreEach, writeCold } from './restores.ts'

const dayMs = 86_400_000
/** The skips of half a day. A timer fires once in each, and an upload or a deletion takes several timers in a row. */
const skipsMs = [31_000, 31_000, dayMs / 2]
/** The time in which nodes renew their leases after skipped hours. */
const wakeMs = 150
/** The time for the work that has become due in the skipped hours. */
const settleMs = 250
const roundLimitMs = 300_000
/** Share groups do not expire. */
const lastingGroupsMax = 20
const segmentsMax = 50
const censuses = 6
const journalBytes = 2 << 20

/** The size limits of the tables whose peaks the censuses miss. A year of this churn does not fill most of them. */
export const bounds: Readonly<Record<string, number>> = {
  'ClientQuotas.#meters': 10_000,
  'RateMeter.#samples': 10_000,
  'DeliveryPermits.#limits': 1000,
  'RateLimit.#granted': 1000,
  'MetadataProposals.#ofChain': 1000,
  'OrphanSweeper.#orphans': 256,
  'QueueSubsystem.#longPolls': 1000,
  'QueueLongPolls.#leaderByPartition': 1000,
  'QueueLongPolls.#leaderStateOf': 1000,
  'QueueLongPolls.#leaderStates': 1000,
  'RecordTimestampCache.#entries': 20_000,
  'StoredRegistry.#deleted': 20_000,
  // The budgets in `segment-memory.ts`, with this log cache: index pages and summaries, and the rows of summaries.
  'SealCache.#entries': 1024 + 128,
  'SegmentReplica.#sealBody': 1365,
  // This log cache has about 200 batches. Each replica also keeps the empty slots of up to 256 evicted ones.
  'BatchesInMemory.#batches': 2000,
  // An earlier version of the metadata, which shares ever less with the current one.
  'MetadataLogUploader.#storedTopics': 1000,
  'MetadataSnapshots.#stored': 1000,
  'ChangeFinder.#seen': 1000,
  // Emptied when the journal is full, which takes weeks here.
  'RaftDriver.#raft': 4000,
  'RaftStorage.#pins': 4000,
  // Emptied every few days: two periods of 16 adds, each in a Map and an array.
  'Period.batches': 64,
}

const standalone: Partial<NodesScenario> = { beginsAlone: true, roles: () => ['both'] }

export const yearScenarios: readonly NodesScenario[] = [
  scenario('year-standalone', 'a standalone broker', 364, standalone),
  scenario('year-cluster', 'three nodes', 364, {}),
  scenario('season-stateless', 'three stateless nodes', 96, { isStateless: true }),
]

/** Shorter runs, for planted bugs. */
export const seasonScenarios: readonly NodesScenario[] = [
  scenario('season-standalone', 'a standalone broker', 96, standalone),
  scenario('season-cluster', 'three nodes', 96, {}),
  scenario('floods-standalone', 'a standalone broker', 0, standalone),
]

/** The watchdog's limit for a scenario, if it is a long one of this file. */
export const yearLimitMs = (name: string) => (/^(year|season)-/.test(name) ? 900_000 : undefined)

function scenario(name: string, who: string, days: number, shape: Partial<NodesScenario>): NodesScenario {
  return {
    name,
    title: `nothing keeps growing on ${who} in ${days} days of churn and a flood`,
    hasOwnClients: true,
    isCalm: true,
    isUnhurried: true,
    rewritesSoon: true,
    storeShare: 1,
    ...shape,
    configs: { ...floodConfigs, 'super.users': principal, 'group.initial.rebalance.delay.ms': '0' },
    tuning: () => ({
      compaction: compactionSettings,
      tiering: { ...tieringSettings, blockCacheBytes: 1 << 18 },
      retentionCheckMs: 300_000,
      cacheBytes: 1 << 20,
      journalBytes,
      journalFileBytes: 1 << 18,
      flushThinBytes: 0,
      isStoredByDefault: shape.isStateless === true,
      offsetsRewriteBytesMin: 1 << 14,
      offsetsRewriteBatchBytes: 1 << 14,
    }),
    async run(run) {
      const backups: OldBackup[] = []
      await live(run, days, backups)
      if (!run.isBroken) await restoreEach(run, backups)
      if (!run.isBroken) await flood(run)
    },
  }
}

async function live(run: NodesRun, days: number, backups: OldBackup[]): Promise<void> {
  const churn = new Churn(run)
  const stored = new Levels()
  const entries = new Levels()
  const starts: [early: number[], late: number[]] = [[], []]
  const counted: { isLate: boolean; nodes: Map<string, number>[] }[] = []
  await complete(run, churn.begin())
  for (let day = 0; day < days && !run.isBroken; day++) {
    const isLate = day >= days / 2
    const restarts = day < days / 4 || day >= (3 * days) / 4
    if (restarts) starts[isLate ? 1 : 0].push(await restart(run))
    await complete(run, churn.round())
    for (let half = 0; half < 2; half++) {
      await complete(run, churn.cron())
      if (days - day <= coldDays) await complete(run, writeCold(run))
      for (const ms of skipsMs) {
        run.scheduler.skip(ms, wakeMs)
        await run.pass(wakeMs + settleMs)
      }
    }
    for (const [name, value] of Object.entries(measureStored(run))) stored.note(name, isLate, value)
    checkSegments(run)
    if (backupAgesDays.includes(days - day)) backups.push(await backUp(run))
    if (restarts || (day + 1) % Math.floor(days / 2 / censuses) !== 0) continue
    const nodes = Array.from(run.machines.values(), ({ incarnation }) => countEntries({ ...incarnation }, isLeftOut))
    counted.push({ isLate, nodes })
  }
  if (run.isBroken) return
  // A table that a census lacks, such as one of a queue that is not loaded, has no entries then.
  for (const name of new Set(counted.flatMap(({ nodes }) => nodes.flatMap(counts => [...counts.keys()]))))
    for (const { isLate, nodes } of counted)
      entries.note(name, isLate, Math.max(...nodes.map(counts => counts.get(name) ?? 0)))
  // Now and then, a start replays one more journal file than the others do.
  stored.noteWithoutOutliers('bytes read at a start', starts)
  run.count('tables watched', entries.peaks.size)
  for (const [name, peaks] of stored.peaks)
    for (const [half, peak] of peaks.entries()) run.count(`${name}, peak of half ${half + 1}`, peak)
  const growing = [...stored.growing({}), ...entries.growing(bounds)]
  if (growing.length > 0) run.broken('growth', growing.map(([name, [a, b]]) => `${name} from ${a} to ${b}`).join('; '))
}

/** Fills what has a bound. Then the nodes are down until all of it has expired, which must need no memory at their start. */
async function flood(run: NodesRun): Promise<void> {
  await complete(run, floodTenant(run))
  await complete(run, floodCoordinators(run))
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  run.scheduler.skip(8 * dayMs, 0)
  for (const nodeId of run.nodeIds) run.start(nodeId)
  await run.pass(10_000)
  if (run.isBroken) return
  if (run.engines.length < run.nodeIds.length) run.broken('no start', 'after the floods')
  for (const { incarnation } of run.machines.values()) {
    for (const [what, { entries }] of Object.entries(incarnation?.broker?.ownOverview().stateUsage ?? {}))
      if (entries > lastingGroupsMax) run.broken('growth', `expired ${what} are loaded: ${entries}`)
  }
}

async function complete(run: NodesRun, work: Promise<void>): Promise<void> {
  if ((await run.complete(work, roundLimitMs)) === null && !run.isBroken)
    run.broken('no answer', 'clients wait for ever')
}

/** Stops or kills a node. Returns the bytes that it reads from its disk and the store until it has loaded its state. */
async function restart(run: NodesRun): Promise<number> {
  const machine = run.machine(run.prng.pick(run.nodeIds))
  if (run.prng.chance(0.25)) run.kill(machine.nodeId)
  else await run.stop(machine.nodeId)
  const readBytes = () => machine.files.readBytes + (run.bucket?.readBytes ?? 0)
  const before = readBytes()
  run.start(machine.nodeId)
  if (!(await run.until(() => machine.incarnation?.isServing === true, startLimitMs)))
    run.broken('no start', `node ${machine.nodeId} does not serve`)
  await run.pass(2 * settleMs)
  const bytes = readBytes() - before
  if (bytes > journalBytes) run.broken('growth', `a start reads ${bytes} bytes`)
  return bytes
}

/** Retention and rewrites by size let segments level off too, but far too high. */
function checkSegments(run: NodesRun): void {
  for (const { name, partitions } of run.metadata?.topics.values() ?? []) {
    const most = Math.max(...partitions.map(({ chain }) => chain.length))
    if (most > segmentsMax) run.broken('growth', `segments of ${name}: ${most} in a partition`)
  }
}

function measureStored({ metadata, bucket, machines }: NodesRun): Record<string, number> {
  if (metadata === null || bucket === null) return {}
  const disks = Array.from(machines.values(), ({ files }) => files)
  const segmentsOf = (name: string) => sum(metadata.topicNamed(name)?.partitions ?? [], ({ chain }) => chain.length)
  return {
    ...Object.fromEntries(Array.from(metadata.byName.keys(), name => [`segments of ${name}`, segmentsOf(name)])),
    'metadata bytes': encodeMetadata(metadata).length,
    objects: bucket.objects.size,
    'object bytes': sum(bucket.objects.values(), ({ bytes }) => bytes.length),
    files: sum(disks, files => files.walk().length),
    'partition folders': sum(disks, files => files.list('topics').length),
    'file bytes': sum(disks, ({ usedBytes }) => usedBytes),
  }
}

const sum = <T>(items: Iterable<T>, of: (item: T) => number) => [...items].reduce((all, item) => all + of(item), 0)

/** The simulator's own objects, and the log cache, whose batches hold deleted replicas until its budget evicts them. */
const isLeftOut = (object: object) =>
  ['MemoryDisk', 'OpenFile', 'InProcessNetwork', 'LogCache'].includes(object.constructor?.name)
