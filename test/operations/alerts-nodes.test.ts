/** The shipped alerts and the dashboard, while real nodes crash, hang, restart and lose each other. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { create, small } from '../support/advice.ts'
import { freeze } from '../support/freeze.ts'
import { json } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { type Machine, Machines, type MachinesOptions } from '../support/machines.ts'
import {
  allHealthy,
  fiveMinutesOf,
  judge,
  panel,
  problem,
  type Stage,
  scrape,
  scrapeWhen,
  showing,
} from '../support/monitoring.ts'
import { tempDir } from '../support/temp-dir.ts'
import { TextClient } from '../support/text-client.ts'
import { addFlags, waitMs } from '../support/three-founders.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually } from '../support/waiting.ts'

const skip = skipWithout('promtool')
const one = (value: number) => ({ '{}': value })
const brokers = (...counts: number[]) => ({
  'count(kafka_brokers)': one(counts.length),
  'sum(kafka_brokers)': one(counts.reduce((a, b) => a + b)),
  'min(kafka_brokers)': one(Math.min(...counts)),
})
const everyNode = (code: string) => (pages: string[]) => pages.every(page => page === '' || problem(code).test(page))
const lagShown = showing(/^kafka_consumergroup_lag_sum\{.* 90$/m)

/** The group `billing` is 90 records behind in `orders`, which node 3 leads. */
async function threeNodes(replicas = [3, 1, 2], set: MachinesOptions['set'] = {}) {
  await using stack = new AsyncDisposableStack()
  const { path: dir } = stack.use(await tempDir())
  const cluster = stack.use(await Machines.start({ dir, set: { ...small, 'offsets.topic.num.partitions': 1, ...set } }))
  const { nodes } = cluster
  await scrapeWhen(nodes, allHealthy)
  await create(cluster.node(3).process, 'orders', 1000, replicas)
  await using client = await KafkaClient.connect(cluster.node(3).port)
  const batch = buildBatch(Array(100).fill({ value: 'v' }), { baseTimestamp: Date.now() })
  await eventually(waitMs, 'the records', async () => (await client.produce('orders', 0, batch)).error === 'NONE')
  await commit(cluster, 'billing', 0, 10)
  const healthy = await scrapeWhen(nodes, pages => allHealthy(pages) && lagShown(pages))
  const kept = stack.move()
  return { cluster, nodes, healthy, [Symbol.asyncDispose]: () => kept.disposeAsync() }
}

async function commit(cluster: Machines, groupId: string, partitionIndex: number, committedOffset: number) {
  await using client = await KafkaClient.connect(cluster.node(1).port)
  const partitions = [{ partitionIndex, committedOffset, committedLeaderEpoch: -1, committedMetadata: '' }]
  const by = { groupId, generationIdOrMemberEpoch: -1, memberId: '', groupInstanceId: null }
  const attempt = async () => {
    const { errorCode, nodeId } = await client.call(apis.findCoordinator, 3, { key: groupId, keyType: 0 })
    if (errorCode !== 0) return false
    await using coordinator = await KafkaClient.connect(cluster.node(nodeId).port)
    const { topics } = await coordinator.call(apis.offsetCommit, 9, { ...by, topics: [{ name: 'orders', partitions }] })
    return topics[0]?.partitions[0]?.errorCode === 0
  }
  await eventually(waitMs, 'the commit', attempt, 200)
}

async function controllerOf(cluster: Machines): Promise<Machine> {
  return cluster.node((await json<{ controller: number }>(cluster.node(1).httpPort, '/api/v1/cluster')).controller)
}

describe('no critical alert fires', { skip }, () => {
  it('in a healthy cluster, where one node counts all brokers', async () => {
    await using at = await threeNodes()
    await judge([[at.healthy, 600]], {
      critical: [],
      queries: {
        ...brokers(3),
        ALERTS: {},
        [panel('Health')]: one(0),
        [panel('Problems')]: { '{code="none"}': 0 },
        [panel('Offline partitions')]: one(0),
        [panel('Under-replicated partitions')]: one(0),
        [`count(${panel('Highest consumer lag')})`]: one(1),
        [panel('Lag in records')]: { '{consumergroup="billing"}': 90 },
      },
    })
  })

  for (const [what, end] of [
    ['a rolling restart', (node: Machine) => node.process.stop()],
    ['the failover of each node in turn', (node: Machine) => node.kill()],
  ] as const) {
    it(`in ${what}, if each node is away for 45 s`, async () => {
      await using at = await threeNodes()
      const stages: Stage[] = [[at.healthy, 60]]
      for (const node of at.nodes) {
        await end(node)
        stages.push([await scrapeWhen(at.nodes, showing(problem('.*'))), 45])
        await node.start()
        stages.push([await scrape(at.nodes), 30], [await scrapeWhen(at.nodes, allHealthy), 15])
      }
      await judge(stages, { critical: [] })
    })
  }
})

describe('within five minutes', { skip }, () => {
  it('a crashed controller raises an alert, also if Prometheus forgets its target', async () => {
    await using at = await threeNodes()
    await (await controllerOf(at.cluster)).kill()
    const stages = await fiveMinutesOf(at.nodes, everyNode('NODE_DOWN'))
    const warnings = ['TidelogClusterDegraded']
    await judge(stages, {
      critical: ['TidelogNodeDown'],
      warnings,
      queries: { ...brokers(2), [panel('Health')]: one(1) },
    })
    const forgotten = stages.map(([pages, seconds]): Stage => [pages.map(page => page || null), seconds])
    await judge(forgotten, { critical: [], warnings })
  })

  it('a hung node pages', async () => {
    await using at = await threeNodes()
    await freeze(at.cluster.node(3).process.pid)
    const stages = await fiveMinutesOf(at.nodes, everyNode('NODE_DOWN'))
    await judge(stages, { critical: ['TidelogNodeDown'], queries: brokers(2) })
  })

  it('the loss of a majority pages, and so does that of all nodes with their targets', async () => {
    await using at = await threeNodes()
    for (const node of at.nodes.slice(0, 2)) await node.kill()
    const stages = await fiveMinutesOf(at.nodes, everyNode('NO_QUORUM'))
    await judge(stages, { critical: ['TidelogNodeDown', 'TidelogNoController'], queries: brokers(1) })
    await at.cluster.node(3).kill()
    const forgotten = (await scrape(at.nodes)).map(page => page || null)
    await judge(
      [
        [at.healthy, 60],
        [forgotten, 300],
      ],
      { critical: ['TidelogNoMetrics'], queries: { [panel('Health')]: {} } },
    )
  })

  it('cut links between all nodes page, and the dashboard shows the problem and no stale count', async () => {
    await using at = await threeNodes()
    for (const [a, b] of [
      [1, 2],
      [1, 3],
      [2, 3],
    ] as const)
      at.cluster.cut(a, b, 'silent')
    await judge(await fiveMinutesOf(at.nodes, everyNode('NO_QUORUM')), {
      critical: ['TidelogNoController'],
      queries: {
        ...brokers(1, 1, 1),
        [panel('Health')]: one(2),
        [`group(${panel('Problems')} and on (code) tidelog_cluster_problems{code="NO_QUORUM"})`]: one(1),
        [panel('Offline partitions')]: {},
        [panel('Under-replicated partitions')]: {},
        [panel('Highest consumer lag')]: {},
        kafka_topic_partition_in_sync_replica: {},
        kafka_topic_partition_current_offset: {},
        kafka_consumergroup_lag: {},
      },
    })
  })

  it('a node that is cut off pages, and reports no partition that another node now leads', async () => {
    await using at = await threeNodes()
    for (const other of [1, 2]) at.cluster.cut(3, other, 'silent')
    const isCutOff = (pages: string[]) =>
      problem('NO_QUORUM').test(`${pages[2]}`) && showing(problem('NODE_DOWN'))(pages)
    await judge(await fiveMinutesOf(at.nodes, isCutOff), {
      critical: ['TidelogNoController'],
      queries: { ...brokers(2, 1), 'sum(kafka_topic_partition_current_offset{topic="orders"})': one(100) },
    })
  })

  it('nodes that reach each other without a majority page, and one of them counts both', async () => {
    await using dir = await tempDir()
    await using cluster = await Machines.start({ dir: dir.path, nodes: 4, canBeCut: false, set: small })
    await scrapeWhen(cluster.nodes, allHealthy)
    const { nodes } = await json<{ nodes: { id: number; voter: boolean }[] }>(
      cluster.node(1).httpPort,
      '/api/v1/cluster',
    )
    for (const { id } of nodes.filter(({ voter }) => voter).slice(0, 2)) await cluster.node(id).kill()
    await judge(await fiveMinutesOf(cluster.nodes, everyNode('NO_QUORUM')), {
      critical: ['TidelogNodeDown', 'TidelogNoController'],
      queries: brokers(2),
    })
  })

  it('a partition whose only replica is down pages, and its end offset and lag are unknown everywhere', async () => {
    await using at = await threeNodes([3])
    await at.cluster.node(3).kill()
    const isSettled = (pages: string[]) =>
      everyNode('NO_LEADER')(pages) && showing(/^kafka_consumergroup_current_offset\{/m)(pages)
    await judge(await fiveMinutesOf(at.nodes, isSettled), {
      critical: ['TidelogNodeDown', 'TidelogPartitionsOffline'],
      warnings: ['TidelogConsumerLagUnknown'],
      queries: {
        'kafka_topic_partition_current_offset{topic="orders"}': {},
        kafka_consumergroup_lag: {},
        kafka_consumergroup_lag_sum: {},
        tidelog_group_lag_seconds: {},
        'sum(kafka_consumergroup_current_offset_sum)': one(10),
        'sum(kafka_topic_partition_leader{topic="orders"})': one(-1),
        [panel('Offline partitions')]: one(1),
        [panel('Highest consumer lag')]: {},
      },
    })
    // Another group is known to have no lag, in another partition. The topic's highest lag is unknown all the same.
    await using client = await KafkaClient.connect(at.cluster.node(1).port)
    const topics = [{ name: 'orders', count: 2, assignments: [{ brokerIds: [1] }] }]
    assert.equal(
      (await client.call(apis.createPartitions, 3, { topics, timeoutMs: waitMs, validateOnly: false })).results[0]
        ?.errorCode,
      0,
    )
    await commit(at.cluster, 'audit', 1, 0)
    for (const { httpPort, textPort } of at.nodes.slice(0, 2)) {
      const isCounted = async () => (await json<{ lag: unknown }>(httpPort, '/api/v1/summaries/groups/audit')).lag === 0
      await eventually(waitMs, "the other group's lag", isCounted, 200)
      const unknown = { partitions: [{ unknown: true }] }
      for (const [path, expected] of Object.entries({
        'groups/billing': { lag: null, lagSeconds: null, offsets: [{ offset: 10, lagSeconds: null, unknown: true }] },
        topics: { topics: [{ name: 'orders', unknown: true }] },
        'topics/orders': unknown,
        'topics/orders/segments': unknown,
        'summaries/groups/billing': { lag: null },
        'summaries/topics/orders': { records: null, lag: null },
      }))
        assert.partialDeepStrictEqual(await json(httpPort, `/api/v1/${path}`), expected)
      await using text = await TextClient.connect(textPort)
      assert.partialDeepStrictEqual(JSON.parse(await text.say('STATE orders')), unknown)
    }
    await at.cluster.node(3).start()
    await scrapeWhen(at.nodes, pages => lagShown(pages) && !showing(/^tidelog_group_unknown_partitions/m)(pages))
    assert.doesNotMatch(JSON.stringify(await json(at.cluster.node(1).httpPort, '/api/v1/groups/billing')), /unknown/)
  })

  it('too few in-sync replicas page', async () => {
    await using at = await threeNodes(undefined, { 'min.insync.replicas': 3 })
    await at.cluster.node(2).kill()
    await judge(await fiveMinutesOf(at.nodes, showing(problem('TOO_FEW_IN_SYNC'))), {
      critical: ['TidelogNodeDown', 'TidelogTooFewInSync'],
      queries: { 'group(tidelog_cluster_under_min_isr_partitions > 0)': one(1) },
    })
  })

  it('the loss of the only broker beside storage nodes pages', async () => {
    await using dir = await tempDir()
    await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false, set: small })
    for (const node of cluster.nodes) addFlags(node, '--roles', node.nodeId === 1 ? 'broker' : 'storage')
    await cluster.startAll()
    await scrapeWhen(cluster.nodes, allHealthy)
    await cluster.node(1).kill()
    await judge(await fiveMinutesOf(cluster.nodes, showing(problem('ROLE_MISSING'))), {
      critical: ['TidelogNodeDown', 'TidelogPartitionsOffline'],
      queries: brokers(0),
    })
  })

  it('a machine that keeps stalling raises a warning', async () => {
    await using at = await threeNodes()
    const { process: slow } = at.cluster.node(3)
    let isOver = false
    const stall = async () => {
      while (!isOver) {
        await freeze(slow.pid)
        await sleep(1000)
        process.kill(slow.pid, 'SIGCONT')
        await sleep(1000)
      }
    }
    const stalling = stall()
    const stages = await fiveMinutesOf(at.nodes, showing(/^tidelog_cluster_slow 1$/m)).finally(() => {
      isOver = true
    })
    await stalling
    await judge(stages, { critical: [], warnings: ['TidelogClusterSlow'] })
  })
})
