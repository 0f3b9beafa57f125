/** Three brokers of tidelog or of Apache Kafka, which advertise the proxies of a `Network`. The suite's own requests bypass those. */
import assert from 'node:assert/strict'
import { apis } from '../../src/wire/api-keys.ts'
import { followingLeader } from '../../test/support/at-leader.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { Machines } from '../../test/support/machines.ts'
import type { StoredBatch } from '../../test/support/stored-batches.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { program } from '../../test/support/tidelog.ts'
import { eventually } from '../../test/support/waiting.ts'
import { type KafkaCluster, type Outfit, startApacheKafka } from '../apache-kafka/start.ts'
import { Network } from './network.ts'

interface Node {
  readonly port: number
  kill(): unknown
  start(): Promise<void>
}

/** A generous time limit, which only a hang should reach. */
export const waitMsMax = 90_000
export const batchBytesMax = 30_000
/** The node to kill. It must not be node 1, which is Kafka's only controller and takes the suite's requests. */
const killedId = 2
const configsOf = (proxyPort: number) => ({
  'advertised.listeners': `PLAINTEXT://127.0.0.1:${proxyPort}`,
  'auto.create.topics.enable': 'false',
  'auto.leader.rebalance.enable': 'false',
  'message.max.bytes': `${batchBytesMax}`,
  'min.insync.replicas': '2',
})
const replicasFrom = (leader: number) => [0, 1, 2].map(step => ((leader - 1 + step) % 3) + 1)

export class ProxiedCluster implements AsyncDisposable {
  readonly #stack = new AsyncDisposableStack()
  readonly network = this.#stack.use(new Network())
  readonly #proxyPorts: number[] = []
  readonly #nodes: Node[] = []

  /** `broker` is `kafka`, `kafka-3.6`, or the path of a tidelog program. */
  async start(broker = program): Promise<void> {
    for (const at of [0, 1, 2]) this.#proxyPorts.push(await this.network.addProxy(() => this.#nodes[at]?.port))
    if (broker === 'kafka-3.6') await this.#startKafka({ release: '3.6' })
    else await (broker === 'kafka' ? this.#startKafka({}) : this.#startTidelog(broker))
  }

  async #startTidelog(program: string): Promise<void> {
    const dir = this.#stack.use(await tempDir()).path
    const machines = this.#stack.use(await Machines.layOut({ dir, canBeCut: false }))
    for (const [at, node] of machines.nodes.entries())
      node.options = { ...node.options, program, set: configsOf(this.#proxyPorts[at]!) }
    this.#nodes.push(...machines.nodes)
    await machines.startAll()
    await machines.whole()
  }

  async #startKafka(outfit: Partial<Outfit>): Promise<void> {
    let cluster: KafkaCluster | null = null
    for (const [at, port] of this.#proxyPorts.entries()) {
      const node = await startApacheKafka(
        { ...outfit, configs: configsOf(port) },
        cluster && { cluster, nodeId: at + 1 },
      )
      cluster ??= node.cluster
      this.#stack.defer(node.stop)
      this.#nodes.push({ port: node.port, kill: () => process.kill(node.pid, 'SIGKILL'), start: node.restart })
    }
  }

  get bootstrap(): string {
    return `127.0.0.1:${this.#proxyPorts[0]}`
  }

  /** Creates a topic whose partitions start with different leaders. */
  async createTopic(name: string, count: number): Promise<void> {
    const assignments = Array.from({ length: count }, (_, at) => ({
      partitionIndex: at,
      brokerIds: replicasFrom(at + 1),
    }))
    const topic = { name, numPartitions: -1, replicationFactor: -1, assignments, configs: [] }
    await using client = await this.#connect()
    const { topics } = await client.call(apis.createTopics, 7, { topics: [topic] })
    assert.equal(topics[0]?.errorCode, 0, `${name}: ${topics[0]?.errorMessage}`)
    await this.#leaderOf(name, 0)
  }

  /** Returns once the partition has another leader. */
  async moveLeader(topic: string, partition: number): Promise<void> {
    const former = await this.#leaderOf(topic, partition)
    const partitions = [{ partitionIndex: partition, replicas: replicasFrom(former + 1) }]
    await using client = await this.#connect()
    const move = async () => {
      await client.call(apis.alterPartitionReassignments, 0, { topics: [{ name: topic, partitions }] })
      await client.call(apis.electLeaders, 2, {
        electionType: 0,
        topicPartitions: [{ topic, partitions: [partition] }],
      })
      return (await this.#leaderOf(topic, partition)) !== former
    }
    await eventually(waitMsMax, `the move of ${topic}-${partition}`, move, 200)
  }

  /** Kills a node, and starts it again once others lead its partitions. */
  async killNode(): Promise<void> {
    const leads = async () => (await this.#partitions(null)).some(({ leaderId }) => leaderId === killedId)
    const isInSync = async () => (await this.#partitions(null)).every(({ isrNodes }) => isrNodes.length === 3)
    const node = this.#nodes[killedId - 1]!
    assert.ok(await leads(), 'the node to be killed leads no partition')
    await node.kill()
    await eventually(waitMsMax, 'the failover', async () => !(await leads()), 200)
    await node.start()
    await eventually(waitMsMax, 'the return of the killed node', isInSync, 200)
  }

  read(topic: string, partition: number): Promise<StoredBatch[]> {
    const leader = async () => ({
      host: '127.0.0.1',
      port: this.#nodes[(await this.#leaderOf(topic, partition)) - 1]!.port,
    })
    return followingLeader({ topic, partition }, leader, async client => {
      // Unlike a fetch, this fails while a new leader's high watermark lags behind.
      await client.latest(topic, partition)
      return await client.readAll(topic, partition)
    })
  }

  #leaderOf(name: string, partition: number): Promise<number> {
    return eventually(waitMsMax, `a leader of ${name}-${partition}`, async () => {
      const partitions = await this.#partitions([{ name }])
      return partitions.find(({ partitionIndex, leaderId }) => partitionIndex === partition && leaderId > 0)?.leaderId
    })
  }

  async #partitions(topics: { name: string }[] | null) {
    await using client = await this.#connect()
    const response = await client.call(apis.metadata, 12, { topics, allowAutoTopicCreation: false })
    return response.topics.flatMap(({ partitions }) => partitions)
  }

  #connect(): Promise<KafkaClient> {
    return KafkaClient.connect(this.#nodes[0]!.port)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync()
  }
}
