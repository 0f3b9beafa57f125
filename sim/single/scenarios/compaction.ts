import type { Prng } from '../../../src/base/prng.ts'
import { tieringSettings } from '../../../src/config/tiering-settings.ts'
import { CompactionOracle, type CompactionOracleDeps, type CompactionPlan } from '../compaction-oracle.ts'
import type { Scenario, Simulation } from '../simulation.ts'
import { TieringOracle } from '../tiering-oracle.ts'
import type { World } from '../world.ts'
import { endLater } from './cycles.ts'
import { fillDisk, refuseSyncs } from './weather.ts'

export const compaction: Scenario = {
  name: 'compaction',
  title:
    'Through crashes and full disks, a compacted topic keeps the newest value of each key, and other records until they may be removed.',
  overrides: prng => ({
    tuning: { compaction: { isOn: true, idleMs: prng.pick([5, 50]), mapBytesMax: prng.pick([100, 1000, 1 << 20]) } },
    profile: { plans: [] },
    clientMix: {
      plainProducers: [],
      idempotentProducers: [],
      tailReaders: 0,
      catchUpReaders: 0,
      admin: null,
      groups: null,
      text: null,
    },
  }),
  run: async simulation => {
    const { world, prng } = simulation
    const plan = drawPlan(prng)
    const oracle = new CompactionOracle(groundOf(world, plan.topic), plan)
    await simulation.startForSure()
    await simulation.until(makeTopic(simulation, plan), 60_000)
    const clients = [oracle.write(prng.fork()), oracle.read(prng.fork())]
    for (let cycles = prng.between(2, 8); cycles > 0; cycles--) {
      if (world.process === null) await simulation.startForSure()
      if (prng.chance(0.3)) prng.pick([fillDisk, refuseSyncs])(simulation)
      if (prng.chance(0.7)) endLater(simulation, prng.pick(['kill', 'power'] as const), 600)
      await world.run(prng.pick([50, 300, 1000]))
      simulation.heal()
      if (world.process !== null && prng.chance(0.2)) await simulation.stop()
    }
    if (world.process === null) await simulation.startForSure()
    oracle.isStopping = true
    await simulation.until(Promise.all(clients), 60_000)
    for (const how of ['close', 'power', 'close'] as const) {
      if (world.process === null) await simulation.startForSure()
      await simulation.until(oracle.check(), 60_000)
      await world.run(3000)
      await simulation.until(oracle.check(), 60_000)
      await checkFiles(simulation)
      if (how === 'power') world.losePower()
      else await simulation.stop()
    }
  },
}

export const storedCompaction: Scenario = {
  ...compaction,
  name: 'stored-compaction',
  title:
    'A compacted diskless topic runs under faults, while its segments are compacted and merged in the object store.',
  overrides: prng => {
    const { tuning, ...rest } = compaction.overrides?.(prng) ?? {}
    const often = { taskIntervalMs: 20, metadataMs: 50, ackMs: 5, sharedMs: 200, rollMs: prng.pick([-1, 20]) }
    const tiering = {
      ...tieringSettings,
      ...often,
      objectBytes: prng.pick([500, 1 << 20]),
      scrubMs: Number.POSITIVE_INFINITY,
    }
    return { ...rest, tuning: { ...tuning, tiering, isStoredByDefault: true } }
  },
  run: simulation => {
    const { world } = simulation
    world.useObservable()
    if (world.bucket !== null) world.bucket.latencyMs = [0.2, 3]
    new TieringOracle(world).watch(20)
    return compaction.run(simulation)
  },
}

function groundOf(world: World, topic: string): CompactionOracleDeps {
  return {
    hasOthers: false,
    get wallMs() {
      return world.scheduler.wallMs
    },
    sleep: ms => world.sleep(ms),
    count: (what, by) => world.count(what, by),
    broken: (kind, text) => world.broken(kind, text),
    async leader() {
      const process = await world.running()
      const log = process.node.storage.topicByName(topic)?.partitions[0]
      if (log === undefined) return null
      return {
        log,
        get version() {
          return process.node.metadata().partition({ topicId: log.topicId, index: 0 })?.version ?? 0
        },
        async ask(request) {
          const answer = await world.ask(process, request)
          return answer.kind === 'answered' ? answer : null
        },
      }
    },
  }
}

function drawPlan(prng: Prng): CompactionPlan {
  return {
    topic: 'table',
    keys: prng.pick([1, 4, 30]),
    minLagMs: prng.pick([0, 0, 200]),
    deleteRetentionMs: prng.pick([0, 100, 1_000_000]),
    pauseMs: prng.pick([0.5, 5]),
    checkPauseMs: 20,
  }
}

async function makeTopic({ world, prng }: Simulation, plan: CompactionPlan): Promise<void> {
  const configs = new Map([
    ['cleanup.policy', 'compact'],
    ['min.cleanable.dirty.ratio', prng.pick(['0', '0.5'])],
    ['min.compaction.lag.ms', String(plan.minLagMs)],
    ['delete.retention.ms', String(plan.deleteRetentionMs)],
    ['segment.bytes', String(prng.pick([300, 1500, 10_000]))],
    ['file.delete.delay.ms', String(prng.pick([0, 100]))],
    ['index.interval.bytes', String(prng.pick([0, 300, 4096]))],
  ])
  const process = await world.running()
  const spec = { name: plan.topic, partitions: 1, replicationFactor: 1, configs }
  const answer = await world.ask(process, () => process.node.storage.createTopic(spec))
  if (answer.kind !== 'answered' || answer.value.error !== 'NONE') world.broken('refused topic', JSON.stringify(answer))
}

/** Checks that no file remains that the chain does not name, except files that are just being created or deleted. */
async function checkFiles({ world }: Simulation): Promise<void> {
  const before = new Set(unnamedFiles(world))
  await world.run(1000)
  const left = unnamedFiles(world).filter(path => before.has(path))
  if (left.length > 0) world.broken('leftovers', left.slice(0, 3).join('; '))
}

function unnamedFiles({ process, files }: World): string[] {
  if (process === null) return []
  const named = new Set<string>()
  for (const { partitions } of process.node.metadata().topics.values()) {
    for (const { chain } of partitions) for (const { id } of chain) named.add(String(id))
  }
  return files.walk('topics').filter(path => !named.has(path.split('.')[1] ?? '') || path.endsWith('.tmp'))
}
