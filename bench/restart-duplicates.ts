/**
 * Counts the duplicates of a non-idempotent librdkafka producer during graceful restarts of tidelog and Apache Kafka.
 *
 *     node bench/restart-duplicates.ts [--restarts N] [--every MS] [tidelog] [kafka] [DIR]
 *
 * The producer sends a record to one of twelve partitions every `--every` ms. Nodes 2 and 3 of three restart in turn, because
 * node 1 is Kafka's only controller. A directory stands for the tidelog in it.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { parseArgs } from 'node:util'
import { startApacheKafka } from '../conformance/apache-kafka/start.ts'
import { apis } from '../src/wire/api-keys.ts'
import { followingLeader } from '../test/support/at-leader.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { Machines } from '../test/support/machines.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { program } from '../test/support/tidelog.ts'
import { eventually } from '../test/support/waiting.ts'
import { compile } from './compile.ts'
import { printMachine } from './machine.ts'

interface Node {
  readonly port: number
  restart(): Promise<unknown>
}

const topic = 'orders'
const partitions = Array.from({ length: 12 }, (_, partition) => partition)
const waitMsMax = 120_000
const acknowledgedBetweenRestarts = 1000

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { restarts: { type: 'string', default: '12' }, every: { type: 'string', default: '0.5' } },
})

printMachine()
await using paced = await compile('rdkafka-paced', ['rdkafka'])
for (const broker of paced === null ? [] : positionals.length > 0 ? positionals : ['tidelog', 'kafka']) {
  await using stack = new AsyncDisposableStack()
  const nodes = await (broker === 'kafka' ? startKafka(stack) : startTidelog(stack, broker))
  console.log(`${broker}, ${values.restarts} restarts: ${await measure(nodes, paced!.path)}`)
}

async function startKafka(stack: AsyncDisposableStack): Promise<Node[]> {
  const outfit = { configs: { 'min.insync.replicas': '2' } }
  const first = stack.adopt(await startApacheKafka(outfit), node => node.stop())
  const start = async (nodeId: number) =>
    stack.adopt(await startApacheKafka(outfit, { cluster: first.cluster, nodeId }), node => node.stop())
  return [first, await start(2), await start(3)]
}

async function startTidelog(stack: AsyncDisposableStack, broker: string): Promise<readonly Node[]> {
  const cluster = stack.use(await Machines.layOut({ dir: stack.use(await tempDir()).path, canBeCut: false }))
  for (const node of cluster.nodes)
    node.options = { ...node.options, program: broker === 'tidelog' ? program : join(broker, 'bin', 'tidelog') }
  await cluster.startAll()
  await cluster.whole(waitMsMax)
  return cluster.nodes.map(node => ({
    port: node.port,
    restart: () => node.restart().then(() => cluster.whole(waitMsMax)),
  }))
}

async function measure(nodes: readonly Node[], producerPath: string): Promise<string> {
  await using admin = await KafkaClient.connect(nodes[0]!.port)
  const assignments = partitions.map(at => ({ partitionIndex: at, brokerIds: [0, 1, 2].map(i => ((at + i) % 3) + 1) }))
  await admin.call(apis.createTopics, 7, {
    topics: [{ name: topic, numPartitions: -1, replicationFactor: -1, assignments, configs: [] }],
  })
  const leaders = async () => {
    const { topics } = await admin.call(apis.metadata, 12, { topics: [{ name: topic }], allowAutoTopicCreation: false })
    return new Map(topics[0]?.partitions.map(({ partitionIndex, leaderId }) => [partitionIndex, leaderId]))
  }
  const leadsAgain = async (nodeId: number) => {
    await admin.call(apis.electLeaders, 2, { electionType: 0, topicPartitions: [{ topic, partitions }] })
    return [...(await leaders()).values()].includes(nodeId)
  }

  const args = [`127.0.0.1:${nodes[0]!.port}`, topic, values.every, `${partitions.length}`]
  const producer = spawn(producerPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  const closed = once(producer, 'close')
  // A record's value begins with the time at which it was due, which also identifies it in the producer's output.
  const acknowledged: number[] = []
  createInterface({ input: producer.stdout }).on('line', line => acknowledged.push(Number.parseFloat(line)))
  const beganMs: number[] = []
  try {
    for (let restart = 0; restart < Number(values.restarts); restart++) {
      const nodeId = 2 + (restart % 2)
      await eventually(waitMsMax, `node ${nodeId} leads`, () => leadsAgain(nodeId), 500)
      const wanted = acknowledged.length + acknowledgedBetweenRestarts
      await eventually(waitMsMax, 'acknowledgements', async () => acknowledged.length >= wanted)
      beganMs.push(acknowledged.at(-1)!)
      await nodes[nodeId - 1]!.restart()
    }
  } finally {
    producer.stdin.end()
    await closed
  }

  const stored = new Set<string>()
  const doubled = beganMs.map(() => 0)
  for (const partition of partitions) {
    const leader = async () => ({ host: '127.0.0.1', port: nodes[((await leaders()).get(partition) ?? 1) - 1]!.port })
    const batches = await followingLeader({ topic, partition }, leader, client => client.readAll(topic, partition))
    for (const { value } of batches.flatMap(({ records }) => records)) {
      const dueMs = value!.readDoubleLE()
      if (stored.has(dueMs.toFixed(3)))
        doubled[
          Math.max(
            0,
            beganMs.findLastIndex(ms => ms <= dueMs),
          )
        ]!++
      stored.add(dueMs.toFixed(3))
    }
  }
  const lost = acknowledged.filter(dueMs => !stored.has(dueMs.toFixed(3))).length
  return `${acknowledged.length} acknowledged, ${lost} lost, doubled in each restart: ${doubled.join(' ')}`
}
