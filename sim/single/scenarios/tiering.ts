import type { Prng } from '../../../src/base/prng.ts'
import { compactionSettings } from '../../../src/config/compaction-settings.ts'
import { type TieringSettings, tieringSettings } from '../../../src/config/tiering-settings.ts'
import { fairWeather, type StoreFaultRates } from '../../../src/io/testing/object-store.ts'
import type { Overrides, Scenario, Simulation } from '../simulation.ts'
import { TieringOracle } from '../tiering-oracle.ts'
import { drawProfile, drawTuning } from '../tuning.ts'
import type { TopicPlan } from '../workload.ts'
import { runCycles } from './cycles.ts'

export const tiering: Scenario = {
  name: 'archive',
  title:
    'Old segments are uploaded and deleted locally, while the object store is slow, is unavailable, loses objects or corrupts them.',
  overrides: withStore,
  run: async simulation => {
    const { world, prng } = simulation
    world.useObservable()
    const oracle = new TieringOracle(world)
    oracle.watch(20)
    await runCycles(simulation, {
      cycles: prng.between(2, 7),
      ends: ['close', 'kill', 'kill', 'power'],
      weather: injectStoreFaults,
      whileDown: leaveStoreAway,
      beforeEnd: async () => {
        await readWhileCorrupted(simulation)
        await readWithoutAnObject(simulation, oracle)
        if (prng.chance(0.2)) await cleanUp(simulation, oracle)
      },
    })
  },
}

/** Reads everything while the store corrupts the first response for each object. No client may notice. */
async function readWhileCorrupted(simulation: Simulation): Promise<void> {
  const { world } = simulation
  if (world.process === null) await simulation.startForSure()
  simulation.workload.acceptClients(true)
  // Lets local retention delete what is due, and restarts the node to empty its caches. Clients stay paused until
  // everything is read.
  await world.run(500)
  await simulation.stop()
  await simulation.startForSure()
  if (world.bucket === null) return
  world.bucket.weather = { ...fairWeather, flipped: 1 }
  await simulation.verify()
  simulation.heal()
}

/**
 * Removes one object. Reads of its records must report an error, and all other reads must succeed. Once the object is
 * back, everything must be readable again.
 */
async function readWithoutAnObject(simulation: Simulation, oracle: TieringOracle): Promise<void> {
  const { world, workload, prng } = simulation
  const { bucket } = world
  const plain = new Set(workload.partitions.map(({ key }) => key))
  const objects = oracle
    .objects()
    .filter(({ key, partition, isOnDisk }) => !isOnDisk && plain.has(partition) && bucket?.objects.has(key))
  if (bucket === null || objects.length === 0) return
  const { key, partition, records } = prng.pick(objects)
  world.count('missing objects')
  await simulation.stop()
  bucket.lose(key)
  // Makes the store fast, because the node needs three attempts within one fetch wait to tell a missing object from a
  // slow store.
  const { latencyMs } = bucket
  bucket.latencyMs = [0.1, 0.5]
  world.record({ type: 'missing', partition, records })
  await simulation.startForSure()
  if (!(await simulation.verify())) world.broken('stuck', `${partition} cannot be read without ${key}`)
  await simulation.stop()
  bucket.giveBack()
  bucket.latencyMs = latencyMs
  world.record({ type: 'missing', partition, records: null })
  await simulation.startForSure()
  await simulation.verify()
}

/**
 * Checks that no unneeded object stays in the store once the faults have ended. This takes long: puts may arrive late,
 * and the sweep only counts for one round before it deletes.
 */
async function cleanUp(simulation: Simulation, oracle: TieringOracle): Promise<void> {
  const { world } = simulation
  if (world.process === null) await simulation.startForSure()
  await simulation.rest()
  // Sets the store's clock ahead, so that no object is dated in its future after the clock's earlier jumps.
  if (world.bucket !== null) world.bucket.clockAheadMs = 3_600_000
  for (let checkedMs = 0; checkedMs < cleanMsMax && oracle.excess() !== null; checkedMs += 1000) await world.run(1000)
  const excess = oracle.excess()
  if (excess !== null) world.broken('left in the store', excess)
  world.count('stores found clean')
}

const cleanMsMax = 600_000

/** Draws sizes and topics as for any run, and enables tiered storage. */
export function withStore(prng: Prng): Overrides {
  // The compactor also merges segments that are still on the disk.
  const compaction = { ...compactionSettings, isOn: false, idleMs: 100 }
  const tuning = { ...drawTuning(prng.fork()), tiering: drawTiering(prng), compaction }
  const profile = drawProfile(prng.fork(), tuning)
  return { tuning, profile: { ...profile, plans: profile.plans.map(plan => tiered(prng, plan)) } }
}

function drawTiering(prng: Prng): TieringSettings {
  return {
    ...tieringSettings,
    taskIntervalMs: prng.pick([5, 50, 300]),
    copyBytesPerSecond: Number.POSITIVE_INFINITY,
    fetchBytesPerSecond: Number.POSITIVE_INFINITY,
    fetchWaitMs: prng.pick([5, 500]),
    blockCacheBytes: prng.pick([1 << 20, 16 << 20]),
    objectBytes: prng.pick([1000, 10_000, 1 << 20]),
    rollMs: prng.pick([-1, 20, 300]),
    metadataMs: prng.pick([10, 100]),
    sweepAgeMs: 0,
    scrubMs: Number.POSITIVE_INFINITY,
  }
}

function tiered(prng: Prng, plan: TopicPlan): TopicPlan {
  if (plan.rules.compacts === true || prng.chance(0.1)) return plan
  const { retentionMs, retentionBytes } = plan.rules
  const localMs = prng.pick([-2, 0, 50, 300])
  const localBytes = prng.pick([-2, -2, 2000])
  const configs = new Map(plan.configs)
  configs.set('remote.storage.enable', 'true')
  configs.set('local.retention.ms', String(retentionMs >= 0 ? Math.min(localMs, retentionMs) : localMs))
  configs.set('local.retention.bytes', String(retentionBytes >= 0 ? Math.min(localBytes, retentionBytes) : localBytes))
  return { ...plan, configs }
}

/**
 * Starts the node and runs it for a while. Returns whether it left the object store untouched, with no put or delete.
 */
export async function startWithoutWrites(simulation: Simulation): Promise<boolean> {
  const { world, workload, prng } = simulation
  // Lets the previous process's in-flight requests reach the store.
  await world.run(arrivedMs)
  const writes = () => (world.counts.get('store: put') ?? 0) + (world.counts.get('store: remove') ?? 0)
  const before = writes()
  await simulation.startForSure()
  workload.acceptClients(true)
  await simulation.probe()
  await world.run(prng.between(500, 2000))
  return writes() === before
}

const arrivedMs = 1000

/**
 * In half of the cases, makes the store unavailable before the node starts. The store returns during the start or soon
 * after.
 */
function leaveStoreAway(simulation: Simulation): void {
  const { world, prng } = simulation
  const { bucket } = world
  if (bucket === null || prng.chance(0.5)) return
  world.count('starts without the store')
  bucket.trouble = pickTrouble(prng)
  simulation.later(prng.between(10, 1000), () => {
    bucket.trouble = null
  })
}

const pickTrouble = (prng: Prng) => prng.pick(['STORE_BUSY', 'STORE_DENIED', 'STORE_UNFIT', 'silent'] as const)

/** Draws the store's faults, usually one kind at a time, so that the run makes progress under each. */
export function injectStoreFaults(simulation: Simulation): void {
  const { world, prng } = simulation
  const { bucket } = world
  if (bucket === null) return
  bucket.heal()
  const often = prng.pick([0.02, 0.2])
  const kinds: readonly Partial<StoreFaultRates>[] = [
    {},
    { busy: often },
    { answerLost: often },
    { late: often },
    { flipped: often, cut: often, misplaced: often },
    { oldList: 0.5, notRemoved: often },
    {
      busy: 0.05,
      answerLost: 0.05,
      late: 0.05,
      flipped: 0.02,
      cut: 0.02,
      misplaced: 0.02,
      oldList: 0.1,
      notRemoved: 0.1,
    },
  ]
  bucket.weather = { ...fairWeather, shortPage: 0.3, ...prng.pick(kinds) }
  bucket.clockAheadMs = prng.pick([0, 0, 3_600_000, -3_600_000])
  if (prng.chance(0.5)) {
    const trouble = pickTrouble(prng)
    simulation.later(prng.between(0, 100), () => {
      bucket.trouble = trouble
      world.count(`store trouble: ${trouble}`)
    })
  }
}
