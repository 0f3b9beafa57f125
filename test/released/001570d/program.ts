/**
 * A program as it was written for release 001570d: everything that the package added since release c701309 is used once, as
 * docs/queues.md and docs/embedding.md had it. It must compile and run against every later release, so it is never edited.
 */
import assert from 'node:assert/strict'
import { type Queue, startBroker } from '../../../src/index.ts'
import {
  type Added,
  type AddOptions,
  type Codec,
  type Connection,
  type ConnectOptions,
  connect,
  type ErrorCode,
  type ErrorListener,
  type Handler,
  type Job,
  type NewJob,
  type QueueInfo,
  type QueueOptions,
  type RawRecord,
  type RetriedJobs,
  type TakeOptions,
  TidelogError,
  type Worker,
  type WorkOptions,
} from '../../../src/queue.ts'
import { type AddBrokerOptions, startCluster } from '../../../src/testing.ts'

const waitMs = 30_000

/** `dir`: an empty folder. */
export async function program(dir: string): Promise<void> {
  await remoteQueue()
  await statelessBroker(dir)
  await changingCluster()
}

async function remoteQueue(): Promise<void> {
  await using broker = await startBroker({ http: true, console: 'off', users: { admin: 'open sesame' } })
  const credentials: ConnectOptions = { user: 'admin', password: 'open sesame' }
  await using connection: Connection = connect([`http://${broker.http}`], credentials)
  const codec: Codec<number> = { encode: String, decode: bytes => Number(String(bytes)) }
  const options: QueueOptions<number> = {
    group: 'senders',
    partitions: 1,
    attempts: 3,
    backoffMs: 1,
    backoffMsMax: 10,
    lockMs: 60_000,
    order: 'key',
    isolation: 'read_committed',
    deadLetters: 'dlq.mail',
    codec,
    timeoutMs: 60_000,
  }
  const mail: Queue<number> = await connection.queue('mail', options)
  assert.deepEqual([mail.topic, mail.group], ['mail', 'senders'])

  const first: NewJob<number> = { key: 'ada', value: 1, headers: { trace: '7f3a' } }
  const added: Added = await mail.add(first)
  assert.deepEqual(added, { partition: 0, offset: 0 })
  const job = await next(mail)
  const raw: RawRecord = job.raw
  assert.deepEqual([job.key, job.value, job.headers, job.attempt], ['ada', 1, { trace: '7f3a' }, 1])
  assert.equal(String(raw.value), '1')
  await job.renew()
  await job.release({ delayMs: 1 })
  await (await next(mail)).reject()
  let info: QueueInfo
  do info = await mail.info()
  while (info.deadLettersWaiting > 0)
  assert.deepEqual([info.ready, info.locked, info.dead, info.hasBegun], [0, 0, 1, true])
  const retried: RetriedJobs = await mail.retryDead()
  assert.deepEqual(retried, { retried: 1, skipped: 0 })
  await (await next(mail)).accept()

  const later: AddOptions = { delayMs: 1 }
  await mail.add([{ value: 2 }], later)
  const failures: unknown[] = []
  const onError: ErrorListener<number> = (error, failed) => failures.push([String(error), failed?.value])
  const handler: Handler<number> = ({ attempt }) => {
    if (attempt === 1) throw new Error('the mail server is down')
    void worker.stop({ timeoutMs: waitMs })
  }
  const work: WorkOptions<number> = { concurrency: 2, signal: AbortSignal.timeout(waitMs), onError }
  const worker: Worker = mail.work(handler, work)
  await worker.done
  assert.deepEqual(failures, [['Error: the mail server is down', 2]])

  await mail.close()
  const code: ErrorCode = 'CLOSED'
  await assert.rejects(mail.add(first), error => error instanceof TidelogError && error.code === code)
}

async function statelessBroker(journalStore: string): Promise<void> {
  await using broker = await startBroker({ stateless: true, journalStore })
  await (await broker.queue('mail', { codec: 'string' })).add({ value: 'before' })
  await broker.wipe()
  const job: Job<Uint8Array> = await next(await broker.queue('mail', { codec: 'bytes' }))
  assert.equal(Buffer.from(job.value).toString(), 'before')
  await job.accept()
}

async function changingCluster(): Promise<void> {
  await using cluster = await startCluster({
    stateless: true,
    racks: ['a', 'b', 'c'],
    console: 'read-only',
    http: true,
  })
  const mail = await cluster.queue<{ to: string }>('mail')
  await mail.add({ value: { to: 'ada' } })
  const fourth: AddBrokerOptions = { rack: 'a', configs: { 'num.partitions': 2 } }
  assert.equal(await cluster.add(fourth), 4)
  await cluster.remove(4)
  await cluster.wipe(await cluster.writerOf('mail', 0))
  const job = await next(mail)
  assert.deepEqual(job.value, { to: 'ada' })
  await job.accept()
}

async function next<T>(queue: Queue<T>): Promise<Job<T>> {
  const options: TakeOptions = { max: 1, waitMs, signal: AbortSignal.timeout(2 * waitMs) }
  const [job] = await queue.take(options)
  assert.ok(job)
  return job
}
