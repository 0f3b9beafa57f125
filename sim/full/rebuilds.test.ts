/** A node that comes back with an empty disk, among whole nodes in simulated time. */
import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import type { NodeId } from '../../src/base/ids.ts'
import { ropeOf } from '../../src/base/rope.ts'
import type { SegmentStorage } from '../../src/chain/storage.ts'
import type { Engine } from '../../src/engine/engine.ts'
import { nodeSettings } from '../../src/node/settings.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import { NodesRun } from './run.ts'
import { allServe } from './scenarios/losses.ts'
import { finisherOf } from './testing/finish.ts'

const KiB = 1024
const MiB = 1024 * KiB
const batchBytes = 32 * KiB
const third = 3 as NodeId
/** Production's sizes, divided by about 128. */
const bytesPerSecond = 512 * KiB
const tuning = {
  cacheBytes: 4 * MiB,
  journalBytes: 2 * MiB,
  journalFileBytes: 256 * KiB,
  journalFirstFileBytes: 256 * KiB,
  groupBytesMax: 128 * KiB,
  flushRunBytes: 64 * KiB,
  flushRunBytesMax: 128 * KiB,
  straightBytesMin: 0,
  openFilesMax: 100,
  commitPace: undefined,
}

/** Three nodes with one sealed segment of this size in each partition of `old`, and an empty topic `live`. */
async function withSegments(count: number, bytes: number) {
  const run = new NodesRun(1, { isUnhurried: true, isCalm: true, tuning: () => tuning })
  Object.assign(run.plan.settings, {
    chain: { ...nodeSettings.chain, repairBytesPerSecond: bytesPerSecond, appendBytesMax: 1.5 * batchBytes },
    controller: { ...nodeSettings.controller, repairBytesPerNodeMax: 512 * KiB },
  })
  for (const machine of run.machines.values()) machine.slowness = 1 / run.plan.slowness
  await run.begin(true)
  const finish = finisherOf(run)
  const leading = (topic: string, index: number) =>
    run.engines.map(engine => engine.topicByName(topic)?.partitions[index]).find(one => one?.isReady)
  const append = async (topic: string, index: number, length: number) => {
    const batch = buildBatch([{ value: Buffer.alloc(length) }], { baseTimestamp: run.scheduler.wallMs })
    return (await leading(topic, index)?.append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1))?.error
  }
  await run.createTopic('old', count, {})
  await run.createTopic('live', 1, {})
  for (let index = 0; index < count; index++) {
    assert.ok(await run.poll(() => leading('old', index) !== undefined, 10, 10_000))
    for (let at = 0; at < bytes; at += batchBytes) assert.equal(await finish(append('old', index, batchBytes)), 'NONE')
    await finish(leading('old', index)!.seal())
  }
  const engine = () => run.machine(third).incarnation?.engine as Engine
  return {
    run,
    append,
    engine,
    async replace() {
      run.kill(third)
      await run.format(third, 'joins')
      run.start(third)
      assert.ok(await run.until(() => (engine()?.node.chain?.repairs.size ?? 0) > 0, 10_000))
    },
    isRebuilt() {
      const { metadata, peer } = engine().node
      const topicId = run.engines[0]!.topicByName('old')!.id
      return Array.from({ length: count }, (_, index) => metadata.partition({ topicId, index })?.chain[0]).every(
        one => one?.complete?.includes(third) && one.replicas.some(({ diskId }) => diskId === peer.diskId),
      )
    },
  }
}

/** The rate of a rebuild as a multiple of the configured one, the most segments copied at once, and how often it hurried the flusher. */
async function rebuild(count: number, bytes: number) {
  const { run, replace, engine, isRebuilt } = await withSegments(count, bytes)
  await replace()
  const beganMs = run.scheduler.nowMs
  const hurries = mock.method(engine().node.ports.storage as Required<SegmentStorage>, 'hurryFlush')
  let atOnce = 0
  const isDone = () => {
    atOnce = Math.max(atOnce, engine().node.chain?.repairs.size ?? 0)
    return isRebuilt()
  }
  assert.ok(await run.poll(isDone, 1, 60_000))
  const speed = (count * bytes) / bytesPerSecond / ((run.scheduler.nowMs - beganMs) / 1000)
  assert.deepEqual(run.anomalies, [])
  run.end()
  return { speed, atOnce, hurries: hurries.mock.callCount() }
}

test('a node with an empty disk and much to copy fetches four segments at once, without throttling', async () => {
  const { speed, atOnce, hurries } = await rebuild(6, MiB)
  assert.equal(atOnce, 4)
  assert.ok(hurries > 0, 'the flusher does not pause either')
  assert.ok(speed > 8, `${speed} times the rate`)
})

test('a node with an empty disk and little to copy fetches it at a throttled rate', async () => {
  const { speed, hurries } = await rebuild(1, 3 * batchBytes)
  assert.equal(hurries, 0)
  assert.ok(speed < 2, `${speed} times the rate`)
})

test('copying all replicas to a slow new disk neither fills the journal nor marks a node as unhealthy', async () => {
  const { run, replace, append, engine, isRebuilt } = await withSegments(6, MiB)
  run.machine(third).slowness *= 10
  await replace()
  let acknowledged = 0
  let isOver = false
  run.spawn(async () => {
    for (; !isOver; await run.sleep(20)) acknowledged += +((await append('live', 0, 100)) === 'NONE')
  })
  let fullest = 0
  const isDone = () => {
    const { node } = engine()
    const { journal } = engine().figures()
    fullest = Math.max(fullest, (journal.files * tuning.journalFileBytes) / tuning.journalBytes)
    assert.deepEqual([node.conditions.own.symptoms, node.conditions.all.symptoms], [[], []])
    return isRebuilt()
  }
  assert.ok(await run.poll(isDone, 5, 60_000))
  isOver = true
  assert.ok(fullest > 0.5 && fullest <= 0.75, `the journal reached ${fullest} of its limit`)
  assert.ok(acknowledged > 20, `${acknowledged} records`)

  await replace()
  await run.pass(1000)
  assert.ok(!isRebuilt())
  run.losePower(third)
  run.start(third)
  await allServe(run)
  assert.ok(await run.poll(isRebuilt, 50, 60_000))
  assert.deepEqual(run.anomalies, [])
  run.end()
})

for (const isReplaced of [true, false])
  test(`a node that kept crashing ${isReplaced ? 'is trusted again with a new disk' : 'stays distrusted on its old disk'}`, async () => {
    const { run } = await withSegments(1, batchBytes)
    const blaming = () => run.engines.filter(({ node }) => node.conditions.isRelapsing(third)).length
    for (let crash = 0; crash < 2; crash++) {
      run.kill(third)
      run.start(third)
      await allServe(run)
    }
    assert.ok(await run.poll(() => blaming() === 3, 100, 5000))
    run.kill(third)
    if (isReplaced) await run.format(third, 'joins')
    run.start(third)
    await allServe(run)
    await run.pass(1000)
    for (let check = 0; check < 10; check++, await run.pass(500)) assert.equal(blaming(), isReplaced ? 0 : 3)
    assert.deepEqual(run.anomalies, [])
    run.end()
  })
