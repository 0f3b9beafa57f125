/**
 * A scenario in which a metadata change is overtaken by more commands than the metadata remembers outcomes for, as in a
 * failover of thousands of partitions.
 */

import { isUndecided } from '../../../src/base/faults.ts'
import { rememberedOutcomesMax } from '../../../src/cluster/metadata.ts'
import type { Engine } from '../../../src/engine/engine.ts'
import { startLimitMs } from '../cluster.ts'
import type { NodesRun, NodesScenario } from '../run.ts'

export const busyMetadata: NodesScenario = {
  name: 'nodes-busy-metadata',
  title:
    'a node creates a topic and is partitioned, before or after the controller gets the request, while the metadata changes often',
  isUnhurried: true,
  hasOwnClients: true,
  run: async run => {
    for (let round = 0; round < 3 && !run.isBroken; round++) {
      await run.mustBeHealthy(1)
      await createBehindFlood(run, `topic-${round}`)
    }
  },
}

async function createBehindFlood(run: NodesRun, name: string): Promise<void> {
  const controller = run.engines.find(({ node }) => node.isLeader)
  if (controller === undefined) return
  const asker = run.prng.pick(run.engines.filter(engine => engine !== controller))
  const isHeard = run.prng.chance(0.5)
  if (!isHeard) run.part([asker.nodeId])
  const creating = create(asker, name)
  if (isHeard) {
    const { last } = controller.raft
    await run.until(() => controller.raft.last > last, 1000)
    run.part([asker.nodeId])
  }
  const commands = Array.from({ length: rememberedOutcomesMax + run.prng.between(0, 200) }, () =>
    controller.node.propose({ do: 'takeSegmentId' }),
  )
  await run.complete(Promise.allSettled(commands), startLimitMs)
  // Makes the requesting node catch up from a snapshot instead of from log entries.
  if (run.prng.chance(0.5)) for (const engine of run.engines) if (engine !== asker) engine.node.saveSnapshot()
  await run.pass(200)
  run.heal()
  const error = (await run.complete(creating, startLimitMs))?.value
  run.count(`late topics: ${error}`)
  if (error === 'undecided' || run.isBroken) return
  if (error !== 'NONE') run.broken('stale refusal', `the first creation of ${name} ends with ${error}`)
}

async function create(engine: Engine, name: string): Promise<string> {
  try {
    return (await engine.createTopic({ name, partitions: 1, replicationFactor: 3, configs: new Map() })).error
  } catch (error) {
    if (isUndecided(error)) return 'undecided'
    throw error
  }
}
