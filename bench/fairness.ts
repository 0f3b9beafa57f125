/**
 * Measures queues with `keyConcurrency`, in one partition.
 *
 * `backlog` measures how long a job takes to start behind a million jobs of another key, and the queue memory that each
 * waiting job takes. It also runs with order per key, and with a key for each job.
 *
 * `rate` measures the throughput of 100 concurrent jobs from 10,000 busy keys, without and with a limit. The keys' jobs
 * are added in turn, or with `--by-key` one key after the other.
 *
 *     node bench/fairness.ts [backlog] [rate] [--jobs 1000000] [--rounds 3] [--by-key]
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { connect, type QueueOptions } from '../src/queue.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { printMachine } from './machine.ts'
import { exactCpuMs } from './process.ts'
import { insideEnv, Looks } from './table/look-inside.ts'

const { values, positionals } = parseArgs({
  options: {
    jobs: { type: 'string', default: '1000000' },
    rounds: { type: 'string', default: '3' },
    'by-key': { type: 'boolean' },
  },
  allowPositionals: true,
})
const perAdd = 1_000
const busyKeys = 10_000
const jobsPerKey = 10
const value = 'x'.repeat(100)
const wants = (part: string) => positionals.length === 0 || positionals.includes(part)

printMachine()
await using folder = await tempDir()
const set = { 'tidelog.log.cache.bytes': 8 << 20 }
await using tidelog = await Tidelog.start({ dataDir: folder.path, httpPort: 0, env: insideEnv, set })
const url = `http://127.0.0.1:${tidelog.httpPort}`
await using client = connect(url)
const looks = new Looks(tidelog)
let queues = 0

if (wants('backlog')) {
  await backlog({ keyConcurrency: 5 }, 'one key', () => 'big')
  await backlog({ order: 'key' }, 'one key', () => 'big')
  await backlog({ keyConcurrency: 5 }, 'a key for each job', String)
}
// The first round warms the broker up.
for (let round = 0; wants('rate') && round <= Number(values.rounds); round++) {
  const plain = await rate({})
  const limited = await rate({ keyConcurrency: 5 })
  const text = ({ perSecond, cpuUs }: typeof plain) =>
    `${Math.round(perSecond)} jobs/s, ${cpuUs.toFixed(1)} µs of broker CPU each`
  const ratio = (limited.perSecond / plain.perSecond).toFixed(2)
  if (round > 0) console.log(`no limit: ${text(plain)}; keyConcurrency 5: ${text(limited)}; ratio ${ratio}`)
}

async function filled(options: QueueOptions<string>, count: number, keyOf: (serial: number) => string) {
  const queue = await client.queue<string>(`jobs-${queues++}`, { partitions: 1, lockMs: 60_000, ...options })
  for (let first = 0; first < count; first += perAdd)
    await queue.add(Array.from({ length: perAdd }, (_, i) => ({ key: keyOf(first + i), value })))
  return queue
}

async function backlog(options: QueueOptions<string>, keys: string, keyOf: (serial: number) => string) {
  const jobs = Number(values.jobs)
  const before = await countedBytes()
  const queue = await filled(options, jobs, keyOf)
  const name = `${JSON.stringify(options)}, ${keys}`
  const { result: readMs, inside } = await looks.during(async () => {
    const beganMs = performance.now()
    await queue.add({ key: 'first', value })
    // One take waits for the leader to read the backlog: the first with `keyConcurrency`, the second with `order`.
    for (let i = 0; i < 2; i++) await queue.take({ max: 10, waitMs: i === 0 || 'order' in options ? 30_000 : 0 })
    return performance.now() - beganMs
  })
  const bytes = `${(((await countedBytes()) - before) / jobs).toFixed(1)} B a job`
  console.log(`${name}: read in ${Math.round(readMs)} ms, longest pause ${Math.round(inside.pauseMs)} ms, ${bytes}`)
  if (keyOf(0) !== keyOf(1)) return
  const beganMs = performance.now()
  await queue.add({ key: 'small', value })
  const [job] = await queue.take({ waitMs: 30_000 })
  assert.equal(job?.key, 'small')
  console.log(`${name}: another key's job is added and starts in ${Math.round(performance.now() - beganMs)} ms`)
}

async function countedBytes(): Promise<number> {
  // The broker serves the same metrics for up to two seconds.
  await sleep(2_100)
  const metrics = await (await fetch(`${url}/metrics`)).text()
  return Number(/^tidelog_queue_memory_bytes\b\S* (\S+)/m.exec(metrics)?.[1] ?? 0)
}

async function rate(options: QueueOptions<string>) {
  const count = busyKeys * jobsPerKey
  const queue = await filled(options, count, at =>
    String(values['by-key'] ? Math.floor(at / jobsPerKey) : at % busyKeys),
  )
  const beganMs = performance.now()
  const cpuMs = exactCpuMs(tidelog.pid)
  let handled = 0
  const worker = queue.work(() => void (++handled === count && worker.stop()), { concurrency: 100 })
  await worker.done
  const perSecond = (count * 1000) / (performance.now() - beganMs)
  return { perSecond, cpuUs: ((exactCpuMs(tidelog.pid) - cpuMs) * 1000) / count }
}
