/** The operator who restores all nodes, and then follows the advice of `tidelog cluster health`. */
import type { NodeId } from '../../../src/base/ids.ts'
import { giveUpApi } from '../../../src/broker/internal/messages.ts'
import { viewCurrentCluster } from '../../../src/engine/health/cluster-view.ts'
import { startLimitMs } from '../cluster.ts'
import { KafkaClient, orNull } from '../kafka-client.ts'
import type { NodesRun } from '../run.ts'
import type { NodeBackup } from '../staggered/backups.ts'
import { allServe, recoverPartitions } from './losses.ts'
import { restoreDisks } from './old-backups.ts'

export type Mishap = 'none' | 'late node' | 'crash' | 'lost node'

/** Offsets `[start, end)` of a partition that health or a command has listed as lost. */
export interface ListedLoss {
  readonly name: string
  readonly start: number
  readonly end: number
}

const pollMs = 500
/** The operator follows advice only when health has given it for this long. */
const adviceMs = 4000
/** A restored cluster may wait a minute for a node that is missing. */
const healthyLimitMs = 120_000

/** Starts the restored nodes in a random order. The mishap befalls `victim`. */
export async function restoreNodes(run: NodesRun, backups: readonly NodeBackup[], mishap: Mishap, victim: number) {
  const { prng } = run
  await restoreDisks(run, new Map(backups.map(({ nodeId, files }) => [nodeId, files])))
  if (mishap === 'lost node') run.takeAway(victim)
  for (const nodeId of run.shuffledNodeIds()) {
    if (mishap === 'late node' && nodeId === victim) continue
    run.start(nodeId)
    await run.pass(prng.pick([1, 1000]) * prng.float())
  }
  if (mishap === 'crash') {
    if (prng.chance(0.7)) await run.until(() => run.engines.length > 0, startLimitMs)
    await run.pass(prng.pick([20, 200, 2000]) * prng.float())
    run.losePower(victim)
    await run.pass(1000 * prng.float())
  }
  if (mishap === 'late node') await run.pass(prng.pick([20_000, 20_000, 130_000]))
  if (mishap !== 'lost node') run.start(victim)
  await allServe(run)
}

/** Runs the commands that health names, until it reports "healthy". Returns the losses that were listed on the way. */
export async function followAdvice(run: NodesRun, describe: (name: string) => string): Promise<ListedLoss[]> {
  const { scheduler } = run
  const listed: ListedLoss[] = []
  const list = (topic: string, partition: number, start: number, end: number | null) =>
    listed.push({ name: `${topic}-${partition}`, start, end: end ?? Number.POSITIVE_INFINITY })
  let untilMs = scheduler.nowMs + healthyLimitMs
  let hasTakenOver = false
  for (let quietMs = scheduler.nowMs; !run.isBroken; await run.pass(pollMs)) {
    const engine = run.prng.pick(run.engines)
    const viewing = viewCurrentCluster(engine, () => engine.topics(), 100)
    const view = (await run.complete(viewing, startLimitMs))?.value
    if (view?.status === 'healthy') break
    const advice = view?.problems.map(({ code, message }) => `${code}: ${message}`).join('; ') ?? 'no response'
    if (scheduler.nowMs > untilMs) {
      const affected = view?.affected.map(({ topic, partition, why }) => {
        const name = `${topic}-${partition.index}`
        return `\n    ${name}: ${why}${describe(name)}`
      })
      run.broken('never healthy', `${advice}${affected?.join('') ?? ''}`)
    }
    if (run.isBroken || view === undefined || scheduler.nowMs < quietMs + adviceMs) continue
    quietMs = scheduler.nowMs
    scheduler.note('advice', advice, 0, 0)
    for (const { topic, partition, base, end } of view.lost) list(topic, partition, base, end)
    const gone = view.nodes.find(({ nodeId }) => !run.machines.has(nodeId))
    if (advice.includes('STORE_STOPPED') && !hasTakenOver) {
      hasTakenOver = true
      await takeOverStore(run)
      untilMs = scheduler.nowMs + healthyLimitMs
    } else if (gone !== undefined && (await removeDead(run, gone.nodeId))) run.count('advice: cluster remove --dead')
    else if (advice.includes('cluster recover --topic')) {
      run.count('advice: cluster recover --topic')
      await recoverPartitions(run, run.nodeIds)
    } else if (advice.includes('cluster give-up')) {
      run.count('advice: cluster give-up')
      const request = { topic: null, partition: -1, acceptsLoss: true }
      const givingUp = orNull(new KafkaClient(run).call(engine.nodeId, giveUpApi, 0, request))
      const ranges = (await run.complete(givingUp, startLimitMs))?.value?.ranges ?? []
      for (const { topic, partition, start, end } of ranges) list(topic, partition, start, end < 0 ? null : end)
    }
  }
  return listed
}

async function removeDead(run: NodesRun, nodeId: NodeId): Promise<boolean> {
  const { departures } = run.prng.pick(run.engines).health
  const removal = departures.change({ nodeId, action: 'remove dead', acceptsDataLoss: true })
  const result = (await run.complete(removal, startLimitMs))?.value
  run.scheduler.note('removal', JSON.stringify(result ?? 'no response'), 0, 0)
  return result?.error === 'NONE'
}

/** Restarts one node after the other with `--accept-data-loss --take-over`, as the manual says for `STORE_STOPPED`. */
async function takeOverStore(run: NodesRun): Promise<void> {
  run.count('advice: take over the store')
  for (const [nodeId, machine] of run.machines) {
    await run.stop(nodeId)
    machine.acceptsDataLoss = machine.takesOver = true
    run.start(nodeId)
    await allServe(run)
    machine.acceptsDataLoss = machine.takesOver = false
  }
}
