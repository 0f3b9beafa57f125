/** Scenarios in which clients repeat their adds, and no job or id may be stored twice. */
import type { NodeId } from '../../../src/base/ids.ts'
import { anyFault } from '../faults.ts'
import { Adders, addedTopic } from '../queues/adders.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { drawTopicConfigs } from '../topics.ts'
import { storedTuning } from './diskless.ts'

const partitionsMax = 6
const wishes = { hasOwnClients: true, isUnhurried: true, rewritesSoon: true }

export const addScenarios: readonly NodesScenario[] = [
  {
    ...wishes,
    name: 'adds-faults',
    title:
      'repeated adds and adds with a job id create one job, while leaders fail and move, clocks differ and partitions are added',
    run: run => tell(run, run.prng.chance(0.2) ? { 'message.timestamp.type': 'LogAppendTime' } : {}),
  },
  {
    ...wishes,
    storeShare: 1,
    tuning: prng => ({ ...storedTuning(prng), isStoredByDefault: prng.chance(0.5) }),
    name: 'adds-features',
    title: 'repeated adds and adds with a job id create one job on a tiered or diskless topic whose leader rotates',
    run: run => tell(run, drawTopicConfigs(run)),
  },
]

async function tell(run: NodesRun, configs: Readonly<Record<string, string>>): Promise<void> {
  for (const machine of run.machines.values()) machine.skewMs = run.prng.pick([0, 0, -300, 300])
  const adders = new Adders(run, configs)
  await adders.begin()
  for (let left = 6; left > 0 && !run.isBroken; left--) {
    await run.pass(300 + 1000 * run.prng.float())
    await run.prng.pick([anyFault, anyFault, anyFault, moveLeaders, grow])(run)
  }
  run.heal()
  run.bucket?.heal()
  for (const nodeId of run.nodeIds) run.start(nodeId)
  if (!run.isBroken) await adders.finish()
}

function topicAtAnyNode(run: NodesRun) {
  const engine = run.engines.length === 0 ? undefined : run.prng.pick(run.engines)
  const topic = engine?.topicByName(addedTopic)
  return engine === undefined || topic === undefined ? null : { engine, topic }
}

async function moveLeaders(run: NodesRun): Promise<void> {
  for (let left = 5; left > 0; left--) {
    const found = topicAtAnyNode(run)
    if (found === null) return
    const { index: partition } = run.prng.pick(found.topic.partitions)
    const leader = run.prng.pick(run.nodeIds) as NodeId
    // The node that handles the request may stop meanwhile.
    found.engine.electLeaders(found.topic.id, [{ partition, leader }]).catch(() => {})
    await run.pass(200 * run.prng.float())
  }
}

async function grow(run: NodesRun): Promise<void> {
  const found = topicAtAnyNode(run)
  if (found === null || found.topic.partitions.length >= partitionsMax) return
  const growing = found.engine.createPartitions(found.topic.id, found.topic.partitions.length + 1).catch(() => null)
  if ((await run.complete(growing, 2000))?.value?.error === 'NONE') run.count('adds: partitions added')
}
