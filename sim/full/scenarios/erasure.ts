/** A scenario in which records are deleted in every way, and no disk and no object may keep their bytes. */
import { compactionSettings } from '../../../src/config/compaction-settings.ts'
import { tieringSettings } from '../../../src/config/tiering-settings.ts'
import { ErasureOracle } from '../../single/erasure-oracle.ts'
import { anyFault } from '../faults.ts'
import type { NodesRun, NodesScenario } from '../run.ts'

const withinMs = 12_000

export const erasure: NodesScenario = {
  name: 'nodes-erasure',
  title:
    'deleted records are erased from every disk and the object store by the deadline, also at a node that was down',
  storeShare: 0.5,
  isUnhurried: true,
  rollsOften: true,
  tuning: prng => ({
    eraseWithinMs: withinMs,
    compaction: { ...compactionSettings, silentMsMax: 1000, idleMs: 500 },
    tiering: {
      ...tieringSettings,
      taskIntervalMs: 200,
      metadataMs: 300,
      blockCacheBytes: 1 << 20,
      scrubMs: Number.POSITIVE_INFINITY,
      rollMs: prng.pick([-1, 2000]),
      sweepAgeMs: withinMs / 4,
      sweepRoundMs: withinMs / 4,
    },
  }),
  run: async run => {
    // The store is fast, because the sweep must list 256 folders within 1/7,200 of the default deadline.
    if (run.bucket !== null) run.bucket.latencyMs = [0.2, 3]
    const oracle = new ErasureOracle({
      engines: () => run.engines,
      disks: () => Array.from(run.machines.values(), ({ files }) => files),
      bucket: run.bucket,
      replicationFactor: 3,
      wallMs: () => run.scheduler.wallMs,
      settle: async work => (await run.complete(work, 5000))?.value,
      pass: ms => run.pass(ms),
      count: what => run.count(what),
      broken: (kind, text) => run.broken(kind, text),
    })
    await oracle.plant()
    const away = run.prng.chance(0.5) ? run.prng.pick(run.nodeIds) : null
    if (away !== null) run.losePower(away)
    const beforeMs = run.scheduler.wallMs
    await oracle.delete()
    if (away !== null) {
      await run.pass(withinMs * run.prng.float())
      run.start(away)
    } else for (let left = run.prng.between(0, 4); left > 0; left--) await disturb(run)
    await run.pass(withinMs)
    await oracle.check()
    for (const engine of run.isBroken ? [] : run.engines) {
      const { erasedThrough } = engine.figures()
      const late = engine.health.ownNotes().find(({ code }) => code === 'ERASURE_LATE')
      if (late !== undefined || Object.values(erasedThrough).some(ms => (ms ?? 0) < beforeMs))
        run.broken('erasure misjudged', `node ${engine.nodeId}: ${JSON.stringify({ beforeMs, erasedThrough, late })}`)
    }
  },
}

async function disturb(run: NodesRun): Promise<void> {
  await run.pass((withinMs / 4) * run.prng.float())
  await anyFault(run)
}
