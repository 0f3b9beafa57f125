/** Scenarios for the schema registry on whole nodes. They run without the main topic's clients. */
import { startLimitMs } from '../cluster.ts'
import { anyFault } from '../faults.ts'
import { Registrars } from '../registrars.ts'
import { restoreFromBackups } from '../restore.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { storedTuning } from './diskless.ts'
import { heal } from './schedules.ts'

const wishes = { hasOwnClients: true, isUnhurried: true }

export const schemaScenarios: readonly NodesScenario[] = [
  {
    ...wishes,
    name: 'schemas-restore',
    title: 'schemas are registered while controllers fail, and the same backups are restored twice',
    run: tell(async (run, registrars) => {
      // A backup has what its own node has applied.
      registrars.isLosing = true
      await restoreFromBackups(run, () => registrars.mustRegister())
      registrars.isLosing = false
    }),
  },
  {
    ...wishes,
    isStateless: true,
    tuning: storedTuning,
    name: 'schemas-stateless',
    title: 'schemas are registered on stateless nodes that lose all disks',
    run: tell(async (run, registrars) => {
      for (let left = 2; left > 0 && !run.isBroken; left--) {
        await registrars.mustRegister()
        await run.pass(run.prng.pick([0, 200]) * run.prng.float())
        for (const nodeId of run.shuffledNodeIds()) run.wipe(nodeId)
        heal(run)
        await run.until(() => run.engines.length === run.nodeIds.length, 2 * startLimitMs)
      }
    }),
  },
]

function tell(climax: (run: NodesRun, registrars: Registrars) => Promise<void>): NodesScenario['run'] {
  return async run => {
    const registrars = new Registrars(run)
    registrars.begin()
    const disturb = async () => {
      for (let left = 3; left > 0 && !run.isBroken; left--) {
        await run.pass(1000 * run.prng.float())
        await run.prng.pick([anyFault, failController])(run)
      }
      heal(run)
    }
    await disturb()
    if (!run.isBroken) await climax(run, registrars)
    await disturb()
    if (!run.isBroken) await registrars.finish()
  }
}

async function failController(run: NodesRun): Promise<void> {
  const controller = run.engines.find(({ node }) => node.isLeader)
  if (controller !== undefined) run.losePower(controller.nodeId)
  await run.pass(2000 * run.prng.float())
  heal(run)
}
