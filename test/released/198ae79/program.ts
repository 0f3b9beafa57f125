/**
 * A program as it was written for release 198ae79: everything that the package added since release 001570d is used once, as
 * docs/queues.md and docs/embedding.md had it. It must compile and run against every later release, so it is never edited.
 */
import assert from 'node:assert/strict'
import { type Job, type Queue, startBroker } from '../../../src/index.ts'
import {
  type CancelOutcome,
  connect,
  type JobContent,
  type JobError,
  type ReleaseOptions,
  type Schedule,
  type Scheduled,
  type Timing,
} from '../../../src/queue.ts'
import { startCluster } from '../../../src/testing.ts'

const waitMs = 30_000
const dayMs = 86_400_000

export async function program(): Promise<void> {
  await using broker = await startBroker({ http: true })
  assert.deepEqual(await (await fetch(`${broker.schemaRegistry}/subjects`)).json(), [])
  await using connection = connect(`http://${broker.http}`, { upgrade: false })
  const limits = { idWindowMs: dayMs, retentionMs: 7 * dayMs, keepUnfinished: true, rateMax: 100, ratePerMs: 1_000 }
  await jobs(await connection.queue('mail', { partitions: 1, deadLetters: 'dlq.mail', ...limits }))
  await schedules(await broker.queue('reports', { partitions: 1 }))

  await using cluster = await startCluster({ oneAddress: true, http: true })
  assert.match(cluster.oneAddress ?? '', /^127\.0\.0\.1:\d+$/)
  assert.deepEqual(await (await fetch(`${cluster.schemaRegistry}/subjects`)).json(), [])
}

async function jobs(mail: Queue<string>): Promise<void> {
  const added = await mail.add({ id: 'welcome', value: 'first' })
  assert.deepEqual(await mail.add({ value: 'second' }, { id: 'welcome' }), added)
  const reminder = await mail.add({ value: 'reminder' }, { at: new Date(Date.now() + dayMs) })
  const outcome: CancelOutcome = await mail.cancel(reminder)
  assert.equal(outcome, 'cancelled')

  await mail.pause()
  const { isPaused, holdsLog } = await mail.info()
  assert.deepEqual([isPaused, typeof holdsLog], [true, 'boolean'])
  await mail.resume()

  const job = await next(mail)
  assert.deepEqual([job.id, job.value], ['welcome', 'first'])
  const release: ReleaseOptions = { delayMs: 1, error: new Error('the mail server is down') }
  await job.release(release)
  await (await next(mail)).reject(new Error('no such address'))
  let info = await mail.info()
  while (info.deadLettersWaiting > 0) info = await mail.info()
  const error: JobError | null = info.lastError
  assert.match(error?.text ?? '', /no such address/)
  assert.deepEqual(await mail.retryDead(added), { retried: 1, skipped: 0 })
  const retried = await new Promise<Job<string>>(resolve => mail.work(resolve, { timeoutMs: waitMs }))
  assert.equal(retried.value, 'first')
}

async function schedules(reports: Queue<string>): Promise<void> {
  const job: JobContent<string> = { key: 'all', value: 'report' }
  await reports.schedule('poll', { everyMs: 1_000 }, job)
  assert.equal((await next(reports)).headers['tidelog-schedule'], 'poll')
  assert.equal(await reports.unschedule('poll'), true)

  const timing: Timing = { cron: '0 9 1 JAN *', timeZone: 'Europe/Berlin' }
  const { nextMs }: Scheduled = await reports.schedule('yearly', timing, job)
  const [listed]: Schedule[] = await reports.schedules()
  assert.deepEqual([listed?.name, listed?.timeZone, listed?.nextMs], ['yearly', 'Europe/Berlin', nextMs])
}

async function next<T>(queue: Queue<T>): Promise<Job<T>> {
  const [job] = await queue.take({ max: 1, waitMs })
  assert.ok(job)
  return job
}
