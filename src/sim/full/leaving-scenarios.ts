/** Nodes that are drained, removed, replaced and rebooted. */
import type { NodeId } from '../../base/ids.ts'
import { startLimitMs } from './cluster.ts'
import { Joiner } from './joiner.ts'
import { Copies, createHistory, sealedSegments, writeSegments } from './leaving-history.ts'
import { ask, drain, interrupt, isDrained, must, remove, removeDead, send } from './leaving-operator.ts'
import type { NodesRun, NodesScenario } from './run.ts'

const together = { hasEverything: true, storeShare: 0.6, fiveShare: 1, transactionTimeoutMs: 600_000 }
const rebootMs = 120_000

const drains: NodesScenario = {
  ...together,
  name: 'nodes-drain',
  title:
    'three of five nodes are drained at once and one is refused; drains and removals are cut by faults, or cancelled',
  run: async run => {
    await warmUp(run)
    const asked = run.shuffledNodeIds().slice(0, 3)
    await run.complete(Promise.all(asked.map(nodeId => send(run, nodeId, 'drain'))), startLimitMs)
    const [first, second, third] = asked.filter(id => run.metadata?.nodes.get(id as NodeId)?.state === 'draining')
    if (first === undefined || second === undefined || third !== undefined) {
      return run.broken('wrong drains', `of nodes ${asked}, these drain: ${[first, second, third]}`)
    }
    const isCancelled = run.prng.chance(0.4)
    if (run.prng.chance(0.6)) await interrupt(run, first)
    if (isCancelled) await must(run, second, 'undrain')
    await remove(run, first)
    if (!isCancelled && !run.isBroken) await remove(run, second)
  },
}

const deaths: NodesScenario = {
  ...together,
  name: 'nodes-remove-dead',
  title: 'a node dies, perhaps beside a drain, and is removed; a replacement may take its id',
  run: async run => {
    await warmUp(run)
    const [dead = 1, draining = 2] = run.shuffledNodeIds()
    if ((await ask(run, dead, 'remove dead', true)).error === 'NONE') run.broken('wrong removal', `node ${dead} is up`)
    const isDraining = run.prng.chance(0.5)
    if (isDraining) await must(run, draining, 'drain')
    await run.pass(100 * run.prng.float())
    await removeDead(run, dead)
    if (isDraining && !run.isBroken) await remove(run, draining)
    if (run.isBroken || run.prng.chance(0.4)) return
    const joiner = new Joiner(run, dead as NodeId)
    joiner.start()
    if ((await run.startJoined(joiner)) !== dead) run.broken('no start', `the replacement is not node ${dead}`)
    run.count('replacements under the old id')
    await run.mustBeHealthy(dead)
  },
}

const elastic: NodesScenario = {
  ...together,
  fiveShare: 0.3,
  name: 'nodes-grow-and-shrink',
  title: 'all features together while an operator adds, drains and removes nodes at random',
  run: async run => {
    await warmUp(run)
    for (let left = 4; left > 0 && !run.isBroken; left--) {
      const { length } = run.nodeIds
      const nodeId = run.prng.pick(run.nodeIds)
      if (length === 3 || (length < 6 && run.prng.chance(0.3))) await run.add()
      else if (run.prng.chance(0.3)) {
        await run.mustBeHealthy(nodeId)
        await removeDead(run, nodeId)
      } else {
        await drain(run, nodeId)
        await (run.prng.chance(0.2) ? must(run, nodeId, 'undrain') : remove(run, nodeId))
      }
    }
  },
}

const cost: NodesScenario = {
  fiveShare: 1,
  isUnhurried: true,
  hasOwnClients: true,
  name: 'nodes-drain-cost',
  title: 'two draining nodes write nothing after 5 s, get no replica, and each of their replicas is copied once',
  run: async run => {
    await createHistory(run, 'history', 3)
    const leaving = run.shuffledNodeIds().slice(0, 2)
    // One after the other: until its own drain begins, a node rightly takes the other's replicas.
    for (const [at, nodeId] of leaving.entries()) await measureDrain(run, nodeId, leaving.slice(0, at + 1))
  },
}

async function measureDrain(run: NodesRun, nodeId: number, draining: readonly number[]): Promise<void> {
  const copies = new Copies(run)
  const beganMs = run.scheduler.nowMs
  run.spawn(() => send(run, nodeId, 'drain'))
  const watch = async (what: string, isTrue: () => boolean, limitMs: number) => {
    const isSo = await run.until(() => {
      copies.look()
      const wrong = copies.made.find(({ to }) => draining.includes(to))
      if (wrong !== undefined) run.broken('replica on a draining node', `segment ${wrong.segment.id}, node ${wrong.to}`)
      return isTrue()
    }, limitMs)
    if (!isSo && !run.isBroken) run.broken('slow drain', `node ${nodeId} ${what}`)
  }
  await watch('still writes', () => !run.metadata?.loads.has(nodeId as NodeId), 5000)
  run.count('ms until draining nodes write nothing', Math.round(run.scheduler.nowMs - beganMs))
  await watch('is not drained', () => isDrained(run, nodeId), startLimitMs)
  const held = copies.outsideStore.reduce((sum, one) => sum + (one.nodeId === nodeId ? one.bytes : 0), 0)
  run.count('bytes on draining nodes', held)
  run.count('bytes copied', copies.bytes)
  if (copies.bytes > 1.05 * held) run.broken('needless copies', `${copies.bytes} bytes for ${held}`)
}

const reboot: NodesScenario = {
  ...cost,
  name: 'nodes-reboot',
  title:
    'one of five nodes is away for two minutes: older segments are copied only if that is longer than it is waited for',
  run: async run => {
    await createHistory(run, 'history', 3)
    await run.mustBeHealthy(1)
    const nodeId = run.prng.pick(run.nodeIds) as NodeId
    const held = sealedSegments(run).filter(({ segment }) => segment.complete?.includes(nodeId))
    const copies = new Copies(run)
    run.kill(nodeId)
    await writeSegments(run, 'history')
    await run.poll(() => Boolean(copies.look()), 1000, rebootMs)
    run.start(nodeId)
    await run.mustBeHealthy(nodeId)
    copies.look()
    const older = copies.made.filter(made => held.some(({ segment }) => segment.id === made.segment.id))
    const sum = (list: typeof older | typeof held) => list.reduce((bytes, { segment }) => bytes + segment.bytes, 0)
    run.count('bytes on the absent node', sum(held))
    run.count('older bytes copied', sum(older))
    const due = run.plan.settings.controller.absenceMs > rebootMs ? 0 : sum(held)
    if (sum(older) !== due) run.broken('needless copies', `${sum(older)} bytes of older segments, not ${due}`)
  },
}

export const leavingScenarios: readonly NodesScenario[] = [drains, deaths, elastic, cost, reboot]

/** Until there are sealed segments, also of a topic with one replica. */
async function warmUp(run: NodesRun): Promise<void> {
  await createHistory(run, 'single', 1)
  await run.pass(1500 * run.prng.float())
}
