/** A queue with a job in each state: how a release leaves it, and what a later release must find in it. */
import assert from 'node:assert/strict'
import { type ConnectOptions, connect, type Job, type Queue } from '../../src/queue.ts'
import { ask } from '../support/http.ts'
import { eventually } from '../support/waiting.ts'

/** Longer than a recording or a test takes. */
export const delayMs = 3_600_000
const waitMs = 60_000
const settings = {
  partitions: 1,
  attempts: 3,
  backoffMs: 0,
  lockMs: delayMs,
  order: 'key',
  deadLetters: 'dlq.mail',
} as const

/** What became of the release's lock. From release 198ae79 on, a leader that stops gracefully hands its locks over. */
type Lock = 'lost' | 'kept' | 'either'

/** Call it before the broker has users. */
export async function leaveJobs(httpPort: number): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`)
  const mail = await connection.queue<string>('mail', settings)
  const next = async () => (await take(mail, 1))[0] as Job<string>
  const addAndTake = (value: string) => mail.add({ value }).then(next)

  await mail.add({ key: 'ada', value: 'locked' })
  // Without the client, which releases its locks when it is closed.
  const body = JSON.stringify({ topic: 'mail', max: 1, waitMs: 10_000 })
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body }
  assert.match((await ask(httpPort, '/api/v1/groups/mail/take', post)).text, /locked/)
  await mail.add({ key: 'ada', value: 'blocked' })
  await mail.add({ value: 'delayed' }, { delayMs })
  await (await addAndTake('accepted')).accept()
  await (await addAndTake('rejected')).reject()
  await (await addAndTake('released with a delay')).release({ delayMs })
  await mail.add({ value: 'out of attempts' })
  for (let attempt = 0; attempt < settings.attempts; attempt++) await (await next()).release()
  await (await addAndTake('released')).release()
  await mail.add({ value: 'ready' })
  await eventually(waitMs, 'the dead letters', async () => (await mail.info()).deadLettersWaiting === 0)
}

/** Acknowledges nothing, so it also holds while leaders move and locks are lost. `user` is for a broker that has users. */
export async function assertJobs(httpPort: number, user: ConnectOptions = {}, lock: Lock = 'lost'): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`, user)
  await lockJobs(await connection.queue<string>('mail'), lock)
}

/** Accepts all jobs that are due. For a standalone broker, where no lock is lost. */
export async function finishJobs(httpPort: number, lock: Lock): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`)
  const mail = await connection.queue<string>('mail')
  for (const job of await lockJobs(mail, lock)) await job.accept()
  if (lock === 'lost') assert.deepEqual(await accept(mail, 1), ['blocked: 1'])
  assert.deepEqual(await mail.retryDead(), { retried: 2, skipped: 0 })
  assert.deepEqual(await accept(mail, 2), ['rejected: 1', 'out of attempts: 1'])
}

/** After `finishJobs`, on a broker whose clock is past the delay and the end of the lock. */
export async function assertDelayedJobs(httpPort: number, lock: Lock): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`)
  const mail = await connection.queue<string>('mail')
  const due = [...(lock === 'kept' ? ['locked: 1'] : []), 'delayed: 1', 'released with a delay: 2']
  assert.deepEqual(await accept(mail, due.length), due)
  if (lock === 'kept') assert.deepEqual(await accept(mail, 1), ['blocked: 1'])
}

/** Takes every job that is due, and checks them and the counts of the others. */
async function lockJobs(mail: Queue<string>, lock: Lock): Promise<Job<string>[]> {
  const byOffset = new Map<number, Job<string>>()
  const { locked, delayed, blocked, dead, expired } = await eventually(waitMs, 'the delivery of all jobs', async () => {
    for (const job of await mail.take({ max: 100, waitMs: 1_000 })) byOffset.set(job.offset, job)
    const info = await mail.info()
    return info.ready === 0 && info
  })
  const jobs = [...byOffset.values()]
  const isKept = lock === 'either' ? !byOffset.has(0) : lock === 'kept'
  // The delivery of a job whose lock was lost does not count.
  assert.deepEqual(linesOf(jobs), [...(isKept ? [] : ['locked: 1']), 'released: 2', 'ready: 1'])
  assert.deepEqual(
    { locked, delayed, blocked, dead, expired },
    { locked: 3, delayed: 2, blocked: 1, dead: 2, expired: 0 },
  )
  return jobs
}

const linesOf = (jobs: readonly Job<string>[]) =>
  jobs.toSorted((a, b) => a.offset - b.offset).map(({ value, attempt }) => `${value}: ${attempt}`)

async function accept(mail: Queue<string>, count: number): Promise<string[]> {
  const jobs = await take(mail, count)
  await Promise.all(jobs.map(job => job.accept()))
  return linesOf(jobs)
}

/** At least `count` jobs. It asks for more, so that a job too many shows. */
async function take(mail: Queue<string>, count: number): Promise<Job<string>[]> {
  const jobs: Job<string>[] = []
  const hasAll = async () => jobs.push(...(await mail.take({ max: 100, waitMs: 1_000 }))) >= count
  await eventually(waitMs, `the delivery of ${count} jobs`, hasAll)
  return jobs
}
