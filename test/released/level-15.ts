/** A job history, named jobs, generated ids, a superseded job and a discarded one: how a release leaves them, and what a later one must find. */
import assert from 'node:assert/strict'
import { type ConnectOptions, connect } from '../../src/queue.ts'
import { eventually } from '../support/waiting.ts'
import type { Contents } from './contents.ts'

const waitMs = 60_000
const dayMs = 86_400_000

export const hasLevel15 = ({ topics }: Pick<Contents, 'topics'>) => 'exports' in topics

export async function leaveLevel15(httpPort: number): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`)
  const settings = { partitions: 1, keepResultsMs: dayMs, keepHistory: true, deadLetters: 'dlq.exports' }
  const exports = await connection.queue<string>('exports', settings)
  const addAndTake = async (value: string, options: Parameters<typeof exports.add>[1] = {}) => {
    await exports.add({ name: 'csv', value, ...options })
    const [job] = await exports.take({ waitMs })
    assert.equal(job?.value, value)
    return job
  }
  await (await addAndTake('without an id')).accept({ result: { rows: 1 } })
  await (await addAndTake('generated', { generateId: true })).accept({ result: { rows: 2 } })
  for (const id of ['discarded', 'dead']) await (await addAndTake(id, { id })).reject('no such table')
  await eventually(waitMs, 'dead letters', async () => (await exports.jobs({ state: 'dead' })).jobs.length === 2)
  assert.equal(await exports.discardDead('discarded'), 1)
  const superseded = await addAndTake('superseded', { id: 'report' })
  await exports.add({ id: 'report', name: 'pdf', value: 'newer', ifUnfinished: 'supersede' })
  await superseded.release()
  await assertLevel15(httpPort)
}

/** Changes nothing. */
export async function assertLevel15(httpPort: number, user?: ConnectOptions): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`, user)
  const exports = await connection.queue<string>('exports')
  const { jobs } = await exports.history({ name: 'csv' })
  assert.deepEqual(
    jobs.map(({ value, state, result, lastError }) => [value, state, result ?? lastError]),
    [
      ['dead', 'dead', 'no such table'],
      ['discarded', 'dead', 'no such table'],
      ['generated', 'completed', { rows: 2 }],
      ['without an id', 'completed', { rows: 1 }],
    ],
  )
  assert.deepEqual(await exports.result(jobs[2]?.id ?? '', { waitMs }), { rows: 2 })
  const dead = await exports.jobs({ state: 'dead' })
  assert.deepEqual(
    dead.jobs.map(({ id }) => id),
    ['dead'],
  )
  assert.equal((await exports.get('report'))?.value, 'newer')
}

/** Also finishes the waiting job, which enters the history. The superseded job must not run before it. */
export async function continueLevel15(httpPort: number, user?: ConnectOptions): Promise<void> {
  await assertLevel15(httpPort, user)
  await using connection = connect(`http://127.0.0.1:${httpPort}`, user)
  const exports = await connection.queue<string>('exports')
  const [job] = await exports.take({ waitMs })
  assert.deepEqual([job?.name, job?.value], ['pdf', 'newer'])
  await job?.accept()
  assert.equal((await exports.history({ name: 'pdf' })).jobs[0]?.id, 'report')
}
