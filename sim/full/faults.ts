/** Faults that occur without operator action. Each function starts a fault, lets it last for a while, and ends it. */

import { isUndecided } from '../../src/base/faults.ts'
import type { NodeId } from '../../src/base/ids.ts'
import { asksForProducers } from '../../src/chain/queries.ts'
import type { Engine } from '../../src/engine/engine.ts'
import type { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import { inputTopic } from '../transactions/workload.ts'
import type { NodesRun } from './run.ts'

export async function crash(run: NodesRun, end: (nodeId: number) => void): Promise<void> {
  const chosen = run.prng.chance(0.4) ? run.nodeIds : [run.prng.pick(run.nodeIds)]
  const moment = run.prng.pick(['any', 'send', 'acknowledged'] as const)
  if (moment !== 'any') await run.next(moment, 1000)
  if (moment === 'send') await run.pass(5 * run.prng.float())
  for (const nodeId of chosen) end(nodeId)
  await run.pass(run.prng.pick([1, 300, 3000]) * run.prng.float())
  for (const nodeId of chosen) {
    run.start(nodeId)
    if (run.prng.chance(0.5)) await run.pass(200 * run.prng.float())
  }
}

export async function partitionNetwork(run: NodesRun): Promise<void> {
  const alone = run.prng.pick(run.nodeIds)
  run.part([alone], ...(run.prng.chance(0.2) ? run.nodeIds.filter(id => id !== alone).map(id => [id]) : []))
  await run.pass(run.prng.pick([20, 500, 4000]) * run.prng.float())
  run.heal()
}

/** Makes a node's connections hang. Unlike with `partitionNetwork`, the nodes are not notified of a lost connection. */
async function hang(run: NodesRun): Promise<void> {
  const [nodeId = 1, ...others] = run.shuffledNodeIds()
  const ms = run.prng.pick([500, 4000]) * run.prng.float()
  run.hang(nodeId, run.prng.chance(0.7) ? others : others.slice(0, 1), ms)
  await run.pass(ms)
}

/**
 * Waits until a node starts writing a segment of the transactional topic and must request the producer state. Then
 * briefly partitions one replica away and makes the writer's other connections hang. Random faults rarely hit this
 * timing.
 */
export async function cutAroundSeal(run: NodesRun): Promise<void> {
  const { prng } = run
  const starting = () => {
    for (const engine of run.engines) {
      const { chain } = engine.node
      const found = engine
        .topicByName(inputTopic)
        ?.partitions.find(one => chain !== null && asksForProducers(chain, one))
      if (found !== undefined) return { writer: engine.nodeId, replicas: found.replicas }
    }
    return null
  }
  await run.until(() => starting() !== null, 2000)
  const { writer = 0, replicas = [] } = starting() ?? {}
  if (replicas.length < 2) return
  const lost = prng.pick(replicas.filter(nodeId => nodeId !== writer))
  run.count('cuts around a seal')
  run.part([lost])
  run.hang(
    writer,
    run.nodeIds.filter(nodeId => nodeId !== lost),
    300 + 300 * prng.float(),
  )
  await run.pass(1 + 100 * prng.float())
  run.heal()
  await run.pass(600)
}

/**
 * Restarts a node so that it reaches all nodes but one, and makes it the leader of a partition of the transactional
 * topic. The missing node is a replica of its first segment, and connects while the new leader is still requesting the
 * producer state. Afterwards that replica becomes the leader.
 */
export async function connectLate(run: NodesRun): Promise<void> {
  const partitionAt = (engine?: Engine | null) => engine?.topicByName(inputTopic)?.partitions[0]
  const { replicas = [] } = partitionAt(run.engines[0]) ?? {}
  const nodeIds = run.shuffledNodeIds() as readonly NodeId[]
  // Picks a node without a replica of the previous segment, so that it must request the producer state.
  const writer = nodeIds.find(nodeId => !replicas.includes(nodeId))
  const [late, third, ...rest] = nodeIds.filter(nodeId => nodeId !== writer)
  if (writer === undefined || late === undefined || third === undefined) return
  const assign = (to: readonly NodeId[]) => {
    const engine = run.machine(third).incarnation?.engine
    const topicId = partitionAt(engine)?.topicId
    if (engine == null || topicId === undefined) return
    run.spawn(async () => {
      await engine.reassign(topicId, [{ partition: 0, replicas: to }]).catch(unlessUndecided)
      await engine.electLeaders(topicId, [{ partition: 0, leader: to[0] as NodeId }]).catch(unlessUndecided)
    })
  }
  await run.stop(writer)
  run.network.separate([writer, late])
  run.start(writer)
  await run.until(() => run.machine(writer).incarnation?.isServing === true, 3000)
  assign([writer, late, third])
  const isAsking = () => {
    const engine = run.machine(writer).incarnation?.engine
    const partition = partitionAt(engine)
    return engine?.node.chain != null && partition !== undefined && asksForProducers(engine.node.chain, partition)
  }
  if (await run.until(isAsking, 3000)) {
    run.count('late connections to a replica')
    run.hang(writer, [third, ...rest], 50)
  }
  run.heal()
  await run.pass(3000)
  assign([late, writer, third])
  await run.pass(1000)
}

function unlessUndecided(error: unknown): void {
  if (!isUndecided(error)) throw error
}

export async function slow(run: NodesRun): Promise<void> {
  const machine = run.machine(run.prng.pick(run.nodeIds))
  machine.slowness = run.prng.pick([10, 50])
  run.count('slow disks')
  await run.pass(3000 * run.prng.float())
  machine.slowness = 1
}

export async function stop(run: NodesRun, nodeId = run.prng.pick(run.nodeIds)): Promise<void> {
  await run.stop(nodeId)
  await run.pass(500 * run.prng.float())
  run.start(nodeId)
}

/**
 * An object store outage, sometimes longer than a node's timeout for the store. A node usually restarts during it, and
 * so has empty caches.
 */
async function storeAway(run: NodesRun, bucket: SimulatedBucket): Promise<void> {
  run.count('outages of the store')
  run.scheduler.note('store is away', '', 0, 0)
  bucket.trouble = run.prng.pick(['STORE_BUSY', 'STORE_BUSY', 'STORE_DENIED'] as const)
  if (run.prng.chance(0.7)) await stop(run)
  await run.pass(run.prng.pick([1000, 1000, 7000]) * (0.5 + run.prng.float() / 2))
  run.scheduler.note('store is back', '', 0, 0)
  bucket.heal()
}

export function anyFault(run: NodesRun): Promise<void> {
  const { bucket } = run
  const fault = run.prng.pick([
    ...(bucket === null ? [] : [() => storeAway(run, bucket)]),
    () => crash(run, nodeId => run.kill(nodeId)),
    () => crash(run, nodeId => run.losePower(nodeId)),
    () => partitionNetwork(run),
    () => hang(run),
    () => slow(run),
    () => stop(run),
  ])
  return fault()
}
