/**
 * A program as it was written for release bfb291b: everything that the package added since release 198ae79 is used once, as
 * docs/queues.md and docs/embedding.md had it. It must compile and run against every later release, so it is never edited.
 */
import assert from 'node:assert/strict'
import { type Queue, startBroker } from '../../../src/index.ts'
import type {
  AddedJob,
  IdleOptions,
  JobOptions,
  JobPage,
  JobState,
  JobStatus,
  JobSummary,
  JobsOptions,
  PromoteOutcome,
  ResultOptions,
} from '../../../src/queue.ts'
import { startCluster, type TestClock } from '../../../src/testing.ts'

const waitMs = 30_000
const dayMs = 86_400_000
const now = new Date('2030-01-01T12:00:00Z')

export async function program(): Promise<void> {
  await using broker = await startBroker({ now })
  const settings = { partitions: 1, keepResultsMs: dayMs, onError: () => {} }
  await waitingJobs(await broker.queue('mail', settings))
  await results(await broker.queue('renders', { ...settings, deadLetters: 'dlq.renders' }))
  await ticks(await broker.queue('reports', settings), broker.clock)

  await using cluster = await startCluster({ now: now.getTime() })
  await cluster.clock.advance(dayMs)
  assert.equal(new Date(cluster.clock.now()).toISOString().slice(0, 10), '2030-01-02')
}

async function waitingJobs(mail: Queue<string>): Promise<void> {
  const added: AddedJob = await mail.add({ id: 'digest', value: 'first', delayMs: dayMs })
  const skipped = await mail.add({ id: 'digest', value: 'second', ifUnfinished: 'skip' })
  assert.deepEqual([added.isStored, skipped.isStored], [true, false])
  await mail.add({ id: 'digest', value: 'third', delayMs: dayMs, ifUnfinished: 'replace' })
  const delayed: JobsOptions = { state: 'delayed', max: 10, after: null }
  const page: JobPage<string> = await mail.jobs(delayed)
  const listed: JobSummary<string> | undefined = page.jobs[0]
  assert.deepEqual([listed?.id, listed?.value], ['digest', 'third'])
  const outcome: PromoteOutcome = await mail.promote('digest')
  assert.equal(outcome, 'promoted')

  const urgent: JobOptions = { priority: 5, attempts: 1, backoffMs: 10 }
  await mail.add({ id: 'reset', value: 'urgent' }, urgent)
  const [job] = await mail.take({ waitMs })
  assert.deepEqual([job?.id, job?.attempts, job?.isLastAttempt], ['reset', 1, true])
  await job?.progress(50)
  const status: JobStatus<string> | null = await mail.get('reset')
  const state: JobState | undefined = status?.state
  assert.deepEqual([state, status?.progress], ['locked', 50])
  await job?.accept({ result: 'sent' })
  assert.equal((await mail.get('reset'))?.result, 'sent')
  assert.equal((await mail.info()).completed, 1)

  await mail.add({ id: 'reminder', value: 'later', delayMs: dayMs })
  assert.equal(await mail.cancelAll({ keepDelayed: true }), 1)
  assert.equal(await mail.cancel('reminder'), 'cancelled')
}

async function results(renders: Queue<string>): Promise<void> {
  const [completed, dead] = [Promise.withResolvers(), Promise.withResolvers()]
  const worker = renders.work(({ value }) => JSON.parse(value), {
    sharedSyncs: false,
    onCompleted: (_, result) => completed.resolve(result),
    onDead: job => dead.resolve(job.id),
  })
  worker.concurrency = 2
  await renders.add({ id: 'good', value: '3' })
  await renders.add({ id: 'bad', value: 'no JSON', attempts: 1 })
  const waiting: ResultOptions = { waitMs, signal: new AbortController().signal }
  assert.equal(await renders.result<number>('good', waiting), 3)
  await assert.rejects(renders.result('bad', waiting), { code: 'JOB_FAILED' })
  assert.deepEqual([await completed.promise, await dead.promise], [3, 'bad'])
  const idle: IdleOptions = { timeoutMs: waitMs }
  await renders.idle(idle)
  await worker.stop()
  let info = await renders.info()
  while (info.deadLettersWaiting > 0) info = await renders.info()
  assert.deepEqual(await renders.retryDead('bad'), { retried: 1, skipped: 0 })
}

async function ticks(reports: Queue<string>, clock: TestClock): Promise<void> {
  await reports.schedule('nightly', { cron: '0 3 * * *', skipIfUnfinished: true }, { value: 'report', priority: 1 })
  assert.equal((await reports.schedules())[0]?.skipWhileUnfinishedIn, 'reports')
  await clock.advance(2 * dayMs)
  assert.equal((await reports.info()).ready, 1)
}
