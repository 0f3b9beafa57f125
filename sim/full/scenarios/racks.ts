/** Fetching from the nearest replica, in three racks. */
import { anyFault, cutAroundSeal } from '../faults.ts'
import type { NodesScenario } from '../run.ts'

const calm: NodesScenario = {
  name: 'nodes-racks-calm',
  title: 'consumers in three racks read from the nearest replica while segments roll and leaders rotate',
  hasRacks: true,
  hasTransactions: true,
  isUnhurried: true,
  fiveShare: 0.5,
  run: run => run.pass(3000),
}

const faulty: NodesScenario = {
  ...calm,
  name: 'nodes-racks',
  title:
    'under kills, stops and network partitions, followers serve the same records as the leader, and no consumer is stuck',
  storeShare: 0.3,
  run: async run => {
    for (let left = 4; left > 0 && !run.isBroken; left--) {
      await run.pass(800 * run.prng.float())
      await (run.prng.chance(0.2) ? cutAroundSeal(run) : anyFault(run))
    }
  },
}

export const rackScenarios: readonly NodesScenario[] = [calm, faulty]
