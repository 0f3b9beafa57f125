/** One run of the kill test of stateless nodes, on any store server. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, type TestContext } from 'node:test'
import { Prng } from '../../src/base/prng.ts'
import { ask } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import type { StoreServer } from '../support/store-server.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPort } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import { Clients, topics } from './clients.ts'
import { type Scene, start, statelessFaults, wipe } from './stateless-faults.ts'
import { Marks } from './stateless-marks.ts'
import { Story, stopwatch } from './story.ts'
import { tableSet } from './table.ts'

const { KILLS_SEED = Date.now() % 1_000_000_000, KILLS_SET = '' } = process.env
export const seed = Number(KILLS_SEED)

const waitMs = 90_000
const login = 'admin:made up for this test'
/** The errors that a node may log after it was frozen, or while the store's server is down. */
const expectedErrors =
  /another node has sealed it|have restarted this cluster from its object store|the store cannot be reached|the coordinator waits for a replica/
const set = {
  'tidelog.store.ack.ms': 50,
  // Journals are gathered and trimmed, and cache copies dropped, between two faults.
  'tidelog.store.shared.bytes': 1 << 20,
  'tidelog.store.cache.bytes': 1 << 20,
  'remote.log.manager.task.interval.ms': 500,
  'offsets.topic.num.partitions': 3,
  'transaction.state.log.num.partitions': 3,
  'group.initial.rebalance.delay.ms': 0,
  // The clients of the load use the listener without authentication.
  'super.users': 'User:ANONYMOUS',
  ...tableSet,
  ...Object.fromEntries(KILLS_SET.split(',').flatMap(each => (each === '' ? [] : [each.split('=', 2)]))),
}

// Forces the exit, because a failure leaves clients that would retry forever.
after(() => setTimeout(() => process.exit(), 3_000).unref())

export async function killStatelessNodes(
  test: TestContext,
  store: StoreServer,
  faultNames: readonly string[],
  cycles: number,
): Promise<void> {
  const faults = Object.entries(statelessFaults).filter(([name]) => faultNames.includes(name))
  assert.ok(faults.length > 0, 'no fault is selected')
  const prng = new Prng(seed)
  const story = new Story()
  const { note } = story
  story.tell(`KILLS_SEED=${seed}`)
  await using dir = await tempDir()
  await using cluster = await story.step('the first start', startCluster(dir.path, store))
  try {
    const { address } = cluster
    const brokers = { address, runningAddress: address, leaderOf: cluster.leaderOf.bind(cluster) }
    const clients = new Clients(brokers, prng.fork(), note)
    const marks = new Marks(cluster)
    const progress = () => story.step('all clients to continue', clients.progress(), () => clients.stalled.join(', '))
    const strike = async () => {
      await progress()
      for (let cycle = 0, left: typeof faults = []; cycle < cycles; cycle++) {
        if (left.length === 0) left = cycle === 0 ? [...faults] : shuffled(faults, prng)
        const [name, fault] = left.shift() as (typeof faults)[number]
        const nodes = shuffled(cluster.nodes, prng) as unknown as Scene['nodes']
        await story.step('a new user, ACL and offset', marks.add())
        note(`${name}; order of nodes: ${nodes.map(({ nodeId }) => nodeId)}`)
        const seconds = stopwatch()
        await story.step(`the end of the fault "${name}"`, fault({ nodes, store, prng }), () => lastLines(cluster))
        await ready(cluster, story)
        const served = seconds()
        await story.step('the users, ACLs and offsets', marks.check())
        await progress()
        story.tell(`${cycle + 1}. ${name}: ready after ${served} s, all clients continue after ${seconds()} s`)
      }
      await story.step('compaction', clients.compaction())
    }
    await Promise.race([strike(), clients.ended]).finally(() => clients.stop())
    await story.step('the end of the clients', clients.ended)
    test.diagnostic(`acknowledged: ${clients.summary}`)

    const anomalies = await story.step('the reading of all records', clients.judgeStored())
    story.tell('everything is read again from empty directories')
    await wipe(cluster.nodes)
    await story.step('the last start', start(cluster.nodes), () => lastLines(cluster))
    await ready(cluster, story)
    anomalies.push(...(await story.step('the reading of all records', clients.judgeStored())))
    anomalies.push(...(await story.step('the consumers to reach the end', clients.judgeHeard())))
    for (const anomaly of anomalies) note(anomaly)
    assert.equal(anomalies.length, 0, `${anomalies.length} anomalies:\n${anomalies.slice(0, 20).join('\n')}`)
    note('no anomalies')
    await story.step('the users, ACLs and offsets', marks.check())
    await story.step('all users to authenticate', marks.use(cluster.node(1).process.portOf('SASL_PLAINTEXT')))
    const lines = cluster.nodes.flatMap(({ said }) => said.split('\n'))
    assert.deepEqual(
      lines.filter(line => /"level":"(error|fatal)"/.test(line) && !expectedErrors.test(line)),
      [],
    )
  } catch (error) {
    const folder = join(tmpdir(), `tidelog-kills-${seed}`)
    for (const { process } of cluster.nodes) process.signal('SIGCONT')
    await cluster.saveFacts(folder, login)
    await writeFile(join(folder, 'story.log'), story.text)
    test.diagnostic(`what happened, and the nodes' logs: ${folder}`)
    throw error
  }
}

async function startCluster(dir: string, store: StoreServer): Promise<Machines> {
  const flags = ['--stateless', '--store', store.storeUrl()]
  const env = { ...store.credentials, TIDELOG_FIRST_USER: login }
  const cluster = await Machines.layOut({ dir, canBeCut: false, flags, env })
  for (const node of cluster.nodes) {
    const listeners = `PLAINTEXT://127.0.0.1:${node.port},SASL_PLAINTEXT://127.0.0.1:${await steadyPort()}`
    node.options = { ...node.options, set: { ...set, listeners } }
  }
  await cluster.startAll()
  await using client = await KafkaClient.connect(cluster.node(1).port)
  for (const { name, partitions, configs } of topics) await client.createTopic(name, partitions, configs)
  return cluster
}

/** Every node is ready, and knows a leader for every partition. A node that exits by itself fails the test at once. */
async function ready(cluster: Machines, story: Story): Promise<void> {
  let why = ''
  const isReady = async (nodeId: number) => {
    const { status, text } = await ask(cluster.node(nodeId).httpPort, '/readyz')
    const leaderless = status === 200 ? (await cluster.partitions(nodeId)).filter(({ leader }) => leader < 0) : []
    why = `node ${nodeId} says ${text.trim()}, with ${leaderless.length} partitions without a leader`
    return status === 200 && leaderless.length === 0
  }
  const areReady = async () => {
    for (const { nodeId, process } of cluster.nodes) {
      assert.ok(process.isRunning, `node ${nodeId} has exited: ${process.stderr.slice(-1000)}`)
      if (!(await isReady(nodeId).catch(() => false))) return false
    }
    return true
  }
  const waiting = eventually(waitMs, 'a ready cluster', areReady, 200).catch(error => {
    throw new Error(`${(error as Error).message}: ${why}`)
  })
  await story.step('a ready cluster', waiting, () => why)
}

/** The newest log message of each node. */
function lastLines({ nodes }: Machines): string {
  const lastOf = (log: string) => [...log.matchAll(/"msg":"(.*)"/g)].at(-1)?.[1] ?? 'nothing'
  return nodes.map(({ nodeId, process }) => `node ${nodeId}: ${lastOf(process.stderr)}`).join('; ')
}

function shuffled<T>(items: readonly T[], prng: Prng): T[] {
  const left = [...items]
  return items.map(() => left.splice(prng.between(0, left.length), 1)[0] as T)
}
