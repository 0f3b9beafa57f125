import { compactionSettings } from '../../../src/config/compaction-settings.ts'
import type { OpenTopic } from '../../../src/engine/open-topics.ts'
import { ErasureOracle } from '../erasure-oracle.ts'
import type { Scenario, Simulation } from '../simulation.ts'
import { drawProfile, drawTuning } from '../tuning.ts'
import { runCycles } from './cycles.ts'
import { failOneSync, fillDisk, refuseSome, refuseSyncs } from './weather.ts'

const withinMs = 4000

export const erasure: Scenario = {
  name: 'erasure',
  title:
    'The bytes of deleted records are erased by the deadline, and a power loss during the erasure loses no other record.',
  overrides: prng => {
    const drawn = drawTuning(prng.fork())
    const journalFileBytes = prng.pick([16_384, 65_536, 1 << 20])
    const tuning = {
      ...drawn,
      journalFileBytes,
      journalFirstFileBytes: prng.pick([4096, journalFileBytes]),
      journalBytes: journalFileBytes * prng.pick([4, 6, 12]),
      retentionCheckMs: 200,
      compaction: { ...compactionSettings, idleMs: 200 },
      eraseWithinMs: withinMs,
    }
    const profile = drawProfile(prng.fork(), drawn)
    // The workload's topics are never compacted, because their checker expects every record to stay.
    const plans = profile.plans.map(plan =>
      plan.rules.compacts === true
        ? { ...plan, configs: new Map(plan.configs).set('min.compaction.lag.ms', String(2 ** 50)) }
        : plan,
    )
    return { tuning, profile: { ...profile, plans } }
  },
  run: simulation => {
    const { prng } = simulation
    return runCycles(simulation, {
      cycles: prng.between(1, 5),
      ends: ['power', 'power', 'kill', 'close'],
      powerWhileDown: 0.3,
      weather: () => {
        if (prng.chance(0.5)) endWhileZeroing(simulation)
        if (prng.chance(0.4)) prng.pick([fillDisk, refuseSyncs, refuseSome, failOneSync])(simulation)
      },
      beforeEnd: () => eraseMarks(simulation),
    })
  },
}

async function eraseMarks(simulation: Simulation): Promise<void> {
  const { world, workload, prng } = simulation
  const oracle = new ErasureOracle({
    engines: () => (world.process === null ? [] : [world.process.node.storage]),
    disks: () => [world.files],
    bucket: null,
    replicationFactor: 1,
    wallMs: () => world.scheduler.wallMs,
    settle: work => simulation.until(work, 5000),
    pass: ms => world.run(ms),
    count: what => world.count(what),
    broken: (kind, text) => world.broken(kind, text),
  })
  const start = async () => {
    simulation.heal()
    if (world.process === null) await simulation.startForSure()
    workload.acceptClients(true)
  }
  await start()
  for (const isDisturbed of [true, false]) {
    await oracle.plant()
    await world.run(prng.pick([0, 500]))
    await oracle.delete()
    for (let ends = isDisturbed ? prng.between(1, 4) : 0; ends > 0; ends--) {
      if (ends === 2) stallZeroing(simulation)
      else endWhileZeroing(simulation)
      await world.run(withinMs * (ends === 2 ? 1 : prng.float()), () => world.process === null)
      world.losePower()
      await start()
    }
    await world.run(withinMs)
    await oracle.check()
  }
  await oracle.removeTopics()
}

/**
 * Cuts the power during one of the next writes to a journal file that the running node has opened once more, and after
 * any write to a file that the journal has finished but not freed. Slow checkpoints keep files in that state for longer.
 */
function endWhileZeroing(simulation: Simulation): void {
  const { world, prng } = simulation
  const opened = new Set<string>()
  let left = prng.between(1, 4)
  const isCheckpointSlow = left % 2 === 0
  world.faults.push(({ kind, path }) => {
    if (isCheckpointSlow && path.startsWith('checkpoint') && kind.startsWith('write')) return { stallMs: 300 }
    if (!path.startsWith('journal/')) return null
    if (kind === 'open') opened.add(path)
    if (kind === 'close') opened.delete(path)
    if (kind !== 'writeSynced' || !opened.has(path)) return null
    const finished = journalFilesOf(simulation)?.live.slice(0, -1) ?? []
    if (--left !== 0 && !finished.some(({ name }) => name === path)) return null
    simulation.later(2 * prng.float(), () => {
      world.count('power losses while zeroing')
      world.losePower()
    })
    return null
  })
}

/** Holds up each write to a spare, so that the journal needs a file meanwhile, and cuts the power if it has taken that one. */
function stallZeroing(simulation: Simulation): void {
  const { world } = simulation
  const stallMs = 500
  world.faults.push(({ kind, path, position }) => {
    const files = journalFilesOf(simulation)
    if (kind !== 'writeSynced' || position === 0 || files?.isSpare(path) !== true) return null
    world.count('stalls while zeroing')
    simulation.later(stallMs + 5, () => {
      if (files.live.some(({ name }) => name === path)) world.losePower()
    })
    return { stallMs }
  })
}

function journalFilesOf({ world }: Simulation) {
  const [topic] = (world.process?.node.storage.topics() ?? []) as readonly OpenTopic[]
  return topic?.partitions[0]?.log.logManager.files
}
