import assert from 'node:assert/strict'
import { test } from 'node:test'
import { groupId, QueueWorld, topic, valuesOf } from './testing/queue-world.ts'

/** An aborted record, its marker, a plain record and an open transaction. */
async function addTransactions(world: QueueWorld, index = 0): Promise<void> {
  const producer = { producerId: 7, producerEpoch: 0 }
  await world.add(['aborted'], index, { ...producer, transactional: true })
  await world.partition(index).appendMarker({ ...producer, coordinatorEpoch: 0, isCommit: false })
  await world.add(['plain'], index)
  await world.add(['open'], index, { ...producer, transactional: true })
}

/** The offsets that a share consumer gets of one partition. */
async function shareFetch(world: QueueWorld, partition: number): Promise<string[]> {
  const { topicId, leader } = world.partition(partition)
  const limits = { recordsMax: 500, isRecordLimit: false, bytesMax: 1 << 20, waitMs: 0 }
  const request = { groupId, memberId: 'ada', partitions: [{ topicId, partition }], ...limits }
  const acquiring = world.broker(leader).queues.share.acquire({ ...request, signal: new AbortController().signal })
  const [acquired] = await world.until(acquiring)
  assert.equal(acquired?.error, 'NONE')
  return acquired.ranges.map(({ firstOffset, lastOffset }) => `${firstOffset}-${lastOffset}`)
}

function disconnect(world: QueueWorld): void {
  for (const { core } of world.broker().queues.loaded.all()) core.releaseMember('ada')
}

test("a share group first used through tidelog's queue API reads only committed records", async () => {
  await using world = await QueueWorld.start()
  await addTransactions(world)
  const records = await world.take()
  assert.deepEqual(valuesOf(records), ['plain'])
  await world.acknowledge(records, 'giveBack')
  await world.restart()
  assert.deepEqual(await shareFetch(world, 0), ['2-2'])
  await world.reset(0)
  await world.restart()
  assert.deepEqual(await shareFetch(world, 0), ['2-2'])
})

test('a share group of Kafka share consumers also reads uncommitted records, as in Kafka', async () => {
  await using world = await QueueWorld.start({ nodes: 3, partitions: 3 })
  assert.deepEqual(await shareFetch(world, 0), [])
  await addTransactions(world)
  assert.deepEqual(await shareFetch(world, 0), ['0-0', '2-3'])
})

test("a queue's workers get only committed jobs, also those that a Kafka share consumer has read first", async () => {
  await using world = await QueueWorld.start()
  assert.deepEqual(await shareFetch(world, 0), [])
  await addTransactions(world)
  assert.deepEqual(await shareFetch(world, 0), ['0-0', '2-3'])
  disconnect(world)
  assert.deepEqual(valuesOf(await world.take()), ['plain'])
  await world.partition(0).appendMarker({ producerId: 7, producerEpoch: 0, coordinatorEpoch: 0, isCommit: true })
  assert.deepEqual(valuesOf(await world.take()), ['open'])
})

test('a group that was opened as a queue gives only committed jobs to a Kafka share consumer that comes first', async () => {
  await using world = await QueueWorld.start()
  await world.until(world.queues().setup(groupId, { topic }))
  await addTransactions(world)
  assert.deepEqual(await shareFetch(world, 0), ['2-2'])
})

test('an urgent job of an open transaction that a Kafka share consumer has read waits for its end', async () => {
  await using world = await QueueWorld.start({ topicConfigs: { 'tidelog.share.priority.enable': 'true' } })
  assert.deepEqual(await shareFetch(world, 0), [])
  await world.add(['plain'])
  const urgent = { value: 'open', headers: [['tidelog-priority', '5']] } as const
  await world.add([urgent], 0, { producerId: 7, producerEpoch: 0, transactional: true })
  await shareFetch(world, 0)
  disconnect(world)
  assert.ok(!valuesOf(await world.take({ recordsMax: 1 })).includes('open'))
  await world.partition(0).appendMarker({ producerId: 7, producerEpoch: 0, coordinatorEpoch: 0, isCommit: true })
  assert.deepEqual(valuesOf(await world.take({ recordsMax: 1, waitMs: 2_000 })), ['open'])
})

test("every partition leader applies the share group's isolation level, wherever the coordinator runs", async () => {
  await using world = await QueueWorld.start({ nodes: 3, partitions: 3 })
  for (const index of [0, 1, 2]) await addTransactions(world, index)
  const values = []
  for (let i = 0; i < 3; i++) values.push(...valuesOf(await world.take()))
  assert.deepEqual(values, ['plain', 'plain', 'plain'])
})

test('a share group that is created by an offset reset gets its isolation level from its first worker', async () => {
  await using world = await QueueWorld.start()
  await addTransactions(world)
  await world.reset(0)
  await world.counts()
  assert.deepEqual(valuesOf(await world.take()), ['plain'])
})

test("the group's share.isolation.level overrides the default", async () => {
  await using world = await QueueWorld.start({ group: { 'share.isolation.level': 'read_uncommitted' } })
  await addTransactions(world)
  assert.deepEqual(valuesOf(await world.take()), ['aborted', 'plain', 'open'])
})
