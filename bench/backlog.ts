/**
 * A million waiting jobs with ids of 36 bytes and 20 priorities in one partition: the broker's heap and buffers above idle, and how long
 * an urgent job at the end takes to reach a worker, also after a restart. Each step says how much of the log it has read; a batch has about
 * 180 KB. The log cache has its smallest size: any traffic fills it, with or without a queue.
 *
 *     node bench/backlog.ts [--jobs 1000000]
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { printMachine } from './machine.ts'
import { insideEnv, Looks } from './table/look-inside.ts'

const { values } = parseArgs({ options: { jobs: { type: 'string', default: '1000000' } } })
const jobs = Number(values.jobs)
const perAdd = 1_000
const topic = 'jobs'
const idOf = (serial: number) => String(serial).padStart(36, '0')

printMachine()
await using folder = await tempDir()
let idleBytes = 0
for (const isRestart of [false, true]) {
  await using tidelog = await Tidelog.start({
    dataDir: folder.path,
    httpPort: 0,
    env: insideEnv,
    set: { 'tidelog.log.cache.bytes': 8 << 20 },
  })
  const looks = new Looks(tidelog)
  const post = async <T>(path: string, body: object): Promise<T> => {
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
    const response = await fetch(`http://127.0.0.1:${tidelog.httpPort}/api/v1/${path}`, request)
    // The leader is still reading the ids.
    if (response.status === 503 && path.endsWith('/job')) return response.text().then(() => post(path, body))
    if (!response.ok) assert.fail(await response.text())
    return (await response.json()) as T
  }
  const readBytes = async () => {
    const response = await fetch(`http://127.0.0.1:${tidelog.httpPort}/api/v1/node`)
    const { cache } = (await response.json()) as { cache: { hitBytes: number; missBytes: number } }
    return cache.hitBytes + cache.missBytes
  }
  const step = async (name: string, work: () => Promise<unknown>) => {
    const readBefore = await readBytes()
    const beganMs = performance.now()
    const { result: ms, inside } = await looks.during(() => work().then(() => performance.now() - beganMs))
    const bytes = inside.heapUsed + inside.external
    idleBytes ||= bytes
    const memory = `${Math.round((bytes - idleBytes) / 1e6)} MB above idle`
    const read = `${Math.round(((await readBytes()) - readBefore) / 1e3)} KB read`
    console.log(
      `${name}: ${Math.round(ms)} ms, ${read}, longest pause ${Math.round(inside.pauseMs)} ms, then ${memory}`,
    )
  }
  const overtake = async () => {
    await post(`topics/${topic}/records`, { records: [{ value: 'urgent', priority: 10 }] })
    type Taken = { records: [{ value: string; receipt: string }] }
    const [{ value, receipt }] = (await post<Taken>(`groups/${topic}/take`, { topic, waitMs: 30_000 })).records
    assert.equal(value, 'urgent')
    await post(`groups/${topic}/acknowledge`, { topic, acknowledgements: [{ receipt, type: 'accept' }] })
  }
  const find = async (serial: number) => {
    const { job } = await post<{ job: { offset: number } }>(`groups/${topic}/job`, { topic, id: idOf(serial) })
    assert.equal(job.offset, serial)
  }
  const fill = async () => {
    for (let first = 0; first < jobs; first += perAdd) {
      const jobAt = (i: number) => ({ value: 'x'.repeat(100), id: idOf(first + i), priority: (i % 20) - 10 })
      await post(`topics/${topic}/records`, { records: Array.from({ length: perAdd }, (_, i) => jobAt(i)) })
    }
  }
  await step(isRestart ? 'restarted' : 'idle', () => post(`groups/${topic}/setup`, { topic, partitions: 1 }))
  if (!isRestart) await step(`add ${jobs} jobs`, fill)
  await step('an urgent job behind unread ones', overtake)
  await step('the next urgent job', overtake)
  await step('the first lookup by id', () => find(jobs - 1))
  await step('the next lookup', () => find(jobs >> 1))
  if (isRestart) await step('cancel all', () => post(`groups/${topic}/clear`, { topic }))
}
