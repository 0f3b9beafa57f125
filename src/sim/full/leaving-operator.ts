/** An operator who drains and removes nodes, at any node that responds, and repeats a request that got no response. */
import { TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { type DepartureRequest, type DepartureResult, drainText } from '../../engine/api/departures.ts'
import { anyFault } from './faults.ts'
import { onNoOtherDisk } from './leaving-history.ts'
import { fillDisk, takeDown } from './operator.ts'
import type { NodesRun } from './run.ts'

/** A disk that was full gets no replicas for a while. */
const limitMs = 90_000
const responseMs = 12_000

type Action = DepartureRequest['action']

/** Null without a response. */
export function send(run: NodesRun, nodeId: number, action: Action, acceptsDataLoss = false) {
  if (run.engines.length === 0) return Promise.resolve(null)
  const { health } = run.prng.pick(run.engines)
  return health.departures.change({ nodeId: nodeId as NodeId, action, acceptsDataLoss }).catch(error => {
    if (error instanceof TidelogError && error.code === 'CLOSED') return null
    throw error
  })
}

export async function ask(run: NodesRun, nodeId: number, action: Action, accepts = false): Promise<DepartureResult> {
  for (const untilMs = run.scheduler.nowMs + limitMs; !run.isBroken && run.scheduler.nowMs < untilMs; ) {
    const result = (await run.complete(send(run, nodeId, action, accepts), responseMs))?.value
    if (result != null && result.error !== 'REQUEST_TIMED_OUT') return result
    await run.pass(200)
  }
  if (!run.isBroken) run.broken('no answer', `${action} of node ${nodeId} gets no response`)
  return { error: 'REQUEST_TIMED_OUT', message: null, isChanged: false }
}

export async function must(run: NodesRun, nodeId: number, action: Action, accepts = false): Promise<void> {
  const { error, message } = await ask(run, nodeId, action, accepts)
  if (error !== 'NONE' && !run.isBroken) run.broken('refused', `${action} of node ${nodeId}: ${message}`)
}

const drainOf = (run: NodesRun, nodeId: number) =>
  run.engines
    .find(({ node }) => node.isLeader)
    ?.health.departures.drains()
    .find(one => one.nodeId === nodeId)

export const isDrained = (run: NodesRun, nodeId: number) => drainOf(run, nodeId)?.isRemovable === true
const isRemoved = (run: NodesRun, nodeId: number) => run.metadata?.nodes.has(nodeId as NodeId) === false

/** A kill of the node or of the controller, a full disk, or any other fault; in most runs none. */
export async function interrupt(run: NodesRun, nodeId: number): Promise<void> {
  const { prng } = run
  await run.pass(prng.pick([2, 30, 300]) * prng.float())
  const what = prng.pick(['node', 'controller', 'any', 'full', 'none', 'none', 'none'] as const)
  if (what === 'none' || run.isBroken) return
  run.count('departures interrupted')
  if (what === 'any') return anyFault(run)
  if (what === 'full') return fillDisk(run)
  const victim = what === 'node' ? nodeId : (run.engines.find(({ node }) => node.isLeader)?.nodeId ?? nodeId)
  run.kill(victim)
  await run.pass(prng.pick([100, 2500]) * prng.float())
  run.start(victim)
}

export async function drain(run: NodesRun, nodeId: number): Promise<void> {
  run.spawn(() => send(run, nodeId, 'drain'))
  await interrupt(run, nodeId)
  await must(run, nodeId, 'drain')
}

/** Asks for the removal again and again from the first moment on: it must be refused for as long as it would take a last replica. */
export async function remove(run: NodesRun, nodeId: number): Promise<void> {
  run.machine(nodeId).mayBeRefused = true
  let isInterrupted = false
  for (const untilMs = run.scheduler.nowMs + limitMs; !run.isBroken && !isRemoved(run, nodeId); ) {
    if (run.scheduler.nowMs > untilMs) {
      const found = drainOf(run, nodeId)
      return run.broken('no removal', found === undefined ? `node ${nodeId} stays` : drainText(found))
    }
    run.spawn(() => send(run, nodeId, 'remove'))
    if (!isInterrupted && isDrained(run, nodeId)) {
      isInterrupted = true
      await interrupt(run, nodeId)
    }
    await run.until(() => isRemoved(run, nodeId), 400)
  }
  mustHaveAllReplicas(run, nodeId)
  await run.pass(200 * run.prng.float())
  run.takeAway(nodeId)
  run.count('nodes removed')
}

/** The node dies with its disk. Its removal must be refused if that disk had a last replica, and is then repeated with the loss accepted. */
export async function removeDead(run: NodesRun, nodeId: number): Promise<void> {
  await takeDown(run, nodeId)
  run.takeAway(nodeId)
  const isDown = () => run.metadata?.nodes.get(nodeId as NodeId)?.isUp === false
  await run.until(isDown, limitMs)
  const hasLast = onNoOtherDisk(run, nodeId).length > 0
  let accepts = false
  for (const untilMs = run.scheduler.nowMs + limitMs; !run.isBroken && !isRemoved(run, nodeId); ) {
    const { message } = await ask(run, nodeId, 'remove dead', accepts)
    if (run.scheduler.nowMs > untilMs) return run.broken('no removal', `node ${nodeId}: ${message}`)
    // Only the topic with one replica may lose anything.
    accepts ||= /^only node \d+ has (offsets [^,;]* of single-\d+(, | and \d+ more|; ))+/.test(message ?? '')
    await run.pass(100)
  }
  if (hasLast && !accepts && !run.isBroken)
    run.broken(lastReplica, `node ${nodeId} was removed as dead without a refusal`)
  mustHaveAllReplicas(run, nodeId)
  run.count(accepts ? 'dead nodes removed with a loss' : 'dead nodes removed')
}

export const lastReplica = 'a removal took a last replica'

function mustHaveAllReplicas(run: NodesRun, nodeId: number): void {
  const [lost] = run.isBroken ? [] : onNoOtherDisk(run, nodeId)
  if (lost !== undefined) run.broken(lastReplica, `segment ${lost.segment.id} of ${lost.name} went with node ${nodeId}`)
}
