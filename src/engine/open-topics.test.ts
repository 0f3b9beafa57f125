import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startNode, type TestNode } from '../broker/testing/engine-broker.ts'
import { batchOf, errorIn } from '../broker/testing/test-broker.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { apis } from '../wire/api-keys.ts'

async function create({ ask }: TestNode, ...names: string[]) {
  const topics = names.map(name => ({ name, numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }))
  return (await ask(apis.createTopics, 7, { topics })).topics.map(errorIn)
}

const remove = ({ ask }: TestNode, name: string) => ask(apis.deleteTopics, 5, { topicNames: [name], timeoutMs: 60_000 })

async function roll({ ask, engine }: TestNode, name: string) {
  const topicData = [{ name, partitionData: [{ index: 0, records: batchOf(['a']) }] }]
  await ask(apis.produce, 9, { acks: -1, timeoutMs: 10_000, topicData })
  await engine.seal(engine.topicByName(name)!.id, 0)
}

test('no part of the broker lists all topics when one is created, rolled or deleted', async t => {
  await using node = await startNode(new MemoryDisk())
  await create(node, 'old.one')
  const listings = t.mock.method(node.engine, 'topics')
  assert.deepEqual(await create(node, 'new.one'), ['NONE'])
  await roll(node, 'new.one')
  await remove(node, 'new.one')
  assert.equal(listings.mock.callCount(), 0)
})

test('the cached topic list is not rebuilt when a segment rolls, but is when partitions are added', async () => {
  await using node = await startNode(new MemoryDisk())
  await create(node, 't')
  const before = node.engine.topics()
  await roll(node, 't')
  assert.equal(node.engine.topics(), before)
  await node.engine.createPartitions(before[0]!.id, 2)
  assert.deepEqual([before[0]?.partitions.length, node.engine.topics()[0]?.partitions.length], [1, 2])
})

test('the list of topics stays sorted by name', async () => {
  await using node = await startNode(new MemoryDisk())
  const names = () => node.engine.topics().map(({ name }) => name)
  await create(node, 'd', 'b', 'e')
  assert.deepEqual(names(), ['b', 'd', 'e'])
  await remove(node, 'd')
  await remove(node, 'e')
  await create(node, 'c', 'a', 'd')
  assert.deepEqual(names(), ['a', 'b', 'c', 'd'])
})

test('a topic name that differs only in . and _ is refused until all colliding topics are deleted', async () => {
  await using node = await startNode(new MemoryDisk())
  // Requests on two nodes can create both.
  for (const name of ['a.b.c', 'a_b_c'])
    await node.engine.createTopic({ name, partitions: 1, replicationFactor: 1, configs: new Map() })
  await remove(node, 'a.b.c')
  assert.deepEqual(await create(node, 'a.b_c'), ['INVALID_TOPIC_EXCEPTION'])
  await remove(node, 'a_b_c')
  assert.deepEqual(await create(node, 'a.b_c'), ['NONE'])
})

test('the files of many deleted topics are removed a few at a time', async t => {
  const disk = new MemoryDisk()
  const clock = new ManualClock()
  await using node = await startNode(disk, { clock })
  const names = Array.from({ length: 100 }, (_, i) => `t${i}`)
  for (const name of names) {
    await create(node, name)
    await roll(node, name)
  }
  for (const name of names) await remove(node, name)
  await clock.run(0)
  const { promise: resumed, resolve: resume } = Promise.withResolvers<void>()
  const removeFile = disk.remove.bind(disk)
  const removals = t.mock.method(disk, 'remove', (path: string) => resumed.then(() => removeFile(path)))
  const logs = () => removals.mock.calls.filter(({ arguments: [path] }) => path?.endsWith('.log')).length
  await clock.run(60_000)
  const atOnce = logs()
  resume()
  assert.ok(atOnce > 0 && atOnce <= 64, `${atOnce} removals at once`)
  while (logs() < names.length) await clock.run(1000)
})
