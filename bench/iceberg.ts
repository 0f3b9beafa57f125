/**
 * What a topic's table costs, beside Iceberg's sink for Kafka Connect: CPU time for a record, memory, a producer's latency, and
 * 100 tables in 512 MiB.
 *
 *     node bench/iceberg.ts [cost] [latency] [many] [start] [--records 500000] [--against CHECKOUT]
 *
 * `cost` has each writer copy two topics of orders to a folder, one after the other, so the second finds its code compiled.
 * It runs once with Avro, and once with plain JSON.
 * CPU time includes the broker's, which the sink needs for its fetches. The sink's start is not counted. Memory is the peak of
 * the writer's process, plus what the broker grew by for tidelog's. `start` compares the start of a broker without tables with
 * that of another checkout. Run `npm run build` first.
 *
 * It needs Linux, Java and Maven, and for `many` the right to make a memory cgroup.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import avsc from 'avsc'
import { propertiesOf } from '../conformance/connect/distributed.ts'
import { classPath } from '../conformance/java/maven.ts'
import { infer } from '../src/cli/schema/inference.ts'
import { JsonSample } from '../src/cli/schema/json-sample.ts'
import { apis } from '../src/wire/api-keys.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { ask } from '../test/support/http.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { MemoryGroup } from '../test/support/memory-group.ts'
import { framed, registryAt } from '../test/support/registry.ts'
import { peakResidentBytes, residentBytes } from '../test/support/resident-memory.ts'
import { rowCountIn, tableFolder, tableProcessesOf } from '../test/support/table-folder.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { program, steadyPort, Tidelog } from '../test/support/tidelog.ts'
import { eventually } from '../test/support/waiting.ts'
import { median, printMachine } from './machine.ts'
import { cpuMs } from './process.ts'

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: { records: { type: 'string', default: '500000' }, against: { type: 'string' } },
})
const batchRecords = 1000
const records = Math.ceil(Number(options.records) / batchRecords) * batchRecords
const commitMs = 5000
const waitMsMax = 600_000
const mib = (bytes: number) => Math.round(bytes / 2 ** 20)

const recordOf = (name: string, types: Record<string, unknown>) => ({
  type: 'record',
  name,
  fields: Object.entries(types).map(([name, type]) => ({ name, type })),
})
const schema = JSON.stringify(
  recordOf('Order', {
    id: 'long',
    placed: { type: 'long', logicalType: 'timestamp-millis' },
    customer: 'string',
    email: 'string',
    street: 'string',
    city: 'string',
    coupon: ['null', 'string'],
    state: { type: 'enum', name: 'State', symbols: ['NEW', 'PAID', 'SENT'] },
    gift: 'boolean',
    total: 'double',
    items: { type: 'array', items: recordOf('Item', { sku: 'string', name: 'string', count: 'int', price: 'double' }) },
  }),
)
const type = avsc.Type.forSchema(JSON.parse(schema))

/** An order takes about 300 bytes in Avro. */
function orderOf(id: number): object {
  const random = hash('sha256', String(id), 'buffer')
  const hex = (at: number, length: number) => random.toString('hex', at, at + length)
  const items = Array.from({ length: 1 + (id % 5) }, (_, at) => ({
    sku: `SKU-${hex(at, 2)}`,
    name: `An article of the catalogue, number ${random[at]}`,
    count: 1 + (random[at]! % 4),
    price: random.readUInt16LE(at) / 100,
  }))
  const address = {
    email: `${hex(8, 5)}@example.com`,
    street: `${random[13]} Harbour Road`,
    city: `City ${random[14]}`,
  }
  const state = { coupon: id % 4 ? null : hex(15, 3), state: ['NEW', 'PAID', 'SENT'][id % 3], gift: id % 9 === 0 }
  const total = items.reduce((sum, { count, price }) => sum + count * price, 0)
  return { id, placed: 1.8e12 + id * 7, customer: hex(16, 16), ...address, ...state, total, items }
}

function inferredSchema(): string {
  const sample = new JsonSample()
  for (let id = 0; id < 100; id++) sample.add(Buffer.from(JSON.stringify(orderOf(id))))
  return infer(sample).text
}

const formats = {
  Avro: {
    registration: { schema },
    encode: (order: object, start: Buffer) => Buffer.concat([start, type.toBuffer(order)]),
    configs: {},
    converter: { 'value.converter': 'AvroConverter', 'value.converter.schema': schema },
  },
  'plain JSON': {
    registration: { schemaType: 'JSON', schema: inferredSchema() },
    encode: (order: object) => Buffer.from(JSON.stringify(order)),
    configs: { 'tidelog.table.value.subject': 'orders-value' },
    converter: {
      'value.converter': 'org.apache.kafka.connect.json.JsonConverter',
      'value.converter.schemas.enable': 'false',
    },
  },
}
type Format = keyof typeof formats

async function startSite(under: readonly string[] = [], format: Format = 'Avro') {
  const { registration, encode, configs } = formats[format]
  await using stack = new AsyncDisposableStack()
  const dir = stack.use(await tempDir()).path
  const store = join(dir, 'store')
  await mkdir(store)
  const flags = ['--store', store]
  const broker = stack.use(await Tidelog.start({ dataDir: join(dir, 'data'), httpPort: 0, flags, under }))
  const client = stack.use(await KafkaClient.connect(broker.port))
  const start = framed(await registryAt(`http://127.0.0.1:${broker.httpPort}`).add('orders-value', registration), '')
  const batchOf = (first: number, length = batchRecords) =>
    buildBatch(
      Array.from({ length }, (_, at) => ({
        key: Buffer.from(`order-${first + at}`),
        value: encode(orderOf(first + at), start),
        timestamp: Date.now(),
      })),
    )
  const owned = stack.move()
  return {
    dir,
    broker,
    client,
    batchOf,
    rows: (topic: string) => rowCountIn(tableFolder(store, topic)),
    /** Gives each topic the same records. */
    async fill(topics: readonly string[], count: number) {
      for (const topic of topics)
        await client.createTopic(topic, 3, { 'tidelog.table.commit.ms': commitMs, ...configs })
      for (let first = 0; first < count; first += batchRecords) {
        const batch = batchOf(first)
        for (const topic of topics)
          assert.equal((await client.produce(topic, (first / batchRecords) % 3, batch)).error, 'NONE')
      }
    },
    async turnOn(topic: string) {
      const configs = [{ name: 'tidelog.table', configOperation: 0, value: 'true' }]
      const resources = [{ resourceType: 2, resourceName: topic, configs }]
      const { responses } = await client.call(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
      assert.equal(responses[0]?.errorCode, 0, responses[0]?.errorMessage ?? '')
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  }
}

async function cost(): Promise<void> {
  for (const format of Object.keys(formats) as Format[]) await costOf(format)
}

async function costOf(format: Format): Promise<void> {
  const sink = (name: string) => join(import.meta.dirname, 'iceberg-sink', name)
  const cache = join(import.meta.dirname, '../conformance/.cache/bench/iceberg-sink')
  const libraries = await classPath(sink('pom.xml'), sink('src'), cache)
  await using site = await startSite([], format)
  const { broker, dir } = site
  const topics = ['first', 'second']
  await site.fill(topics, records)

  async function measure(writer: string, pids: () => number[], copy: (topic: string) => Promise<() => number>) {
    const used = () => pids().reduce((sum, pid) => sum + cpuMs(pid), cpuMs(broker.pid))
    const micros: string[] = []
    for (const topic of topics) {
      const before = used()
      const rows = await copy(topic)
      await eventually(waitMsMax, `the table of ${writer}`, () => rows() >= records, 200)
      micros.push((((used() - before) * 1000) / records).toFixed(1))
      assert.equal(rows(), records)
    }
    const peak = pids().reduce((sum, pid) => sum + peakResidentBytes(pid), 0)
    return `${writer}, ${format}: ${micros.join(', then ')} µs of CPU time for a record, ${mib(peak)} MiB`
  }

  const resident = residentBytes(broker.pid)
  let grown = 0
  const own = await measure(
    'tidelog',
    () => tableProcessesOf(broker.pid),
    async topic => {
      await site.turnOn(topic)
      return () => {
        grown = Math.max(grown, residentBytes(broker.pid) - resident)
        return site.rows(topic)
      }
    },
  )
  console.log(`${own} and ${mib(grown)} MiB more in the broker`)

  const port = await steadyPort()
  const worker = {
    'bootstrap.servers': broker.address,
    listeners: `http://127.0.0.1:${port}`,
    'plugin.discovery': 'service_load',
    'offset.storage.file.filename': join(dir, 'offsets'),
    'key.converter': 'org.apache.kafka.connect.storage.StringConverter',
    ...formats[format].converter,
  }
  await writeFile(join(dir, 'worker.properties'), propertiesOf(worker))
  await site.client.createTopic('control-iceberg')
  // The heap and the collector of Kafka's start script.
  const flags = ['-Xms256M', '-Xmx2G', '-XX:+UseG1GC', '-Dorg.slf4j.simpleLogger.defaultLogLevel=error']
  const main = ['org.apache.kafka.connect.cli.ConnectStandalone', join(dir, 'worker.properties')]
  const java = spawn('java', [...flags, `-Djava.io.tmpdir=${dir}`, '-cp', libraries, ...main], { stdio: 'inherit' })
  const ended = once(java, 'exit')
  try {
    const isUp = async () => (await ask(port, '/health').catch(() => null))?.status === 200
    await eventually(120_000, 'the start of Connect', isUp, 500)
    const copy = async (topic: string) => {
      // Deletes the first connector, so that its idle commits do not count as the second one's cost.
      if (topic !== topics[0]) await ask(port, `/connectors/${topics[0]}`, { method: 'DELETE' })
      const body = JSON.stringify({
        'connector.class': 'org.apache.iceberg.connect.IcebergSinkConnector',
        topics: topic,
        'iceberg.tables': `topics.${topic}`,
        'iceberg.tables.auto-create-enabled': true,
        'iceberg.catalog.type': 'hadoop',
        'iceberg.catalog.warehouse': join(dir, 'warehouse'),
        'iceberg.control.commit.interval-ms': commitMs,
      })
      const headers = { 'content-type': 'application/json' }
      const { status, text } = await ask(port, `/connectors/${topic}/config`, { method: 'PUT', headers, body })
      assert.equal(status, 201, text)
      return () => rowCountIn(join(dir, 'warehouse/topics', topic))
    }
    console.log(await measure("Iceberg's sink", () => [java.pid!], copy))
  } finally {
    java.kill('SIGKILL')
    await ended
  }
}

async function latency(): Promise<void> {
  await using site = await startSite()
  await site.fill(['orders'], records)
  await site.client.createTopic('single')
  const batch = site.batchOf(0, 1)
  async function medianMs(goesOn: (count: number) => boolean): Promise<string> {
    const times: number[] = []
    while (goesOn(times.length)) {
      const began = performance.now()
      await site.client.produce('single', 0, batch)
      times.push(performance.now() - began)
      await sleep(2)
    }
    return median(times).toFixed(2)
  }
  const alone = () => medianMs(count => count < 1000)
  await alone()
  const before = await alone()
  await site.turnOn('orders')
  const beside = await medianMs(count => count % 50 > 0 || site.rows('orders') < records)
  console.log(
    `a producer's median: ${before} ms before, ${beside} ms while a table catches up, ${await alone()} ms after`,
  )
}

async function many(): Promise<void> {
  await using group = MemoryGroup.make(512 << 20) ?? assert.fail('this user cannot make a memory cgroup')
  await using site = await startSite(group.under)
  const topics = Array.from({ length: 100 }, (_, at) => `orders${at}`)
  const count = Math.ceil(records / topics.length / batchRecords) * batchRecords
  await site.fill(topics, count)
  for (const topic of topics) await site.turnOn(topic)
  let peak = 0
  const isDone = () => {
    peak = Math.max(peak, group.anonymousBytes)
    return group.kills > 0 || topics.every(topic => site.rows(topic) === count)
  }
  await eventually(waitMsMax, 'all tables', isDone, 100)
  console.log(`100 tables of ${count} rows in 512 MiB: at most ${mib(peak)} MiB used, ${group.kills} processes killed`)
}

async function start(): Promise<void> {
  const programs = [program, ...(options.against ? [join(options.against, 'bin/tidelog')] : [])]
  const times = programs.map((): number[] => [])
  for (let round = 0; round < 9; round++) {
    for (const [at, program] of programs.entries()) {
      await using dir = await tempDir()
      const began = performance.now()
      await using _ = await Tidelog.start({ dataDir: dir.path, program })
      times[at]!.push(performance.now() - began)
    }
  }
  console.log(`a start without tables: ${times.map(each => `${median(each).toFixed(0)} ms`).join(', against ')}`)
}

printMachine()
for (const part of [cost, latency, many, start])
  if (positionals.length === 0 || positionals.includes(part.name)) await part()
