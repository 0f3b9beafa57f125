/** Priorities, results, a schedule that skips, and merged segments: how a release leaves them, and what a later one must find. */
import assert from 'node:assert/strict'
import { type ConnectOptions, connect } from '../../src/queue.ts'
import { ask } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import type { Machines } from '../support/machines.ts'
import { readCommitted } from '../support/read-committed.ts'
import { send } from '../support/stored.ts'
import { eventually } from '../support/waiting.ts'
import type { Contents } from './contents.ts'

const waitMs = 60_000
const dayMs = 86_400_000
/** Each with its `local.retention.ms`. */
export const mergedTopics = { 'merged-in-store': 1, 'merged-on-disks': -1 }
const mergedValues = ['one', 'two', 'three', 'four', 'five']

export const hasLevel14 = ({ topics }: Pick<Contents, 'topics'>) => 'renders' in topics

export async function leaveLevel14(httpPort: number): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`)
  const renders = await connection.queue<string>('renders', { partitions: 1, keepResultsMs: dayMs })
  const addAndTake = async (id: string) => {
    await renders.add({ id, value: id, priority: 10 })
    const [job] = await renders.take({ waitMs })
    assert.equal(job?.id, id)
    return job
  }
  await renders.add([
    { value: 'low', priority: -1 },
    { id: 'plain', value: 'replaced' },
    { value: 'high', priority: 1, attempts: 9 },
  ])
  await renders.add({ id: 'plain', value: 'plain', ifUnfinished: 'replace' })
  await (await addAndTake('done')).accept({ result: { pages: 3 } })
  await (await addAndTake('dead')).reject('no such font')
  // No test moves its clock as far as this tick.
  const cron = `0/5 0 1 ${((new Date().getUTCMonth() + 6) % 12) + 1} *`
  await renders.schedule('yearly', { cron, skipIfUnfinished: true }, { value: 'tick', priority: 2 })
}

/** Changes nothing. */
export async function assertLevel14(httpPort: number, user?: ConnectOptions): Promise<void> {
  await using connection = connect(`http://127.0.0.1:${httpPort}`, user)
  const renders = await connection.queue<string>('renders')
  assert.deepEqual(await renders.result('done', { waitMs }), { pages: 3 })
  await assert.rejects(renders.result('dead', { waitMs }), { code: 'JOB_FAILED', message: /no such font/ })
  assert.equal((await renders.get('plain'))?.value, 'plain')
  const [schedule] = await renders.schedules()
  assert.deepEqual([schedule?.skipWhileUnfinishedIn, schedule?.problem], ['renders', null])
}

/** Also finishes the waiting jobs, which come by priority. */
export async function continueLevel14(httpPort: number, user?: ConnectOptions): Promise<void> {
  await assertLevel14(httpPort, user)
  await using connection = connect(`http://127.0.0.1:${httpPort}`, user)
  const renders = await connection.queue<string>('renders')
  for (const expected of ['high: 9', 'plain: 5', 'low: 5']) {
    const [job] = await renders.take({ waitMs })
    assert.equal(`${job?.value}: ${job?.attempts}`, expected)
    await job?.accept()
  }
}

/** For a cluster with a short `tidelog.store.roll.ms`, and no users yet. Each record gets a segment, and three are merged. */
export async function leaveMergedSegments(cluster: Machines): Promise<void> {
  await using client = await KafkaClient.connect(cluster.node(1).port)
  for (const [topic, localMs] of Object.entries(mergedTopics)) {
    const retention = { 'retention.ms': -1, 'local.retention.ms': localMs }
    await client.createTopic(topic, 1, { 'remote.storage.enable': 'true', 'tidelog.segment.records': 3, ...retention })
    const whenSealed = (what: RegExp) =>
      eventually(waitMs, `${what} in ${topic}`, async () => {
        const { httpPort } = await cluster.leaderOf(topic, 0)
        const { partitions } = JSON.parse((await ask(httpPort, `/api/v1/topics/${topic}/segments`)).text)
        const segments: { end: number; sealReason: string | null }[] = partitions[0].segments
        return segments.some(({ end, sealReason }) => sealReason !== null && what.test(`${end} ${sealReason}`))
      })
    for (const [offset, value] of mergedValues.entries()) {
      await send(cluster.node(1), topic, [value])
      await whenSealed(new RegExp(`^${offset + 1} `))
    }
    await whenSealed(/merge/)
  }
}

export async function assertMergedSegments(cluster: Machines): Promise<void> {
  for (const topic of Object.keys(mergedTopics)) {
    await using leader = await KafkaClient.connect((await cluster.leaderOf(topic, 0)).port)
    assert.deepEqual(await readCommitted(leader, topic, 0), mergedValues)
  }
}
