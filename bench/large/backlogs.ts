/** Probes of what a broker holds for a long time: idle queues, delayed jobs and segments. */
import assert from 'node:assert/strict'
import { readdir } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { ropeOf } from '../../src/base/rope.ts'
import { connect } from '../../src/queue.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { eventually } from '../../test/support/waiting.ts'
import { brokerProbe } from './broker.ts'
import { stepMsMax } from './probe.ts'
import { assertNoErrors, call, inLanes, names, range, timeoutMs } from './requests.ts'

const idleMs = 10_000
const jobsPerAdd = 1_000
const dayMs = 86_400_000
const segmentsEach = 100
/** The time limit for rolling all segments. It is long, because each segment has two files to sync. */
const filesMsMax = 1_200_000

export const queues = brokerProbe({ counts: 'queues of ten partitions', size: 1_000 }, async function* (broker, size) {
  await using stack = new AsyncDisposableStack()
  const startWorker = async (name: string) =>
    (await stack.use(connect(broker.url)).queue(name, { partitions: 10 })).work(() => {})
  await inLanes(names('queue', size), 8, startWorker)
  await broker.settled()
  yield await broker.measure('ten idle seconds', size, () => sleep(idleMs))
})

export const delayed = brokerProbe({ counts: 'delayed jobs', size: 2_000_000 }, async function* (broker, size) {
  const withQueue = async (delayedJobs: number) => {
    await using connection = connect(broker.url)
    const queue = await connection.queue('reminders', { partitions: 1, timeoutMs: stepMsMax })
    const jobs = range(jobsPerAdd).map(value => ({ value }))
    const add = async () => {
      for (const _ of range(delayedJobs / jobsPerAdd)) await queue.add(jobs, { delayMs: dayMs })
      await queue.add({ value: 'due' })
    }
    const [[job]] = await Promise.all([queue.take({ waitMs: stepMsMax }), add()])
    assert.equal(job?.value, 'due')
    await job.accept()
  }
  yield await broker.measure('add, and run a due job', size, () => withQueue(size))
  yield await broker.measureStart(size)
  yield await broker.measure('run a due job', size, () => withQueue(0))
})

export const segments = brokerProbe(
  { counts: 'segments', size: 200_000, judgedSize: 20_000 },
  async function* (broker, size) {
    const client = await broker.connect()
    const records = ropeOf(buildBatch([{ value: 'x', timestampMs: Date.now() }]))
    const partitionData = range(size / segmentsEach).map(index => ({ index, records }))
    await client.createTopic('rolling', partitionData.length, { 'tidelog.segment.records': 1 })
    const hasSealFiles = async () => {
      const files = await readdir(broker.process.dataDir, { recursive: true }).catch(() => [])
      return files.filter(name => name.endsWith('.seal')).length >= size - partitionData.length
    }
    const roll = async () => {
      for (const _ of range(segmentsEach)) {
        const request = { acks: -1, timeoutMs, topicData: [{ name: 'rolling', partitionData }] }
        assertNoErrors(
          (await call(client, apis.produce, 9, request)).responses.flatMap(each => each.partitionResponses),
        )
      }
      await eventually(filesMsMax, 'the seal files', hasSealFiles, 2_000)
    }
    yield await broker.measure('roll, and write the files', size, roll, filesMsMax)
    yield await broker.measureStart(size)
  },
)
