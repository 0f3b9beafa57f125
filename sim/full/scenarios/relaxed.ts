/** Topics with `tidelog.flush=relaxed` whose replicas crash together. No operator steps in. */
import { isUndecided } from '../../../src/base/faults.ts'
import { inputTopic, outputTopic } from '../../transactions/workload.ts'
import { startLimitMs } from '../cluster.ts'
import { Ledger } from '../ledger.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { Transactions } from '../transactions.ts'

/** Slow syncs leave more acknowledged records unsynced. */
const slowness = 10
/** The longest time for which a record may stay unsynced. It exceeds the slowest sync. */
const unsyncedMsMax = 2000

export const relaxedCrashes: NodesScenario = {
  name: 'nodes-relaxed',
  title:
    'most or all nodes crash with `tidelog.flush=relaxed`: only unsynced records are lost, and no transaction is lost in part',
  hasOwnClients: true,
  rollsOften: true,
  isUnhurried: true,
  fiveShare: 0.3,
  tuning: () => ({ isRelaxedByDefault: true }),
  run: async run => {
    const { prng, scheduler } = run
    const ledger = new Ledger(run)
    const transactions = new Transactions(run)
    await ledger.begin('relaxed')
    await transactions.begin()
    const powerLossesMs: number[] = []
    for (let left = 3; left > 0 && !run.isBroken; left--) {
      await run.pass(3000 * prng.float())
      for (const machine of run.machines.values()) machine.slowness = slowness
      await run.pass(300)
      switchFlush(run)
      await run.pass(200 * prng.float())
      const crashed = run.shuffledNodeIds().slice(prng.pick([0, 0, 1]))
      const isKill = prng.chance(0.2)
      if (!isKill) powerLossesMs.push(scheduler.nowMs)
      for (const nodeId of crashed) run[isKill ? 'kill' : 'losePower'](nodeId)
      await restart(run, crashed)
    }
    ledger.stop()
    if (!run.isBroken) await transactions.finish()
    // An acknowledgement from a crashed replica can reach a surviving leader just after the power loss.
    const mayBeUnsynced = (atMs: number) => powerLossesMs.some(ms => ms - unsyncedMsMax < atMs && atMs < ms + 100)
    await ledger.check((_, { atMs }) => (mayBeUnsynced(atMs) ? null : 'it was synced'))
    for (const nodeId of run.nodeIds) await run.mustBeHealthy(nodeId)
  },
}

/** Restarts the crashed nodes. One may start late, so that a topic's config changes while its failover waits. */
async function restart(run: NodesRun, crashed: readonly number[]): Promise<void> {
  for (const machine of run.machines.values()) machine.slowness = 1
  for (const nodeId of crashed.slice(1)) run.start(nodeId)
  if (run.prng.chance(0.5)) {
    await run.pass(2000)
    switchFlush(run)
    await run.pass(500)
  }
  for (const nodeId of crashed) run.start(nodeId)
  await run.until(() => crashed.every(nodeId => run.machine(nodeId).incarnation?.isServing === true), startLimitMs)
}

function switchFlush(run: NodesRun): void {
  const engine = run.engines.find(({ node }) => node.isLeader)
  const topic = run.metadata?.topicNamed(run.prng.pick([inputTopic, outputTopic, 'ledger-2', 'ledger-3']))
  if (engine === undefined || topic === undefined) return
  const flush = topic.replication.flush === 'sync' ? 'relaxed' : 'sync'
  const configs = new Map(topic.configs).set('tidelog.flush', flush)
  run.count(`changes to tidelog.flush=${flush}`)
  run.spawn(() =>
    engine.configureTopic(topic.id, topic.version, configs).catch(error => isUndecided(error) || Promise.reject(error)),
  )
}
