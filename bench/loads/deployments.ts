/** The systems that a load is measured on: one node or three, of a checkout of tidelog or of Apache Kafka, on loopback and in temporary folders. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { type ApacheKafka, asReleased, type Outfit, startApacheKafka } from '../../conformance/apache-kafka/start.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { Machines } from '../../test/support/machines.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { Tidelog } from '../../test/support/tidelog.ts'
import { eventually } from '../../test/support/waiting.ts'
import { type Column, columns } from '../table/figures.ts'
import { insideEnv } from '../table/look-inside.ts'

export interface Deployment extends AsyncDisposable {
  readonly column: Column
  readonly nodes: readonly { readonly port: number; readonly pid: number; readonly dataDir: string }[]
  /** The same nodes. Empty for Kafka. */
  readonly tidelogs: readonly Tidelog[]
}

export interface Checkout {
  readonly column: Column
  readonly dir: string
  /** Broker configs. */
  readonly set?: Readonly<Record<string, string>>
  readonly flags?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  readonly nodeOptions?: string
  /** Of a single node. */
  readonly httpPort?: number
}

const topicMsMax = 120_000

export const addressOf = ({ nodes }: Deployment): string => nodes.map(({ port }) => `127.0.0.1:${port}`).join()

export async function deployTidelog(checkout: Checkout, count: number): Promise<Deployment> {
  await using stack = new AsyncDisposableStack()
  const dir = stack.use(await tempDir())
  const { column, set = {}, flags = [], nodeOptions = '', httpPort = 'off' } = checkout
  const env = { ...checkout.env, NODE_OPTIONS: `${insideEnv.NODE_OPTIONS} ${nodeOptions}` }
  const options = { program: join(checkout.dir, 'bin', 'tidelog'), set, env }
  const nodes: Tidelog[] = []
  if (count === 1) nodes.push(stack.use(await Tidelog.start({ ...options, flags, httpPort, dataDir: dir.path })))
  else {
    const cluster = stack.use(await Machines.layOut({ dir: dir.path, nodes: count, canBeCut: false, flags }))
    for (const node of cluster.nodes) node.options = { ...node.options, ...options }
    await cluster.startAll()
    nodes.push(...cluster.nodes.map(node => node.process))
  }
  // Gigabytes must not stay behind when the run is interrupted.
  process.once('exit', () => rmSync(dir.path, { recursive: true, force: true, maxRetries: 3 }))
  const started = stack.move()
  return { column, nodes, tidelogs: nodes, [Symbol.asyncDispose]: () => started.disposeAsync() }
}

/** The first node is also the controller. A single node can have a second listener, `SECURE`. */
export async function deployKafka(
  count: number,
  secure: Pick<Partial<Outfit>, 'configs' | 'securePort'> = {},
): Promise<Deployment> {
  await using stack = new AsyncDisposableStack()
  const replicas = {
    'default.replication.factor': String(count),
    'offsets.topic.replication.factor': String(count),
    'min.insync.replicas': String(Math.min(count, 2)),
  }
  const outfit = { ...asReleased, ...secure, configs: { ...asReleased.configs, ...replicas, ...secure.configs } }
  const start = async (joins: Parameters<typeof startApacheKafka>[1]) =>
    stack.adopt(await startApacheKafka(outfit, joins), kill)
  const first = await start(null)
  const others = Array.from({ length: count - 1 }, (_, i) => start({ cluster: first.cluster, nodeId: i + 2 }))
  const nodes = [first, ...(await Promise.all(others))]
  const started = stack.move()
  return { column: columns.kafka, nodes, tidelogs: [], [Symbol.asyncDispose]: () => started.disposeAsync() }
}

/** A graceful shutdown would first sync data that is about to be deleted. */
async function kill(node: ApacheKafka): Promise<void> {
  try {
    process.kill(node.pid, 'SIGKILL')
  } finally {
    await node.stop()
  }
}

const connect = ({ nodes }: Deployment) => KafkaClient.connect(nodes[0]?.port as number)

/** Resolves when the leader of each partition serves it. */
export async function createTopic(deployment: Deployment, topic: string, count: number): Promise<void> {
  await using client = await connect(deployment)
  await client.createTopic(topic, count)
  const isServed = async () => {
    const leaders = await partitionsByPort(deployment, topic)
    const served = await Promise.all([...leaders].map(([port, partitions]) => countServed(port, topic, partitions)))
    return served.reduce((sum, one) => sum + one, 0) === count
  }
  await eventually(topicMsMax, `leaders for ${topic}`, () => isServed().catch(() => false), 200)
}

async function countServed(port: number, name: string, indexes: readonly number[]): Promise<number> {
  await using client = await KafkaClient.connect(port)
  const partitions = indexes.map(partitionIndex => ({ partitionIndex, timestamp: -1 }))
  const { topics } = await client.call(apis.listOffsets, 7, { replicaId: -1, topics: [{ name, partitions }] })
  return topics[0]?.partitions.filter(({ errorCode }) => errorCode === 0).length ?? 0
}

/** The partitions that each node leads. */
export async function partitionsByPort(deployment: Deployment, name: string): Promise<Map<number, number[]>> {
  await using client = await connect(deployment)
  const { brokers, topics } = await client.call(apis.metadata, 12, {
    topics: [{ name }],
    allowAutoTopicCreation: false,
  })
  const led = (nodeId: number) =>
    (topics[0]?.partitions ?? []).filter(({ leaderId }) => leaderId === nodeId).map(one => one.partitionIndex)
  return new Map(brokers.map(({ nodeId, port }) => [port, led(nodeId)]))
}

export async function deleteTopic(deployment: Deployment, topic: string): Promise<void> {
  await using client = await connect(deployment)
  await client.deleteTopic(topic)
}
