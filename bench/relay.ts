/**
 * What the relay costs three nodes: CPU time per MB with nothing forwarded, and through one address; and how many calls it takes.
 *
 *     node bench/relay.ts [--release DIR] [--rounds N]
 *
 * librdkafka produces and then consumes. With `--release` the tidelog in that directory is measured in turns with this one. The one address is
 * the port of the first node, as with a published Docker port. Linux; needs a C compiler and librdkafka.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { apis } from '../src/wire/api-keys.ts'
import { ask } from '../test/support/http.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { Machines } from '../test/support/machines.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { median, printMachine } from './machine.ts'
import { cpuMs } from './process.ts'
import { buildClient, type Client } from './rdkafka.ts'

const partitions = 12
const valueBytes = 1000
const records = 200_000
/** By then what was produced is in its segment files, which is part of the cost. */
const settleMs = 2_500
const idleFetches = 20

const { values } = parseArgs({ options: { release: { type: 'string' }, rounds: { type: 'string', default: '5' } } })

printMachine()
await using stack = new AsyncDisposableStack()
const producer = stack.use(await buildClient('producer'))
const consumer = stack.use(await buildClient('consumer'))
if (producer !== null && consumer !== null) await compare(producer, consumer)

async function start(isShared: boolean, folder?: string): Promise<Machines> {
  const dir = stack.use(await tempDir())
  // The balancer would move leaders, and so cause forwarding where none is meant.
  const set = { 'auto.leader.rebalance.enable': 'false' }
  const cluster = stack.use(await Machines.layOut({ dir: dir.path, canBeCut: false, set }))
  const shared = isShared ? ['--advertise', `127.0.0.1:${cluster.node(1).port}`] : []
  const program = folder === undefined ? {} : { program: join(folder, 'bin', 'tidelog') }
  for (const node of cluster.nodes)
    node.options = { ...node.options, ...program, flags: [...(node.options.flags ?? []), ...shared] }
  await cluster.startAll()
  return cluster
}

async function compare(producer: Client, consumer: Client): Promise<void> {
  const direct = await start(false)
  const shared = await start(true)
  const release = values.release === undefined ? null : await start(false, values.release)
  const costs = new Map([direct, shared, release ?? []].flat().map(cluster => [cluster, [] as number[]]))
  // The first round warms up.
  for (let round = 0; round <= Number(values.rounds); round++) {
    for (const [cluster, runs] of costs) {
      const cost = await cpuMsPerMb(cluster, `load-${round}`, producer, consumer)
      if (round > 0) runs.push(cost)
    }
  }
  const print = (what: string, one: Machines, other: Machines) => {
    const ours = costs.get(one) ?? []
    const theirs = costs.get(other) ?? []
    const ratios = ours.map((cost, round) => cost / (theirs[round] as number))
    const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`
    const both = `${median(ours).toFixed(2)} and ${median(theirs).toFixed(2)} ms per MB`
    console.log(`${what}: ${median(ratios).toFixed(2)} (rounds: ${range}; ${both})`)
  }
  if (release !== null) print('CPU with nothing forwarded / the release', direct, release)
  print('CPU through one address / direct', shared, direct)
  const forwarded = (cluster: Machines) => metric(cluster, 'tidelog_forwarded_batches_total')
  console.log(`batches forwarded with direct addresses: ${await forwarded(direct)}`)
  console.log(
    `hops of a forwarded batch: ${((await calls(shared, 'RelayedAppend')) / (await forwarded(shared))).toFixed(3)}`,
  )
  console.log(`calls for an idle consumer, for each other leader and fetch: ${await idleCalls(shared)}`)
}

async function cpuMsPerMb(cluster: Machines, topic: string, producer: Client, consumer: Client): Promise<number> {
  const { port } = cluster.node(1)
  await using client = await KafkaClient.connect(port)
  await client.createTopic(topic, partitions)
  const used = () => cluster.nodes.reduce((sum, node) => sum + cpuMs(node.process.pid), 0)
  const before = used()
  producer.run([`127.0.0.1:${port}`, topic, partitions, valueBytes, 600, records])
  consumer.run([`127.0.0.1:${port}`, topic, partitions, records])
  await sleep(settleMs)
  return (used() - before) / ((records * valueBytes) / 1e6)
}

async function idleCalls(cluster: Machines): Promise<number> {
  await using client = await KafkaClient.connect(cluster.node(1).port)
  await client.createTopic('idle', partitions)
  const asked = Array.from({ length: partitions }, (_, at) => ({
    partition: at,
    fetchOffset: 0,
    partitionMaxBytes: 1 << 20,
  }))
  const before = await calls(cluster, 'RelayedRead')
  for (let left = idleFetches; left > 0; left--)
    await client.call(apis.fetch, 12, { maxWaitMs: 500, minBytes: 1, topics: [{ topic: 'idle', partitions: asked }] })
  return ((await calls(cluster, 'RelayedRead')) - before) / idleFetches / (cluster.nodes.length - 1)
}

function calls(cluster: Machines, api: string): Promise<number> {
  return metric(cluster, `tidelog_request_seconds_count{api="${api}"}`)
}

/** Summed over the nodes. */
async function metric({ nodes }: Machines, series: string): Promise<number> {
  const pages = await Promise.all(nodes.map(({ httpPort }) => ask(httpPort, '/metrics')))
  const lines = pages.flatMap(({ text }) => text.split('\n')).filter(line => line.startsWith(`${series} `))
  return lines.reduce((sum, line) => sum + Number(line.slice(series.length)), 0)
}
