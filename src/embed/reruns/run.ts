/** One run of a test, on a broker that injects at most one fault. */

import { TidelogError } from '../../base/errors.ts'
import { bodyOf, type Call, type Verdict, wrap } from '../../broker/request/intercept.ts'
import { within } from '../../io/waits.ts'
import { nodeClock } from '../../platform/clock.ts'
import { apis } from '../../wire/api-keys.ts'
import { type EmbeddedBroker, startBroker } from '../broker.ts'
import type { BrokerStartOptions } from '../options.ts'
import type { Observer } from '../parts.ts'
import { FaultPlan } from './fault-plan.ts'
import { ReadFaults } from './read-faults.ts'
import { RunningBroker } from './running-broker.ts'
import { WriteFaults } from './write-faults.ts'

export type Test = (broker: EmbeddedBroker) => unknown

export interface Run {
  readonly plan: FaultPlan
  readonly failed: { readonly error: unknown } | null
}

interface RunOptions {
  /** The options of a new broker, or the broker of all runs. */
  readonly broker: BrokerStartOptions | RunningBroker
  readonly fault: string | null
  readonly faultsMax: number
  readonly timeoutMs: number
}

/** With KIP-848 the broker chooses the interval, and each rebalance waits for several heartbeats. */
const heartbeatMs = 100
const quickHeartbeats = {
  'group.consumer.heartbeat.interval.ms': heartbeatMs,
  'group.consumer.min.heartbeat.interval.ms': heartbeatMs,
}

export async function runOnce(test: Test, { broker: given, fault, faultsMax, timeoutMs }: RunOptions): Promise<Run> {
  const isRunning = given instanceof RunningBroker
  await using own = isRunning
    ? null
    : await startBroker({ ...given, configs: { ...quickHeartbeats, ...given.configs } })
  const broker = own ?? (given as RunningBroker).broker
  const { server, observers } = broker.parts
  const inOrderOfCreation = () =>
    [...server.engine.node.metadata.topics.keys()].flatMap(id => server.engine.topicById(id) ?? [])
  const plan = new FaultPlan(fault, faultsMax, inOrderOfCreation, isRunning)
  const writes = new WriteFaults(plan)
  const reads = new ReadFaults(plan, broker.parts)
  const observer: Observer = {
    meet(call) {
      const produce = bodyOf(call, apis.produce)
      if (produce !== null) return writes.produce(produce, server.engine)
      return isRunning ? withQuickHeartbeats(call, reads.meet(call)) : reads.meet(call)
    },
    passQueueCall: (work, call) => writes.passQueueCall(work, call),
  }
  let failed: Run['failed']
  observers.add(observer)
  try {
    plan.begin(isRunning ? await given.reset() : new Map())
    failed = await attempt(() => test(broker), timeoutMs)
  } finally {
    observers.delete(observer)
    plan.end()
    await reads.end()
  }
  if (isRunning) await given.settle(plan.sentence !== null)
  return { plan, failed }
}

/** A running broker keeps its configs, so its responses are changed instead. */
function withQuickHeartbeats(call: Call, verdict: Verdict | null): Verdict | null {
  if (call.api !== apis.consumerGroupHeartbeat || (verdict !== null && verdict.do !== 'wrap')) return verdict
  return wrap(apis.consumerGroupHeartbeat, async handle => {
    const response = await ((verdict?.run(handle) as ReturnType<typeof handle> | undefined) ?? handle())
    return { ...response, heartbeatIntervalMs: Math.min(response.heartbeatIntervalMs ?? 0, heartbeatMs) }
  })
}

async function attempt(test: () => unknown, timeoutMs: number): Promise<Run['failed']> {
  const timedOut = () => new TidelogError('TIMED_OUT', `The test did not end within ${timeoutMs} ms.`)
  try {
    await within(nodeClock, timeoutMs, (async () => test())(), timedOut)
    return null
  } catch (error) {
    return { error }
  }
}
