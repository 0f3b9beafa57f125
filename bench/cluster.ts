/**
 * What a cluster of three nodes costs, and for how long clients notice when a node dies, hangs or goes: three processes on this
 * machine, three copies, an acknowledgement for two that are synced.
 *
 *     node bench/cluster.ts [killed] [hung] [stopped] [rolled] [leader] [throughput] [acks] [--times N] [--once] [--kafka] [--against DIR]
 *
 * All parts by default, each fault N times (10); `--once` sets `tidelog.cluster.write.once`; with `--kafka` throughput is also that of three nodes of Apache Kafka, which acknowledge
 * before anything is on the disk. `acks` compares `acks=1` with `acks=all`, and with `--against` also on another checkout. Linux; librdkafka's figures need a C compiler and librdkafka (Debian: gcc, librdkafka-dev),
 * Kafka's also Java 17 and Maven.
 */
import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { apis } from '../src/wire/api-keys.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { type Machine, Machines } from '../test/support/machines.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { eventually } from '../test/support/waiting.ts'
import { median, printMachine } from './machine.ts'
import { KafkajsWatcher, PacedWatcher, RawWatcher, type Watcher } from './pauses.ts'
import { cpuMs } from './process.ts'
import { buildClient, type Client } from './rdkafka.ts'
import { startKafkas } from './systems/brokers.ts'

const topic = 'tides'
const quietMsMax = 30_000
const stallMs = 10_000
const recordsPerSegment = 50
const load = { partitions: 6, valueBytes: 1000, records: 300_000 }
const loadRounds = 3
const singleRecords = 2_000
const settleMs = 2_500

const parts = {
  killed,
  hung,
  stopped,
  rolled: () => withCluster(rolled),
  leader,
  throughput: () => withCluster(throughput),
  acks,
}
type Part = keyof typeof parts

const { values, positionals } = parseArgs({
  options: {
    times: { type: 'string', default: '10' },
    once: { type: 'boolean', default: false },
    kafka: { type: 'boolean', default: false },
    against: { type: 'string' },
  },
  allowPositionals: true,
})
const times = Number(values.times)

function killed(): Promise<void> {
  return faults('leader killed', leader => leader.kill())
}

function hung(): Promise<void> {
  return faults('leader hangs', async ({ process }) => {
    process.signal('SIGSTOP')
    // kafkajs would wait for its response for 30 s, and ask the same node again.
    await sleep(stallMs)
    process.signal('SIGCONT')
  })
}

function stopped(): Promise<void> {
  return faults('leader shuts down gracefully', leader => leader.process.stop())
}

type Strike = (leader: Machine) => Promise<unknown>

async function faults(what: string, strike: Strike): Promise<void> {
  const pauses = new Map<string, number[]>()
  await repeat(async nodes => {
    await makeTopic(nodes)
    const ports = nodes.nodes.map(({ port }) => port)
    const watchers: Watcher[] = [new RawWatcher(ports, topic), new KafkajsWatcher(ports, topic)]
    const librdkafka = await PacedWatcher.librdkafka(ports, topic)
    if (librdkafka !== null) watchers.push(librdkafka)
    const startMs = performance.now()
    await Promise.all(watchers.map(watcher => watcher.firstAskedAfter(startMs)))
    const leader = await nodes.leaderOf(topic, 0)
    const struckMs = performance.now()
    const pause = async (watcher: Watcher) => {
      const pauseMs = (await watcher.firstAskedAfter(struckMs)) - struckMs
      pauses.set(watcher.name, [...(pauses.get(watcher.name) ?? []), pauseMs])
    }
    await Promise.all([strike(leader), ...watchers.map(pause)])
    for (const watcher of watchers) await watcher[Symbol.asyncDispose]()
  })
  for (const [name, ms] of pauses) print(`${what}, ${name}`, ms)
}

/** The longest gap between acknowledgements while a segment ends and the next is opened. */
async function rolled(nodes: Machines): Promise<void> {
  await makeTopic(nodes, { 'tidelog.segment.records': recordsPerSegment })
  await using watcher = new RawWatcher(
    nodes.nodes.map(({ port }) => port),
    topic,
  )
  await watcher.firstAskedAfter(performance.now())
  const gaps: number[] = []
  for (let roll = 0; roll < times; roll++) {
    const fromMs = performance.now()
    await sleep(recordsPerSegment * 12)
    gaps.push(watcher.longestGapSince(fromMs))
  }
  print('a segment ends, the next begins', gaps)
}

/** Raft's leader is killed: how soon another node can make a topic. */
async function leader(): Promise<void> {
  const pauses: number[] = []
  await repeat(async nodes => {
    await nodes.whole(quietMsMax)
    const dead = await raftLeader(nodes)
    const { port } = nodes.node((dead % nodes.nodes.length) + 1)
    await using client = await KafkaClient.connect(port)
    const struckMs = performance.now()
    await nodes.node(dead).kill()
    let tries = 0
    await eventually(quietMsMax, 'a new topic', () => isMade(client, `made-${tries++}`), 10)
    pauses.push(performance.now() - struckMs)
  })
  print('controller killed, until a topic can be created', pauses)
}

async function raftLeader(nodes: Machines): Promise<number> {
  await using client = await KafkaClient.connect(nodes.node(1).port)
  const asked = [{ topicName: '__cluster_metadata', partitions: [{ partitionIndex: 0 }] }]
  const { topics } = await client.call(apis.describeQuorum, 2, { topics: asked })
  return topics[0]?.partitions[0]?.leaderId as number
}

const isMade = (client: KafkaClient, name: string) =>
  client.createTopic(name).then(
    () => true,
    () => false,
  )

async function makeTopic(nodes: Machines, configs: Readonly<Record<string, number>> = {}): Promise<void> {
  await using client = await KafkaClient.connect(nodes.node(1).port)
  await client.createTopic(topic, 1, configs)
  await nodes.whole(quietMsMax)
}

interface Place {
  readonly port: number
  readonly pid: number
}

/** Beside one node alone, with the same client. */
async function throughput(nodes: Machines): Promise<void> {
  await using producer = await buildClient('producer')
  if (producer === null) return
  await using dir = await tempDir()
  await using alone = await Tidelog.start({ dataDir: dir.path })
  const kafka = values.kafka ? await startKafkas() : []
  const contenders: readonly (readonly [string, readonly Place[]])[] = [
    ['one node', [alone]],
    ['three nodes', nodes.nodes.map(node => node.process)],
    ...(kafka.length > 0 ? [['three nodes of Apache Kafka', kafka] as const] : []),
  ]
  const figures = contenders.map((): { speed: number; cost: number }[] => [])
  // The first round warms up: all of them compile what runs often.
  for (let round = 0; round <= loadRounds; round++) {
    for (const [i, [, places]] of contenders.entries()) {
      const figure = await produce(producer, places, `load-${round}`)
      if (round > 0) figures[i]?.push(figure)
    }
  }
  for (const node of kafka.toReversed()) await node.stop()
  const costs = figures.map(runs => median(runs.map(({ cost }) => cost)))
  for (const [i, [name]] of contenders.entries()) {
    const speed = median((figures[i] ?? []).map(run => run.speed))
    console.log(`${name}: ${speed.toFixed(0)} MB/s, CPU ${costs[i]?.toFixed(2)} ms per MB (medians of ${loadRounds})`)
  }
  console.log(`CPU per MB, three nodes / one: ${((costs[1] as number) / (costs[0] as number)).toFixed(2)}`)
}

async function acks(): Promise<void> {
  await using producer = await buildClient('producer')
  if (producer === null) return
  await withCluster(nodes => compareAcks('this checkout', nodes, producer))
  const { against } = values
  if (against !== undefined) await withCluster(nodes => compareAcks(against, nodes, producer), against)
}

async function compareAcks(checkout: string, nodes: Machines, producer: Client): Promise<void> {
  await makeTopic(nodes)
  const places = nodes.nodes.map(node => node.process)
  const figures = []
  for (let round = 0; round <= loadRounds; round++) {
    for (const acks of [1, -1]) {
      const waitMs = await medianWaitMs(nodes, acks)
      const { speed, cost } = await produce(producer, places, `load-${round}-${acks}`, acks)
      if (round > 0) figures.push({ acks, waitMs, speed, cost })
    }
  }
  for (const [acks, runs] of Map.groupBy(figures, run => run.acks)) {
    const of = (figure: 'waitMs' | 'speed' | 'cost') => median(runs.map(run => run[figure])).toFixed(2)
    console.log(
      `${checkout}, acks=${acks}: a single record ${of('waitMs')} ms, ${of('speed')} MB/s, CPU ${of('cost')} ms per MB`,
    )
  }
}

/** Sends single records to the leader, each when the previous one is acknowledged. */
async function medianWaitMs(nodes: Machines, acks: number): Promise<number> {
  await using client = await KafkaClient.connect((await nodes.leaderOf(topic, 0)).port)
  const batch = buildBatch([{ value: Buffer.alloc(100) }])
  const waits: number[] = []
  while (waits.length < singleRecords) {
    const sentMs = performance.now()
    const { error } = await client.produce(topic, 0, batch, { acks })
    if (error !== 'NONE') throw new Error(`a record was refused: ${error}`)
    waits.push(performance.now() - sentMs)
  }
  return median(waits)
}

async function produce(producer: Client, places: readonly Place[], name: string, acks = -1) {
  const { partitions, valueBytes, records } = load
  await using client = await KafkaClient.connect((places[0] as Place).port)
  await client.createTopic(name, partitions)
  const used = () => places.reduce((sum, { pid }) => sum + cpuMs(pid), 0)
  const before = used()
  const brokers = places.map(({ port }) => `127.0.0.1:${port}`).join()
  const { records: done, ms } = producer.run([brokers, name, partitions, valueBytes, 600, records], {
    acks: String(acks),
  })
  await sleep(settleMs)
  const megabytes = (done * valueBytes) / 1e6
  return { speed: megabytes / (ms / 1000), cost: (used() - before) / megabytes }
}

function print(what: string, tookMs: readonly number[]): void {
  const longest = Math.max(...tookMs)
  console.log(`${what}: median ${median(tookMs).toFixed(0)} ms, longest of ${tookMs.length} ${longest.toFixed(0)} ms`)
}

/** Each repetition gets a new cluster, because a node that fails repeatedly gets longer timeouts and no new replicas. */
async function repeat(fault: (nodes: Machines) => Promise<void>): Promise<void> {
  for (let time = 0; time < times; time++) await withCluster(fault)
}

async function withCluster(use: (nodes: Machines) => Promise<void>, checkout?: string): Promise<void> {
  await using dir = await tempDir()
  await using nodes = await Machines.layOut({
    dir: dir.path,
    canBeCut: false,
    set: { 'tidelog.cluster.write.once': String(values.once) },
  })
  if (checkout !== undefined) {
    const program = resolve(checkout, 'bin', 'tidelog')
    for (const node of nodes.nodes) node.options = { ...node.options, program }
  }
  await nodes.startAll()
  await use(nodes)
}

printMachine()
for (const name of Object.keys(parts) as Part[]) {
  if (positionals.length === 0 || positionals.includes(name)) await parts[name]()
}
