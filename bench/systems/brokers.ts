/**
 * Whom the table compares: brokers side by side, each on loopback with its data in a temporary folder. They are found on PATH or where an
 * environment variable says; who is missing is named, and has no figures.
 */
import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { type ApacheKafka, asReleased, startApacheKafka } from '../../conformance/apache-kafka/start.ts'
import { JAVA_TOOLS, whyTooOld } from '../../conformance/java/maven.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from '../../test/support/tidelog.ts'
import { findTool } from '../../test/support/tools.ts'
import { eventually } from '../../test/support/waiting.ts'
import { type Column, columns } from '../table/figures.ts'
import { insideEnv, Looks } from '../table/look-inside.ts'
import { type Publisher, startNats, startRedis } from './publishers.ts'

/** One that speaks Kafka's protocol. */
export interface Broker {
  readonly column: Column
  readonly port: number
  readonly pid: number
  readonly dataDir: string
  readonly topicConfigs: Readonly<Record<string, string>>
}

export interface Brokers extends AsyncDisposable {
  /** All that speak Kafka's protocol. */
  readonly all: readonly Broker[]
  /** Into tidelog. */
  readonly looks: Looks
  readonly publishers: readonly Publisher[]
}

const leaderMsMax = 30_000

/** With `release`, the checkout of another version runs beside this one. */
export async function startBrokers(release: string | undefined): Promise<Brokers> {
  const stack = new AsyncDisposableStack()
  const dir = stack.use(await tempDir())
  // Gigabytes: they go, too, where somebody ends the run early.
  process.once('exit', () => rmSync(dir.path, { recursive: true, force: true, maxRetries: 3 }))
  const all: Broker[] = []
  const addTidelog = async (column: Column, options: Partial<TidelogOptions>) => {
    const dataDir = join(dir.path, `tidelog-${all.length}`)
    const tidelog = stack.use(await Tidelog.start({ ...options, dataDir }))
    all.push({ column, port: tidelog.port, pid: tidelog.pid, dataDir, topicConfigs: {} })
    return tidelog
  }
  const looks = new Looks(await addTidelog(columns.tidelog, { env: insideEnv }))
  if (release !== undefined) await addTidelog(columns.release, { program: join(release, 'bin', 'tidelog') })
  const why = whyNoKafka()
  if (why !== null) console.log(`no Apache Kafka: ${why}`)
  const kafka = why === null ? await startApacheKafka(asReleased).catch(toldAs('Apache Kafka')) : null
  if (kafka !== null) {
    stack.defer(() => kafka.stop())
    console.log(`Apache Kafka ${kafka.version}`)
    const { port, pid, dataDir } = kafka
    all.push({ column: columns.kafka, port, pid, dataDir, topicConfigs: {} })
    all.push({ column: columns.syncedKafka, port, pid, dataDir, topicConfigs: { 'flush.messages': '1' } })
  }
  const publishers: Publisher[] = []
  for (const start of [startNats, startRedis]) {
    const publisher = await start(join(dir.path, start.name))
    if (publisher !== null) publishers.push(stack.use(publisher))
  }
  return { all, looks, publishers, [Symbol.asyncDispose]: () => stack.disposeAsync() }
}

/** Three brokers of Apache Kafka, of which the first is also the only controller. */
export async function startKafkas(): Promise<ApacheKafka[]> {
  const copies = { 'default.replication.factor': '3', 'min.insync.replicas': '2' }
  const outfit = { ...asReleased, configs: { ...asReleased.configs, ...copies } }
  const first = await startApacheKafka(outfit)
  const join = (nodeId: number) => startApacheKafka(outfit, { cluster: first.cluster, nodeId })
  return [first, await join(2), await join(3)]
}

/** Whoever cannot be started has no figures, and the others have. */
const toldAs = (name: string) => (error: Error) => {
  console.log(`no ${name}: ${error.message}`)
  return null
}

export function whyNoKafka(): string | null {
  const missing = JAVA_TOOLS.filter(tool => findTool(tool) === null)
  return missing.length > 0 ? `${missing.join(', ')} not installed` : whyTooOld()
}

export async function createTopic(broker: Broker, topic: string, partitions: number): Promise<void> {
  await using client = await KafkaClient.connect(broker.port)
  await client.createTopic(topic, partitions, broker.topicConfigs)
  const last = () => client.latest(topic, partitions - 1).then(() => true)
  await eventually(leaderMsMax, `leaders for ${topic}`, () => last().catch(() => false))
}

/** What it leaves unwritten must not burden the next broker. */
export async function deleteTopic(broker: Broker, topic: string): Promise<void> {
  await using client = await KafkaClient.connect(broker.port)
  await client.deleteTopic(topic)
  execFileSync('sync')
}
