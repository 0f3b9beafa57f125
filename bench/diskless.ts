/**
 * Three stateless nodes with an S3 server that is as slow as Amazon's: acknowledgement time, throughput of one Java producer, CPU time
 * and requests per byte beside three replicated nodes, and the time from empty directories to the first write.
 *
 *     node bench/diskless.ts [latency] [producers] [cost] [wipe] [--seconds 12] [--gb 1]
 *
 * All parts by default. Needs Linux, versitygw, Java 17 and Maven. Nothing leaves loopback.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { buildBatch } from '../src/wire/build-batch.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { Machines } from '../test/support/machines.ts'
import { S3Server, s3Environment } from '../test/support/s3-server.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { eventually } from '../test/support/waiting.ts'
import { JavaLoad, javaArguments, type LoadOptions, valueBytes } from './java-load.ts'
import { Kcat } from './loads/kcat.ts'
import { median, printMachine } from './machine.ts'
import { cpuMs } from './process.ts'
import { SlowS3 } from './slow-s3.ts'
import { columns } from './table/figures.ts'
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
  options: { seconds: { type: 'string', default: '12' }, gb: { type: 'string', default: '1' } },
  allowPositionals: true,
})
const forMs = Number(values.seconds) * 1000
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

async function cost(nodes: Machines, store: SlowS3): Promise<void> {
  const stateless = await costOf('three stateless nodes', nodes, store)
  const { requests, putBytes } = store.traffic
  const dollars = requests.put * prices.put + requests.list * prices.list + requests.get * prices.get
  const counts = Object.entries(requests).map(([kind, count]) => `${(count / gigabytes).toFixed(0)} ${kind}`)
  console.log(`  requests per GB: ${counts.join(', ')}; ${(dollars / gigabytes).toFixed(4)} dollars`)
  console.log(`  each byte was put ${(putBytes / gigabytes / 1e9).toFixed(2)} times (${putTimes(store)})`)
  await using dir = await tempDir()
  await using others = await Machines.start({ dir: dir.path, canBeCut: false })
  const replicated = await costOf('three replicated nodes', others, null)
  tellTable('diskless', columns.tidelog, stateless)
  tellTable('replicated', columns.tidelog, replicated)
  console.log(`CPU per MB, stateless / replicated: ${(stateless / replicated).toFixed(2)}`)
}

/** Each partition fills four segments, so that the uploads of sealed segments count. A first, smaller round warms up. */
async function costOf(name: string, nodes: Machines, store: SlowS3 | null): Promise<number> {
  const used = () => nodes.nodes.reduce((sum, { process }) => sum + cpuMs(process.pid), 0)
  const configs = { 'segment.bytes': Math.max(Math.floor((gigabytes * 1e9) / partitions / 4.2), 1 << 20) }
  const round = async (topic: string, bytes: number) => {
    await createTopic(nodes, topic, partitions, configs)
    store?.reset()
    const before = used()
    const recordsMax = Math.ceil(bytes / valueBytes)
    await using load = await JavaLoad.start({ brokers: nodes.address, topic, recordsMax, configs: tuned })
    const { megabytesPerSecond, errors } = await load.ask('wait')
    if (errors > 0) throw new Error(`the producer of ${topic} had ${errors} errors`)
    await settled(store)
    return { megabytesPerSecond, msPerMegabyte: (used() - before) / (bytes / 1e6), records: recordsMax }
  }
  await round('warm-up', gigabytes * 0.2e9)
  await deleteTopic(nodes, 'warm-up')
  const { megabytesPerSecond, msPerMegabyte, records } = await round('cost', gigabytes * 1e9)
  // Reading the records back is no part of their cost.
  const traffic = store?.traffic
  store?.reset()
  await using kcat = new Kcat(nodes.address, 'cost')
  await kcat.verify(records)
  if (store !== null && traffic !== undefined) store.traffic = traffic
  console.log(`${name}: ${megabytesPerSecond.toFixed(0)} MB/s, CPU ${msPerMegabyte.toFixed(1)} ms per MB`)
  return msPerMegabyte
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
await using dir = await tempDir()
await using server = await S3Server.start(join(dir.path, 's3'))
await using store = await SlowS3.before(server.endpoint)
const flags = ['--stateless', '--store', server.storeUrl().replace(server.endpoint, store.endpoint)]
const startMs = performance.now()
await using nodes = await Machines.start({ dir: dir.path, canBeCut: false, flags, env: s3Environment })
await createTopic(nodes, 'first', partitions)
await writeToAll(nodes, 'first')
console.log(`from empty directories and an empty store to a write in each partition: ${secondsSince(startMs)} s`)
for (const [name, part] of Object.entries({ latency, producers, cost, wipe })) {
  if (positionals.length === 0 || positionals.includes(name)) await part(nodes, store)
}
