/** Queues whose partition or topic loses records, so that other records get their offsets; and letters that nobody asks for. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { TestStorage } from '../testing/test-storage.ts'
import { groupId, ok, QueueWorld, topic, valuesOf } from './testing/queue-world.ts'

const dlq = 'dlq.jobs'
const allowsLetters = { 'errors.deadletterqueue.group.enable': 'true' }
const group = { 'errors.deadletterqueue.topic.name': dlq }

/** After this time, no owner inherits a lock. */
const lockOverMs = 40_000

async function loseTail(world: QueueWorld, from: number): Promise<void> {
  const other = await TestStorage.open(world.clock, world.cluster.configs)
  await world.partition().loseFrom(from, (await other.add(topic)).partitions[0]!)
  world.cluster.lead(topic, 0, 1)
  assert.equal(world.partition().logEndOffset, from)
}

test('an acknowledgement from before a data loss does not finish the new job at the same offset', async () => {
  await using former = await QueueWorld.start()
  await former.add(['lost'])
  const stale = await former.take()
  await using world = await QueueWorld.start()
  await world.clock.run(1000)
  await world.add(['new'])
  const taken = await world.take()
  assert.deepEqual(await world.acknowledge([...stale, ...taken]), ['INVALID_RECORD_STATE', 'NONE'])
})

test('after a partition loses its last records, the new jobs that reuse their offsets are delivered', async () => {
  await using world = await QueueWorld.start({ nodes: 3 })
  for (const value of ['accepted', 'held', 'lost', 'lost too']) await world.add([value])
  await world.acknowledge((await world.take()).filter(({ offset }) => offset !== 1))
  await loseTail(world, 2)
  await world.add(['x', 'y', 'z'])
  await world.clock.run(lockOverMs)
  const records = await world.take({ waitMs: 1000 })
  assert.deepEqual(valuesOf(records), ['held', 'x', 'y', 'z'])
  await world.acknowledge([records[1]!])
  await world.restart()
  world.cluster.lead(topic, 0, 2)
  await world.clock.run(lockOverMs)
  assert.deepEqual(valuesOf(await world.take({ waitMs: 1000 })), ['held', 'y', 'z'])
})

test('a queue that is reset to an offset written by a newer leader resumes at that offset', async () => {
  await using world = await QueueWorld.start({ nodes: 3 })
  await world.add(['a'])
  await world.acknowledge(await world.take())
  world.cluster.lead(topic, 0, 2)
  await world.add(['skipped', 'b'])
  const reset = { topicId: world.partition().topicId, partition: 0, start: 2 as Offset }
  await world.until(world.broker().queueStorage.local.reset(groupId, false, () => [reset]))
  assert.deepEqual(valuesOf(await world.take()), ['b'])
})

const replacements = {
  'the loss of the log’s last records': (world: QueueWorld) => loseTail(world, 0),
  'a topic that was created again': async (world: QueueWorld) => {
    await world.cluster.node(1).deleteTopic(world.partition().topicId)
    await world.createTopic(topic)
  },
}

for (const [name, replace] of Object.entries(replacements)) {
  test(`after ${name}, a retry skips the dead letters of the lost jobs`, async () => {
    await using world = await QueueWorld.start({ group })
    await world.createTopic(dlq, 1, allowsLetters)
    await world.add(['former'])
    await world.acknowledge(await world.take(), 'reject')
    await world.clock.run(100)
    await replace(world)
    await world.add(['new'])
    assert.deepEqual(await world.acknowledge(await world.take({ waitMs: 1000 })), ['NONE'])
    assert.deepEqual(ok(await world.until(world.queues().retry(groupId))), { error: 'NONE', retried: 0, skipped: 1 })
    assert.deepEqual(await world.take(), [])
  })
}

for (const leader of [1, 2]) {
  test(`pending dead letters are written after node ${leader} restarts, even with no worker`, async () => {
    await using world = await QueueWorld.start({ nodes: 3, group })
    world.cluster.lead(topic, 0, leader)
    await world.add(['a'])
    await world.acknowledge(await world.take({}, leader), 'reject')
    await world.restart(leader)
    await world.createTopic(dlq, 1, allowsLetters)
    await world.clock.run(25_000)
    assert.equal(world.partition(0, dlq).highWatermark, 1)
  })
}
