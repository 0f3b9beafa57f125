/** An operator changes broker configs and throttles while the cluster runs, by the requests that Kafka's tools send. */
import type { NodeId } from '../../src/base/ids.ts'
import { sliceRope } from '../../src/base/rope.ts'
import { clusterWide } from '../../src/cluster/broker-configs.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../src/wire/exchange.ts'
import { frameLengthBytes } from '../../src/wire/frame.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { formatError } from '../single/world.ts'
import { startLimitMs } from './cluster.ts'
import { anyFault } from './faults.ts'
import { perhapsFault, takeDown } from './operator.ts'
import { type NodesRun, topicName } from './run.ts'

/** Topic defaults that the main topic inherits, and for which all values drawn here are harmless. */
const defaults = [
  { name: 'message.max.bytes', setting: 'maxMessageBytes' },
  { name: 'log.segment.bytes', setting: 'segmentBytes' },
  { name: 'log.cleaner.delete.retention.ms', setting: 'deleteRetentionMs' },
] as const

/** Longer than the broker's timeout for one request. */
const alterLimitMs = 90_000
/** The timeout after which the operator's tool retries. */
const attemptMs = 35_000

/**
 * Makes several config changes at once, through different nodes and during a fault. Every acknowledged change must then
 * be in effect on every node, and a per-broker value must override the cluster-wide one.
 */
export async function changeConfigs(run: NodesRun): Promise<void> {
  const { prng } = run
  const changes = defaults.flatMap(({ name, setting }) =>
    [clusterWide, prng.pick(run.nodeIds)].map(scope => {
      const isRemoved = scope !== clusterWide && prng.chance(0.3)
      return { scope, name, setting, value: isRemoved ? null : prng.between(2 << 20, 64 << 20) }
    }),
  )
  const all = Promise.all(changes.map(({ scope, name, value }) => alterBroker(run, scope, name, value)))
  await run.pass(10 * prng.float())
  await perhapsFault(run, 0.7)
  await mustEnd(run, all)
  run.count('broker configs changed', changes.length)
  await perhapsFault(run, 0.5)
  const isFollowed = () =>
    run.engines.length === run.nodeIds.length &&
    run.engines.every(engine =>
      changes.every(({ scope, name, setting, value }) => {
        const { scopes } = engine.brokerConfigs.stored
        const own = scopes.get(engine.nodeId)?.get(name) ?? scopes.get(clusterWide)?.get(name)
        const isStored = scopes.get(scope)?.get(name) === value?.toString()
        return isStored && engine.topicByName(topicName)?.settings[setting] === Number(own)
      }),
    )
  if (!(await run.poll(isFollowed, 50, startLimitMs)) && !run.isBroken) {
    run.broken('config change lost', JSON.stringify(changes))
  }
}

/**
 * Replaces a disk while replication is throttled. Copying to the new disk must stay within the rate, writes must
 * continue, and the cluster must become healthy once the throttle is lifted.
 */
export async function throttleReplication(run: NodesRun): Promise<void> {
  const { prng } = run
  const side = prng.pick(['leader', 'follower'])
  const rate = prng.pick([0, 0, 200])
  const nodeId = prng.pick(run.nodeIds)
  await run.mustBeHealthy(nodeId)
  const listed = `${side}.replication.throttled.replicas`
  await mustEnd(run, alter(run, { resourceType: 2, resourceName: topicName }, listed, '*'))
  await mustEnd(run, alterBroker(run, clusterWide, `${side}.replication.throttled.rate`, rate))
  const applied = run.metadata?.applied ?? 0
  await run.poll(() => run.engines.every(engine => engine.node.metadata.applied >= applied), 20, startLimitMs)
  // The throttle may already have left a replica lagging. The cluster then never reports "healthy", and no disk may be
  // removed.
  if ((await run.complete(run.health.isHealthyAt(nodeId), 2000))?.value === true && !run.isBroken) {
    await takeDown(run, nodeId)
    const before = run.metadata?.nextSegmentId ?? 0
    await run.format(nodeId, 'joins')
    const sinceMs = run.scheduler.nowMs
    run.start(nodeId)
    run.count('disks replaced under a throttle')
    await run.pass(1000 + 3000 * prng.float())
    await run.mustTake(startLimitMs)
    const senders = side === 'leader' ? run.nodeIds.length - 1 : 1
    const allowed = rate === 0 ? 0 : senders * ((rate * (run.scheduler.nowMs - sinceMs)) / 1000 + overshootBytes)
    const copied = copiedBytes(run, nodeId as NodeId, before)
    if (copied > allowed)
      run.broken('throttle ignored', `${copied} bytes for node ${nodeId} at a ${side} rate of ${rate}`)
  }
  if (prng.chance(0.5) && !run.isBroken) await anyFault(run)
  const lifted = prng.chance(0.5)
    ? alter(run, { resourceType: 2, resourceName: topicName }, listed, null)
    : alterBroker(run, clusterWide, `${side}.replication.throttled.rate`, prng.pick([null, 1 << 30]))
  await mustEnd(run, lifted)
  await run.mustBeHealthy(nodeId)
}

/** No node receives a sealed segment of the topic until the returned function is called. */
export async function pauseReplication(run: NodesRun, topic: string): Promise<() => Promise<void>> {
  const setRate = (rate: number | null) =>
    mustEnd(run, alterBroker(run, clusterWide, 'follower.replication.throttled.rate', rate))
  await mustEnd(
    run,
    alter(run, { resourceType: 2, resourceName: topic }, 'follower.replication.throttled.replicas', '*'),
  )
  await setRate(0)
  return () => setRate(null)
}

/** How far a sender may exceed the throttle: a response has at least one batch, whatever the rate. */
const overshootBytes = 1000

/**
 * The total size of the main topic's segments that are complete on the node's new disk. Counts only segments that were
 * sealed before the segment with id `before` was opened.
 */
function copiedBytes(run: NodesRun, nodeId: NodeId, before: number): number {
  const { diskId } = run.machine(nodeId)
  const partitions = run.metadata?.topicNamed(topicName)?.partitions ?? []
  return partitions
    .flatMap(({ chain }) => chain.filter(({ id }) => id < before).slice(0, -1))
    .filter(({ replicas, complete }) => complete?.includes(nodeId) && replicas.some(one => one.diskId === diskId))
    .reduce((sum, { bytes }) => sum + bytes, 0)
}

async function mustEnd(run: NodesRun, work: Promise<unknown>): Promise<void> {
  if ((await run.complete(work, alterLimitMs)) === null && !run.isBroken)
    run.broken('no answer', 'a config is not changed')
}

function alterBroker(run: NodesRun, scope: number, name: string, value: number | null): Promise<void> {
  const resource = { resourceType: 4, resourceName: scope === clusterWide ? '' : String(scope) }
  return alter(run, resource, name, value === null ? null : String(value))
}

/** Alters a config, and retries until the change is acknowledged. A null `value` removes the config. */
async function alter(
  run: NodesRun,
  resource: { readonly resourceType: number; readonly resourceName: string },
  name: string,
  value: string | null,
): Promise<void> {
  const resources = [{ ...resource, configs: [{ name, value, configOperation: value === null ? 1 : 0 }] }]
  const api = apis.incrementalAlterConfigs
  const request = encodeRequest(api, 1, { correlationId: 1, clientId: 'operator' }, { resources, validateOnly: false })
  for (; !run.isBroken; await run.sleep(100)) {
    const { incarnation } = run.machine(Number(resource.resourceName) || run.prng.pick(run.nodeIds))
    if (incarnation?.isServing !== true || incarnation.broker === null) continue
    let error: string | null = null
    const asked = incarnation.broker.handle(sliceRope(request, frameLengthBytes, request.length), {
      ...incarnation.connection,
    })
    run.spawn(async () => {
      const frame = await asked.catch(failure => {
        // A broker that is shutting down gracefully closes the connection, which is not a failure.
        if (incarnation.isServing) run.broken('request failed', `${api.name}: ${formatError(failure)}`)
        return null
      })
      if (frame === null) return
      const { responses } = decodeResponse(api, 1, sliceRope(frame, frameLengthBytes, frame.length)).body
      error = kafkaErrorName(responses[0]?.errorCode ?? -1)
    })
    for (
      let waitedMs = 0;
      error === null && incarnation.isServing && !incarnation.isOver && waitedMs < attemptMs;
      waitedMs += 20
    )
      await run.sleep(20)
    if (error === 'NONE') return
    if (error === 'INVALID_REQUEST' || error === 'INVALID_CONFIG')
      return run.broken('config refused', `${name}: ${error}`)
  }
}
