/** Operator procedures and machine incidents for scenarios, each performed as the manual describes it. */

import { isInternalTopic } from '../../src/config/topic-names.ts'
import { startLimitMs } from './cluster.ts'
import { anyFault } from './faults.ts'
import type { NodesRun } from './run.ts'

const hourMs = 3_600_000

export async function perhapsFault(run: NodesRun, share: number): Promise<void> {
  if (run.prng.chance(share) && !run.isBroken) await anyFault(run)
}

export async function takeDown(run: NodesRun, nodeId: number): Promise<void> {
  if (run.prng.chance(0.5)) await run.stop(nodeId)
  run.kill(nodeId)
}

/**
 * Replaces the disks of `nodeIds` one by one. Each disk is destroyed the moment the health check reports "healthy",
 * usually at the node whose disk was replaced last.
 */
export async function replaceDisks(run: NodesRun, nodeIds: readonly number[]): Promise<void> {
  const { prng } = run
  let asked = prng.pick(run.nodeIds)
  for (const nodeId of nodeIds) {
    await run.mustBeHealthy(asked)
    if (run.isBroken) return
    await takeDown(run, nodeId)
    run.count('disks replaced')
    await run.format(nodeId, 'joins')
    await run.pass(prng.pick([1, 300, 2500]) * prng.float())
    const machine = run.machine(nodeId)
    machine.slowness = prng.pick([1, 1, 5])
    // The clients alone keep a disk busy that is a hundred times as slow, so no repair could catch up while that lasts.
    if (run.plan.slowness * machine.slowness >= 100) run.scheduler.after(30_000, () => (machine.slowness = 1))
    run.start(nodeId)
    if (prng.chance(0.3)) {
      await run.pass(500 * prng.float())
      await anyFault(run)
    }
    asked = prng.chance(0.7) ? nodeId : prng.pick(run.nodeIds)
  }
  await run.mustBeHealthy(asked)
  for (const nodeId of nodeIds) run.machine(nodeId).slowness = 1
}

/**
 * Grows the standalone node into a cluster, and raises its topics to three replicas. The internal topics must get their
 * replicas automatically.
 */
export async function grow(run: NodesRun): Promise<void> {
  await takeDown(run, 1)
  run.machine(1).isAlone = false
  run.start(1)
  for (const nodeId of run.nodeIds.slice(1)) {
    await run.format(nodeId, 'joins')
    run.start(nodeId)
    await run.pass(300 * run.prng.float())
  }
  const hasJoined = () => run.engines.filter(engine => engine.nodes().length === run.nodeIds.length).length
  if (!(await run.until(() => hasJoined() === run.nodeIds.length, startLimitMs))) {
    return run.broken('no start', 'the cluster does not grow')
  }
  const engine = run.prng.pick(run.engines)
  for (const { id, name } of engine.topics().filter(topic => !isInternalTopic(topic.name))) {
    const outcome = await run.complete(engine.replicate(id, 3), startLimitMs)
    if (outcome?.value.error !== 'NONE') return run.broken('no growth', `${name}: ${outcome?.value.error}`)
  }
  run.count('clusters grown')
  await perhapsFault(run, 0.3)
  await run.mustBeHealthy(engine.nodeId)
}

/** Skews one node's clock by an hour for some seconds, either by a jump while it runs or from its start. */
export async function skewClock(run: NodesRun): Promise<void> {
  const { prng } = run
  const machine = run.machine(prng.pick(run.nodeIds))
  if (prng.chance(0.3)) await takeDown(run, machine.nodeId)
  machine.skewMs = prng.pick([hourMs, hourMs, -hourMs])
  run.count('clocks skewed')
  run.scheduler.note('clock is wrong', `node ${machine.nodeId}`, machine.skewMs, 0)
  run.start(machine.nodeId)
  await run.pass(500 + 1500 * prng.float())
  await perhapsFault(run, 0.7)
  await run.pass(1000 * prng.float())
  run.scheduler.note('clock is right', `node ${machine.nodeId}`, 0, 0)
  machine.skewMs = 0
}

/**
 * Fills one node's disk for some seconds. The other nodes must keep working, and that node must resume when it has free
 * space again.
 */
export async function fillDisk(run: NodesRun): Promise<void> {
  const { prng } = run
  const { files, nodeId } = run.machine(prng.pick(run.nodeIds))
  run.count('full disks')
  run.scheduler.note('disk is full', `node ${nodeId}`, 0, 0)
  files.fullAtSync = prng.chance(0.4)
  files.capacityBytes = files.usedBytes + prng.pick([0, 0, 1000, 20_000])
  await run.pass(500 + 2000 * prng.float())
  await run.mustTake(startLimitMs)
  await perhapsFault(run, 0.5)
  run.scheduler.note('disk has room', `node ${nodeId}`, 0, 0)
  files.capacityBytes = Number.MAX_SAFE_INTEGER
}
