/** Segments that end, and topics that go, while large runs are on their way to the segment file. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../base/prng.ts'
import { ropeOf } from '../base/rope.ts'
import { inlineCompute } from '../broker/testing/inline-compute.ts'
import { brokerConfigs, topicSettings } from '../config/configs.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { buildBatch } from '../wire/build-batch.ts'
import { readBatchHeader } from '../wire/record-batch.ts'
import { Engine } from './engine.ts'
import { nodeLogSettings } from './settings.ts'

const mib = 1 << 20
const value = 'x'.repeat(mib)

/** A disk that keeps what is written to segment files waiting for as long as a test wants. */
class HeldFiles {
  isHeld = false
  readonly disk = new MemoryDisk({
    schedule: ({ path, kind }, _stallMs, task) => {
      if (this.isHeld && path.endsWith('.log') && /write|sync/i.test(kind)) this.#held.push(task)
      else setImmediate(task)
    },
  })
  readonly #held: (() => void)[] = []

  get areWaiting(): boolean {
    return this.#held.length > 0
  }

  release(): void {
    this.isHeld = false
    for (const task of this.#held.splice(0)) setImmediate(task)
  }
}

async function start(files: HeldFiles) {
  const clock = new ManualClock()
  const defaults = brokerConfigs()
  const engine = await Engine.open(
    { disk: files.disk, clock, random: new Prng(1), compute: inlineCompute },
    {
      log: nodeLogSettings({ journalBytes: 128 * mib, cacheBytes: 64 * mib, openFilesMax: 100, acceptDataLoss: false }),
      retentionCheckMs: 60_000,
      producerIdExpirationMs: 86_400_000,
      topicSettings: given => topicSettings(defaults, given),
    },
    { report: () => {}, fail: error => assert.fail(error) },
  )
  const makeTopic = async (name: string) => {
    const configs = new Map([['segment.bytes', String(13.5 * mib)]])
    const created = await engine.createTopic({ name, partitions: 1, replicationFactor: 1, configs })
    assert.ok(created.error === 'NONE')
    const partition = created.topic.partitions[0]!
    const ends: string[] = []
    /** Large batches, all at once. */
    const send = (count: number) => {
      for (let i = 0; i < count; i++) {
        const bytes = buildBatch([{ value, timestampMs: clock.nowMs() }])
        const batch = { header: readBatchHeader(bytes), bytes: ropeOf(bytes) }
        void partition.append(batch, -1).then(({ error }) => ends.push(error))
      }
    }
    return { partition, ends, send, id: created.topic.id }
  }
  /** Lets things happen until `isSo`, and some more where time matters. */
  const until = async (isSo: () => boolean, what: string) => {
    for (let i = 0; !isSo(); i++) {
      assert.ok(i < 2000, what)
      await clock.run(5)
    }
  }
  return { engine, clock, makeTopic, until }
}

test('a full segment is sealed only after its writes that bypass the journal have finished', async () => {
  const files = new HeldFiles()
  const { engine, clock, makeTopic, until } = await start(files)
  const { partition, ends, send } = await makeTopic('t')
  send(8)
  await until(() => ends.length === 8, 'the first are acknowledged')
  // By then the file has them, and is worth another run.
  await clock.run(5_000)
  files.isHeld = true
  send(6)
  await until(() => files.areWaiting && ends.length === 11, 'two wait for their file, and one for the next segment')
  await clock.run(2_000)
  assert.equal(ends.length, 11, 'nothing is written again to a next segment')
  files.release()
  await until(() => ends.length === 14, 'the last are acknowledged')
  send(14)
  await until(() => ends.length === 28, 'the next segment takes as much')
  assert.deepEqual(new Set(ends), new Set(['NONE']))
  await until(() => partition.highWatermark === 28, 'all is committed')
  const sealed = () => files.disk.files.walk('topics').filter(path => path.endsWith('.seal'))
  await until(() => sealed().length === 2, 'both full segments are complete on the disk')
  await engine.close()

  const again = await start(files)
  const found = again.engine.topicByName('t')?.partitions[0]
  assert.equal(found?.highWatermark, 28)
  await again.engine.close()
  assert.deepEqual(files.disk.violations, [])
})

test('a topic can be deleted while its large batches wait for the disk', async () => {
  const files = new HeldFiles()
  const { engine, clock, makeTopic, until } = await start(files)
  const topics = await Promise.all(['a', 'b', 'c', 'd', 'e', 'f', 'g'].map(makeTopic))
  files.isHeld = true
  for (const { send } of topics) send(2)
  await until(() => files.areWaiting, 'the first runs are at their files')
  await clock.run(100)
  const last = topics.at(-1)!
  assert.equal(last.ends.length, 0)
  const deleting = engine.deleteTopic(last.id)
  await clock.run(1_000)
  files.release()
  await until(() => topics.every(({ ends }) => ends.length === 2), 'everybody hears what became of his records')
  assert.equal(await deleting, 'NONE')
  // Others go on as before, past the deleted one as well.
  for (const { send } of topics.slice(0, -1)) send(2)
  await until(() => topics.slice(0, -1).every(({ ends }) => ends.length === 4), 'the others take more')
  let isClosed = false
  void engine.close().then(() => (isClosed = true))
  await until(() => isClosed, 'the node stops')
  assert.deepEqual(files.disk.violations, [])
})
