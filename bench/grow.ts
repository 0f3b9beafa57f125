/**
 * A cluster grows from three nodes to four under load, beside Apache Kafka with `kafka-reassign-partitions`: how soon the new node writes
 * its share, how much history it copies, and what clients notice.
 *
 *     node bench/grow.ts [tidelog] [kafka] [--gb 5] [--load MB-PER-SECOND]
 *
 * Both are measured from outside: by Kafka's protocol, the new node's files, and the kernel's counters of its sockets. Needs four times
 * `--gb` of disk space, Linux with `ss`, a C compiler, librdkafka, Java 17 and Maven.
 */
import { execFile } from 'node:child_process'
import { closeSync, globSync, openSync, readSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { type ApacheKafka, asReleased, startApacheKafka } from '../conformance/apache-kafka/start.ts'
import { apis } from '../src/wire/api-keys.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { steadyPort, Tidelog } from '../test/support/tidelog.ts'
import { eventually } from '../test/support/waiting.ts'
import { JavaLoad, javaArguments, valueBytes } from './java-load.ts'
import { printMachine } from './machine.ts'
import { buildClient, type Client } from './rdkafka.ts'

const run = promisify(execFile)

const topic = 'history'
const partitions = 24
const newId = 4
const waitMsMax = 150_000
const beforeMs = 5000
/** A copy that starts late must be seen too. */
const afterMs = 15_000

interface Broker {
  readonly port: number
  readonly pid: number
  readonly dataDir: string
}

interface Contender extends AsyncDisposable {
  readonly name: string
  readonly founders: readonly Broker[]
  /** Starts node 4, and resolves when it serves. */
  add(): Promise<Broker>
  /** What an operator must do next. */
  rebalance(layout: readonly Placed[]): Promise<void>
  /** A pattern for the topic's segment files in a data directory. */
  segmentFiles(topicId: string): string
}

interface Placed {
  readonly partitionIndex: number
  readonly leaderId: number
  readonly replicaNodes: readonly number[]
  readonly isrNodes: readonly number[]
}

const { values, positionals } = parseArgs({
  options: { gb: { type: 'string', default: '5' }, load: { type: 'string', default: '10' } },
  allowPositionals: true,
})
const [historyRecords, recordsPerSecond] = [Number(values.gb) * 1e9, Number(values.load) * 1e6].map(bytes =>
  Math.ceil(bytes / valueBytes),
) as [number, number]

async function measure(contender: Contender, producer: Client): Promise<void> {
  const first = contender.founders[0] as Broker
  const brokers = contender.founders.map(({ port }) => `127.0.0.1:${port}`).join()
  await using client = await KafkaClient.connect(first.port)
  const files = contender.segmentFiles(await client.createTopic(topic, partitions))
  await layoutWhen(client, 'the topic', all => all.length === partitions && isInSync(all))
  producer.run([brokers, topic, partitions, valueBytes, waitMsMax / 1000, historyRecords])
  await using load = await JavaLoad.start({ brokers, topic, recordsPerSecond, consumes: true })
  await sleep(beforeMs)
  const layout = await layoutWhen(client, 'replicas in sync', isInSync)
  await load.ask('report')

  const startMs = Date.now()
  const seconds = () => ((Date.now() - startMs) / 1000).toFixed(1)
  const added = await contender.add()
  const served = seconds()
  const writing = writesShare(client, added).then(seconds)
  await contender.rebalance(layout)
  const written = await writing
  await layoutWhen(client, 'the end of all moves', isInSync)
  const even = seconds()
  await sleep(afterMs)
  const { acknowledged, consumed, errors, p99Ms, longestMs } = await load.ask('finish')
  const replicas = (await layoutWhen(client, 'replicas in sync', isInSync)).filter(one => one.isrNodes.includes(newId))
  const leaders = replicas.filter(({ leaderId }) => leaderId === newId)

  const megabytes = (bytes: number) => `${(bytes / 1e6).toFixed(0)} MB`
  const [history, copied] = [first, added].map(({ dataDir }) => bytesBefore(startMs, join(dataDir, files)))
  if (!history) throw new Error('no history was found on node 1, so none could be found on the new node')
  const received = await receivedBytes(added.pid)
  console.log(`${contender.name}, with ${megabytes(history)} of history in the files of node 1:
  the new node serves after ${served} s, writes its share after ${written} s, no replica is catching up after ${even} s; it ends with ${leaders.length} leaders and ${replicas.length} replicas of ${partitions} partitions
  history in its files: ${copied} bytes; all that its sockets received in ${seconds()} s, with the load: ${megabytes(received)}
  errors in the clients: ${errors}; acknowledged ${acknowledged}, consumed ${consumed}; acknowledgement p99 ${p99Ms} ms, longest ${longestMs} ms`)
  if (errors > 0 || consumed !== acknowledged) process.exitCode = 1
}

const isInSync = (all: readonly Placed[]) =>
  all.every(
    ({ leaderId, replicaNodes, isrNodes }) => leaderId > 0 && replicaNodes.length === 3 && isrNodes.length === 3,
  )

function layoutWhen(client: KafkaClient, what: string, isSo: (all: readonly Placed[]) => boolean) {
  let all: readonly Placed[] = []
  const probe = async () => {
    const { topics } = await client.call(apis.metadata, 12, { topics: [{ name: topic }] })
    all = topics[0]?.partitions ?? []
    return isSo(all) && all
  }
  return eventually(waitMsMax, what, probe, 50).catch(error => {
    const seen = all.map(({ leaderId, isrNodes }) => `${leaderId} (${isrNodes})`)
    throw new Error(`${(error as Error).message}; the leaders and ISRs are ${seen.join(', ')}`)
  })
}

/** Until the new node leads a quarter of the partitions (to within one), and the high watermark of each has risen there. */
async function writesShare(client: KafkaClient, { port }: Broker): Promise<void> {
  const led = (all: readonly Placed[]) => all.filter(({ leaderId }) => leaderId === newId)
  const layout = await layoutWhen(client, 'its share of the leaders', all => led(all).length >= partitions / 4 - 1)
  await using there = await KafkaClient.connect(port)
  const rises = async ({ partitionIndex }: Placed) => {
    const end = () => there.latest(topic, partitionIndex).catch(() => null)
    const before = await eventually(waitMsMax, 'a high watermark', end)
    await eventually(waitMsMax, 'a write', async () => ((await end()) ?? 0) > before)
  }
  await Promise.all(led(layout).map(rises))
}

/** The bytes of all record batches in these files that were created before that time. Both brokers store batches as clients send them. */
function bytesBefore(timeMs: number, pattern: string): number {
  const lengthAt = 8
  const lengthEnd = 12
  const maxTimestampAt = 35
  const header = Buffer.alloc(maxTimestampAt + 8)
  let sum = 0
  for (const path of globSync(pattern)) {
    const file = openSync(path, 'r')
    for (let at = 0; readSync(file, header, 0, header.length, at) === header.length; ) {
      const bytes = lengthEnd + header.readInt32BE(lengthAt)
      // Space that was allocated ahead.
      if (bytes <= lengthEnd) break
      if (header.readBigInt64BE(maxTimestampAt) < timeMs) sum += bytes
      at += bytes
    }
    closeSync(file)
  }
  return sum
}

/** On the connections that the process has now. */
async function receivedBytes(pid: number): Promise<number> {
  const { stdout } = await run('ss', ['--tcp', '--info', '--numeric', '--processes', '--oneline'], {
    maxBuffer: 1 << 26,
  })
  const own = stdout.split('\n').filter(line => line.includes(`pid=${pid},`))
  return own.reduce((sum, line) => sum + Number(/bytes_received:(\d+)/.exec(line)?.[1] ?? 0), 0)
}

async function tidelog(dir: string): Promise<Contender> {
  const ports = [await steadyPort(), await steadyPort(), await steadyPort(), await steadyPort()]
  const secret = join(dir, 'secret')
  await writeFile(secret, 'a secret for this benchmark only\n')
  const all: Tidelog[] = []
  const start = async (id: number, ...flags: string[]) => {
    const node = Tidelog.spawn({ dataDir: join(dir, `node-${id}`), flags: [...flags, '--cluster-secret-file', secret] })
    all.push(node)
    await node.ready()
    return node
  }
  const ids = [1, 2, 3]
  const peers = ids.map(id => `${id}@127.0.0.1:${ports[id - 1]}`).join()
  return {
    name: 'tidelog',
    founders: await Promise.all(ids.map(id => start(id, '--node-id', `${id}`, '--peers', peers))),
    add: () => start(newId, '--peer-port', `${ports[3]}`, '--join', `127.0.0.1:${ports[0]}`),
    rebalance: async () => undefined,
    segmentFiles: topicId => `topics/${topicId}-*/*.log`,
    async [Symbol.asyncDispose]() {
      await Promise.all(all.map(node => node.kill()))
    },
  }
}

async function kafka(dir: string): Promise<Contender> {
  const copies = { 'default.replication.factor': '3', 'min.insync.replicas': '2' }
  const outfit = { ...asReleased, configs: { ...asReleased.configs, ...copies } }
  const first = await startApacheKafka(outfit)
  const others: ApacheKafka[] = []
  const start = async (nodeId: number) => {
    const node = await startApacheKafka(outfit, { cluster: first.cluster, nodeId })
    others.push(node)
    return node
  }
  return {
    name: `Apache Kafka ${first.version}`,
    founders: [first, ...(await Promise.all([start(2), start(3)]))],
    add: () => start(newId),
    async rebalance(layout) {
      const file = join(dir, 'plan.json')
      await writeFile(file, JSON.stringify({ version: 1, partitions: smallestPlan(layout) }))
      const words = ['--bootstrap-server', `127.0.0.1:${first.port}`, '--reassignment-json-file', file, '--execute']
      await run('java', [
        ...(await javaArguments()),
        'org.apache.kafka.tools.reassign.ReassignPartitionsCommand',
        ...words,
      ])
    },
    segmentFiles: () => `${topic}-*/*.log`,
    async [Symbol.asyncDispose]() {
      await Promise.all(others.map(node => node.stop()))
      await first.stop()
    },
  }
}

/** Moves only the new node's share; the tool's `--generate` would move more. Where it replaces the leader, no separate election is needed. */
function smallestPlan(layout: readonly Placed[]) {
  return layout
    .toSorted((a, b) => a.leaderId - b.leaderId)
    .map(({ partitionIndex, leaderId, replicaNodes }, i) => {
      const replicas = [leaderId, ...replicaNodes.filter(id => id !== leaderId)]
      return { topic, partition: partitionIndex, replicas: replicas.map((id, place) => (place === i % 4 ? newId : id)) }
    })
}

printMachine()
await javaArguments()
await using producer = await buildClient('producer')
for (const [name, start] of Object.entries({ tidelog, kafka })) {
  if (producer === null || (positionals.length > 0 && !positionals.includes(name))) continue
  await using dir = await tempDir()
  await using contender = await start(dir.path)
  await measure(contender, producer)
}
