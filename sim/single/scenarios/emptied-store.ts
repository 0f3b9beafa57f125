import type { SimulatedBucket } from '../../../src/io/testing/object-store.ts'
import { parsePartitionKey } from '../../../src/objects/keys.ts'
import type { Scenario, Simulation } from '../simulation.ts'
import { TieringOracle } from '../tiering-oracle.ts'
import { startWithoutWrites, withStore } from './tiering.ts'

export const emptiedStore: Scenario = {
  name: 'emptied-store',
  title:
    'The bucket is emptied, is replaced or expires objects: the broker keeps the records that only its disk still has.',
  // No readers, because they would correctly get errors for the lost records.
  overrides: prng => ({
    ...withStore(prng),
    clientMix: { groups: null, admin: null, tailReaders: 0, catchUpReaders: 0 },
  }),
  run: async simulation => {
    const { world, workload, prng } = simulation
    const bucket = world.useObservable()
    bucket.latencyMs = [0.1, 0.5]
    const oracle = new TieringOracle(world)
    await simulation.startForSure()
    workload.acceptClients(true)
    await simulation.populate()
    for (let times = prng.between(1, 3); times > 0; times--) {
      workload.acceptClients(true)
      await world.run(prng.between(100, 1500))
      await goOnWithout(simulation, bucket, oracle)
      await simulation.stop()
      bucket.giveBack()
      await simulation.startForSure()
      await world.run(caughtUpMs)
      await simulation.verify()
    }
    await simulation.finish()
  },
}

/**
 * Time for local retention to delete its backlog. Timestamp lookups get retriable errors while many segments are being
 * deleted.
 */
const caughtUpMs = 3000
/** Time for a deletion of local replicas that was just decided to complete. */
const decidedMs = 100
/** Time for a running node to upload a metadata snapshot, which makes it check the store. */
const noticedMs = 1000

async function goOnWithout(simulation: Simulation, bucket: SimulatedBucket, oracle: TieringOracle): Promise<void> {
  const { world, prng } = simulation
  const gone = () => oracle.objects().filter(({ key }) => bucket.lost.has(key))
  // The oracle learns the cluster id from the store.
  oracle.newestSnapshot()
  const isRunning = prng.chance(0.5)
  if (!isRunning) {
    await simulation.stop()
    await world.run(decidedMs)
  }
  // A lifecycle rule that expires objects by age spares the metadata snapshots, which are recent.
  const isExpiry = prng.chance(0.4)
  for (const key of [...bucket.objects.keys()]) if (!isExpiry || parsePartitionKey(key) !== null) bucket.lose(key)
  world.count(
    isExpiry ? 'expiries of objects' : isRunning ? 'stores emptied under a node' : 'starts with another bucket',
  )
  let isLeftAlone = true
  if (isRunning) await world.run(decidedMs)
  else isLeftAlone = await startWithoutWrites(simulation)
  const onDisk = new Set(gone().flatMap(({ key, isOnDisk }) => (isOnDisk ? [key] : [])))
  world.count('objects that only the disk has', onDisk.size)
  // Restarts the node, as an operator would who notices that something is wrong.
  for (let starts = prng.between(1, 3); starts > 0; starts--) {
    await simulation.probe()
    await world.run(noticedMs)
    await simulation.stop()
    isLeftAlone = (await startWithoutWrites(simulation)) && isLeftAlone
    const dropped = gone().find(({ key, isOnDisk }) => !isOnDisk && onDisk.has(key))
    if (dropped !== undefined) world.broken('last copy', `the disk has given up the records of ${dropped.key}`)
  }
  // A node whose metadata no longer names any lost object may start writing to the store again.
  if (!isExpiry && !isLeftAlone && gone().length > 0)
    world.broken('foreign store', 'the node writes to a store that is not its own')
}
