/**
 * A cluster under a steady load on slow machines and bad links (decision 112). Behaviour and counts are judged. Latencies
 * depend on the test's machine, so they are only printed. With fixed timeouts, the test of stalls must fail:
 *
 *     DEGRADED_SET=tidelog.cluster.timeout.max.ms=1500 npm run degraded -- --test-name-pattern=stall
 */
import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Network, withoutPrivateNetworks } from '../operations/deploy/network.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually } from '../support/waiting.ts'
import { NetworkedCluster, type Node, partitionCount, waitMsMax } from './cluster.ts'
import { allStall, type Fault, littleCpu, packetLoss, thinLink, withoutCpuLimits } from './faults.ts'
import { type Delivery, Producer } from './producer.ts'

interface Condition {
  readonly fault: Fault
  /** The node with the bad link. Without one, all nodes lack CPU time. */
  readonly sick?: 'controller' | 'follower'
  readonly valueBytes?: number
  /** The controller stays, and records are acknowledged throughout. */
  readonly isSteady?: boolean
  readonly skip?: string | false
}

const conditions: Readonly<Record<string, Condition>> = {
  'a cluster copes when each node has a twentieth of a core': {
    fault: littleCpu,
    isSteady: true,
    skip: await withoutCpuLimits(),
  },
  'a cluster copes when all nodes stall for 2 s in every 8': { fault: allStall },
  'a cluster copes when one node loses large packets': {
    fault: packetLoss('meta length gt 1400'),
    sick: 'follower',
    valueBytes: 3000,
  },
  'a cluster copes when the controller loses a quarter of its packets': {
    fault: packetLoss('numgen random mod 4 0'),
    sick: 'controller',
  },
  "a cluster copes when one node's network has bandwidth for only two thirds of its traffic": {
    fault: thinLink,
    sick: 'follower',
    valueBytes: 30_000,
  },
}

/** A fault lasts beyond the minimum only while health has not yet shown all that is expected. */
const faultMs = { min: 35_000, max: 90_000 }
/** The records to send before the fault, because a node that has just started still loads and compiles code. */
const warmUpRecords = 500
const skip = withoutPrivateNetworks() || skipWithout('kcat', 'nft', 'tc')

for (const [name, condition] of Object.entries(conditions))
  it(name, { skip: skip || (condition.skip ?? false) }, async test => {
    await using network = await Network.create()
    const cluster = await NetworkedCluster.start(network)
    try {
      await check(test, cluster, condition)
    } catch (error) {
      for (const { id, process } of cluster.nodes) test.diagnostic(`the log of node ${id}:\n${process.stderr}`)
      throw error
    }
  })

async function check(test: TestContext, cluster: NetworkedCluster, condition: Condition): Promise<void> {
  await using producer = new Producer(cluster, condition.valueBytes ?? 200)
  await eventually(waitMsMax, 'the warm-up', () => producer.acknowledged.size >= warmUpRecords)
  const { controller } = await cluster.healthy(1)
  const [follower, observer] = cluster.nodes.filter(({ id }) => id !== controller)
  const sick = condition.sick === 'controller' ? cluster.nodes.find(({ id }) => id === controller) : follower
  assert.ok(sick && observer)
  const before = { epochs: await cluster.leaderEpochs(observer), elections: cluster.elections }
  assert.ok(before.elections > 0, 'the logs show no election')

  const endFault = await condition.fault(cluster, sick)
  const beganMs = performance.now()
  test.diagnostic(`the fault began at ${new Date().toISOString()}${condition.sick ? ` on node ${sick.id}` : ''}`)
  // With little CPU, only the observer must stall: on a fast machine, the quota can suffice for the other nodes.
  const stalling = condition.fault === littleCpu ? [observer] : cluster.nodes
  const expected = condition.sick
    ? [
        `NODE_SLOW the link between node ${sick.id} and nodes`,
        `NODE_NOT_LEADING node ${sick.id}`,
        `node ${sick.id} leads 0`,
      ]
    : stalling.map(({ id }) => `NODE_SLOW node ${id} keeps stalling: it lacks CPU time`)
  // Starved nodes are polled less often, because a report takes much of their CPU time.
  const watching = watchHealth(cluster, observer, expected, condition.sick ? 500 : 5000)
  const [missing] = await Promise.all([watching, sleep(faultMs.min)])
  const endedMs = performance.now()
  const elections = cluster.elections - before.elections
  const effects = await endFault()
  const changes = (await cluster.leaderEpochs(observer)) - before.epochs
  test.diagnostic(
    `${seconds(endedMs - beganMs)}: ${changes} leader changes, ${elections} elections, fault counters ${effects.join(' ')}`,
  )
  const deliveries = (await producer.finish()).filter(({ sentMs }) => sentMs >= beganMs && sentMs < endedMs)
  test.diagnostic(latencies(deliveries))

  assert.ok(Math.min(...effects) > 0, 'the fault had no effect')
  assert.ok(changes <= 3 * partitionCount, `${changes} leader changes on ${partitionCount} partitions`)
  assert.deepEqual(missing, [], `health never showed: ${missing.join('; ')}`)
  if (condition.isSteady) {
    assert.equal(elections, 0, 'the controller did not stay')
    const thirds = deliveries.map(({ acknowledgedMs }) =>
      Math.ceil((3 * (acknowledgedMs - beganMs)) / (endedMs - beganMs)),
    )
    for (const third of [1, 2, 3]) assert.ok(thirds.includes(third), `no acknowledgement in part ${third} of 3`)
  }
  await cluster.healthy()
}

/**
 * Polls until each expected text has begun a line of a report, and returns those that never did. After the fault's
 * minimum time it hardly pauses, which exhausts a CPU quota on any machine.
 */
async function watchHealth(
  cluster: NetworkedCluster,
  observer: Node,
  expected: string[],
  everyMs: number,
): Promise<string[]> {
  let missing = expected
  for (const beganMs = performance.now(); missing.length > 0 && performance.now() - beganMs < faultMs.max; ) {
    await sleep(performance.now() - beganMs < faultMs.min ? everyMs : 20)
    const { notes = [], nodes = [] } = (await cluster.health(observer)) ?? {}
    // A report that blames several nodes does not name the right one.
    if (notes.filter(({ code }) => code === 'NODE_NOT_LEADING').length > 1) continue
    const lines = [
      ...notes.map(({ code, message }) => `${code} ${message}`),
      ...nodes.map(({ id, leads }) => `node ${id} leads ${leads}`),
    ]
    missing = missing.filter(text => !lines.some(line => line.startsWith(text)))
  }
  return missing
}

function latencies(deliveries: readonly Delivery[]): string {
  const sorted = deliveries.map(({ sentMs, acknowledgedMs }) => acknowledgedMs - sentMs).sort((a, b) => a - b)
  const share = Math.floor((100 * sorted.filter(ms => ms < 15_000).length) / sorted.length)
  const percentiles = [50, 90, 100].map(p => `p${p} ${seconds(sorted[Math.ceil((p * sorted.length) / 100) - 1] ?? 0)}`)
  return `${share} % of ${sorted.length} records acknowledged within 15 s; ${percentiles.join(', ')}`
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`
}
