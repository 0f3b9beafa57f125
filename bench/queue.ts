/**
 * Jobs of 100 B through `tidelog/queue`, beside BullMQ on a Redis that syncs every write: jobs a second and CPU time per job, for adding and
 * for working.
 *
 *     node bench/queue.ts [tidelog] [bullmq] [--against DIR] [--rounds 3] [--warm 1] [--scale 1] [--single]
 *
 * `--against` adds the broker and client of another checkout. `--warm` rounds are not counted. `--scale` multiplies the numbers of jobs, and
 * `--single` runs only the steps with one job at a time. A last round counts the kernel's events, where `perf` may.
 * Needs Linux, `redis-server` on PATH or in REDIS_SERVER, and npm, which installs BullMQ into a cache.
 */
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { tempDir } from '../test/support/temp-dir.ts'
import { within } from '../test/support/waiting.ts'
import { startEvents } from './loads/meter.ts'
import { idleName } from './loads/turns.ts'
import { printMachine, watchIdle } from './machine.ts'
import { exactCpuMs } from './process.ts'
import { type JobQueue, type Payload, startBullMq, startTidelog } from './queue/contenders.ts'
import { columns, Figures } from './table/figures.ts'
import { jobRows, jobSteps as steps, tellTableAll } from './table/programs.ts'

const { values, positionals } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    scale: { type: 'string', default: '1' },
    warm: { type: 'string', default: '1' },
    against: { type: 'string' },
    single: { type: 'boolean' },
  },
  allowPositionals: true,
})

const jobBytes = 100
const bulkJobs = 1000
const singleJobs = Math.ceil(1500 * Number(values.scale))
/** For each of the two ways to add many. The 100 workers get the jobs of both. */
const manyJobs = Math.ceil(10 * Number(values.scale)) * bulkJobs
const stepMsMax = 120_000

/** For each job. */
interface Cost {
  readonly ms: number
  readonly serverMs: number
  readonly clientMs: number
  /** Of the machine's cores, during the step. */
  readonly idleShare: number
}

/** Every id has the same number of digits. */
const firstId = 100_000_000
const text = 'x'.repeat(jobBytes - JSON.stringify({ id: firstId, text: '' }).length)
let nextId = firstId
const payload = (): Payload => ({ id: nextId++, text })

async function round(queue: JobQueue, figures: Figures): Promise<void> {
  const note = (step: string, { ms, serverMs, clientMs, idleShare }: Cost) => {
    figures.note(jobRows(step).rate, queue.column, 1000 / ms)
    figures.note(jobRows(step).cpu, queue.column, (serverMs + clientMs) * 1000)
    figures.note(`${step}: the server's µs per job`, queue.column, serverMs * 1000)
    figures.note(`${step}: ${idleName}`, queue.column, idleShare * 100)
  }
  const add = () => queue.add(payload())
  const addBulk = () => queue.addBulk(Array.from({ length: bulkJobs }, payload))
  note(steps.addOne, await costOf(queue, singleJobs, () => repeat(singleJobs, 1, add)))
  note(steps.workOne, await work(queue, singleJobs, 1))
  await repeat(singleJobs, 1, add)
  note(steps.workUnshared, await work(queue, singleJobs, 1, true))
  if (values.single) return
  note(steps.addMany, await costOf(queue, manyJobs, () => repeat(manyJobs, 100, add)))
  note(steps.addBulk, await costOf(queue, manyJobs, () => repeat(manyJobs / bulkJobs, 1, addBulk)))
  note(steps.workMany, await work(queue, 2 * manyJobs, 100))
}

/** Counting slows the processes down, so it has a round of its own. */
async function countEvents(queue: JobQueue, figures: Figures): Promise<void> {
  const runs = {
    [steps.addOne]: () => repeat(singleJobs, 1, () => queue.add(payload())),
    [steps.workOne]: () => work(queue, singleJobs, 1),
  }
  for (const [step, run] of Object.entries(runs)) {
    const stop = await startEvents([queue.pid, process.pid])
    await run()
    for (const [event, count] of await stop()) figures.note(`${step}: ${event}`, queue.column, count / singleJobs)
  }
}

/** Works off the last `count` jobs, and checks that each came once and that none is left. */
async function work(queue: JobQueue, count: number, concurrency: number, syncsEach = false): Promise<Cost> {
  const deliveries = new Uint8Array(count)
  await using worker = await queue.worker(concurrency, ({ id }) => void deliveries[nextId - 1 - id]!++, syncsEach)
  const cost = await costOf(queue, count, () => worker.run(count))
  if (deliveries.some(times => times !== 1)) throw new Error(`${queue.column} did not deliver each job once`)
  const left = await queue.unfinished()
  if (left > 0) throw new Error(`${queue.column} has ${left} jobs left`)
  return cost
}

async function repeat(count: number, atOnce: number, call: () => Promise<unknown>): Promise<void> {
  let left = count
  const loop = async () => {
    while (left-- > 0) await call()
  }
  await Promise.all(Array.from({ length: atOnce }, loop))
}

async function costOf({ pid, column }: JobQueue, jobs: number, run: () => Promise<void>): Promise<Cost> {
  const idleSince = watchIdle()
  const serverMs = exactCpuMs(pid)
  const client = process.cpuUsage()
  const startMs = performance.now()
  await within(stepMsMax, `${jobs} jobs of ${column}`, run())
  const ms = performance.now() - startMs
  const { user, system } = process.cpuUsage(client)
  return {
    ms: ms / jobs,
    serverMs: (exactCpuMs(pid) - serverMs) / jobs,
    clientMs: (user + system) / 1000 / jobs,
    idleShare: idleSince(),
  }
}

printMachine()
await using dir = await tempDir()
await using stack = new AsyncDisposableStack()
const queues: JobQueue[] = []
for (const [name, start] of Object.entries({ tidelog: startTidelog, bullmq: startBullMq })) {
  const queue = positionals.length > 0 && !positionals.includes(name) ? null : await start(join(dir.path, name))
  if (queue !== null) queues.push(stack.use(queue))
}
if (values.against !== undefined)
  queues.push(stack.use(await startTidelog(join(dir.path, 'against'), resolve(values.against))))
const figures = new Figures()
const events = new Figures()
for (let i = -Number(values.warm); i < Number(values.rounds); i++) {
  for (const queue of queues) await round(queue, i < 0 ? new Figures() : figures)
}
for (const queue of queues) await countEvents(queue, events)
console.log(`\n${figures}\n`)
for (const other of [columns.bullMq, columns.against]) figures.printRatios(/jobs\/s|: CPU/, columns.tidelog, other)
console.log(`\nFor each job, in the server and the client together:\n\n${events}`)
tellTableAll(figures)
