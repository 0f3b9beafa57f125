import { transactionTopicName } from '../../../src/cluster/commands.ts'
import { fairWeather } from '../../../src/io/testing/object-store.ts'
import type { Scenario, Simulation } from '../simulation.ts'
import { serverOf } from '../transactions.ts'
import { withStore } from './tiering.ts'
import { transactions } from './transactions.ts'

export const lostMarkers: Scenario = {
  name: 'lost-markers',
  title:
    'The disk is lost with transaction markers that were not uploaded: after the restore, open transactions end as their coordinator decided.',
  overrides: prng => {
    const drawn = withStore(prng)
    const { clientMix } = transactions.overrides?.(prng) ?? {}
    const plan = clientMix?.transactions ?? null
    return {
      ...drawn,
      profile: { ...drawn.profile, sendsMax: 20 },
      clientMix: { ...clientMix, transactions: plan === null ? null : { ...plan, isTiered: true } },
    }
  },
  run: async simulation => {
    const { world, workload, prng } = simulation
    const all = simulation.transactions
    if (all === null) return
    world.useObservable()
    await simulation.startForSure()
    workload.acceptClients(true)
    await simulation.populate()
    await world.run(prng.between(100, 3000))
    // In some runs all transactions have ended. In the others, producers die together with the disk.
    const isAtRest = prng.chance(0.7)
    if (isAtRest) {
      await simulation.rest()
      await world.run(30_000, () => !all.isBusy)
    }
    const areKnown = isAtRest && prng.chance(0.7) && (await isStored(simulation))
    await world.run(prng.pick([0, 10, 100]))
    // Pauses the clients for good, because their earlier responses no longer hold.
    workload.acceptClients(false)
    world.kill()
    world.replaceDisk()
    workload.partitions.splice(0)
    // Expects reports of damage, because the coordinators report what is missing from their logs.
    world.damaged = true
    if (world.bucket !== null) world.bucket.weather = { ...fairWeather, busy: 0.05, late: 0.05 }
    await simulation.startForSure()
    simulation.heal()
    if (world.process === null) return
    const server = serverOf(world.process.node)
    const isDone = await simulation.until(all.verifyRest(server, areKnown, 60_000), 120_000)
    if (isDone !== true) world.broken('stuck', 'transactions cannot be looked at after a restore')
    await simulation.stop()
  },
}

/**
 * Waits until the object store has everything that the transaction coordinators have written. Returns false if that
 * does not happen.
 */
async function isStored(simulation: Simulation): Promise<boolean> {
  const storage = simulation.world.process?.node.storage
  const topic = storage?.topicByName(transactionTopicName)
  if (topic === undefined || storage == null) return false
  const { history } = storage
  const stored = topic.partitions.map(({ index }) => history.whenStored({ topicId: topic.id, index }))
  return (await simulation.until(Promise.all(stored), 30_000))?.every(isIt => isIt) === true
}
