import { parseMetadataKey } from '../../../src/objects/keys.ts'
import type { Scenario } from '../simulation.ts'
import { TieringOracle } from '../tiering-oracle.ts'
import { injectStoreFaults, startWithoutWrites, withStore } from './tiering.ts'
import { restoreOnOtherDisk } from './two-restores.ts'

export const oldNode: Scenario = {
  name: 'old-node',
  title:
    'An old node keeps running and restarts while other nodes restore its cluster: it deletes no object that they need.',
  // No groups: the offsets log is trimmed only once the store has its rewrite, and the old node must stop uploading.
  overrides: prng => ({ ...withStore(prng), clientMix: { groups: null } }),
  run: async simulation => {
    const { world, workload, prng } = simulation
    const bucket = world.useObservable()
    const oracle = new TieringOracle(world)
    oracle.watch(20)
    await simulation.startForSure()
    workload.acceptClients(true)
    await simulation.populate()
    await world.run(60_000, () => oracle.newestSnapshot() !== null)
    await world.run(prng.between(100, 2000))
    if (prng.chance(0.5)) injectStoreFaults(simulation)
    simulation.later(prng.between(500, 3000), () => simulation.heal())
    const restores = Array.from({ length: prng.between(1, 3) }, () => restoreOnOtherDisk(simulation))
    const heirs = (await simulation.until(Promise.all(restores), 120_000))?.filter(heir => heir !== null)
    if (heirs === undefined) return world.broken('stuck', 'a restore beside a node that lives does not end')
    if (new Set(heirs.map(({ era }) => era)).size < heirs.length) world.broken('two truths', 'two disks have one era')
    world.count('restores beside a node that lives', heirs.length)
    oracle.heir = heirs.toSorted((a, b) => a.era - b.era).at(-1) ?? null
    simulation.heal()
    // A restore that gave up has also left a claim in the store. One that got a stale list found no cluster, and left
    // none.
    const isClaimed = [...bucket.objects.keys()].some(key => parseMetadataKey(key)?.kind === 'claim')
    for (let starts = prng.between(1, 3); starts > 0; starts--) {
      await world.run(prng.between(0, 3000))
      if (prng.chance(0.5)) await simulation.stop()
      else world.kill()
      if (!(await startWithoutWrites(simulation)) && isClaimed)
        world.broken('two truths', 'the old node writes to the store')
    }
    await simulation.finish()
  },
}
