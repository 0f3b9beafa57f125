/** A scenario in which the disk of one node, or of all nodes, completes no operation for a long time. */
import { doOthersServe } from '../../../src/engine/health/disk-problems.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { KafkaClient, orNull } from '../kafka-client.ts'
import type { NodesRun, NodesScenario } from '../run.ts'

const noticeMs = 15_000
const failoverMs = 30_000

export const hungDisks: NodesScenario = {
  name: 'nodes-hung-disks',
  title: 'a node reports its hung disk, misleads no client while other nodes take over, and recovers automatically',
  isUnhurried: true,
  rollsOften: true,
  run: async run => {
    await run.pass(1000 * run.prng.float())
    await run.mustBeHealthy(1)
    const [sick = 1, well = 2] = run.shuffledNodeIds()
    const hung = run.prng.chance(0.25) ? run.nodeIds : [sick]
    const thaws = hung.map(nodeId => run.machine(nodeId).hangDisk())
    run.count('hung disks', hung.length)
    await run.pass(noticeMs)
    // While all disks hang, some nodes may have nothing to write.
    for (const { nodeId, health, node } of hung.length === 1 ? run.engines : []) {
      const isNamed = health.ownProblems().some(({ code }) => code === 'DISK_HUNG')
      if (isNamed !== (nodeId === sick) || (isNamed && !doOthersServe(node)))
        run.broken('hung disk misjudged', `that of node ${sick} hangs; ${run.health.problems}`)
    }
    if (hung.length === 1) await mustBeReplaced(run, sick, well)
    else if ((await run.complete(run.health.isHealthyAt(well), failoverMs))?.value !== false)
      run.broken('hung disk misjudged', `all disks hang; ${run.health.problems}`)
    if (run.prng.chance(0.3)) run.losePower(sick)
    for (const thaw of thaws) thaw()
    run.start(sick)
    await run.mustTake(failoverMs)
    await run.mustBeHealthy(sick)
  },
}

async function mustBeReplaced(run: NodesRun, sick: number, well: number): Promise<void> {
  const isDown = () =>
    run
      .machine(well)
      .incarnation?.engine?.nodes()
      .some(one => one.nodeId === sick && !one.isUp) === true
  if (!(await run.poll(isDown, 100, failoverMs))) run.broken('no failover', run.health.problems)
  await run.mustTake(failoverMs)
  const asking = orNull(new KafkaClient(run).call(sick, apis.metadata, 9, { topics: null }))
  if ((await run.complete(asking, failoverMs))?.value != null)
    run.broken('stale leaders', `node ${sick} names leaders, although it cannot follow the metadata`)
}
