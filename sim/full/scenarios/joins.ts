/** Nodes join a cluster under load and faults, replace others, and return at other addresses. */
import type { NodeId } from '../../../src/base/ids.ts'
import { startLimitMs } from '../cluster.ts'
import { Joiner } from '../joiner.ts'
import type { Machine } from '../machine.ts'
import { perhapsFault, takeDown } from '../operator.ts'
import type { NodesRun, NodesScenario } from '../run.ts'

const redialMs = 100

const joins: NodesScenario = {
  name: 'nodes-joins',
  title:
    'one or two nodes join at once; after any step, the joining node, the node that it contacts or the controller fails',
  isUnhurried: true,
  hasTransactions: true,
  run: async run => {
    const owners = new Map<NodeId, Joiner | null>(run.plan.nodeIds.map(nodeId => [nodeId, null]))
    for (let rounds = run.prng.between(1, 3); rounds > 0 && !run.isBroken; rounds--) {
      const joiners = Array.from({ length: run.prng.pick([1, 2, 2]) }, () => new Joiner(run))
      for (const joiner of joiners) joiner.start()
      for (let cuts = run.prng.between(1, 5); cuts > 0; cuts--) await cutJoin(run, run.prng.pick(joiners))
      await run.until(() => joiners.every(({ identity }) => identity !== null), startLimitMs)
      for (const joiner of joiners) checkId(run, joiner, owners)
      for (const joiner of joiners) {
        if (run.isBroken) return
        await run.startJoined(joiner, machine => failSoon(run, machine))
      }
      await perhapsFault(run, 0.5)
    }
    await run.mustBeHealthy(run.prng.pick(run.nodeIds))
  },
}

async function cutJoin(run: NodesRun, joiner: Joiner): Promise<void> {
  const step = joiner.steps + run.prng.between(1, 12)
  await run.until(() => joiner.steps >= step || joiner.identity !== null, startLimitMs)
  if (joiner.identity === null) run.count('joins cut')
  const controller = run.engines.find(({ node }) => node.isLeader)?.nodeId ?? null
  const victim = run.prng.pick([null, joiner.asked, controller])
  if (victim === null) {
    joiner.losePower()
    joiner.start()
    return
  }
  run.losePower(victim)
  await run.pass(run.prng.pick([10, 1500]) * run.prng.float())
  run.start(victim)
}

/** In half of the cases, cuts the new node's power at about the time it registers. */
function failSoon(run: NodesRun, { nodeId }: Machine): void {
  if (run.prng.chance(0.5)) return
  run.scheduler.after(run.prng.pick([20, 200]) * run.prng.float(), () => {
    run.losePower(nodeId)
    run.start(nodeId)
  })
}

function checkId(run: NodesRun, joiner: Joiner, owners: Map<NodeId, Joiner | null>): void {
  if (joiner.granted.size > 1) run.broken('two ids for one disk', `it was given ${[...joiner.granted]}`)
  for (const nodeId of joiner.granted) {
    if (owners.has(nodeId)) run.broken('node id given twice', `two disks have the id ${nodeId}`)
    owners.set(nodeId, joiner)
  }
}

const moves: NodesScenario = {
  name: 'nodes-new-addresses',
  title:
    'a node is down while others join or move, and returns at a new address, at another node’s former address, or with a new disk',
  isUnhurried: true,
  run: async run => {
    connectByAddress(run)
    await run.add()
    const vacant: Machine['address'][] = []
    const move = (machine: Machine) => {
      const former = machine.address
      machine.address = (run.prng.chance(0.5) && vacant.shift()) || {
        ...former,
        port: former.port + run.scheduler.events,
      }
      vacant.push(former)
      run.count('nodes moved')
    }
    for (let rounds = 3; rounds > 0 && !run.isBroken; rounds--) {
      await run.mustBeHealthy(run.prng.pick(run.nodeIds))
      const [away, other] = run.shuffledNodeIds().map(nodeId => run.machine(nodeId)) as [Machine, Machine]
      await takeDown(run, away.nodeId)
      if (run.prng.chance(0.5)) await run.add()
      else {
        await takeDown(run, other.nodeId)
        move(other)
        run.start(other.nodeId)
      }
      await run.mustTake(startLimitMs)
      move(away)
      if (run.prng.chance(0.3)) await replace(run, away.nodeId)
      else run.start(away.nodeId)
      await mustKnowAddresses(run)
    }
  },
}

async function replace(run: NodesRun, nodeId: NodeId): Promise<void> {
  const joiner = new Joiner(run, nodeId)
  joiner.start()
  run.count('nodes replaced')
  if ((await run.startJoined(joiner)) !== nodeId && !run.isBroken)
    run.broken('no start', `node ${nodeId} got another id`)
}

const knows = (from: Machine | undefined, to: Machine | undefined) =>
  from?.incarnation?.known?.all.some(
    ({ nodeId, host, port }) => nodeId === to?.nodeId && host === to.address.host && port === to.address.port,
  ) === true

/**
 * Limits connections as real sockets would: a node reaches the nodes whose address it knows, and those that one of its
 * connected peers is connected to.
 */
function connectByAddress(run: NodesRun): void {
  const peersOf = (nodeId: NodeId) => run.machines.get(nodeId)?.incarnation?.engine?.node.connectedPeers ?? []
  run.network.finds = (from, to) =>
    knows(run.machines.get(from), run.machines.get(to)) ||
    peersOf(from).some(({ nodeId }) => peersOf(nodeId).some(peer => peer.nodeId === to))
  const redial = () => {
    run.network.meet()
    run.scheduler.after(redialMs, redial)
  }
  redial()
}

async function mustKnowAddresses(run: NodesRun): Promise<void> {
  const machines = [...run.machines.values()]
  const unaware = () => machines.filter(from => !machines.every(to => knows(from, to))).map(({ nodeId }) => nodeId)
  if (!(await run.poll(() => unaware().length === 0, redialMs, startLimitMs)) && !run.isBroken) {
    run.broken('address unknown', `nodes ${unaware()} do not know where all others are`)
  }
}

export const joinScenarios: readonly NodesScenario[] = [joins, moves]
