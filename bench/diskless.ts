/**
 * Three stateless nodes with an S3 server that is as slow as Amazon's: acknowledgement time, throughput of one Java producer, CPU time
 * and requests per byte beside three replicated nodes, and the time from empty directories to the first write.
 *
 *     node bench/diskless.ts [latency] [producers] [cost] [wipe] [--seconds 12] [--gb 1] [--rounds 1] [--against DIR] [--only-diskless] [--profile]
 *
 * All parts by default. The options from `--gb` on are those of `cost`: `--against` adds stateless nodes of another checkout, and
 * `--only-diskless` leaves out the replicated nodes. Needs Linux, versitygw, Java 17 and Maven. Nothing leaves loopback.
 */
import { rmSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { buildBatch } from '../src/wire/build-batch.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { Machines } from '../test/support/machines.ts'
import { residentBytes } from '../test/support/resident-memory.ts'
import { S3Server, s3Environment } from '../test/support/s3-server.ts'
import { root } from '../test/support/source.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { eventually } from '../test/support/waiting.ts'
import { JavaLoad, javaArguments, type LoadOptions, valueBytes } from './java-load.ts'
import { addressOf, type Deployment, deployTidelog } from './loads/deployments.ts'
import { Kcat } from './loads/kcat.ts'
import { startCounts, usedCpuMs } from './loads/meter.ts'
import { printProfile, profiledNodeOptions, startProfile } from './loads/profile.ts'
import { median, printMachine } from './machine.ts'
import { SlowS3 } from './slow-s3.ts'
import { type Column, columns, Figures } from './table/figures.ts'
import { insideEnv } from './table/look-inside.ts'
import { tellTable } from './table/programs.ts'

const partitions = 6
const warmUpMs = 2000
const settleMs = 3000
const waitMsMax = 120_000
/** As docs/diskless.md recommends. */
const tuned = { 'batch.size': 1_000_000, 'linger.ms': 100, 'max.request.size': 16 << 20, 'buffer.memory': 128 << 20 }
/** Dollars for a request to Amazon S3. Deletes are free. */
const prices = { put: 0.005 / 1000, list: 0.005 / 1000, get: 0.0004 / 1000 }

const { values, positionals } = parseArgs({
  options: {
    seconds: { type: 'string', default: '12' },
    gb: { type: 'string', default: '1' },
    rounds: { type: 'string', default: '1' },
    against: { type: 'string' },
    'only-diskless': { type: 'boolean', default: false },
    profile: { type: 'boolean', default: false },
  },
  allowPositionals: true,
})
const forMs = Number(values.seconds) * 1000
const rounds = Number(values.rounds)
const gigabytes = Number(values.gb)

/** Two producers at once. The faster one has its five requests in flight most of the time, so its records also wait in the client. */
async function latency(nodes: Machines, store: SlowS3): Promise<void> {
  store.reset()
  const measure = async (recordsPerSecond: number) => {
    const options = { topic: `latency-${recordsPerSecond}`, recordsPerSecond }
    const { medianMs, p99Ms } = await period(nodes, partitions, 2 * forMs, options)
    console.log(
      `acknowledgement at ${recordsPerSecond} records a second: median ${medianMs} ms, p99 ${p99Ms} ms (${putTimes(store)})`,
    )
  }
  await Promise.all([20, 200].map(measure))
}

async function producers(nodes: Machines, store: SlowS3): Promise<void> {
  for (const [name, configs] of Object.entries({ default: {}, tuned })) {
    for (const count of [1, partitions]) {
      store.reset()
      const { megabytesPerSecond } = await period(nodes, count, forMs, { topic: `${name}-${count}`, configs })
      console.log(`one ${name} producer, ${count} partitions: ${megabytesPerSecond} MB/s (${putTimes(store)})`)
      // Else its records would be gathered into shared objects during the next measurement.
      await deleteTopic(nodes, `${name}-${count}`)
    }
  }
}

async function period(nodes: Machines, count: number, ms: number, options: Omit<LoadOptions, 'brokers'>) {
  await createTopic(nodes, options.topic, count)
  await using load = await JavaLoad.start({ brokers: nodes.address, ...options })
  await sleep(warmUpMs)
  await load.ask('report')
  await sleep(ms)
  const report = await load.ask('report')
  if (report.errors > 0) throw new Error(`the producer of ${options.topic} had ${report.errors} errors`)
  return report
}

/** The clusters take turns. A first, smaller round warms up. */
async function cost(nodes: Machines, store: SlowS3): Promise<void> {
  await using stack = new AsyncDisposableStack()
  const all: [Deployment, SlowS3 | null][] = [[deploymentOf(columns.tidelog, nodes), store]]
  if (values.against !== undefined) {
    const other = await startStateless(resolve(startDir, values.against), stack)
    all.push([deploymentOf(columns.against, other.nodes), other.store])
  }
  if (!values['only-diskless'])
    all.push([stack.use(await deployTidelog({ column: columns.replicated, dir: root }, 3)), null])
  const figures = new Figures()
  for (let round = 0; round <= rounds; round++) {
    for (const [deployment, store] of all) await turn(deployment, store, round, round === 0 ? new Figures() : figures)
  }
  console.log(`\n${figures}\n`)
  for (const other of [columns.against, columns.replicated]) figures.printRatios(/CPU/, columns.tidelog, other)
}

/** Each partition fills four segments, so that the uploads of sealed segments count. */
async function turn(deployment: Deployment, store: SlowS3 | null, round: number, figures: Figures): Promise<void> {
  const { column, nodes } = deployment
  const topic = `cost-${round}`
  const brokers = addressOf(deployment)
  const gb = round === 0 ? gigabytes / 5 : gigabytes
  const segmentBytes = Math.max(Math.floor((gigabytes * 1e9) / partitions / 4.2), 1 << 20)
  await using client = await KafkaClient.connect(nodes[0]?.port as number)
  await client.createTopic(topic, partitions, { 'segment.bytes': segmentBytes })
  const isProfiled = values.profile && round === rounds && column === columns.tidelog
  const stopProfile = isProfiled ? await startProfile(nodes.map(({ pid }) => pid)) : null
  const stopCounts = await startCounts(deployment)
  store?.reset()
  const beforeMs = usedCpuMs(deployment)
  const recordsMax = Math.ceil((gb * 1e9) / valueBytes)
  await using load = await JavaLoad.start({ brokers, topic, recordsMax, configs: tuned })
  const { megabytesPerSecond, errors } = await load.ask('wait')
  if (errors > 0) throw new Error(`the producer of ${topic} had ${errors} errors`)
  await settled(store)
  const msPerMegabyte = (usedCpuMs(deployment) - beforeMs) / (gb * 1000)
  console.log(
    `round ${round}, ${column}: ${megabytesPerSecond.toFixed(0)} MB/s, CPU ${msPerMegabyte.toFixed(1)} ms per MB`,
  )
  const note = (row: string, value: number) => figures.note(row, column, value)
  note('CPU ms per MB', msPerMegabyte)
  note('MB/s', megabytesPerSecond)
  note('resident MiB of the largest node', Math.max(...nodes.map(({ pid }) => residentBytes(pid))) / 2 ** 20)
  for (const [name, count] of await stopCounts()) note(`${name} per GB`, count / gb)
  if (stopProfile !== null) await printProfile(await stopProfile())
  if (store !== null) {
    const { requests, putBytes } = store.traffic
    const dollars = requests.put * prices.put + requests.list * prices.list + requests.get * prices.get
    for (const [kind, count] of Object.entries(requests)) note(`${kind} requests per GB`, count / gb)
    note('dollars per TB', (dollars / gb) * 1000)
    note('puts of each byte', putBytes / gb / 1e9)
  }
  if (round > 0) tellTable(store === null ? 'replicated' : 'diskless', columns.tidelog, msPerMegabyte)
  await using kcat = new Kcat(brokers, topic)
  await kcat.verify(recordsMax)
  await client.deleteTopic(topic)
}

/** The caller stops the nodes. */
function deploymentOf(column: Column, machines: Machines): Deployment {
  const nodes = machines.nodes.map(node => node.process)
  return { column, nodes, tidelogs: nodes, [Symbol.asyncDispose]: async () => {} }
}

async function startStateless(checkout: string, stack: AsyncDisposableStack) {
  const dir = stack.use(await tempDir())
  // Gigabytes must not stay behind when the run is interrupted.
  process.once('exit', () => rmSync(dir.path, { recursive: true, force: true, maxRetries: 3 }))
  const server = stack.use(await S3Server.start(join(dir.path, 's3')))
  const store = stack.use(await SlowS3.before(server.endpoint))
  const flags = ['--stateless', '--store', server.storeUrl().replace(server.endpoint, store.endpoint)]
  const env = {
    ...s3Environment,
    NODE_OPTIONS: `${insideEnv.NODE_OPTIONS} ${values.profile ? profiledNodeOptions : ''}`,
  }
  const startMs = performance.now()
  const nodes = stack.use(await Machines.layOut({ dir: dir.path, canBeCut: false, flags, env }))
  for (const node of nodes.nodes) node.options = { ...node.options, program: join(checkout, 'bin', 'tidelog') }
  await nodes.startAll()
  await createTopic(nodes, 'first', partitions)
  await writeToAll(nodes, 'first')
  console.log(`from empty directories and an empty store to a write in each partition: ${secondsSince(startMs)} s`)
  return { nodes, store }
}

/** Until no more records are uploaded. */
async function settled(store: SlowS3 | null): Promise<void> {
  const put = () => store?.traffic.putBytes ?? 0
  for (let before = -Infinity; put() - before > 1 << 20; await sleep(settleMs)) before = put()
}

/** Under load, so that there are journals to take over. */
async function wipe(nodes: Machines): Promise<void> {
  await createTopic(nodes, 'wiped', partitions)
  {
    await using _load = await JavaLoad.start({ brokers: nodes.address, topic: 'wiped', recordsPerSecond: 1000 })
    await sleep(warmUpMs)
    await Promise.all(nodes.nodes.map(node => node.kill()))
  }
  for (const { options } of nodes.nodes) await rm(options.dataDir, { recursive: true })
  const startMs = performance.now()
  await nodes.startAll()
  await writeToAll(nodes, 'wiped')
  console.log(
    `from empty directories to a write in each partition, after a kill under load: ${secondsSince(startMs)} s`,
  )
}

async function writeToAll(nodes: Machines, topic: string): Promise<void> {
  const write = async (partition: number) => {
    await using client = await KafkaClient.connect((await nodes.leaderOf(topic, partition)).port)
    const batch = buildBatch([{ value: 'first' }], { baseTimestamp: Date.now() })
    return (await client.produce(topic, partition, batch)).error === 'NONE'
  }
  const all = Array.from({ length: partitions }, (_, partition) => () => write(partition).catch(() => false))
  await Promise.all(all.map(probe => eventually(waitMsMax, 'a write', probe, 100)))
}

async function createTopic(nodes: Machines, ...how: Parameters<KafkaClient['createTopic']>): Promise<void> {
  await using client = await KafkaClient.connect(nodes.node(1).port)
  await client.createTopic(...how)
}

async function deleteTopic(nodes: Machines, topic: string): Promise<void> {
  await using client = await KafkaClient.connect(nodes.node(1).port)
  await client.deleteTopic(topic)
}

function putTimes({ traffic: { putMs } }: SlowS3): string {
  const p99 = putMs.toSorted((a, b) => a - b)[Math.floor(putMs.length * 0.99)]
  return `puts: median ${median(putMs).toFixed(0)} ms, p99 ${p99?.toFixed(0)} ms`
}

const secondsSince = (startMs: number) => ((performance.now() - startMs) / 1000).toFixed(1)

printMachine()
await javaArguments()
// The programs that it starts are ended at its exit.
process.setMaxListeners(0)
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))
await using stack = new AsyncDisposableStack()
const startDir = process.cwd()
// A profiled V8 leaves a log in the working directory.
if (values.profile) process.chdir(stack.use(await tempDir()).path)
const { nodes, store } = await startStateless(root, stack)
for (const [name, part] of Object.entries({ latency, producers, cost, wipe })) {
  if (positionals.length === 0 || positionals.includes(name)) await part(nodes, store)
}
