/** The job queues that `queue.ts` compares. Each has its server in a process of its own, and its client in this one. */
import { execFileSync } from 'node:child_process'
import { type EventEmitter, once } from 'node:events'
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { root } from '../../test/support/source.ts'
import { Tidelog } from '../../test/support/tidelog.ts'
import { startRedis } from '../systems/publishers.ts'
import { type Column, columns } from '../table/figures.ts'

export interface Payload {
  readonly id: number
  readonly text: string
}

export interface JobQueue extends AsyncDisposable {
  readonly column: Column
  /** Of the server. */
  readonly pid: number
  add(payload: Payload): Promise<unknown>
  addBulk(payloads: readonly Payload[]): Promise<unknown>
  /** A worker that is connected, and has not begun. Redis syncs each job of a lone worker, whatever `syncsEach` is. */
  worker(concurrency: number, handle: (payload: Payload) => void, syncsEach: boolean): Promise<JobWorker>
  /** How many jobs the server still has, in any state but finished. */
  unfinished(): Promise<number>
}

export interface JobWorker extends AsyncDisposable {
  /** Resolves when the server has confirmed so many jobs as finished. */
  run(count: number): Promise<void>
}

const name = 'jobs'
const packages = { bullmq: '6.9.0', ioredis: '6.2.0' }

/** `checkout` has another version of the broker and the client. */
export async function startTidelog(folder: string, checkout?: string): Promise<JobQueue> {
  const program = join(checkout ?? root, 'bin', 'tidelog')
  const client = pathToFileURL(join(checkout ?? root, 'src', 'queue.ts'))
  const { connect }: typeof import('../../src/queue.ts') = await import(client.href)
  const stack = new AsyncDisposableStack()
  const tidelog = stack.use(await Tidelog.start({ dataDir: folder, httpPort: 0, program }))
  const queue = await stack.use(connect(`http://127.0.0.1:${tidelog.httpPort}`)).queue<Payload>(name)
  return {
    column: checkout === undefined ? columns.tidelog : columns.against,
    pid: tidelog.pid,
    add: value => queue.add({ value }),
    addBulk: values => queue.add(values.map(value => ({ value }))),
    worker: async (concurrency, handle, syncsEach) => ({
      run(count) {
        let handled = 0
        const worker = queue.work(
          async ({ value }) => {
            handle(value)
            if (++handled === count) void worker.stop()
          },
          { concurrency, ...(syncsEach && { sharedSyncs: false }) },
        )
        return worker.done
      },
      [Symbol.asyncDispose]: async () => {},
    }),
    async unfinished() {
      const { ready, locked, delayed, blocked, dead } = await queue.info()
      return ready + locked + delayed + blocked + dead
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  }
}

/** What is used of BullMQ, whose types the project does not have. */
interface BullMq {
  readonly Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, data: Payload): Promise<unknown>
    addBulk(jobs: readonly { name: string; data: Payload }[]): Promise<unknown>
    getJobCounts(): Promise<Record<string, number>>
    close(): Promise<void>
  }
  readonly Worker: new (
    name: string,
    handle: (job: { data: Payload }) => Promise<void>,
    options: object,
  ) => EventEmitter & { waitUntilReady(): Promise<unknown>; run(): Promise<void>; close(): Promise<void> }
}

/** Null, after a message, if Redis is not installed. */
export async function startBullMq(folder: string): Promise<JobQueue | null> {
  const redis = await startRedis(folder)
  if (redis === null) return null
  const { Queue, Worker } = installedBullMq()
  console.log(`BullMQ ${packages.bullmq}, ioredis ${packages.ioredis}`)
  const connection = { host: '127.0.0.1', port: redis.port }
  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } })
  return {
    column: columns.bullMq,
    pid: redis.pid,
    add: data => queue.add('job', data),
    addBulk: all => queue.addBulk(all.map(data => ({ name: 'job', data }))),
    async worker(concurrency, handle) {
      const worker = new Worker(name, async ({ data }) => handle(data), { connection, concurrency, autorun: false })
      await worker.waitUntilReady()
      return {
        async run(count) {
          let completed = 0
          worker.on('completed', () => ++completed === count && worker.emit('all'))
          await Promise.race([once(worker, 'all'), worker.run()])
        },
        [Symbol.asyncDispose]: () => worker.close(),
      }
    },
    unfinished: async () => Object.values(await queue.getJobCounts()).reduce((sum, count) => sum + count, 0),
    async [Symbol.asyncDispose]() {
      await queue.close()
      await redis[Symbol.asyncDispose]()
    },
  }
}

/** BullMQ is no dependency of the project. The first call installs it into the cache. */
function installedBullMq(): BullMq {
  const folder = join(root, 'conformance', '.cache', 'bench', Object.entries(packages).flat().join('-'))
  if (!existsSync(folder)) {
    const fresh = `${folder}.${process.pid}`
    mkdirSync(fresh, { recursive: true })
    writeFileSync(join(fresh, 'package.json'), JSON.stringify({ private: true, dependencies: packages }))
    const quiet = ['--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']
    execFileSync('npm', ['install', '--prefix', fresh, ...quiet], { stdio: ['ignore', 'ignore', 'inherit'] })
    renameSync(fresh, folder)
  }
  return createRequire(join(folder, 'package.json'))('bullmq')
}
