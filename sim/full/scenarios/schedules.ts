/** Scenarios for schedules on whole nodes. They run without the main topic's clients. */

import { isUndecided } from '../../../src/base/faults.ts'
import type { NodeId } from '../../../src/base/ids.ts'
import { schedulesTopicName } from '../../../src/cluster/commands.ts'
import { startLimitMs } from '../cluster.ts'
import { anyFault } from '../faults.ts'
import { restoreFromBackups } from '../restore.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { Ticks, ticksTopic } from '../schedules/ticks.ts'
import { storedTuning } from './diskless.ts'
import { retire } from './leaving.ts'

type Fault = (run: NodesRun, ticks: Ticks) => Promise<void>

const wishes = { hasOwnClients: true, isUnhurried: true, rewritesSoon: true }
const ordinary: readonly Fault[] = [
  anyFault,
  hitDuringTick,
  hitDuringTick,
  moveDuringTick,
  (_, ticks) => ticks.stepClockBack(),
]

export const scheduleScenarios: readonly NodesScenario[] = [
  {
    ...wishes,
    fiveShare: 0.2,
    name: 'schedules-faults',
    title: 'job schedules fire while their coordinator and the leaders fail, move or are drained, and clocks step back',
    run: tell(async run => (run.nodeIds.length > 3 ? retire(run, leaderOf(run, schedulesTopicName)) : anyFault(run))),
  },
  {
    ...wishes,
    name: 'schedules-outage',
    title: 'all nodes lose power while a job schedule fires, and restart days later',
    run: tell(async run => {
      await untilTick(run)
      for (const nodeId of run.nodeIds) run.losePower(nodeId)
      run.scheduler.jumpWall(run.prng.pick([5_000, 3 * 86_400_000, 400 * 86_400_000]))
      heal(run)
    }),
  },
  {
    ...wishes,
    isStateless: true,
    tuning: storedTuning,
    name: 'schedules-stateless',
    title: 'stateless nodes lose all disks while a job schedule fires',
    run: tell(async run => {
      await untilTick(run)
      for (const nodeId of run.shuffledNodeIds()) run.wipe(nodeId)
      heal(run)
      await run.until(() => run.engines.length === run.nodeIds.length, 2 * startLimitMs)
    }),
  },
  {
    ...wishes,
    name: 'schedules-restore',
    title: 'all nodes are restored from backups, and job schedules keep firing',
    run: tell(async (run, ticks) => {
      await restoreFromBackups(run)
      ticks.lostUntilMs = run.scheduler.wallMs
    }),
  },
]

function tell(climax: Fault): NodesScenario['run'] {
  return async run => {
    const { prng } = run
    const ticks = new Ticks(run, {
      'retention.ms': '-1',
      'compression.type': prng.pick(['producer', 'gzip']),
      'tidelog.segment.records': String(prng.pick([10, 1_000_000])),
      'tidelog.segment.writer': prng.pick(['sticky', 'rotate']),
    })
    await ticks.begin()
    const disturb = async (count: number) => {
      for (let left = count; left > 0 && !run.isBroken; left--) {
        await run.pass(2000 * prng.float())
        await prng.pick(ordinary)(run, ticks)
      }
    }
    await disturb(2)
    if (!run.isBroken) await climax(run, ticks)
    ticks.removeOne()
    await disturb(2)
    heal(run)
    if (!run.isBroken) await ticks.finish()
  }
}

/** Waits for a moment between the claim of a tick and its note: shortly after a claim or a job has got its offset. */
async function untilTick(run: NodesRun): Promise<void> {
  await run.pass(1000 - (run.scheduler.wallMs % 1000))
  const topic = run.prng.pick([ticksTopic, ticksTopic, schedulesTopicName])
  const ends = () =>
    run.engines.flatMap(engine => engine.topicByName(topic)?.partitions.map(one => one.logEndOffset)).join()
  const before = ends()
  await run.until(() => ends() !== before, 1000)
  await run.pass(run.prng.pick([0.2, 3, 10]) * run.prng.float())
}

async function hitDuringTick(run: NodesRun): Promise<void> {
  const { prng } = run
  await untilTick(run)
  const nodeId = leaderOf(run, prng.pick([ticksTopic, schedulesTopicName]))
  const others = run.nodeIds.filter(other => other !== nodeId)
  const ms = prng.pick([300, 3500, 7000]) * (0.5 + prng.float() / 2)
  const how = prng.pick(['power', 'cut', 'hang'] as const)
  if (how === 'power') run.losePower(nodeId)
  else if (how === 'cut') run.part([nodeId])
  else run.hang(nodeId, others, ms)
  await run.pass(ms)
  heal(run)
}

/** The old coordinator's request is still on its way, or waits for a slow disk, when the new one sends its own. */
async function moveDuringTick(run: NodesRun): Promise<void> {
  const { prng } = run
  await untilTick(run)
  const slow = run.machine(leaderOf(run, ticksTopic))
  const engine = run.engines[0]
  const topicId = engine?.topicByName(prng.pick([schedulesTopicName, schedulesTopicName, ticksTopic]))?.id
  if (engine === undefined || topicId === undefined) return
  slow.slowness = prng.pick([1, 50])
  const election = { partition: 0, leader: prng.pick(run.nodeIds) as NodeId }
  const electing = engine.electLeaders(topicId, [election]).catch(error => {
    if (!isUndecided(error)) throw error
  })
  await run.complete(electing, 2000)
  await run.pass(200)
  slow.slowness = 1
}

/** The leader of one of the topic's partitions, or any node if there is none. */
function leaderOf(run: NodesRun, topic: string): number {
  const leaders = run.engines[0]?.topicByName(topic)?.partitions.map(({ leader }) => leader) ?? []
  const known = leaders.filter(leader => run.machines.has(leader))
  return run.prng.pick(known.length > 0 ? known : run.nodeIds)
}

export function heal(run: NodesRun): void {
  run.heal()
  run.bucket?.heal()
  for (const nodeId of run.nodeIds) run.start(nodeId)
}
