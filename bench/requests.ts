/**
 * What one request costs the broker when requests come one at a time: syncs, promises and allocated KB, which depend little on the machine.
 * Then the CPU time of a Produce request at 2,000 a second, in turns with a minimal server that also syncs. The commit interval is off.
 *
 *     node bench/requests.ts [--only NAME…] [--against DIR] [--count 2000] [--rounds 7]
 *
 * The names are work, workUnshared, add, produce, fetch and cpu. `--against` adds the broker and queue client of another checkout. `--count` requests are
 * counted, after twice as many that warm up. Needs Linux, and for cpu a C compiler.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { root } from '../test/support/source.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import type { Tidelog } from '../test/support/tidelog.ts'
import { type Checkout, createTopic, type Deployment, deployTidelog } from './loads/deployments.ts'
import { heapCounts, promiseCount } from './loads/meter.ts'
import { median, printMachine } from './machine.ts'
import { buildPaced, writtenFile } from './pace.ts'
import { cpuMs } from './process.ts'
import { kinds, type Requests, valueBytes } from './requests/kinds.ts'
import { type Column, columns, Figures } from './table/figures.ts'

const { values, positionals } = parseArgs({
  options: {
    only: { type: 'string', multiple: true, default: [] },
    against: { type: 'string' },
    count: { type: 'string', default: '2000' },
    rounds: { type: 'string', default: '7' },
  },
  allowPositionals: true,
})

const count = Number(values.count)
const promisedCount = Math.ceil(count / 5)
/** The broker keeps its page of metrics for two seconds. */
const metricsKeptMs = 2_050
const pace = { rate: 2_000, seconds: 3 }
const warmUpRounds = 4
const pacedTopic = 'paced'

const names = [...Object.keys(kinds), 'cpu']
const only = [...values.only, ...positionals]
const unknown = only.find(name => !names.includes(name))
if (unknown !== undefined) throw new Error(`${unknown} is none of ${names.join(', ')}`)
const wanted = new Set(only.length === 0 ? names : only)
if ([...wanted].some(name => kinds[name]?.hasProduce)) wanted.add('produce')

const checkouts: Checkout[] = [{ column: columns.tidelog, dir: root }]
if (values.against !== undefined) checkouts.push({ column: columns.against, dir: resolve(values.against) })

printMachine()
const figures = new Figures()
let scrapedMs = -metricsKeptMs
for (const checkout of checkouts) await countRequests(checkout)
if (wanted.has('cpu')) await timeProduce()
console.log(`\n${figures}\n`)
for (const other of [columns.minimal, columns.against]) figures.printRatios(/a second/, columns.tidelog, other)

function deploy(checkout: Checkout): Promise<Deployment> {
  return deployTidelog({ ...checkout, httpPort: 0, set: { 'tidelog.commit.interval.ms': '0' } }, 1)
}

async function countRequests(checkout: Checkout): Promise<void> {
  const chosen = Object.entries(kinds).filter(([name]) => wanted.has(name))
  if (chosen.length === 0) return
  await using stack = new AsyncDisposableStack()
  const deployment = stack.use(await deploy(checkout))
  const tidelog = deployment.tidelogs[0] as Tidelog
  const opened = new Map<string, Requests>()
  const counts = new Map<string, Record<string, number>>()
  for (const [name, kind] of chosen) {
    const requests = await kind.open({ tidelog, dir: checkout.dir, name, stack })
    opened.set(name, requests)
    await requests.prepare?.(3 * count)
    await requests.run(2 * count)
    counts.set(name, await countSyncsAndBytes(deployment, requests))
  }
  // Promises come last, because counting them changes the process.
  for (const [name, requests] of opened) {
    await requests.prepare?.(promisedCount)
    const before = await promiseCount(deployment)
    await requests.run(promisedCount)
    counts.get(name)!['promises'] = ((await promiseCount(deployment)) - before) / promisedCount
  }
  for (const [name, { title, hasProduce }] of chosen) {
    for (const [what, value] of Object.entries(counts.get(name)!)) {
      const ofProduce = hasProduce ? counts.get('produce')![what]! : 0
      figures.note(`${title}: ${what}`, checkout.column, Math.max(value - ofProduce, 0))
    }
  }
}

async function countSyncsAndBytes(deployment: Deployment, requests: Requests): Promise<Record<string, number>> {
  const syncs = await syncCount(deployment)
  const before = await heapCounts(deployment)
  await requests.run(count)
  const after = await heapCounts(deployment)
  const syncsAfter = await syncCount(deployment)
  const bytes = after.bytes - before.bytes
  return { syncs: (syncsAfter - syncs) / count, 'KB allocated': bytes / 1000 / count }
}

async function syncCount({ tidelogs }: Deployment): Promise<number> {
  await sleep(Math.max(scrapedMs + metricsKeptMs - performance.now(), 0))
  const page = await (await fetch(`http://127.0.0.1:${tidelogs[0]?.httpPort}/metrics`)).text()
  scrapedMs = performance.now()
  return Number(/^tidelog_journal_sync_seconds_count\S* (\d+)$/m.exec(page)?.[1])
}

interface Server {
  readonly column: Column
  readonly pid: number
  readonly port: number
}

async function timeProduce(): Promise<void> {
  await using paced = await buildPaced()
  if (paced === null) return
  await using stack = new AsyncDisposableStack()
  const brokers: Server[] = []
  for (const checkout of checkouts) {
    const deployment = stack.use(await deploy(checkout))
    await createTopic(deployment, pacedTopic, 1)
    const { pid, port } = deployment.tidelogs[0] as Tidelog
    brokers.push({ column: checkout.column, pid, port })
  }
  const servers = [...brokers, await startMinimalServer(stack)]
  const rounds = Number(values.rounds)
  const row = `a Produce at ${pace.rate.toLocaleString('en')} a second`
  for (let round = -warmUpRounds; round < rounds; round++) {
    for (const { column, pid, port } of round % 2 === 0 ? servers : servers.toReversed()) {
      const before = cpuMs(pid)
      const samples = await paced.produce(pace, port, pacedTopic, valueBytes)
      if (round < 0) continue
      figures.note(`${row}: CPU µs`, column, ((cpuMs(pid) - before) * 1000) / samples.length)
      figures.note(`${row}: median ms`, column, median(samples.map(({ tookMs }) => tookMs)))
    }
  }
  // The paced client does not look into the responses.
  for (const { column, port } of brokers) {
    await using client = await KafkaClient.connect(port)
    const missing = (warmUpRounds + rounds) * pace.rate * pace.seconds - (await client.latest(pacedTopic, 0))
    if (missing !== 0) throw new Error(`${column} lacks ${missing} records`)
  }
}

async function startMinimalServer(stack: AsyncDisposableStack): Promise<Server> {
  const file = await writtenFile(stack.use(await tempDir()).path)
  const program = join(import.meta.dirname, 'requests', 'minimal-server.ts')
  const child = spawn(process.execPath, [program, file, pacedTopic], { stdio: ['ignore', 'pipe', 'inherit'] })
  stack.defer(() => void child.kill())
  const [line] = await once(child.stdout, 'data')
  return { column: columns.minimal, pid: child.pid as number, port: Number(line) }
}
